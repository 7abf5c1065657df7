//! [`MetadataStore`] has the metadata of all members. Each application publishes metadata about its
//! own node, and all members get a copy.
//!
//! ```text
//! owner: set ──> sealed with a fresh salt ──> record with version and commitment, by gossip
//! peer:  record taken over ──> commitment unknown ──> WantMetadata to the member that told of it
//!                                                        ├── Metadata
//!                                                        ├── not there yet: it is asked again
//!                                                        └── gone, or still not there: another
//!                                                            member is asked
//! ```
//!
//! Nodes request content by its hash, so any member can provide it. A node first asks the member
//! from which it got the record. So content spreads along the same tree as the record, and the
//! owner sends it to only a few members. If a record was broadcast, there is no such tree. Then the
//! members build one from their ids. Content is sent only over proven connections. Until the newest
//! content arrives, the application sees the one before, but never one of an earlier generation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;

use super::connections::{Connections, Content as Kind, Tag, paged};
use super::context::Context;
use super::fetcher::{Fetcher, Source};
use super::introductions::Told;
use super::output::Event;
use crate::admission::LinkId;
use phalanx_gossip::member::{
    Generation, METADATA_LEN_MAX, MemberId, MemberRecord, Metadata, MetadataError, MetadataStamp,
    MetadataTag,
};
use phalanx_gossip::swim::{BROADCAST_MEMBERS_MAX, Member};
use phalanx_gossip::wire::frame::{Frame, PAGE_LEN_MAX, WANTED_METADATA_MAX};
use phalanx_gossip::wire::metadata::SealedMetadata;
use phalanx_time::Timestamp;

/// The pause before the second request for a content. It doubles with each further request.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The longest pause.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);
/// The number of members that ask the same member for content, if the record was broadcast.
const BRANCHES: usize = 4;
/// The most requests to the member that has sent the record. It may also still wait for the
/// content.
const RELAYER_ASKED_MAX: u32 = 5;

/// The metadata of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberMetadata {
    /// The version, from 1 in each generation. The owner raises it at every change.
    pub version: u64,
    /// The values by key.
    pub entries: Arc<Metadata>,
}

/// The metadata of all members, including this node. See the [module documentation](self).
#[derive(Debug)]
pub(super) struct MetadataStore {
    own_id: MemberId,
    /// The version and the hash for this node's record.
    own: MetadataStamp,
    local: MemberMetadata,
    by_member: BTreeMap<MemberId, Copy>,
    by_tag: BTreeMap<MetadataTag, Named>,
    fetcher: Fetcher,
}

/// The metadata of another member.
#[derive(Debug)]
struct Copy {
    generation: Generation,
    /// The version and the hash in its record.
    stamp: MetadataStamp,
    shown: Option<(MetadataTag, MemberMetadata)>,
}

/// A content whose hash is in at least one record.
#[derive(Debug, Default)]
struct Named {
    by: BTreeSet<MemberId>,
    content: Option<Arc<Content>>,
}

/// A content that has arrived, in decoded and in encoded form.
#[derive(Debug)]
struct Content {
    entries: Arc<Metadata>,
    sealed: SealedMetadata,
}

impl MetadataStore {
    pub(super) fn new(own_id: MemberId) -> Self {
        Self {
            own_id,
            own: MetadataStamp::default(),
            local: MemberMetadata {
                version: 0,
                entries: Arc::default(),
            },
            by_member: BTreeMap::new(),
            by_tag: BTreeMap::new(),
            fetcher: Fetcher::new(Kind::Metadata, WANTED_METADATA_MAX, Source::Teller),
        }
    }

    /// Returns the metadata of a member or of this node. Returns `None` if there is none, or if it
    /// has not arrived yet.
    pub(super) fn get(&self, id: &MemberId) -> Option<&MemberMetadata> {
        if *id == self.own_id {
            return Some(&self.local).filter(|local| local.version > 0);
        }
        let copy = self.by_member.get(id)?;
        copy.shown.as_ref().map(|(_, shown)| shown)
    }

    /// Returns the version and the hash for this node's record.
    pub(super) const fn own(&self) -> MetadataStamp {
        self.own
    }

    pub(super) const fn version(&self) -> u64 {
        self.local.version
    }

    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        self.fetcher.next_timeout()
    }
}

