//! [`PeerConnections`] has all authenticated connections of this node.
//!
//! | module | owns |
//! |---|---|
//! | `jobs` | the work on a connection, and the jobs that wait for one |
//! | `dials` | the members that are being dialed, and the jobs that wait for them |
//! | `liveness` | the connections that owe an ack, and those that are stalled |
//! | `messages` | message connections, which the driver takes over |
//! | `monitoring` | the idle connections that show when a process ends |
//! | `sync`, `sync_round` | the frames of a sync, and its progress |
//! | `refusals` | the number of refusals for each reason |
//! | `connectivity` | the connectivity check, in which all members dial each other |
//!
//! Admission opens connections and authenticates their peers. After that, each connection has an
//! entry here, with the peer, the purpose and the unfinished work. When a connection closes, its
//! entry is removed, and [`PeerConnections::next_unfinished`] returns its unfinished work.
//! `Membership` gives each kind of work back to the part that started it.
//!
//! | purpose | dialed by | content |
//! |---|---|---|
//! | join | this node, which joins | the view of the contact point |
//! | member | either end | frames between members; both ends use it |
//! | messages | either end, for the application | no frames, because the driver has taken it over |
//!
//! If there is no connection to a member, a job for it waits while the member is being dialed. The
//! number of waiting jobs is limited.
//!
//! Jobs use the connection that was used last. So a second connection stays idle, and the member
//! has no unread data on it. If its process is killed, the kernel closes this connection with a
//! FIN, even if it resets the other one.

pub(super) mod connectivity;
mod dials;
mod jobs;
mod liveness;
mod messages;
mod monitoring;
mod refusals;
mod sync;
mod sync_round;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::context::MembershipContext;
use super::output::{Event, MembershipOutput};
use crate::admission::LinkId;
use phalanx_gossip::member::{Generation, MemberId};
use phalanx_gossip::swim::{DisconnectKind, KeyGroup, Swim};
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::Timestamp;

pub(super) use jobs::{
    ConnectionWork, ContentDigest, FetchRequest, FetchableKind, JoinProgress, JoinStage,
    PendingPeerRequest, SyncCorrections,
};
pub use messages::{ConnectError, MESSAGE_LINKS_MAX};
pub use refusals::{FailedHandshake, RefusalStats};
pub use sync::SyncStats;
pub(super) use sync::{pages, paginate, reply_to_sync, send_pages};
#[cfg(test)]
pub(super) use sync_round::DIGEST_ENTRIES_MAX;
pub(super) use sync_round::SyncDigestStep;

use dials::PendingDials;
use liveness::{LivenessCheck, RoundTripSamples};
use refusals::RefusalCounters;

/// The maximum number of connections with members. Above it, this node closes the least recently
/// used connection of the key group that has the most.
const LINKS_MAX: usize = 128;
/// The maximum number of connections with one member. Both ends may dial two at the same time.
const LINKS_PER_MEMBER_MAX: usize = 4;

/// The authenticated connections of this node.
#[derive(Debug, Default)]
pub struct PeerConnections {
    open: BTreeMap<LinkId, PeerLink>,
    /// The unfinished work of each connection. Only few connections have any, so it is fast to
    /// search all of it at every input.
    work: BTreeMap<LinkId, Vec<ConnectionWork>>,
    /// The connections that owe an ack or are stalled. These are few, too.
    checks: BTreeMap<LinkId, LivenessCheck>,
    /// The round-trip times of the members that are connected.
    round_trips: BTreeMap<MemberId, RoundTripSamples>,
    /// The members that have closed a connection that this node dialed, and have had no new one.
    closed_by: BTreeSet<MemberId>,
    pub(super) dials: PendingDials,
    unfinished: VecDeque<UnfinishedWork>,
    sync_stats: SyncStats,
    refusals: RefusalCounters,
}

#[derive(Debug)]
struct PeerLink {
    peer: MemberId,
    generation: Generation,
    purpose: LinkUsage,
    /// When the last frame arrived on it.
    last_frame_at: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinkUsage {
    Join,
    Member {
        /// When a job last used it.
        last_used: Timestamp,
    },
    Messages,
}

/// The purpose of a failed dial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailedDialPurpose {
    Jobs,
    Messages,
}

/// The work and the jobs that remain after the end of a connection or a failed dial.
#[derive(Debug)]
pub(super) struct UnfinishedWork {
    pub(super) peer: MemberId,
    /// The reason why there is no connection.
    pub(super) code: RefusalCode,
    /// The member's generation and how the connection ended, if it ended without a `Bye`. The
    /// second value is `None` for message connections. A loss is not reported while another
    /// connection with the member exists.
    pub(super) lost: Option<(Generation, Option<DisconnectKind>)>,
    /// The unfinished work of the connection.
    pub(super) work: Vec<ConnectionWork>,
    /// The jobs that waited for a connection.
    pub(super) jobs: Vec<PendingPeerRequest>,
}

