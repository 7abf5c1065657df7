//! [`MetadataStore`] has the metadata of all members. Each application publishes metadata about its
//! own node, and all members get a copy.
//!
//! ```text
//! owner: changes ──> coalesced, salted ──> record with version and commitment, by gossip
//! peer:  newer record ──> WantMetadata with the version that it has ──> delta with a record
//! ```
//!
//! | module | owns |
//! |---|---|
//! | `content` | one version of a member's metadata, and its deltas |
//! | `fetches` | the members whose metadata is outdated, and the peer to ask for each |
//!
//! Any member can provide content, so a node trusts only the commitment in a record that the owner
//! has signed. A delta carries that record. So a peer can reply with the newest version that it
//! has, and every reply is progress, however fast the owner changes its metadata.
//!
//! Content is sent only over authenticated connections. Until newer content arrives, the
//! application sees the one before, but never one of a previous generation.

mod content;
mod fetches;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rand::seq::IteratorRandom;
use serde::Serialize;

use crate::membership::context::MembershipContext;
use crate::membership::identities::{IdentityVerifier, RecordCarrier, RecordSource};
use crate::membership::local_member::LocalNode;
use crate::membership::output::Event;
use crate::membership::peers::{PeerTable, Peers, PendingRequest, ProtocolViolation, ReplyTo};
use content::VerifiedMetadata;
use fetches::{MetadataFetch, MetadataFetches, RecordSpread, wanted};
use phalanx_gossip::member::{
    Generation, Incarnation, METADATA_LEN_MAX, MemberId, MemberRecord, Metadata, MetadataVersion,
};
use phalanx_gossip::swim::Member;
use phalanx_gossip::wire::frame::{PAGE_LEN_MAX, Reply};
use phalanx_gossip::wire::metadata::{MetadataDelta, MetadataDeltaRequest};
use phalanx_gossip::wire::update::{RecordRef, decode_record};
use phalanx_time::Timestamp;

pub(in crate::membership) use fetches::MissCause;

/// How long after publication a version is assumed to have reached every member. Replication takes
/// a fraction of this, and a member that stays silent for this long is about to be declared dead.
const SETTLE_TIME: Duration = Duration::from_secs(5);

/// The metadata of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct MemberMetadata {
    /// The version, from 1 in each generation. The owner raises it at every change.
    pub version: u64,
    /// The values by key.
    pub entries: Arc<Metadata>,
}

/// The metadata of all members, including this node. See the [module documentation](self).
#[derive(Debug)]
pub(in crate::membership) struct MetadataStore {
    own_id: MemberId,
    /// The newest metadata of this node. It may not be published yet.
    local: MemberMetadata,
    /// The content to which this node's record commits.
    published: Option<VerifiedMetadata>,
    /// The earliest time for the next record with new metadata.
    publish_at: Timestamp,
    by_member: BTreeMap<MemberId, MetadataReplica>,
    fetches: MetadataFetches,
}

/// The metadata of another member.
#[derive(Debug)]
struct MetadataReplica {
    content: VerifiedMetadata,
    /// A record of the owner that commits to the content.
    record: Arc<[u8]>,
    generation: Generation,
    incarnation: Incarnation,
    /// False after a restart of the member, because it may have another role and other ports now.
    /// The content stays only to report the keys that are gone.
    is_visible: bool,
}

impl MetadataStore {
    pub(in crate::membership) fn new(own_id: MemberId) -> Self {
        Self {
            own_id,
            local: MemberMetadata {
                version: 0,
                entries: Arc::default(),
            },
            published: None,
            publish_at: Timestamp::ZERO,
            by_member: BTreeMap::new(),
            fetches: MetadataFetches::default(),
        }
    }

    /// Returns the metadata of a member or of this node. Returns `None` if there is none, or if it
    /// has not arrived yet.
    pub(in crate::membership) fn get(&self, id: &MemberId) -> Option<&MemberMetadata> {
        if *id == self.own_id {
            return Some(&self.local).filter(|local| local.version > 0);
        }
        Some(&self.visible(id)?.content.metadata)
    }