// This node's own metadata.
impl MetadataStore {
    /// Sets one value of this node's metadata, or removes it. Returns whether that is a change.
    pub(super) fn set(
        &mut self,
        context: &mut Context<'_>,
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
    pub(super) fn replace(&mut self, context: &mut Context<'_>, entries: Metadata) {
        let sealed = SealedMetadata::new(context.secrets.nonce(), &entries);
        let tag = sealed.tag();
        self.own = MetadataStamp {
            version: self.local.version + 1,
            commitment: Some(tag),
        };
        self.local = MemberMetadata {
            version: self.own.version,
            entries: Arc::new(entries),
        };
        let entries = Arc::clone(&self.local.entries);
        let id = self.own_id.clone();
        self.rename(&id, self.own);
        let named = self.by_tag.entry(tag).or_default();
        named.content = Some(Arc::new(Content { entries, sealed }));
    }
}

// The metadata of other members.
impl MetadataStore {
    /// Takes the newest record of a live member. `is_broadcast` is true if such records are
    /// broadcast, so that all members get them at the same moment.
    pub(super) fn follow(
        &mut self,
        context: &mut Context<'_>,
        told: &Told,
        record: &MemberRecord,
        is_broadcast: bool,
    ) {
        let held = self.by_member.get(&record.id);
        let stamp = held.map(|copy| copy.stamp).unwrap_or_default();
        // The metadata of the earlier generation is still shown, but the new one has none.
        let is_over =
            record.metadata.commitment.is_none() && held.is_some_and(|copy| copy.shown.is_some());
        if stamp == record.metadata && !is_over {
            return;
        }
        let id = &record.id;
        self.rename(id, record.metadata);
        let Some(tag) = record.metadata.commitment else {
            return self.show(context, id);
        };
        if let Some(copy) = self.by_member.get_mut(id)
            && copy.generation != record.generation
        {
            // After a restart, a process may have another role and other ports.
            copy.generation = record.generation;
            copy.shown.take_if(|(shown, _)| *shown != tag);
        }
        if self.by_tag[&tag].content.is_some() {
            return self.show(context, id);
        }
        let from = MemberId::new(&told.by).unwrap_or_else(|_| id.clone());
        self.fetcher.want(tag.0, &from, None);
        let is_small = context.swim.view().live_len() <= BROADCAST_MEMBERS_MAX;
        if is_broadcast && is_small && told.is_news {
            let (peer, depth) = branch(context, id);
            let at = context.now + RETRY_PAUSE * depth;
            self.fetcher.retry(tag.0, peer, at);
        }
    }

    /// Stops requesting the metadata of a member, because it is dead or has left.
    pub(super) fn unfollow(&mut self, id: &MemberId) {
        if self.by_member.contains_key(id) {
            self.rename(id, MetadataStamp::default());
        }
    }

    /// Drops the metadata of a forgotten member.
    pub(super) fn forget(&mut self, id: &MemberId) {
        self.unfollow(id);
        self.by_member.remove(id);
    }

    /// Records the new version and hash in a member's record.
    fn rename(&mut self, id: &MemberId, stamp: MetadataStamp) {
        let held = self.by_member.get(id);
        if let Some(tag) = held.and_then(|copy| copy.stamp.commitment)
            && let Some(named) = self.by_tag.get_mut(&tag)
        {
            named.by.remove(id);
            if named.by.is_empty() {
                self.by_tag.remove(&tag);
                self.fetcher.forget(&tag.0);
            }
        }
        if let Some(tag) = stamp.commitment {
            self.by_tag.entry(tag).or_default().by.insert(id.clone());
        }
        let copy = self.by_member.entry(id.clone()).or_insert_with(|| Copy {
            generation: Generation::default(),
            stamp,
            shown: None,
        });
        copy.stamp = stamp;
    }

