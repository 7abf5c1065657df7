//! [`MetadataStore`] has the metadata of all members. Each application publishes metadata about its
//! own node, and all members get a copy.
//!
//! ```text
//! owner: set ──> sealed with a fresh salt ──> record with version and commitment, by gossip
//! peer:  record merged ──────> commitment unknown ──> WantMetadata to the sender of the record
//!                                                        ├── Metadata
//!                                                        ├── not there yet: it is asked again
//!                                                        └── gone, or still not there: another
//!                                                            member is asked
//! ```
//!
//! Nodes request content by its hash, so any member can provide it. A node first asks the member
//! from which it got the record. So content spreads along the same tree as the record, and the
//! owner sends it to only a few members. If a record was broadcast, there is no such tree. Then the
//! members build one from their ids. Content is sent only over authenticated connections. Until the
//! newest content arrives, the application sees the one before, but never one of a previous
//! generation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use serde::Serialize;

use super::fetcher::{ContentFetcher, FetchPolicy};
use crate::admission::LinkId;
use crate::membership::connections::{ContentDigest, ContentKind, PeerConnections, paginate};
use crate::membership::context::MembershipContext;
use crate::membership::identities::RecordSource;
use crate::membership::output::Event;
use phalanx_gossip::member::{
    Generation, METADATA_LEN_MAX, MemberId, MemberRecord, Metadata, MetadataDigest, MetadataError,
    MetadataVersion,
};
use phalanx_gossip::swim::{BROADCAST_MEMBERS_MAX, Member};
use phalanx_gossip::wire::frame::{Frame, PAGE_LEN_MAX, WANTED_METADATA_MAX};
use phalanx_gossip::wire::metadata::SaltedMetadata;
use phalanx_time::Timestamp;

/// The delay before the second request for a content. It doubles with each further request.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The maximum delay.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);
/// The number of members that ask the same member for content, if the record was broadcast.
const TREE_FANOUT: usize = 4;
/// The maximum number of requests to the member that has sent the record. It may also still wait
/// for the content.
const SENDER_ATTEMPTS_MAX: u32 = 5;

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
    /// The version and the hash for this node's record.
    own: MetadataVersion,
    local: MemberMetadata,
    by_member: BTreeMap<MemberId, MetadataReplica>,
    by_digest: BTreeMap<MetadataDigest, ContentSlot>,
    fetcher: ContentFetcher,
}

/// The metadata of another member.
#[derive(Debug)]
struct MetadataReplica {
    generation: Generation,
    /// The version and the hash in its record.
    stamp: MetadataVersion,
    visible: Option<(MetadataDigest, MemberMetadata)>,
}

/// A content whose hash is in at least one record.
#[derive(Debug, Default)]
struct ContentSlot {
    members: BTreeSet<MemberId>,
    content: Option<Arc<MetadataContent>>,
}

/// A content that has arrived, in decoded and in encoded form.
#[derive(Debug)]
struct MetadataContent {
    entries: Arc<Metadata>,
    sealed: SaltedMetadata,
}

impl MetadataStore {
    pub(in crate::membership) fn new(own_id: MemberId) -> Self {
        Self {
            own_id,
            own: MetadataVersion::default(),
            local: MemberMetadata {
                version: 0,
                entries: Arc::default(),
            },
            by_member: BTreeMap::new(),
            by_digest: BTreeMap::new(),
            fetcher: ContentFetcher::new(
                ContentKind::Metadata,
                WANTED_METADATA_MAX,
                FetchPolicy::SenderOnly,
            ),
        }
    }

    /// Returns the metadata of a member or of this node. Returns `None` if there is none, or if it
    /// has not arrived yet.
    pub(in crate::membership) fn get(&self, id: &MemberId) -> Option<&MemberMetadata> {
        if *id == self.own_id {
            return Some(&self.local).filter(|local| local.version > 0);
        }
        let replica = self.by_member.get(id)?;
        replica.visible.as_ref().map(|(_, visible)| visible)
    }

    /// Returns the version and the hash for this node's record.
    pub(in crate::membership) const fn own(&self) -> MetadataVersion {
        self.own
    }

    pub(in crate::membership) const fn version(&self) -> u64 {
        self.local.version
    }

    pub(in crate::membership) fn next_timeout(&self) -> Option<Timestamp> {
        self.fetcher.next_timeout()
    }
}

// This node's own metadata.
impl MetadataStore {
    /// Sets one value of this node's metadata, or removes it. Returns whether that is a change.
    pub(in crate::membership) fn set(
        &mut self,
        context: &mut MembershipContext<'_>,
        key: &str,
        value: Option<Vec<u8>>,
    ) -> Result<bool, MetadataError> {
        let mut entries = Metadata::clone(&self.local.entries);
        match value {
            Some(value) => entries.insert(key, value)?,
            None => drop(entries.remove(key)),
        }
        let is_change = entries != *self.local.entries;
        if is_change {
            self.replace(context, entries);
        }
        Ok(is_change)
    }

