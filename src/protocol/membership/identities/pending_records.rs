//! [`PendingRecords`] has the records that wait for their identity.
//!
//! ```text
//! record ──> pending ──> WantIdentities ──> Identities ──> verified ──> merged
//!                        to its sender
//!                            └── lacks it, or is gone: ask a random member, up to FETCH_ATTEMPTS_MAX
//! ```
//!
//! Members pass on only verified records, so the sender of a record has its identity. A pending
//! record is not in the view and causes no event.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::RecordStats;
use crate::admission::{LinkId, UNAUTHENTICATED_LEN_MAX};
use crate::membership::connections::{ContentDigest, FetchableKind, PeerConnections};
use crate::membership::context::MembershipContext;
use crate::membership::replication::fetcher::{ContentFetcher, FetchPolicy};
use phalanx_gossip::member::{IdentityDigest, MemberId};
use phalanx_gossip::wire::frame::{Frame, SyncPageEntry, WANTED_IDENTITIES_MAX};
use phalanx_gossip::wire::hello::SignedIdentity;
use phalanx_time::Timestamp;

/// The limit for pending records that arrive through gossip. There is at most one for each id.
/// Further ones are dropped, because gossip sends them again.
pub const PENDING_RECORDS_MAX: usize = 1_024;
/// The limit for pending records that arrive in pages. It is higher, because the pages of a contact
/// point can contain a whole view.
pub const PENDING_PAGE_RECORDS_MAX: usize = phalanx_gossip::swim::MEMBERS_MAX;
/// The longest time that a record waits.
pub const PENDING_RECORD_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of connections that a pending record remembers. Without a limit, a peer could
/// repeat the record on new connections forever.
const LINKS_PER_RECORD_MAX: usize = 32;
/// The maximum number of requests for one identity.
pub const FETCH_ATTEMPTS_MAX: u32 = 4;

/// The pending records, and the identities for which they wait.
#[derive(Debug)]
pub(in crate::membership) struct PendingRecords {
    records: BTreeMap<MemberId, PendingRecord>,
    oldest_first: BTreeSet<(Timestamp, MemberId)>,
    waiting_for: BTreeMap<IdentityDigest, BTreeSet<MemberId>>,
    fetcher: ContentFetcher,
    /// The number of records that had to wait, since the start.
    deferred_total: u64,
    /// The number of fetched identities, since the start.
    fetched_total: u64,
}

/// A pending record.
#[derive(Debug)]
pub(super) struct PendingRecord {
    pub(super) entry: SyncPageEntry,
    /// The member that has sent it.
    pub(super) from: MemberId,
    /// The connection on which it arrived, or `None` if it arrived in a datagram.
    pub(super) via: Option<LinkId>,
    /// The latest connections on which records of this member have arrived since the first one
    /// began to wait. Only joins need them, so these are connections that this node has dialed.
    links: Vec<LinkId>,
    digest: IdentityDigest,
    at: Timestamp,
}

impl Default for PendingRecords {
    fn default() -> Self {
        Self {
            records: BTreeMap::new(),
            oldest_first: BTreeSet::new(),
            waiting_for: BTreeMap::new(),
            fetcher: ContentFetcher::new(
                FetchableKind::Identities,
                WANTED_IDENTITIES_MAX,
                FetchPolicy::AnyMember,
            ),
            deferred_total: 0,
            fetched_total: 0,
        }
    }
}

impl PendingRecords {
    /// Adds a pending record. It replaces another one of the same member. If the table is full, it
    /// is dropped.
    pub(super) fn insert(
        &mut self,
        now: Timestamp,
        digest: IdentityDigest,
        from: MemberId,
        via: Option<LinkId>,
        entry: SyncPageEntry,
    ) {
        let Ok(id) = entry.record().map(|record| record.to_record().id) else {
            return;
        };
        let max = via.map_or(PENDING_RECORDS_MAX, |_| PENDING_PAGE_RECORDS_MAX);
        let existing = self.records.get(&id).map(|existing| existing.digest);
        if existing.is_none() && self.records.len() >= max {
            return;
        }
        let mut links = if existing == Some(digest) {
            // The request for the identity continues, because the reply may already be on its way.
            self.take(&id)
                .map(|existing| existing.links)
                .unwrap_or_default()
        } else {
            self.drop_record(&id)
        };
        self.fetcher.want(digest.0, &from, via);
        self.waiting_for
            .entry(digest)
            .or_default()
            .insert(id.clone());
        links.extend(via.filter(|link| link.is_dialed() && !links.contains(link)));
        if links.len() > LINKS_PER_RECORD_MAX {
            links.remove(0);
        }
        self.oldest_first.insert((now, id.clone()));
        let pending = PendingRecord {
            entry,
            from,
            via,
            links,
            digest,
            at: now,
        };
        self.records.insert(id, pending);
        self.deferred_total += 1;
    }

