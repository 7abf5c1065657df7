//! [`ContentFetcher`] gets missing identities or missing metadata, of which this node has only the
//! hash in a record. It chooses the members to ask.
//!
//! ```text
//! wanted ──> the sender of the record is asked ──> request on a connection ──> arrived
//!                  └── does not have it, or is gone: another member is asked, and so on
//! ```
//!
//! Members mostly pass on only records whose contents they have themselves, so the sender of a
//! record usually has its content. [`PeerConnections`] has the running requests.

use std::collections::{BTreeMap, BTreeSet};

use crate::admission::LinkId;
use crate::membership::connections::{
    ConnectionWork, ContentDigest, FetchRequest, FetchableKind, PeerConnections,
};
use crate::membership::context::MembershipContext;
use phalanx_gossip::member::MemberId;
use phalanx_time::Timestamp;

/// The maximum number of members that are asked concurrently for identities.
pub const FETCHES_MAX: usize = 4;
/// The same with [`FetchPolicy::SenderOnly`], which cannot combine the requests to several members.
const SENDER_FETCHES_MAX: usize = 16;

/// The contents of one kind that are missing.
#[derive(Debug)]
pub(in crate::membership) struct ContentFetcher {
    kind: FetchableKind,
    request_len_max: usize,
    policy: FetchPolicy,
    wanted: BTreeMap<ContentDigest, MissingContent>,
    /// The contents of `wanted` for which no request runs.
    idle: BTreeSet<ContentDigest>,
    /// The contents of `wanted` that wait until a certain time.
    delayed: BTreeSet<(Timestamp, ContentDigest)>,
    /// The members to ask as soon as there is a connection.
    dialing: BTreeSet<MemberId>,
}

/// The choice of the member to ask for a content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) enum FetchPolicy {
    /// Any member with which there is a request anyway, because every member that knows the hash
    /// has the content.
    AnyMember,
    /// Only the member that was chosen for it, because others may know the hash and still wait for
    /// the content themselves.
    SenderOnly,
}

/// One content that is missing.
#[derive(Debug)]
struct MissingContent {
    /// The next member to ask.
    peer: MemberId,
    /// The connection on which the record arrived, if there is one. The content is requested on the
    /// same connection.
    via: Option<LinkId>,
    /// The earliest time to ask.
    at: Timestamp,
    /// The number of requests for it so far.
    attempts: u32,
}

impl ContentFetcher {
    /// Creates a fetcher with at most `request_len_max` contents in one request.
    pub(in crate::membership) const fn new(
        kind: FetchableKind,
        request_len_max: usize,
        policy: FetchPolicy,
    ) -> Self {
        Self {
            kind,
            request_len_max,
            policy,
            wanted: BTreeMap::new(),
            idle: BTreeSet::new(),
            delayed: BTreeSet::new(),
            dialing: BTreeSet::new(),
        }
    }

    /// Records that a content is missing. `from` has sent the record with its hash.
    pub(in crate::membership) fn want(
        &mut self,
        digest: ContentDigest,
        from: &MemberId,
        via: Option<LinkId>,
    ) {
        let wanted = self.wanted.entry(digest).or_insert_with(|| {
            self.idle.insert(digest);
            MissingContent {
                peer: from.clone(),
                via,
                at: Timestamp::ZERO,
                attempts: 0,
            }
        });
        wanted.via = wanted.via.or(via);
    }

    /// Records that a content has arrived, or is no longer needed.
    pub(in crate::membership) fn forget(&mut self, digest: &ContentDigest) {
        if let Some(wanted) = self.wanted.remove(digest) {
            self.idle.remove(digest);
            self.delayed.remove(&(wanted.at, *digest));
        }
    }

    /// Returns the contents for which no request runs.
    pub(in crate::membership) fn idle(&self) -> impl Iterator<Item = &ContentDigest> {
        self.idle.iter()
    }

    /// Returns the connections on which to request contents, because their records arrived there.
    pub(in crate::membership) fn links_to_request(
        &self,
        connections: &PeerConnections,
    ) -> Vec<LinkId> {
        if self.idle.is_empty() {
            return Vec::new();
        }
        let requested: BTreeSet<_> = connections.requests(self.kind).map(|it| it.0).collect();
        let links: BTreeSet<_> = self
            .idle
            .iter()
            .filter_map(|digest| self.wanted[digest].via)
            .filter(|link| !requested.contains(link))
            .collect();
        links.into_iter().collect()
    }