    /// Replaces the metadata of this node. The caller must issue a new record.
    pub(in crate::membership) fn replace(
        &mut self,
        context: &mut MembershipContext<'_>,
        entries: Metadata,
    ) {
        let sealed = SaltedMetadata::new(context.secrets.nonce(), &entries);
        let digest = sealed.digest();
        self.own = MetadataVersion {
            version: self.local.version + 1,
            digest: Some(digest),
        };
        self.local = MemberMetadata {
            version: self.own.version,
            entries: Arc::new(entries),
        };
        let entries = Arc::clone(&self.local.entries);
        let id = self.own_id.clone();
        self.set_version(&id, self.own);
        let slot = self.by_digest.entry(digest).or_default();
        slot.content = Some(Arc::new(MetadataContent { entries, sealed }));
    }
}

// The metadata of other members.
impl MetadataStore {
    /// Handles the newest record of a live member. `is_broadcast` is true if such records are
    /// broadcast, so that all members get them at the same moment.
    pub(in crate::membership) fn update_from(
        &mut self,
        context: &mut MembershipContext<'_>,
        source: &RecordSource,
        record: &MemberRecord,
        is_broadcast: bool,
    ) {
        let existing = self.by_member.get(&record.id);
        let stamp = existing.map(|replica| replica.stamp).unwrap_or_default();
        // The metadata of the previous generation is still shown, but the new one has none.
        let is_cleared = record.metadata.digest.is_none()
            && existing.is_some_and(|replica| replica.visible.is_some());
        if stamp == record.metadata && !is_cleared {
            return;
        }
        let id = &record.id;
        self.set_version(id, record.metadata);
        let Some(digest) = record.metadata.digest else {
            return self.publish(context, id);
        };
        if let Some(replica) = self.by_member.get_mut(id)
            && replica.generation != record.generation
        {
            // After a restart, a process may have another role and other ports.
            replica.generation = record.generation;
            replica.visible.take_if(|(visible, _)| *visible != digest);
        }
        if self.by_digest[&digest].content.is_some() {
            return self.publish(context, id);
        }
        let from = MemberId::new(&source.sender).unwrap_or_else(|_| id.clone());
        self.fetcher.want(digest.0, &from, None);
        let is_small = context.swim.view().live_len() <= BROADCAST_MEMBERS_MAX;
        if is_broadcast && is_small && source.is_gossip {
            let (peer, depth) = tree_parent(context, id);
            let at = context.now + RETRY_DELAY * depth;
            self.fetcher.retry(digest.0, peer, at);
        }
    }

    /// Stops requesting the metadata of a member, because it is dead or has left.
    pub(in crate::membership) fn stop_fetching(&mut self, id: &MemberId) {
        if self.by_member.contains_key(id) {
            self.set_version(id, MetadataVersion::default());
        }
    }

    /// Drops the metadata of a forgotten member.
    pub(in crate::membership) fn forget(&mut self, id: &MemberId) {
        self.stop_fetching(id);
        self.by_member.remove(id);
    }

    /// Records the new version and hash in a member's record.
    fn set_version(&mut self, id: &MemberId, stamp: MetadataVersion) {
        let existing = self.by_member.get(id);
        if let Some(digest) = existing.and_then(|replica| replica.stamp.digest)
            && let Some(slot) = self.by_digest.get_mut(&digest)
        {
            slot.members.remove(id);
            if slot.members.is_empty() {
                self.by_digest.remove(&digest);
                self.fetcher.forget(&digest.0);
            }
        }
        if let Some(digest) = stamp.digest {
            self.by_digest
                .entry(digest)
                .or_default()
                .members
                .insert(id.clone());
        }
        let replica = self
            .by_member
            .entry(id.clone())
            .or_insert_with(|| MetadataReplica {
                generation: Generation::default(),
                stamp,
                visible: None,
            });
        replica.stamp = stamp;
    }

    /// Shows the newest metadata of a member to the application, if it has arrived.
    fn publish(&mut self, context: &mut MembershipContext<'_>, id: &MemberId) {
        let Some(replica) = self.by_member.get_mut(id) else {
            return;
        };
        let version = replica.stamp.version;
        let content = replica.stamp.digest.and_then(|digest| {
            let content = self.by_digest.get(&digest)?.content.as_ref()?;
            let entries = Arc::clone(&content.entries);
            Some((digest, MemberMetadata { version, entries }))
        });
        if replica.visible != content {
            replica.visible = content;
            let id = id.clone();
            context.report(Event::MetadataChanged { id, version });
        }
    }
}