    /// Removes and returns the records that have waited for a signed identity. Call this when the
    /// identity is known, or cannot be found.
    pub(super) fn release(&mut self, digest: &IdentityDigest) -> Vec<PendingRecord> {
        self.fetcher.forget(&digest.0);
        let ids = self.waiting_for.remove(digest).unwrap_or_default();
        ids.into_iter().filter_map(|id| self.take(&id)).collect()
    }

    /// Drops the records that have waited for too long.
    pub(super) fn expire(&mut self, now: Timestamp) {
        let is_expired = |(at, _): &(Timestamp, MemberId)| *at + PENDING_RECORD_TIMEOUT <= now;
        while self.oldest_first.first().is_some_and(is_expired)
            && let Some((_, id)) = self.oldest_first.pop_first()
        {
            self.drop_record(&id);
        }
    }

    /// Drops one record, and forgets the identity if no other record waits for it. Returns the
    /// connections on which the member's records have arrived.
    fn drop_record(&mut self, id: &MemberId) -> Vec<LinkId> {
        let Some(PendingRecord { digest, links, .. }) = self.take(id) else {
            return Vec::new();
        };
        if let Some(ids) = self.waiting_for.get_mut(&digest) {
            ids.remove(id);
            if ids.is_empty() {
                self.waiting_for.remove(&digest);
                self.fetcher.forget(&digest.0);
            }
        }
        links
    }

    fn take(&mut self, id: &MemberId) -> Option<PendingRecord> {
        let pending = self.records.remove(id)?;
        self.oldest_first.remove(&(pending.at, id.clone()));
        Some(pending)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Adds the counters of this part to `stats`.
    pub(super) fn count(&self, stats: &mut RecordStats) {
        stats.deferred = self.deferred_total;
        stats.fetched = self.fetched_total;
        stats.waiting = self.records.len();
    }

    /// Returns whether a record from this dialed connection still waits.
    pub(in crate::membership) fn has_from(&self, link: LinkId) -> bool {
        let mut pending = self.records.values();
        pending.any(|pending| pending.links.contains(&link))
    }

    /// Returns when the next record is dropped, or the next identity is requested again.
    pub(in crate::membership) fn next_timeout(&self) -> Option<Timestamp> {
        let oldest = self
            .oldest_first
            .first()
            .map(|(at, _)| *at + PENDING_RECORD_TIMEOUT);
        self.fetcher.next_timeout().into_iter().chain(oldest).min()
    }
}

// Fetching identities.
impl PendingRecords {
    /// Returns the missing identities for which no request runs.
    pub(super) fn idle(&self) -> impl Iterator<Item = IdentityDigest> {
        self.fetcher.idle().copied().map(IdentityDigest)
    }

    /// Asks for identities on the connections on which their records have arrived.
    pub(super) fn request_all(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &mut PeerConnections,
    ) {
        for link in self.fetcher.links_to_request(connections) {
            self.request(context, connections, link);
        }
    }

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

    /// Asks the other end of a connection for missing identities.
    pub(in crate::membership) fn request(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &mut PeerConnections,
        link: LinkId,
    ) {
        let digests = self.fetcher.request(context, connections, link);
        if !digests.is_empty() {
            let digests = digests.into_iter().map(IdentityDigest).collect();
            context.send(link, Frame::WantIdentities(digests));
        }
    }

    /// Handles a reply or a part of one. Returns `None` if this node has not asked for it.
    pub(in crate::membership) fn receive(
        &mut self,
        context: &mut MembershipContext<'_>,
        connections: &mut PeerConnections,
        link: LinkId,
        entries: Vec<SignedIdentity>,
        last: bool,
    ) -> Option<()> {
        let request = connections.request(link, FetchableKind::Identities)?;
        for signed_identity in entries {
            let is_short = signed_identity.encoded_len() <= UNAUTHENTICATED_LEN_MAX;
            if !is_short || !request.digests.remove(&signed_identity.hash().digest().0) {
                return None;
            }
            self.fetched_total += 1;
            context.admission.verify_fetched(signed_identity);
        }
        request.deadline = context.deadline();
        if last {
            let missing = connections.finish_request(link, FetchableKind::Identities);
            self.retry(context, missing);
        }
        Some(())
    }