// Views.
impl PeerConnections {
    /// Returns the authenticated connections with members that carry frames.
    pub fn members(&self) -> impl Iterator<Item = (LinkId, &MemberId)> {
        let open = self.open.iter().filter(|(_, open)| open.is_member_link());
        open.map(|(link, open)| (*link, &open.peer))
    }

    /// Returns the message connections that were handed over to the driver and have not ended.
    pub fn messages(&self) -> impl Iterator<Item = (LinkId, &MemberId)> {
        let open = self.open.iter();
        let open = open.filter(|(_, open)| open.purpose == LinkUsage::Messages);
        open.map(|(link, open)| (*link, &open.peer))
    }

    /// Returns the refusals by this node and of this node, by code.
    #[must_use]
    pub fn refusals(&self) -> Vec<RefusalStats> {
        self.refusals.list()
    }

    pub(super) const fn sync_stats(&self) -> SyncStats {
        self.sync_stats
    }

    /// Returns the member at the other end of a connection, if the connection carries frames.
    pub(super) fn peer(&self, link: LinkId) -> Option<(&MemberId, Generation)> {
        let open = self.open.get(&link)?;
        let carries_frames = open.is_member_link() || self.join_on(link).is_some();
        carries_frames.then_some((&open.peer, open.generation))
    }

    fn with_member(&self, id: &MemberId) -> impl Iterator<Item = (LinkId, &PeerLink)> {
        let open = self.open.iter().filter(move |(_, open)| open.peer == *id);
        open.map(|(link, open)| (*link, open))
    }
}

// Opening and closing.
impl PeerConnections {
    /// Adds a connection on which a contact point has accepted this node.
    pub(super) fn open_join(&mut self, link: LinkId, join: JoinProgress) {
        let peer = join.contact.id.clone();
        let generation = join.contact.generation;
        self.open(link, &peer, generation, LinkUsage::Join);
        self.begin(link, ConnectionWork::Join(Box::new(join)));
    }

    /// Adds a connection with a member. Returns the jobs that waited for it.
    pub(super) fn open_member(
        &mut self,
        now: Timestamp,
        link: LinkId,
        id: &MemberId,
        generation: Generation,
    ) -> Vec<PendingPeerRequest> {
        self.open(link, id, generation, LinkUsage::Member { last_used: now });
        self.closed_by.remove(id);
        self.dials.succeed(id)
    }

    /// Removes the state about a forgotten member.
    pub(super) fn forget(&mut self, id: &MemberId) {
        self.dials.forget(id);
        self.closed_by.remove(id);
    }

    /// Returns a connection to close if there are too many.
    pub(super) fn eviction_candidate(&self, swim: &Swim) -> Option<LinkId> {
        if self.members().count() <= LINKS_MAX {
            return None;
        }
        self.least_needed(swim, self.open.keys().copied())
    }

    /// Returns the least recently used one of these connections in the key group that has the most.
    fn least_needed(&self, swim: &Swim, links: impl IntoIterator<Item = LinkId>) -> Option<LinkId> {
        let groups = self.count_by_key_group(swim);
        links
            .into_iter()
            .filter_map(|link| {
                let open = self.open.get(&link)?;
                let LinkUsage::Member { last_used } = open.purpose else {
                    return None;
                };
                let group_size = groups.get(&swim.key_group(open.peer.as_str()));
                Some((Reverse(group_size), last_used, link))
            })
            .min()
            .map(|(.., link)| link)
    }

    /// Returns a connection to close if there are too many with this member.
    pub(super) fn surplus_with(&self, id: &MemberId) -> Option<LinkId> {
        let oldest = self.member_links(id).min().map(|(_, link)| link);
        oldest.filter(|_| self.member_links(id).count() > LINKS_PER_MEMBER_MAX)
    }

    /// Returns the connections with a member that carry frames, each with its last use.
    fn member_links(&self, id: &MemberId) -> impl Iterator<Item = (Timestamp, LinkId)> {
        self.with_member(id)
            .filter_map(|(link, open)| match open.purpose {
                LinkUsage::Member { last_used } => Some((last_used, link)),
                LinkUsage::Join | LinkUsage::Messages => None,
            })
    }

