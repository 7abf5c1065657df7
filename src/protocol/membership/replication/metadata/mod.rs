//! [`MetadataStore`] has the metadata of all members. Each application publishes metadata about its
//! own node, and all members get a copy.
//!
//! ```text
//! owner: changes ──> coalesced, salted ──> record with version and commitment, by gossip
//! peer:  first record of a member ──> WantMetadata by commitment ──> Metadata
//!        later record, or a miss  ──> WantMetadataDelta          ──> MetadataDelta with a record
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

use rand::seq::IteratorRandom;
use serde::Serialize;

use crate::admission::LinkId;
use crate::membership::connections::{ContentDigest, FetchableKind, PeerConnections, paginate};
use crate::membership::context::MembershipContext;
use crate::membership::identities::{IdentityVerifier, RecordSource};
use crate::membership::local_member::LocalNode;
use crate::membership::output::Event;
use content::VerifiedMetadata;
use fetches::{MetadataFetch, MetadataFetches, fetch_key};
use phalanx_gossip::member::{
    Generation, Incarnation, METADATA_LEN_MAX, MemberId, MemberRecord, Metadata, MetadataDigest,
    MetadataVersion,
};
use phalanx_gossip::swim::Member;
use phalanx_gossip::wire::frame::{Frame, PAGE_LEN_MAX};
use phalanx_gossip::wire::metadata::{MetadataDelta, MetadataDeltaRequest, SaltedMetadata};
use phalanx_gossip::wire::update::{RecordRef, decode_record};
use phalanx_time::Timestamp;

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
    by_digest: BTreeMap<MetadataDigest, MemberId>,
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
            by_digest: BTreeMap::new(),
            fetches: MetadataFetches::new(),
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

    pub(in crate::membership) fn next_timeout(&self) -> Option<Timestamp> {
        let publish = self.has_unpublished().then_some(self.publish_at);
        publish.into_iter().chain(self.fetches.next_timeout()).min()
    }

    /// Publishes coalesced changes, and replaces peers that do not reply.
    pub(in crate::membership) fn handle_timeout(
        &mut self,
        context: &mut MembershipContext<'_>,
        local: &mut LocalNode,
        connections: &PeerConnections,
    ) {
        self.publish(context, local);
        self.fetches.handle_timeout(context, connections);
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
    fn publish(&mut self, context: &mut MembershipContext<'_>, local: &mut LocalNode) {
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
        connections: &PeerConnections,
        source: &RecordSource,
        id: &MemberId,
        is_broadcast: bool,
    ) {
        if let Some(fetch) = self.reconcile(context, id) {
            let sender = MemberId::new(&source.sender).unwrap_or_else(|_| id.clone());
            let is_broadcast = is_broadcast && source.is_gossip;
            self.fetches
                .start(context, connections, fetch, sender, is_broadcast);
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
        let removed = self.remove(id)?;
        context.report(Event::MetadataChanged {
            id: id.clone(),
            version: 0,
            keys: changed_keys(Some(&removed), &Metadata::default()),
        });
        None
    }

    /// Stops requesting the metadata of a member, because it is dead or has left.
    pub(in crate::membership) fn stop_fetching(&mut self, id: &MemberId) {
        self.fetches.stop(id);
    }

    /// Drops the metadata of a forgotten member.
    pub(in crate::membership) fn forget(&mut self, id: &MemberId) {
        self.stop_fetching(id);
        self.remove(id);
    }

    fn remove(&mut self, id: &MemberId) -> Option<MetadataReplica> {
        let replica = self.by_member.remove(id)?;
        if self.by_digest.get(&replica.content.digest) == Some(id) {
            self.by_digest.remove(&replica.content.digest);
        }
        Some(replica)
    }

    /// Shows content to the application. `record` is authentic, and commits to the content.
    fn install(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &PeerConnections,
        id: &MemberId,
        record: &RecordRef<'_>,
        mut content: VerifiedMetadata,
    ) {
        let previous = self.remove(id);
        let keys = changed_keys(previous.as_ref(), &content.metadata.entries);
        let previous = previous.filter(|previous| previous.is_visible);
        if previous.as_ref().map(|it| stamp(&it.content)) != Some(record.metadata) {
            context.report(Event::MetadataChanged {
                id: id.clone(),
                version: record.metadata.version,
                keys,
            });
        }
        if let Some(previous) = previous {
            content.succeed(previous.content);
        }
        let by_digest = self.by_digest.entry(content.digest);
        by_digest.or_insert_with(|| id.clone());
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
            let peers = connections.members().map(|(_, peer)| peer);
            let sender = sender.or_else(|| peers.choose(context.rng).cloned());
            let sender = sender.unwrap_or_else(|| id.clone());
            self.fetches
                .start(context, connections, fetch, sender, false);
        }
    }
}