    fn visible(&self, id: &MemberId) -> Option<&MetadataReplica> {
        self.by_member.get(id).filter(|replica| replica.is_visible)
    }

    /// Returns the version and the hash for this node's record.
    pub(in crate::membership) fn own(&self) -> MetadataVersion {
        self.published.as_ref().map(stamp).unwrap_or_default()
    }

    /// Returns the newest metadata of this node.
    pub(in crate::membership) const fn local(&self) -> &MemberMetadata {
        &self.local
    }

    /// See [`Membership::is_metadata_settled`](crate::membership::Membership::is_metadata_settled).
    pub(in crate::membership) fn is_settled(&self, now: Timestamp) -> bool {
        !self.has_unpublished() && self.publish_at + SETTLE_TIME <= now
    }

    pub(in crate::membership) fn next_timeout(&self) -> Option<Timestamp> {
        let publish = self.has_unpublished().then_some(self.publish_at);
        publish.into_iter().chain(self.fetches.next_timeout()).min()
    }
}

// This node's own metadata.
impl MetadataStore {
    /// Replaces the metadata of this node, if that is a change.
    pub(in crate::membership) fn replace(
        &mut self,
        context: &mut MembershipContext<'_>,
        local: &mut LocalNode,
        entries: Metadata,
    ) {
        if entries != *self.local.entries {
            self.local = MemberMetadata {
                version: self.local.version + 1,
                entries: Arc::new(entries),
            };
            self.publish(context, local);
        }
    }

    fn has_unpublished(&self) -> bool {
        self.own().version != self.local.version
    }

    /// Issues a record for the newest metadata, at most once in a gossip interval. Gossip would
    /// only replace more frequent records in its queue.
    pub(in crate::membership) fn publish(
        &mut self,
        context: &mut MembershipContext<'_>,
        local: &mut LocalNode,
    ) {
        if !self.has_unpublished() || context.now < self.publish_at {
            return;
        }
        // Each record has a higher incarnation, so the others take it for a refutation. A node that
        // can only send would thus stay alive for as long as its metadata changes.
        if local.is_running() && context.swim.is_deaf(context.now) {
            self.publish_at = context.now + context.options.params.gossip_interval;
            return;
        }
        let mut content = VerifiedMetadata::new(self.local.clone(), context.secrets.nonce());
        if let Some(previous) = self.published.take() {
            content.succeed(previous);
        }
        self.published = Some(content);
        if local.is_running() {
            self.publish_at = context.now + context.options.params.gossip_interval;
            let record = MemberRecord {
                metadata: self.own(),
                ..context.swim.local().record().clone()
            };
            local.set_record(context, record);
        }
    }
}

// The metadata of other members.
impl MetadataStore {
    /// Handles a new record of a live member. `is_broadcast` is true if such records are broadcast,
    /// so that all members get them at the same moment.
    pub(in crate::membership) fn update_from(
        &mut self,
        context: &mut MembershipContext<'_>,
        table: &PeerTable,
        source: &RecordSource,
        id: &MemberId,
        is_broadcast: bool,
    ) {
        if let Some(fetch) = self.reconcile(context, id) {
            let sender = MemberId::new(&source.sender).unwrap_or_else(|_| id.clone());
            let spread = if is_broadcast && source.carrier == RecordCarrier::Gossip {
                RecordSpread::Broadcast
            } else {
                RecordSpread::Gradual
            };
            self.fetches.start(context, table, fetch, sender, spread);
        }
    }