    /// Asks another member for the identities that a request did not get.
    pub(in crate::membership) fn retry(
        &mut self,
        context: &mut MembershipContext<'_>,
        missing: BTreeSet<ContentDigest>,
    ) {
        let other = context.random_live(1).pop();
        let missing = self.fetcher.record_miss(missing);
        self.retry_with(context.now, missing, other.as_ref());
    }

    /// Asks another member, because this one cannot be reached.
    pub(in crate::membership) fn handle_unreachable(
        &mut self,
        context: &mut MembershipContext<'_>,
        peer: &MemberId,
    ) {
        if self.fetcher.is_dialing(peer) {
            let mut others = context.random_live(2);
            others.retain(|other| other != peer);
            let missing = self.fetcher.fail_dial(peer);
            self.retry_with(context.now, missing, others.first());
        }
    }

    fn retry_with(
        &mut self,
        now: Timestamp,
        missing: Vec<(ContentDigest, u32)>,
        other: Option<&MemberId>,
    ) {
        for (digest, attempts) in missing {
            match other.filter(|_| attempts < FETCH_ATTEMPTS_MAX) {
                Some(peer) => self.fetcher.retry(digest, peer.clone(), now),
                None => drop(self.release(&IdentityDigest(digest))),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::MembershipOutput;
    use crate::membership::tests::{NOW, node, record};
    use phalanx_gossip::member::Generation;
    use phalanx_gossip::wire::update::encode_record;

    /// Two contact points send the same view. Both joins must wait until the record in it is
    /// checked, and both must then continue.
    #[test]
    fn concurrent_joins_both_wait_for_member_record_verification() {
        let mut records = PendingRecords::default();
        let links = [LinkId::dialed(0), LinkId::dialed(1)];
        let digest = IdentityDigest([1; 16]);
        let from = MemberId::new("3").unwrap();
        for link in links {
            let entry = SyncPageEntry {
                record: encode_record(&record("2", 2, 5), &[]),
                accusation: None,
            };
            records.insert(NOW, digest, from.clone(), Some(link), entry);
        }
        assert!(links.iter().all(|link| records.has_from(*link)));
        assert_eq!(records.release(&digest).len(), 1);
        assert!(!links.iter().any(|link| records.has_from(*link)));
    }

    #[test]
    fn unverified_member_record_remembers_bounded_number_of_connections() {
        let mut records = PendingRecords::default();
        let from = MemberId::new("3").unwrap();
        let entry = SyncPageEntry {
            record: encode_record(&record("2", 2, 5), &[]),
            accusation: None,
        };
        let digest = IdentityDigest([1; 16]);
        for link in (0..1_000).map(LinkId) {
            records.insert(NOW, digest, from.clone(), Some(link), entry.clone());
        }
        assert_eq!(records.records["2"].links.len(), LINKS_PER_RECORD_MAX);
        assert!(records.has_from(LinkId(998)));
    }

    /// Several contact points send the record of a member while its identity is on its way.
    #[test]
    fn duplicate_member_records_trigger_one_identity_fetch() {
        let mut records = PendingRecords::default();
        let mut connections = PeerConnections::default();
        let link = LinkId::dialed(0);
        let digest = IdentityDigest([1; 16]);
        let from = MemberId::new("3").unwrap();
        connections.open_member(NOW, link, &from, Generation::new(1));
        let mut node = node(None);
        let (mut context, _) = node.split();
        for _ in 0..2 {
            let entry = SyncPageEntry {
                record: encode_record(&record("2", 2, 5), &[]),
                accusation: None,
            };
            records.insert(NOW, digest, from.clone(), Some(link), entry);
            records.request_all(&mut context, &mut connections);
            assert_eq!(records.idle().count(), 0, "it is asked for");
            connections.finish_request(link, FetchableKind::Identities);
        }
        let sent = context
            .outbox
            .iter()
            .filter(|output| matches!(output, MembershipOutput::Send(..)));
        assert_eq!(sent.count(), 1);
    }
}