// The exchange of metadata.
impl MetadataStore {
    /// Returns the next member to ask, if a connection to it is needed.
    pub(in crate::membership) fn next_peer(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &PeerConnections,
    ) -> Option<MemberId> {
        while let Some(peer) = self.fetcher.next_peer(context.now, connections) {
            if context.is_live(&peer) {
                return Some(peer);
            }
            self.handle_unreachable(context, &peer);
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
        let digests = self.fetcher.request(context, connections, link);
        if !digests.is_empty() {
            let digests = digests.into_iter().map(MetadataDigest).collect();
            context.send(link, Frame::WantMetadata(digests));
        }
    }

    /// Handles a reply or a part of one. Returns `None` if it is invalid or this node has not asked
    /// for it.
    pub(in crate::membership) fn receive(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &mut PeerConnections,
        link: LinkId,
        peer: &MemberId,
        entries: Vec<SaltedMetadata>,
        last: bool,
    ) -> Option<()> {
        let request = connections.request(link, ContentKind::Metadata)?;
        for sealed in entries {
            let digest = sealed.digest();
            if !request.digests.remove(&digest.0) {
                return None;
            }
            let entries = Arc::new(sealed.decode().ok()?);
            self.fetcher.forget(&digest.0);
            let Some(slot) = self.by_digest.get_mut(&digest) else {
                continue;
            };
            slot.content = Some(Arc::new(MetadataContent { entries, sealed }));
            for id in slot.members.clone() {
                self.publish(context, &id);
            }
        }
        request.deadline = context.deadline();
        if last {
            let missing = connections.finish_request(link, ContentKind::Metadata);
            self.retry(context, Some(peer), missing);
        }
        Some(())
    }

    /// Asks another member, because this one cannot be reached.
    pub(in crate::membership) fn handle_unreachable(
        &mut self,
        context: &mut MembershipContext<'_>,
        peer: &MemberId,
    ) {
        let missing = self.fetcher.fail_dial(peer);
        self.schedule_retries(context, None, missing);
    }

    /// Asks again for the metadata that a request did not get.
    pub(in crate::membership) fn retry(
        &mut self,
        context: &mut MembershipContext<'_>,
        last_peer: Option<&MemberId>,
        missing: BTreeSet<ContentDigest>,
    ) {
        let missing = self.fetcher.record_miss(missing);
        self.schedule_retries(context, last_peer, missing);
    }

    fn schedule_retries(
        &mut self,
        context: &mut MembershipContext<'_>,
        last_peer: Option<&MemberId>,
        missing: Vec<(ContentDigest, u32)>,
    ) {
        for (digest, attempts) in missing {
            let owner = self.by_digest[&MetadataDigest(digest)]
                .members
                .first()
                .cloned();
            let peer = match last_peer {
                Some(sender) if attempts < SENDER_ATTEMPTS_MAX => Some(sender.clone()),
                _ if attempts.is_multiple_of(2) => owner,
                _ => context.random_live(1).pop().or(owner),
            };
            let doubled = RETRY_DELAY * (1 << (attempts - 1).min(10));
            let percent = context.rng.random_range(50..=150);
            let delay = doubled.min(RETRY_DELAY_MAX) * percent / 100;
            match peer {
                Some(peer) => self.fetcher.retry(digest, peer, context.now + delay),
                None => self.fetcher.forget(&digest),
            }
        }
    }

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
                let content = self.by_digest.get(digest)?.content.as_ref()?;
                Some(content.sealed.clone())
            });
        const { assert!(METADATA_LEN_MAX < PAGE_LEN_MAX) };
        let frame = |entries, last| Frame::Metadata { entries, last };
        for frame in paginate(contents.collect(), SaltedMetadata::encoded_len, frame) {
            context.send(link, frame);
        }
    }
}

/// Returns the member to ask for the metadata of `root`, if all members need it concurrently. All
/// members build the same tree from their ids. Also returns the depth of that member in the tree.
fn tree_parent(context: &MembershipContext<'_>, root: &MemberId) -> (MemberId, u32) {
    let local = context.swim.local();
    let mut ids: Vec<_> = context.live().chain([local]).map(Member::id).collect();
    ids.sort_unstable_by_key(|id| (*id < root, *id));
    let index = ids.iter().position(|id| *id == local.id());
    let Some(below) = index.and_then(|index| index.checked_sub(1)) else {
        return (root.clone(), 0);
    };
    let mut parent = below / TREE_FANOUT;
    let peer = ids[parent].clone();
    let mut depth = 0;
    while parent > 0 {
        parent = (parent - 1) / TREE_FANOUT;
        depth += 1;
    }
    (peer, depth)
}
