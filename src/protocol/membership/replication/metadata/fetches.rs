//! [`MetadataFetches`] has the members whose metadata is missing or outdated, and chooses the peer
//! to ask for each.
//!
//! A node first asks the sender of the record, so content spreads along the same tree as the
//! record. If a record was broadcast, the members build a tree from their ids. In a large cluster,
//! most members have no connection to that sender. They poll members to which they are connected,
//! and the number of members with the content doubles in each round. The owner is the last resort.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use rand::seq::IteratorRandom;

use crate::membership::connections::{ContentDigest, FetchableKind, PeerConnections};
use crate::membership::context::MembershipContext;
use crate::membership::replication::fetcher::{ContentFetcher, FetchPolicy};
use phalanx_gossip::member::{Generation, Incarnation, MemberId, MetadataVersion};
use phalanx_gossip::swim::{BROADCAST_MEMBERS_MAX, Member};
use phalanx_gossip::wire::frame::WANTED_METADATA_MAX;
use phalanx_gossip::wire::hash::sha256;
use phalanx_time::Timestamp;

/// The delay before the second request. It grows slowly while the node polls.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The maximum delay.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);
/// The number of requests before the node also dials the owner, and backs off exponentially.
const POLLS_MAX: u32 = 12;
/// The time after which the node asks another peer for a delta, although the first has not replied.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of members that ask the same member for content, if the record was broadcast.
const TREE_FANOUT: usize = 4;

/// The running fetches. There is at most one for each member, and newer records do not restart it.
#[derive(Debug)]
pub(super) struct MetadataFetches {
    pub(super) fetcher: ContentFetcher,
    by_key: BTreeMap<ContentDigest, MetadataFetch>,
    /// No fetch stalls before this time.
    next_stall: Option<Timestamp>,
}

/// The fetch of one member's metadata.
#[derive(Debug)]
pub(super) struct MetadataFetch {
    pub(super) owner: MemberId,
    pub(super) generation: Generation,
    /// Content is accepted only with a record of at least this incarnation.
    pub(super) incarnation_min: Incarnation,
    /// The version that this node has, or 0 if it needs all entries.
    pub(super) base: u64,
    /// The record that started the fetch, and its commitment.
    pub(super) record: Arc<[u8]>,
    pub(super) stamp: MetadataVersion,
    /// The number of requests that have failed.
    pub(super) attempts: u32,
    /// The member that has sent the newest record, unless it has stopped answering.
    sender: Option<MemberId>,
    /// When the node stops waiting for the current peer.
    stalls_at: Option<Timestamp>,
}

/// Returns the key of a member's fetch in requests.
pub(super) fn fetch_key(id: &str) -> ContentDigest {
    let hash = sha256(id.as_bytes());
    *hash.first_chunk().expect("32 bytes hold 16")
}

impl MetadataFetch {
    /// Describes the fetch for a member's record. `known` is the incarnation and the version of the
    /// content that this node has.
    pub(super) fn new(member: &Member, known: Option<(Incarnation, u64)>) -> Self {
        let record = member.record();
        let next = known.and_then(|(incarnation, _)| incarnation.next());
        Self {
            owner: record.id.clone(),
            generation: record.generation,
            incarnation_min: next.unwrap_or(record.incarnation),
            base: known.map_or(0, |(_, version)| version),
            record: Arc::clone(member.encoded()),
            stamp: record.metadata,
            attempts: 0,
            sender: None,
            stalls_at: None,
        }
    }
}

impl MetadataFetches {
    pub(super) const fn new() -> Self {
        Self {
            fetcher: ContentFetcher::new(
                FetchableKind::Metadata,
                WANTED_METADATA_MAX,
                FetchPolicy::SenderOnly,
            ),
            by_key: BTreeMap::new(),
            next_stall: None,
        }
    }