    /// Compares a member's replica with its record in the view. Returns the fetch that is needed.
    fn reconcile(
        &mut self,
        context: &mut MembershipContext<'_>,
        id: &MemberId,
    ) -> Option<MetadataFetch> {
        let member = context.swim.member(id.as_str());
        let member = member.filter(|member| member.state().is_live())?;
        let record = member.record();
        if let Some(replica) = self.by_member.get_mut(id) {
            let is_same_generation = replica.generation == record.generation;
            if is_same_generation && replica.incarnation >= record.incarnation {
                // A delta has arrived before gossip has brought its record.
                return None;
            }
            if stamp(&replica.content) == record.metadata && replica.is_visible {
                replica.record = Arc::clone(member.encoded());
                (replica.generation, replica.incarnation) = (record.generation, record.incarnation);
                self.fetches.stop(id);
                return None;
            }
            replica.is_visible &= is_same_generation;
        }
        if record.metadata.digest.is_some() {
            let known = self.visible(id);
            let known = known.map(|it| (it.incarnation, it.content.metadata.version));
            return Some(MetadataFetch::new(member, known));
        }
        self.fetches.stop(id);
        let removed = self.by_member.remove(id)?;
        context.report(Event::metadata_changed(
            id.clone(),
            0,
            changed_keys(Some(&removed), &Metadata::default()),
        ));
        None
    }

    /// Stops requesting the metadata of a member, because it is dead or has left.
    pub(in crate::membership) fn stop_fetching(&mut self, id: &MemberId) {
        self.fetches.stop(id);
    }

    /// Drops the metadata of a forgotten member.
    pub(in crate::membership) fn forget(&mut self, id: &MemberId) {
        self.stop_fetching(id);
        let Self {
            own_id: _,
            local: _,
            published: _,
            publish_at: _,
            by_member,
            // Handled by `stop_fetching`.
            fetches: _,
        } = self;
        by_member.remove(id);
    }

    /// Shows content to the application. `record` is authentic, and commits to the content.
    fn install(
        &mut self,
        context: &mut MembershipContext<'_>,
        table: &PeerTable,
        id: &MemberId,
        record: &RecordRef<'_>,
        mut content: VerifiedMetadata,
    ) {
        let previous = self.by_member.remove(id);
        let keys = changed_keys(previous.as_ref(), &content.metadata.entries);
        let previous = previous.filter(|previous| previous.is_visible);
        if previous.as_ref().map(|it| stamp(&it.content)) != Some(record.metadata) {
            context.report(Event::metadata_changed(
                id.clone(),
                record.metadata.version,
                keys,
            ));
        }
        if let Some(previous) = previous {
            content.succeed(previous.content);
        }
        let replica = MetadataReplica {
            content,
            record: record.encoded.into(),
            generation: record.generation,
            incarnation: record.incarnation,
            is_visible: true,
        };
        self.by_member.insert(id.clone(), replica);
        let sender = self.fetches.stop(id);
        if let Some(fetch) = self.reconcile(context, id) {
            let peers = table.members().map(|(_, peer)| peer);
            let sender = sender.or_else(|| peers.choose(context.rng).cloned());
            let sender = sender.unwrap_or_else(|| id.clone());
            self.fetches
                .start(context, table, fetch, sender, RecordSpread::Gradual);
        }
    }
}

// Requests of this node.
impl MetadataStore {
    /// Asks members for missing metadata.
    pub(in crate::membership) fn send_requests(
        &mut self,
        context: &mut MembershipContext<'_>,
        peers: &mut Peers,
    ) {
        self.fetches.send_requests(context, peers);
    }

    /// Handles a part of a reply. Unusable deltas are ignored, because the member may be honest and
    /// only outdated.
    pub(in crate::membership) fn receive(
        &mut self,
        context: &mut MembershipContext<'_>,
        table: &PeerTable,
        identities: &mut IdentityVerifier,
        request: &PendingRequest,
        deltas: &[MetadataDelta],
    ) -> Result<(), ProtocolViolation> {
        for delta in deltas {
            let record = decode_record(&delta.record).map_err(|_| ProtocolViolation)?;
            if wanted(request).iter().all(|wanted| wanted.id != record.id) {
                return Err(ProtocolViolation);
            }
            if let Some((id, content)) = self.verify(context, identities, &record, delta) {
                self.install(context, table, &id, &record, content);
            }
        }
        Ok(())
    }