    /// Returns the next member to ask, if a connection to it is needed.
    pub(in crate::membership) fn next_peer(
        &mut self,
        now: Timestamp,
        connections: &PeerConnections,
    ) -> Option<MemberId> {
        self.release_due(now);
        if self.idle.is_empty() {
            return None;
        }
        let requested: Vec<_> = connections.requests(self.kind).map(|it| it.1).collect();
        let fetches_max = match self.policy {
            FetchPolicy::AnyMember => FETCHES_MAX,
            FetchPolicy::SenderOnly => SENDER_FETCHES_MAX,
        };
        if self.dialing.len() + requested.len() >= fetches_max {
            return None;
        }
        let is_free = |peer: &MemberId| !self.dialing.contains(peer) && !requested.contains(&peer);
        let peer = self
            .idle
            .iter()
            .map(|digest| &self.wanted[digest])
            .filter(|wanted| wanted.via.is_none())
            .map(|wanted| &wanted.peer)
            .find(|peer| is_free(peer))
            .cloned()?;
        self.dialing.insert(peer.clone());
        Some(peer)
    }

    /// Begins a request on a connection, and returns the contents to ask for. Contents from this
    /// member's records come first. With [`FetchPolicy::AnyMember`], all others without a request
    /// follow. Returns nothing if a request already runs there, or if nothing is missing.
    pub(in crate::membership) fn request(
        &mut self,
        context: &MembershipContext<'_>,
        connections: &mut PeerConnections,
        link: LinkId,
    ) -> Vec<ContentDigest> {
        let Some((with, _)) = connections.peer(link) else {
            return Vec::new();
        };
        let with = with.clone();
        self.dialing.remove(&with);
        if connections.request(link, self.kind).is_some() {
            return Vec::new();
        }
        let digests = self.choose(context.now, link, &with);
        if !digests.is_empty() {
            let request = FetchRequest {
                kind: self.kind,
                digests: digests.iter().copied().collect(),
                deadline: context.deadline(),
            };
            connections.begin(link, ConnectionWork::Fetch(request));
        }
        digests
    }

    fn choose(&mut self, now: Timestamp, link: LinkId, with: &MemberId) -> Vec<ContentDigest> {
        self.release_due(now);
        let mut digests: Vec<_> = self.idle.iter().copied().collect();
        if self.policy == FetchPolicy::SenderOnly {
            digests.retain(|digest| self.wanted[digest].peer == *with);
        }
        digests.sort_by_key(|digest| {
            let wanted = &self.wanted[digest];
            (wanted.via != Some(link), wanted.peer != *with)
        });
        digests.truncate(self.request_len_max);
        for digest in &digests {
            self.idle.remove(digest);
        }
        digests
    }

    /// Handles the contents that a request did not get. Returns those that are still needed, each
    /// with the number of requests so far. For each, call [`Self::retry`] to ask another member, or
    /// [`Self::forget`].
    pub(in crate::membership) fn record_miss(
        &mut self,
        digests: BTreeSet<ContentDigest>,
    ) -> Vec<(ContentDigest, u32)> {
        let count_attempt = |digest| {
            let wanted = self.wanted.get_mut(&digest)?;
            wanted.attempts += 1;
            Some((digest, wanted.attempts))
        };
        digests.into_iter().filter_map(count_attempt).collect()
    }

    /// Records that a member cannot be reached. Returns the contents that were meant for its
    /// request, like [`Self::record_miss`].
    pub(in crate::membership) fn fail_dial(
        &mut self,
        peer: &MemberId,
    ) -> Vec<(ContentDigest, u32)> {
        if !self.dialing.remove(peer) {
            return Vec::new();
        }
        let digests = self.idle.iter().copied().filter(|digest| {
            let wanted = &self.wanted[digest];
            wanted.peer == *peer && wanted.via.is_none()
        });
        self.record_miss(digests.collect())
    }

    /// Lets the next request for a content go to this member, but not before `at`.
    pub(in crate::membership) fn retry(
        &mut self,
        digest: ContentDigest,
        peer: MemberId,
        at: Timestamp,
    ) {
        if let Some(wanted) = self.wanted.get_mut(&digest) {
            wanted.via = None;
            wanted.peer = peer;
            self.idle.remove(&digest);
            self.delayed.remove(&(wanted.at, digest));
            wanted.at = at;
            self.delayed.insert((at, digest));
        }
    }