    /// Returns the connection with a member that was used last.
    #[cfg(test)]
    pub(super) fn last_used_link(&self, id: &MemberId) -> Option<LinkId> {
        self.member_links(id).max().map(|(_, link)| link)
    }

    /// Counts the connections with members by key group.
    fn count_by_key_group(&self, swim: &Swim) -> BTreeMap<Option<KeyGroup>, usize> {
        let mut groups = BTreeMap::new();
        for (_, peer) in self.members() {
            *groups.entry(swim.key_group(peer.as_str())).or_default() += 1;
        }
        groups
    }

    fn open(&mut self, link: LinkId, id: &MemberId, generation: Generation, purpose: LinkUsage) {
        // A connection for a join becomes one between members, and keeps its work.
        let open = self.open.entry(link).or_insert_with(|| PeerLink {
            peer: id.clone(),
            generation,
            purpose,
            last_frame_at: Timestamp::ZERO,
        });
        open.purpose = purpose;
    }

    /// Closes a connection. If there is a code, the peer is refused. Otherwise, it gets a `Bye`.
    pub(super) fn close(
        &mut self,
        context: &mut MembershipContext<'_>,
        link: LinkId,
        code: Option<RefusalCode>,
    ) {
        self.remove(link, None);
        context.admission.close(context.now, link, code);
    }

    /// Closes the connections with a member up to this generation, because the generation has
    /// ended. Connections with a later generation stay.
    pub(super) fn close_all(
        &mut self,
        context: &mut MembershipContext<'_>,
        id: &MemberId,
        generation: Generation,
    ) {
        let links: Vec<_> = self
            .with_member(id)
            .filter(|(_, open)| open.purpose != LinkUsage::Join && open.generation <= generation)
            .map(|(link, _)| link)
            .collect();
        for link in links {
            self.close(context, link, None);
        }
    }

    /// Removes a connection that has ended. `end` is `None` if one of the ends has sent `Bye`.
    pub(super) fn remove(&mut self, link: LinkId, end: Option<DisconnectKind>) {
        let Some(connection) = self.open.remove(&link) else {
            return;
        };
        self.checks.remove(&link);
        let PeerLink {
            peer,
            generation,
            purpose,
            ..
        } = connection;
        if !self.is_connected(&peer) {
            self.round_trips.remove(&peer);
        }
        let should_report = match purpose {
            LinkUsage::Join => false,
            LinkUsage::Member { .. } => {
                end == Some(DisconnectKind::Closed) || !self.is_connected(&peer)
            }
            LinkUsage::Messages => true,
        };
        let known = end.filter(|_| purpose != LinkUsage::Messages);
        self.unfinished.push_back(UnfinishedWork {
            peer,
            // This node has closed the connection itself, for example because the member is dead.
            code: match end {
                None => RefusalCode::HandshakeTimeout,
                Some(_) => RefusalCode::Unreachable,
            },
            lost: (should_report && end.is_some()).then_some((generation, known)),
            work: self.work.remove(&link).unwrap_or_default(),
            jobs: Vec::new(),
        });
    }

    /// Ends a failed dial to a member. Returns its purpose.
    pub(super) fn fail_dial(
        &mut self,
        link: LinkId,
        code: RefusalCode,
    ) -> Option<FailedDialPurpose> {
        if self.dials.finish_for_messages(link) {
            return Some(FailedDialPurpose::Messages);
        }
        let (peer, jobs) = self.dials.fail(link)?;
        self.unfinished.push_back(UnfinishedWork {
            peer,
            code,
            lost: None,
            work: Vec::new(),
            jobs,
        });
        Some(FailedDialPurpose::Jobs)
    }

    /// Returns whether [`PeerConnections::next_unfinished`] would return something.
    pub(super) fn has_unfinished(&self) -> bool {
        !self.unfinished.is_empty()
    }

    /// Returns the unfinished work of the next closed connection or failed dial. The caller gives
    /// each kind of work back to its part.
    pub(super) fn next_unfinished(&mut self) -> Option<UnfinishedWork> {
        self.unfinished.pop_front()
    }

    /// Counts a refusal. Unless it is routine, reports it with the output that `to_output` creates.
    pub(super) fn record_refusal(
        &mut self,
        context: &mut MembershipContext<'_>,
        refused: FailedHandshake,
        id: Option<MemberId>,
        to_output: Option<fn(Event) -> MembershipOutput>,
    ) {
        let to_output = to_output.filter(|_| !refused.is_routine());
        let FailedHandshake {
            peer,
            code,
            by_us,
            correlation,
        } = refused;
        self.refusals.record(context.now, code, peer, correlation);
        if let Some(to_output) = to_output {
            context.emit(to_output(Event::Refused {
                peer,
                id,
                code,
                by_us,
                correlation,
            }));
        }
    }
}