    /// Asks other members for what a request has not brought.
    pub(in crate::membership) fn handle_miss(
        &mut self,
        context: &mut MembershipContext<'_>,
        table: &PeerTable,
        request: &PendingRequest,
        cause: MissCause,
    ) {
        self.fetches.handle_miss(context, table, request, cause);
    }

    /// Returns the owner and the content of a delta, if it is newer than the replica and matches
    /// the commitment that the owner has signed.
    fn verify(
        &mut self,
        context: &MembershipContext<'_>,
        identities: &mut IdentityVerifier,
        record: &RecordRef<'_>,
        delta: &MetadataDelta,
    ) -> Option<(MemberId, VerifiedMetadata)> {
        let fetch = self.fetches.get(record.id)?;
        let id = fetch.owner.clone();
        let is_newer =
            record.generation == fetch.generation && record.incarnation >= fetch.incarnation_min;
        if !is_newer || !identities.is_signed_by(context, &id, record) {
            return None;
        }
        let base = self.visible(&id).map(|replica| &replica.content);
        let content = VerifiedMetadata::from_delta(base, delta, record.metadata.version);
        let content = content.filter(|content| stamp(content) == record.metadata);
        if content.is_none() {
            self.fetches.drop_base(&id);
        }
        Some((id, content?))
    }
}

// Requests of other members.
impl MetadataStore {
    /// Sends a delta for each member of which this node has a newer version, each member once.
    pub(in crate::membership) fn handle_request(
        &self,
        context: &mut MembershipContext<'_>,
        reply_to: ReplyTo,
        requests: &[MetadataDeltaRequest],
    ) {
        let mut seen = BTreeSet::new();
        let deltas = requests
            .iter()
            .filter(|request| seen.insert(&request.id))
            .filter_map(|request| self.delta(context, request))
            .collect();
        const { assert!(METADATA_LEN_MAX < PAGE_LEN_MAX) };
        reply_to.send_list(context, deltas, MetadataDelta::encoded_len, Reply::Metadata);
    }

    fn delta(
        &self,
        context: &MembershipContext<'_>,
        request: &MetadataDeltaRequest,
    ) -> Option<MetadataDelta> {
        let id = MemberId::new(&request.id).ok()?;
        let (content, member, stored) = if id == self.own_id {
            (self.published.as_ref()?, Some(context.swim.local()), None)
        } else {
            let replica = self.visible(&id)?;
            let member = context.swim.member(id.as_str());
            (&replica.content, member, Some(&replica.record))
        };
        // After a refutation, the view has a newer record for the same content.
        let current = member.filter(|member| member.record().metadata == stamp(content));
        let records = current.map(Member::encoded).into_iter().chain(stored);
        let record = records
            .filter_map(|encoded| decode_record(encoded).ok())
            .find(|record| {
                record.generation.get() == request.generation
                    && record.incarnation >= request.incarnation_min
            })?;
        Some(content.delta(request.base, record.encoded))
    }
}

/// Returns the keys for an event. After a restart of their owner, all keys count as changed, because
/// the application could not read them in between.
fn changed_keys(previous: Option<&MetadataReplica>, entries: &Metadata) -> Vec<String> {
    let before = previous.map(|it| &*it.content.metadata.entries);
    match before {
        Some(before) if previous.is_some_and(|it| it.is_visible) => entries.diff(before),
        _ => {
            let all = before.into_iter().chain([entries]).flat_map(Metadata::iter);
            let keys: BTreeSet<_> = all.map(|(key, _)| key.to_owned()).collect();
            keys.into_iter().collect()
        }
    }
}

/// Returns the version and the commitment that a record has for this content.
const fn stamp(content: &VerifiedMetadata) -> MetadataVersion {
    MetadataVersion {
        version: content.metadata.version,
        digest: Some(content.digest),
    }
}