    /// Makes the contents idle whose waiting time is over.
    fn release_due(&mut self, now: Timestamp) {
        while self.delayed.first().is_some_and(|(at, _)| *at <= now)
            && let Some((_, digest)) = self.delayed.pop_first()
        {
            self.idle.insert(digest);
        }
    }

    /// Returns whether this node dials this member to ask it.
    pub(in crate::membership) fn is_dialing(&self, peer: &MemberId) -> bool {
        self.dialing.contains(peer)
    }

    /// Returns when the waiting time of the next content is over.
    pub(in crate::membership) fn next_timeout(&self) -> Option<Timestamp> {
        self.delayed.first().map(|(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::tests::{NOW, node};
    use phalanx_gossip::member::Generation;

    fn id(text: &str) -> MemberId {
        MemberId::new(text).unwrap()
    }

    /// Returns connections with these members.
    fn connected(members: &[&str]) -> (PeerConnections, Vec<LinkId>) {
        let mut connections = PeerConnections::default();
        let links = (0..)
            .map(LinkId::accepted)
            .zip(members)
            .map(|(link, member)| {
                connections.open_member(NOW, link, &id(member), Generation::new(1));
                link
            })
            .collect();
        (connections, links)
    }

    fn digest(n: u8) -> ContentDigest {
        [n; 16]
    }

    #[test]
    fn identity_fetch_asks_sender_first_then_other_members() {
        let mut fetcher = ContentFetcher::new(FetchableKind::Identities, 2, FetchPolicy::AnyMember);
        let (mut connections, links) = connected(&["b"]);
        let mut node = node(None);
        let (context, _) = node.split();
        fetcher.want(digest(7), &id("a"), None);
        fetcher.want(digest(8), &id("b"), None);
        fetcher.want(digest(9), &id("b"), None);
        assert_eq!(fetcher.next_peer(NOW, &connections), Some(id("a")));
        assert_eq!(fetcher.next_peer(NOW, &connections), Some(id("b")));
        assert_eq!(fetcher.next_peer(NOW, &connections), None);
        let requested = fetcher.request(&context, &mut connections, links[0]);
        assert_eq!(requested, [digest(8), digest(9)]);
        let request = connections
            .request(links[0], FetchableKind::Identities)
            .unwrap();
        assert!(request.digests.remove(&digest(8)) && !request.digests.remove(&digest(8)));
        fetcher.forget(&digest(8));
        let missing = connections.finish_request(links[0], FetchableKind::Identities);
        assert_eq!(fetcher.record_miss(missing), [(digest(9), 1)]);
        let at = NOW + std::time::Duration::from_secs(5);
        fetcher.retry(digest(9), id("c"), at);
        assert_eq!(fetcher.next_peer(NOW, &connections), None);
        assert_eq!(fetcher.next_timeout(), Some(at));
        assert_eq!(fetcher.next_peer(at, &connections), Some(id("c")));
        assert_eq!(fetcher.fail_dial(&id("c")), [(digest(9), 2)]);
    }

    #[test]
    fn metadata_fetch_can_be_restricted_to_announcing_member() {
        let mut fetcher = ContentFetcher::new(FetchableKind::Metadata, 8, FetchPolicy::SenderOnly);
        let (mut connections, links) = connected(&["b"]);
        let mut node = node(None);
        let (context, _) = node.split();
        fetcher.want(digest(1), &id("a"), None);
        fetcher.want(digest(2), &id("b"), None);
        let requested = fetcher.request(&context, &mut connections, links[0]);
        assert_eq!(requested, [digest(2)]);
    }

    #[test]
    fn identity_fetch_reuses_connection_that_delivered_member_record() {
        let mut fetcher = ContentFetcher::new(FetchableKind::Identities, 8, FetchPolicy::AnyMember);
        let (mut connections, links) = connected(&["a"]);
        let mut node = node(None);
        let (context, _) = node.split();
        fetcher.want(digest(1), &id("a"), Some(links[0]));
        assert_eq!(fetcher.next_peer(NOW, &connections), None);
        assert_eq!(fetcher.links_to_request(&connections), links);
        let requested = fetcher.request(&context, &mut connections, links[0]);
        assert_eq!(requested, [digest(1)]);
        let deadline = context.deadline();
        assert_eq!(connections.overdue(NOW), []);
        assert_eq!(connections.overdue(deadline), links);
        assert!(fetcher.links_to_request(&connections).is_empty());
        assert!(
            connections
                .request(links[0], FetchableKind::Identities)
                .is_some()
        );
    }
}