// Dialing.
impl PeerConnections {
    /// Returns a connection to a member for a job. If there is none, dials the member, and the job
    /// waits.
    pub(super) fn with_connection(
        &mut self,
        context: &mut MembershipContext<'_>,
        id: &MemberId,
        job: PendingPeerRequest,
    ) -> Option<(LinkId, PendingPeerRequest)> {
        let member = context.swim.member(id.as_str())?;
        let addr = member.record().addr;
        // Only a connection that this node dials proves that the member is at its address.
        let is_voter_probe = matches!(job, PendingPeerRequest::VoterProbe(_));
        let is_probe = is_voter_probe || matches!(job, PendingPeerRequest::Probe(_));
        let needs_dialed = !member.is_validated() && is_probe;
        if let Some(link) = self.find_link(context.now, id, needs_dialed) {
            return Some((link, job));
        }
        // TCP backs off while a path is cut, so a new dial succeeds sooner when it is back. Probes
        // and checks move to the new dial. Other jobs fail, because they have no deadline of their
        // own.
        let mut jobs = Vec::new();
        if is_voter_probe && let Some(waiting) = self.dials.take_if_slow(context.now, id) {
            let mut probes = Vec::new();
            let mut failed = Vec::new();
            for job in waiting {
                match job {
                    PendingPeerRequest::Probe(_) => probes.push(job),
                    PendingPeerRequest::PeerCheck(_) => jobs.push(job),
                    _ => failed.push(job),
                }
            }
            // Older probes and checks have ended.
            jobs.drain(..jobs.len().saturating_sub(2));
            jobs.extend(probes.drain(probes.len().saturating_sub(2)..));
            self.fail_jobs(id, failed);
        }
        if let Err(job) = self.dials.enqueue(id, job) {
            jobs.push(job);
            // The interval of quorum probes limits their dials already.
            let addr = is_voter_probe.then_some(addr);
            match addr.or_else(|| self.dials.reserve_dial(context, id)) {
                Some(addr) => {
                    let link = context.admission.dial_member(context.now, id, addr);
                    self.dials.start(id, link, jobs);
                }
                None => self.fail_jobs(id, jobs),
            }
        }
        if is_voter_probe {
            self.dials.record_voter_probe(context.now, id);
        }
        None
    }

    fn fail_jobs(&mut self, id: &MemberId, jobs: Vec<PendingPeerRequest>) {
        self.unfinished.push_back(UnfinishedWork {
            peer: id.clone(),
            code: RefusalCode::Unreachable,
            lost: None,
            work: Vec::new(),
            jobs,
        });
    }

    /// Dials a member that is connected, but whose address is not validated. A response over the
    /// existing connection proves nothing, because the member may have opened it from anywhere.
    pub(super) fn validate_address(&mut self, context: &mut MembershipContext<'_>, id: &MemberId) {
        let member = context.swim.member(id.as_str());
        let is_needed = member.is_some_and(|it| it.state().is_live() && !it.is_validated());
        if is_needed && self.is_connected(id) {
            self.dial_without_job(context, id);
        }
    }

    /// Dials a member, unless it is being dialed.
    fn dial_without_job(&mut self, context: &mut MembershipContext<'_>, id: &MemberId) {
        if self.dials.is_dialed(id) {
            return;
        }
        if let Some(addr) = self.dials.reserve_dial(context, id) {
            let link = context.admission.dial_member(context.now, id, addr);
            self.dials.start(id, link, Vec::new());
        }
    }

    /// Returns whether there is an authenticated connection with a member that carries frames.
    pub(super) fn is_connected(&self, id: &MemberId) -> bool {
        self.with_member(id).any(|(_, open)| open.is_member_link())
    }

    /// Returns the connection with a member that was used last and is not stalled.
    pub(super) fn find_link(
        &mut self,
        now: Timestamp,
        id: &MemberId,
        needs_dialed: bool,
    ) -> Option<LinkId> {
        let (_, link) = self
            .member_links(id)
            .filter(|(_, link)| !self.is_stalled(*link) && (link.is_dialed() || !needs_dialed))
            .max()?;
        self.open.get_mut(&link)?.purpose = LinkUsage::Member { last_used: now };
        Some(link)
    }
}

// Work.
impl PeerConnections {
    /// Records that work has begun on a connection.
    pub(super) fn begin(&mut self, link: LinkId, work: ConnectionWork) {
        if self.open.contains_key(&link) {
            self.work.entry(link).or_default().push(work);
        }
    }