// Requests of this node.
impl MetadataStore {
    /// Returns the next member to ask, if a connection to it is needed.
    pub(in crate::membership) fn next_peer(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &PeerConnections,
    ) -> Option<MemberId> {
        while let Some(peer) = self.fetches.fetcher.next_peer(context.now, connections) {
            if context.is_live(&peer) {
                return Some(peer);
            }
            self.handle_unreachable(context, connections, &peer);
        }
        None
    }

    /// Asks the other end of a connection for missing metadata.
    pub(in crate::membership) fn request(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &mut PeerConnections,
        link: LinkId,
    ) {
        let keys = self.fetches.fetcher.request(context, connections, link);
        if keys.is_empty() {
            return;
        }
        let fetches = keys.iter().filter_map(|key| self.fetches.get(key));
        // A joiner needs all entries of all members, and has their records already.
        let is_first = |fetch: &MetadataFetch| fetch.base == 0 && fetch.attempts == 0;
        let frame = if fetches.clone().all(is_first) {
            Frame::WantMetadata(fetches.filter_map(|fetch| fetch.stamp.digest).collect())
        } else {
            let request = |fetch: &MetadataFetch| MetadataDeltaRequest {
                id: fetch.owner.to_string(),
                generation: fetch.generation.get(),
                incarnation_min: fetch.incarnation_min,
                base: fetch.base,
            };
            Frame::WantMetadataDelta(fetches.map(request).collect())
        };
        context.send(link, frame);
    }

    /// Handles a reply to `WantMetadata`, or a part of one. Returns `None` if it is invalid or this
    /// node has sent no request.
    pub(in crate::membership) fn receive(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &mut PeerConnections,
        link: LinkId,
        entries: Vec<SaltedMetadata>,
        last: bool,
    ) -> Option<()> {
        connections.request(link, FetchableKind::Metadata)?;
        for salted in entries {
            let digest = Some(salted.digest());
            let request = connections.request(link, FetchableKind::Metadata)?;
            let found = request.digests.iter().find_map(|key| {
                let fetch = self.fetches.get(key)?;
                (fetch.stamp.digest == digest).then_some((*key, fetch))
            });
            // The owner may have died or restarted since the request.
            let Some((key, fetch)) = found else {
                continue;
            };
            let metadata = MemberMetadata {
                version: fetch.stamp.version,
                entries: Arc::new(salted.decode().ok()?),
            };
            // Deltas need the canonical encoding, so a commitment to another one is invalid.
            let content = VerifiedMetadata::new(metadata, salted.salt());
            if Some(content.digest) != digest {
                return None;
            }
            request.digests.remove(&key);
            request.deadline = context.deadline();
            let (id, record) = (fetch.owner.clone(), Arc::clone(&fetch.record));
            let record = decode_record(&record).expect("it was decoded before");
            self.install(context, connections, &id, &record, content);
        }
        self.finish_reply(context, connections, link, BTreeSet::new(), last);
        Some(())
    }