    /// Shows the newest metadata of a member to the application, if it has arrived.
    fn show(&mut self, context: &mut Context<'_>, id: &MemberId) {
        let Some(copy) = self.by_member.get_mut(id) else {
            return;
        };
        let version = copy.stamp.version;
        let content = copy.stamp.commitment.and_then(|tag| {
            let content = self.by_tag.get(&tag)?.content.as_ref()?;
            let entries = Arc::clone(&content.entries);
            Some((tag, MemberMetadata { version, entries }))
        });
        if copy.shown != content {
            copy.shown = content;
            let id = id.clone();
            context.report(Event::MetadataChanged { id, version });
        }
    }
}

// The exchange of metadata.
impl MetadataStore {
    /// Returns the next member to ask, if a connection to it is needed.
    pub(super) fn next_peer(
        &mut self,
        context: &mut Context<'_>,
        connections: &Connections,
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
    pub(super) fn request(
        &mut self,
        context: &mut Context<'_>,
        connections: &mut Connections,
        link: LinkId,
    ) {
        let tags = self.fetcher.request(context, connections, link);
        if !tags.is_empty() {
            let tags = tags.into_iter().map(MetadataTag).collect();
            context.send(link, Frame::WantMetadata(tags));
        }
    }

    /// Takes an answer or a part of one. Returns `None` if it is invalid or this node has not asked
    /// for it.
    pub(super) fn receive(
        &mut self,
        context: &mut Context<'_>,
        connections: &mut Connections,
        link: LinkId,
        peer: &MemberId,
        entries: Vec<SealedMetadata>,
        last: bool,
    ) -> Option<()> {
        let request = connections.request(link, Kind::Metadata)?;
        for sealed in entries {
            let tag = sealed.tag();
            if !request.tags.remove(&tag.0) {
                return None;
            }
            let entries = Arc::new(sealed.open().ok()?);
            self.fetcher.forget(&tag.0);
            let Some(named) = self.by_tag.get_mut(&tag) else {
                continue;
            };
            named.content = Some(Arc::new(Content { entries, sealed }));
            for id in named.by.clone() {
                self.show(context, &id);
            }
        }
        request.deadline = context.deadline();
        if last {
            let open = connections.finish_request(link, Kind::Metadata);
            self.retry(context, Some(peer), open);
        }
        Some(())
    }

    /// Asks another member, because this one cannot be reached.
    pub(super) fn handle_unreachable(&mut self, context: &mut Context<'_>, peer: &MemberId) {
        let open = self.fetcher.fail_dial(peer);
        self.ask_again(context, None, open);
    }

    /// Asks again for the metadata that a request did not get.
    pub(super) fn retry(
        &mut self,
        context: &mut Context<'_>,
        asked_last: Option<&MemberId>,
        open: BTreeSet<Tag>,
    ) {
        let open = self.fetcher.reopen(open);
        self.ask_again(context, asked_last, open);
    }

    fn ask_again(
        &mut self,
        context: &mut Context<'_>,
        asked_last: Option<&MemberId>,
        open: Vec<(Tag, u32)>,
    ) {
        for (tag, asked) in open {
            let owner = self.by_tag[&MetadataTag(tag)].by.first().cloned();
            let peer = match asked_last {
                Some(relayer) if asked < RELAYER_ASKED_MAX => Some(relayer.clone()),
                _ if asked.is_multiple_of(2) => owner,
                _ => context.random_live(1).pop().or(owner),
            };
            let doubled = RETRY_PAUSE * (1 << (asked - 1).min(10));
            let percent = context.rng.random_range(50..=150);
            let pause = doubled.min(RETRY_PAUSE_MAX) * percent / 100;
            match peer {
                Some(peer) => self.fetcher.retry(tag, peer, context.now + pause),
                None => self.fetcher.forget(&tag),
            }
        }
    }

    /// Sends the requested metadata that this node has, each content once.
    pub(super) fn answer(&self, context: &mut Context<'_>, link: LinkId, tags: &[MetadataTag]) {
        let mut seen = BTreeSet::new();
        let tags = tags.iter().filter(|tag| seen.insert(**tag));
        let contents = tags.filter_map(|tag| {
            let content = self.by_tag.get(tag)?.content.as_ref()?;
            Some(content.sealed.clone())
        });
        const { assert!(METADATA_LEN_MAX < PAGE_LEN_MAX) };
        let frame = |entries, last| Frame::Metadata { entries, last };
        for frame in paged(contents.collect(), SealedMetadata::encoded_len, frame) {
            context.send(link, frame);
        }
    }
}

/// Returns the member to ask for the metadata of `root`, if all members need it at the same time.
/// All members build the same tree from their ids. Also returns the depth of that member in the
/// tree.
fn branch(context: &Context<'_>, root: &MemberId) -> (MemberId, u32) {
    let local = context.swim.local();
    let mut ids: Vec<_> = context.live().chain([local]).map(Member::id).collect();
    ids.sort_unstable_by_key(|id| (*id < root, *id));
    let place = ids.iter().position(|id| *id == local.id());
    let Some(below) = place.and_then(|place| place.checked_sub(1)) else {
        return (root.clone(), 0);
    };
    let mut above = below / BRANCHES;
    let peer = ids[above].clone();
    let mut depth = 0;
    while above > 0 {
        above = (above - 1) / BRANCHES;
        depth += 1;
    }
    (peer, depth)
}