    pub(super) fn get(&self, key: &ContentDigest) -> Option<&MetadataFetch> {
        self.by_key.get(key)
    }

    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        let timeouts = [self.fetcher.next_timeout(), self.next_stall];
        timeouts.into_iter().flatten().min()
    }

    /// Starts a fetch, unless one is running for this generation. `sender` has sent the record.
    pub(super) fn start(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &PeerConnections,
        mut fetch: MetadataFetch,
        sender: MemberId,
        is_broadcast: bool,
    ) {
        let key = fetch_key(fetch.owner.as_str());
        let (sender, depth) = if is_broadcast && is_small(context) {
            tree_parent(context, &fetch.owner)
        } else {
            (sender, 0)
        };
        // A new record ends the backoff, but only after the owner was asked.
        if let Some(running) = self.by_key.get_mut(&key)
            && running.generation == fetch.generation
            && running.attempts <= POLLS_MAX + 2
        {
            running.sender = Some(sender);
            return;
        }
        self.fetcher.forget(&key);
        self.fetcher.want(key, &sender, None);
        fetch.sender = Some(sender);
        self.by_key.insert(key, fetch);
        self.schedule(context, connections, key, RETRY_DELAY * depth, &mut None);
    }

    /// Ends the fetch of a member's metadata. Returns the sender of its newest record.
    pub(super) fn stop(&mut self, id: &MemberId) -> Option<MemberId> {
        if self.by_key.is_empty() {
            return None;
        }
        let key = fetch_key(id.as_str());
        self.fetcher.forget(&key);
        let fetch = self.by_key.remove(&key)?;
        if self.by_key.is_empty() {
            self.next_stall = None;
        }
        fetch.sender
    }

    /// Lets further requests ask for all entries, because a delta did not match its commitment.
    pub(super) fn drop_base(&mut self, key: &ContentDigest) {
        if let Some(fetch) = self.by_key.get_mut(key) {
            fetch.base = 0;
        }
    }

    /// Asks other peers for the deltas that are overdue. A request for all entries keeps its peer
    /// until the deadline of the connection, because it may be large.
    pub(super) fn handle_timeout(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &PeerConnections,
    ) {
        let now = context.now;
        if self.next_stall.take_if(|at| *at <= now).is_none() {
            return;
        }
        let is_stalled = |fetch: &MetadataFetch| fetch.stalls_at.is_some_and(|at| at <= now);
        let stalled = self.by_key.iter().filter(|(_, fetch)| is_stalled(fetch));
        let stalled: BTreeSet<_> = stalled.map(|(key, _)| *key).collect();
        let missing = self.fetcher.record_miss(stalled);
        self.retry(context, connections, missing, false);
        let stalls = self.by_key.values().filter_map(|fetch| fetch.stalls_at);
        self.next_stall = stalls.min();
    }

    /// Schedules the next request for each of these fetches, given with its number of failures.
    pub(super) fn retry(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &PeerConnections,
        missing: Vec<(ContentDigest, u32)>,
        has_replied: bool,
    ) {
        if missing.is_empty() {
            return;
        }
        // The fetches share the jitter and the random peer, so that they stay in one request.
        let percent = context.rng.random_range(50..=150);
        let mut connected = None;
        for (key, attempts) in missing {
            let fetch = self.by_key.get_mut(&key).expect("both have the same keys");
            fetch.attempts = attempts;
            fetch.sender.take_if(|_| !has_replied);
            let factor = match attempts.checked_sub(POLLS_MAX) {
                None => 1 + attempts / 4,
                Some(backoffs) => 4 << backoffs.min(10),
            };
            let delay = (RETRY_DELAY * factor).min(RETRY_DELAY_MAX) * percent / 100;
            self.schedule(context, connections, key, delay, &mut connected);
        }
    }

    /// Chooses the peer for the next request. `connected` caches the choice of a random one.
    fn schedule(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &PeerConnections,
        key: ContentDigest,
        delay: Duration,
        connected: &mut Option<MemberId>,
    ) {
        let fetch = self.by_key.get_mut(&key).expect("both have the same keys");
        let is_odd = fetch.attempts % 2 == 1;
        // The members that have the record from the owner itself are the first with the content.
        let is_cheap = |sender: &&MemberId| {
            **sender == fetch.owner || is_small(context) || connections.is_connected(sender)
        };
        let preferred = match fetch.attempts {
            POLLS_MAX.. if is_odd => context.random_live(1).pop(),
            POLLS_MAX.. => Some(fetch.owner.clone()),
            2.. if !is_odd => None,
            _ => fetch.sender.as_ref().filter(is_cheap).cloned(),
        };
        if preferred.is_none() && connected.is_none() {
            let peers = connections.members().map(|(_, peer)| peer);
            let others = peers.filter(|peer| Some(*peer) != fetch.sender.as_ref());
            *connected = others.choose(context.rng).cloned();
        }
        let peer = preferred.or_else(|| connected.clone().or_else(|| fetch.sender.clone()));
        let peer = peer.unwrap_or_else(|| fetch.owner.clone());
        let at = context.now + delay;
        self.fetcher.retry(key, peer, at);
        fetch.stalls_at = (fetch.base > 0).then_some(at + STALL_TIMEOUT);
        self.next_stall = self.next_stall.into_iter().chain(fetch.stalls_at).min();
    }
}

/// Returns whether the cluster is so small that its members connect to each other in any case.
fn is_small(context: &MembershipContext<'_>) -> bool {
    context.swim.view().live_len() <= BROADCAST_MEMBERS_MAX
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