    /// Handles a reply to `WantMetadataDelta`, or a part of one. Returns `None` if it is invalid or
    /// this node has not asked for it.
    pub(in crate::membership) fn receive_deltas(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &mut PeerConnections,
        identities: &mut IdentityVerifier,
        link: LinkId,
        deltas: Vec<MetadataDelta>,
        last: bool,
    ) -> Option<()> {
        connections.request(link, FetchableKind::Metadata)?;
        let mut unusable = BTreeSet::new();
        let is_valid = deltas.iter().try_for_each(|delta| {
            let record = decode_record(&delta.record).ok()?;
            let key = fetch_key(record.id);
            let request = connections.request(link, FetchableKind::Metadata)?;
            request.digests.take(&key)?;
            request.deadline = context.deadline();
            match self.verify(context, identities, &key, &record, delta) {
                Some((id, content)) => self.install(context, connections, &id, &record, content),
                None => drop(unusable.insert(key)),
            }
            Some(())
        });
        self.finish_reply(context, connections, link, unusable, last);
        is_valid
    }

    /// Returns the owner and the content of a delta, if it is newer than the replica and matches
    /// the commitment that the owner has signed.
    fn verify(
        &mut self,
        context: &MembershipContext<'_>,
        identities: &mut IdentityVerifier,
        key: &ContentDigest,
        record: &RecordRef<'_>,
        delta: &MetadataDelta,
    ) -> Option<(MemberId, VerifiedMetadata)> {
        let fetch = self.fetches.get(key)?;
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
            self.fetches.drop_base(key);
        }
        Some((id, content?))
    }

    /// Asks again for the unusable contents of a reply. After its last part, also asks again for
    /// those that it did not have.
    fn finish_reply(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &mut PeerConnections,
        link: LinkId,
        mut missing: BTreeSet<ContentDigest>,
        last: bool,
    ) {
        if last {
            missing.extend(connections.finish_request(link, FetchableKind::Metadata));
        }
        let missing = self.fetches.fetcher.record_miss(missing);
        self.fetches.retry(context, connections, missing, true);
    }

    /// Asks another member, because this one cannot be reached.
    pub(in crate::membership) fn handle_unreachable(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &PeerConnections,
        peer: &MemberId,
    ) {
        let missing = self.fetches.fetcher.fail_dial(peer);
        self.fetches.retry(context, connections, missing, false);
    }

    /// Asks another member, because the connection of a request has ended.
    pub(in crate::membership) fn retry(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &PeerConnections,
        missing: BTreeSet<ContentDigest>,
    ) {
        let missing = self.fetches.fetcher.record_miss(missing);
        self.fetches.retry(context, connections, missing, false);
    }
}

// Requests of other members.
impl MetadataStore {
    /// Sends the requested metadata that this node has, each content once.
    pub(in crate::membership) fn handle_request(
        &self,
        context: &mut MembershipContext<'_>,
        link: LinkId,
        digests: &[MetadataDigest],
    ) {
        let mut seen = BTreeSet::new();
        let contents = digests
            .iter()
            .filter(|digest| seen.insert(**digest))
            .filter_map(|digest| {
                let own = self.published.as_ref().filter(|own| own.digest == *digest);
                own.or_else(|| Some(&self.visible(self.by_digest.get(digest)?)?.content))
            })
            .map(VerifiedMetadata::salted);
        const { assert!(METADATA_LEN_MAX < PAGE_LEN_MAX) };
        let frame = |entries, last| Frame::Metadata { entries, last };
        for frame in paginate(contents.collect(), SaltedMetadata::encoded_len, frame) {
            context.send(link, frame);
        }
    }

    /// Sends a delta for each member of which this node has a newer version, each member once.
    pub(in crate::membership) fn handle_delta_request(
        &self,
        context: &mut MembershipContext<'_>,
        link: LinkId,
        requests: &[MetadataDeltaRequest],
    ) {
        let mut seen = BTreeSet::new();
        let deltas = requests
            .iter()
            .filter(|request| seen.insert(&request.id))
            .filter_map(|request| self.delta(context, request));
        let frame = |deltas, last| Frame::MetadataDelta { deltas, last };
        for frame in paginate(deltas.collect(), MetadataDelta::encoded_len, frame) {
            context.send(link, frame);
        }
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