    /// Removes and returns the first work on a connection for which `is_match` returns true.
    pub(super) fn finish(
        &mut self,
        link: LinkId,
        is_match: impl FnMut(&ConnectionWork) -> bool,
    ) -> Option<ConnectionWork> {
        let work = self.work.get_mut(&link)?;
        let at = work.iter().position(is_match)?;
        let finished = work.remove(at);
        if work.is_empty() {
            self.work.remove(&link);
        }
        Some(finished)
    }

    fn work_on(&mut self, link: LinkId) -> impl Iterator<Item = &mut ConnectionWork> {
        self.work.get_mut(&link).into_iter().flatten()
    }

    /// Returns the connections with work whose deadline has passed.
    pub(super) fn overdue(&self, now: Timestamp) -> Vec<LinkId> {
        let is_overdue = |work: &ConnectionWork| work.deadline().is_some_and(|at| at <= now);
        self.work
            .iter()
            .filter(|(_, work)| work.iter().any(is_overdue))
            .map(|(link, _)| *link)
            .collect()
    }

    /// Returns the next deadline of all work.
    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        self.work
            .values()
            .flatten()
            .filter_map(ConnectionWork::deadline)
            .chain(self.checks.values().filter_map(|check| check.deadline))
            .min()
    }

    /// Returns the running request for this kind of content on a connection.
    pub(super) fn request(
        &mut self,
        link: LinkId,
        content: FetchableKind,
    ) -> Option<&mut FetchRequest> {
        self.work_on(link).find_map(|work| match work {
            ConnectionWork::Fetch(request) if request.kind == content => Some(request),
            _ => None,
        })
    }

    /// Ends the request for this kind of content on a connection. Returns the contents that have
    /// not arrived.
    pub(super) fn finish_request(
        &mut self,
        link: LinkId,
        content: FetchableKind,
    ) -> BTreeSet<ContentDigest> {
        let is_match =
            |work: &ConnectionWork| matches!(work, ConnectionWork::Fetch(it) if it.kind == content);
        match self.finish(link, is_match) {
            Some(ConnectionWork::Fetch(request)) => request.digests,
            _ => BTreeSet::new(),
        }
    }

    /// Returns the connections with a request for this kind of content, and the members at the
    /// other ends. Stalled connections do not count.
    pub(super) fn requests(
        &self,
        content: FetchableKind,
    ) -> impl Iterator<Item = (LinkId, &MemberId)> {
        let is_match = move |work: &ConnectionWork| matches!(work, ConnectionWork::Fetch(it) if it.kind == content);
        self.work
            .iter()
            .filter(move |(link, work)| work.iter().any(is_match) && !self.is_stalled(**link))
            .map(|(link, _)| (*link, &self.open[link].peer))
    }
}

// Joins of this node.
impl PeerConnections {
    /// Returns the running join on a connection.
    pub(super) fn join(&mut self, link: LinkId) -> Option<&mut JoinProgress> {
        self.work_on(link).find_map(|work| match work {
            ConnectionWork::Join(join) => Some(&mut **join),
            _ => None,
        })
    }

    /// Returns all running joins.
    pub(super) fn joins(&mut self) -> impl Iterator<Item = &mut JoinProgress> {
        let work = self.work.values_mut().flatten();
        work.filter_map(|work| match work {
            ConnectionWork::Join(join) => Some(&mut **join),
            _ => None,
        })
    }

    /// Returns the connections of running joins on which the last page of the contact point has
    /// arrived.
    pub(super) fn received_joins(&self) -> impl Iterator<Item = LinkId> {
        let is_received = |join: &JoinProgress| join.stage == JoinStage::Received;
        self.work
            .keys()
            .copied()
            .filter(move |link| self.join_on(*link).is_some_and(is_received))
    }

    fn join_on(&self, link: LinkId) -> Option<&JoinProgress> {
        self.work.get(&link)?.iter().find_map(|work| match work {
            ConnectionWork::Join(join) => Some(&**join),
            _ => None,
        })
    }

    /// Ends the join on a connection, and returns it.
    pub(super) fn finish_join(&mut self, link: LinkId) -> Option<JoinProgress> {
        match self.finish(link, |work| matches!(work, ConnectionWork::Join(_)))? {
            ConnectionWork::Join(join) => Some(*join),
            _ => None,
        }
    }
}

impl PeerLink {
    /// Returns whether both ends can use it for all frames between members.
    const fn is_member_link(&self) -> bool {
        matches!(self.purpose, LinkUsage::Member { .. })
    }
}

#[cfg(test)]
mod tests;
