//! Tracks whether this node can reach a majority of the voters.
//!
//! The voters are a fixed list of member ids. Dead voters stay on the list, since a cluster that
//! shrank the list automatically could split into two majorities. Each probe pings all voters at
//! the same time:
//!
//! ```text
//! this node                               each voter
//!   |--- Ping, nonce ------------------------>|
//!   |<-- Ack, nonce --------------------------|   counts from the time of the probe
//! ```
//!
//! If a voter missed the previous ping, it is also pinged over a connection in case UDP isn't
//! getting through. Dead voters are only pinged if the previous probe wasn't acked by a majority.
//!
//! The status depends on the most recent probe that a majority acked:
//!
//! | that probe's age | probes sent since, counting that one | [`QuorumStatus`] |
//! |---|---|---|
//! | under [`ACK_AGE_MAX`] | any | `Majority` |
//! | older | at least [`PROBES_MAX`] | `Minority` |
//! | older | fewer | `Unknown` |
//!
//! The last row covers both startup and process pauses without any special handling: a process that
//! has just resumed has only stale acks, but hasn't had time to send enough new probes.
//!
//! With TLS, acks are authenticated by the datagram's MAC or by the connection, so one member can't
//! ack on behalf of another.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::context::MembershipContext;
use crate::interface::{LinkId, QuorumStatus};
use crate::local_member::voter_list_digest;
use crate::requests::RequestOwner;
use crate::wire::frame::{Frame, Request};
use phalanx_common::{RefusalCode, Timestamp};
use phalanx_gossip::member::{Generation, MemberId, MemberState, Role, VoterListDigest};

/// Maximum number of voter mismatches to remember.
const MISMATCHES_MAX: usize = 64;
const PROBE_INTERVAL: Duration = Duration::from_millis(850);
/// How long an ack stays valid, measured from when its probe was sent.
const ACK_AGE_MAX: Duration = Duration::from_millis(4_500);
/// Number of probes sent within `ACK_AGE_MAX`, counting both the first and the last.
const PROBES_MAX: usize = 6;

const _: () = assert!(
    PROBE_INTERVAL.as_millis() * (PROBES_MAX as u128 - 1) + 250 == ACK_AGE_MAX.as_millis(),
    "the last probe's acks must have 250 ms to arrive before the first probe's acks expire"
);

/// A quorum status along with the voter counts behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumCount {
    /// The resulting quorum status.
    pub status: QuorumStatus,
    /// How many voters are responding, including this node if it is a voter.
    pub responding: usize,
    /// The total number of voters, whether or not they are running.
    pub voters: usize,
}

/// A member whose voter list differs from this node's.
///
/// If both nodes have voters and a partition separates them, each could conclude that it is in the
/// majority.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VoterMismatch {
    /// The member's id.
    pub member: MemberId,
    /// The member's voters, sorted by id.
    pub voters: Vec<MemberId>,
    generation: Generation,
    digest: Option<VoterListDigest>,
    since: Timestamp,
}

/// Probes the voters and derives the quorum status from their acks.
#[derive(Debug)]
pub struct QuorumTracker {
    /// Sorted by id.
    voters: Vec<Voter>,
    /// When the next probe is due, or `None` if this node isn't tracking quorum.
    next_at: Option<Timestamp>,
    /// When each of the last [`PROBES_MAX`] probes was sent, oldest first.
    probes: VecDeque<Timestamp>,
    /// Send time of the most recent probe that a majority acked.
    quorum_at: Option<Timestamp>,
    mismatches: BTreeMap<MemberId, VoterMismatch>,
}

#[derive(Debug)]
struct Voter {
    id: MemberId,
    /// Send time of the most recent probe that this voter acked.
    acked: Option<Timestamp>,
    /// Whether the voter has acked over UDP since the last probe.
    has_acked_ping: bool,
    /// Set if the node at the voter's address has refused us since the voter was last live. The
    /// address may now belong to another cluster, so we leave redialing it to partition healing.
    is_refusing: bool,
}

impl QuorumTracker {
    /// Creates a tracker. If this node is itself a voter, probing starts immediately.
    pub(crate) fn new(now: Timestamp, ids: &[MemberId], own: &MemberId) -> Self {
        let distinct: BTreeSet<_> = ids.iter().cloned().collect();
        let voter = |id| Voter {
            id,
            acked: None,
            has_acked_ping: false,
            is_refusing: false,
        };
        Self {
            voters: distinct.into_iter().map(voter).collect(),
            next_at: ids.contains(own).then_some(now),
            probes: VecDeque::new(),
            quorum_at: None,
            mismatches: BTreeMap::new(),
        }
    }

    /// Returns when the next probe is due, or `None` if this node isn't tracking quorum.
    #[must_use]
    pub const fn next_probe(&self) -> Option<Timestamp> {
        self.next_at
    }

    /// Returns when to wake up for the next probe or for the acks to expire, whichever comes first.
    /// The status is only reported after an input, so the expiry would otherwise be missed.
    pub(crate) fn next_timeout(&self, now: Timestamp) -> Option<Timestamp> {
        let expires_at = self.quorum_at.map(|at| at + ACK_AGE_MAX);
        let expires_at = expires_at.filter(|at| *at > now);
        self.next_at.into_iter().chain(expires_at).min()
    }

    /// Starts probing, unless there are no voters.
    pub(crate) fn begin(&mut self, now: Timestamp) {
        if !self.voters.is_empty() {
            self.next_at.get_or_insert(now);
        }
    }

    /// Pings the voters if a probe is due.
    pub(crate) fn probe(&mut self, context: &mut MembershipContext) {
        let now = context.now;
        let needs_dead = self.quorum_at < self.probes.back().copied();
        if !self.poll_probe(now, &context.options.local.id) {
            return;
        }
        for voter in &mut self.voters {
            let has_acked_ping = std::mem::take(&mut voter.has_acked_ping);
            let Some(member) = context.swim.member(voter.id.as_str()) else {
                continue;
            };
            let is_probed = if member.state() == MemberState::Dead {
                needs_dead && !voter.is_refusing && !context.swim.view().is_untrusted(member)
            } else {
                voter.is_refusing = false;
                member.state().is_live()
            };
            if is_probed {
                context.swim.ping_member(now, &voter.id);
                if !has_acked_ping {
                    let owner = RequestOwner::Quorum { sent_at: now };
                    context.request(&voter.id, owner, Request::Ping, now + ACK_AGE_MAX);
                }
            }
        }
    }

    /// Starts a probe if one is due, returning `true` if so. The local node acks its own probe
    /// immediately.
    fn poll_probe(&mut self, now: Timestamp, own: &MemberId) -> bool {
        if self.next_at.is_none_or(|at| at > now) {
            return false;
        }
        self.next_at = Some(now + PROBE_INTERVAL);
        if self.probes.len() == PROBES_MAX {
            self.probes.pop_front();
        }
        self.probes.push_back(now);
        self.handle_ack(own, now);
        true
    }

    /// Records an ack for the probe sent at `sent_at`. Acks from non-voters and acks for old probes
    /// are ignored.
    pub(crate) fn handle_ack(&mut self, from: &MemberId, sent_at: Timestamp) {
        let is_recent = self.probes.contains(&sent_at);
        let Some(voter) = self.voter_mut(from).filter(|_| is_recent) else {
            return;
        };
        voter.acked = voter.acked.max(Some(sent_at));
        // The ack times are sorted newest first. The median is the latest time for which a majority
        // has acked that probe or a later one.
        self.quorum_at = self.ack_times().get(self.voters.len() / 2).copied();
    }

    pub(crate) fn handle_datagram_ack(&mut self, from: &MemberId, sent_at: Timestamp) {
        if let Some(voter) = self.voter_mut(from) {
            voter.has_acked_ping = true;
        }
        self.handle_ack(from, sent_at);
    }

    /// Handles a failure to ping a voter over a connection.
    pub(crate) fn handle_failure(&mut self, id: &MemberId, code: RefusalCode) {
        use RefusalCode::{Busy, HandshakeTimeout, Unreachable};
        if let Some(voter) = self.voter_mut(id) {
            voter.is_refusing |= !matches!(code, Busy | HandshakeTimeout | Unreachable);
        }
    }

    /// Discards all acks. Used when we can't tell how much time has passed.
    pub(crate) fn clear_acks(&mut self) {
        self.quorum_at = None;
        self.probes.clear();
        for voter in &mut self.voters {
            voter.acked = None;
        }
    }

    fn voter_mut(&mut self, id: &MemberId) -> Option<&mut Voter> {
        self.voters.iter_mut().find(|voter| voter.id == *id)
    }

    /// Returns the send time of each voter's latest acked probe, newest first.
    fn ack_times(&self) -> Vec<Timestamp> {
        let mut times: Vec<_> = self.voters.iter().filter_map(|voter| voter.acked).collect();
        times.sort_by_key(|at| Reverse(*at));
        times
    }
}

// Comparing voter lists.
impl QuorumTracker {
    /// Sends our voter list, if any, on a new connection.
    pub(crate) fn send_voters(&self, context: &mut MembershipContext, link: LinkId) {
        if !self.voters.is_empty() {
            context.send(link, Frame::Voters(self.voters().cloned().collect()));
        }
    }

    /// Records a mismatch if a member's voter list differs from ours.
    pub(crate) fn compare_voters(
        &mut self,
        now: Timestamp,
        member: &MemberId,
        generation: Generation,
        mut voters: Vec<MemberId>,
    ) {
        voters.sort_unstable();
        voters.dedup();
        let previous = self.mismatches.remove(member);
        let is_conflict = !voters.is_empty() && !self.voters().eq(&voters);
        if is_conflict && self.mismatches.len() < MISMATCHES_MAX {
            let mismatch = VoterMismatch {
                member: member.clone(),
                digest: voter_list_digest(&voters),
                voters,
                generation,
                since: previous.map_or(now, |it| it.since),
            };
            self.mismatches.insert(member.clone(), mismatch);
        }
    }

    /// Clears a member's mismatch, for example once its process has exited.
    pub(crate) fn forget(&mut self, member: &MemberId) {
        self.mismatches.remove(member);
    }

    /// Clears a member's mismatch unless it was reported by `generation`.
    pub(crate) fn forget_outdated(&mut self, id: &MemberId, generation: Generation) {
        let mismatch = self.mismatches.get(id);
        if mismatch.is_some_and(|mismatch| mismatch.generation != generation) {
            self.forget(id);
        }
    }

    /// Returns this node's voters, sorted by id.
    pub fn voters(&self) -> impl Iterator<Item = &MemberId> {
        self.voters.iter().map(|voter| &voter.id)
    }

    /// Returns the mismatches that are worth reporting.
    ///
    /// A broker without voters has probably been misconfigured, whereas a gateway needs none. It is
    /// only at risk from a list that decides other members' reachability but isn't the `followed`
    /// one, and that is normal for a moment while the voters start.
    pub(crate) fn mismatches(
        &self,
        context: &MembershipContext,
        followed: Option<VoterListDigest>,
    ) -> impl Iterator<Item = &VoterMismatch> {
        let needs_none = self.voters.is_empty() && context.options.local.role == Role::Gateway;
        let settled_at = context.now - context.options.membership.failure_timeout;
        self.mismatches.values().filter(move |it| {
            !needs_none || (it.digest.is_some() && it.digest != followed && it.since <= settled_at)
        })
    }
}

// Views.
impl QuorumTracker {
    /// Returns the quorum status as of `now`.
    #[must_use]
    pub fn status(&self, now: Timestamp) -> QuorumStatus {
        if self.quorum_at.is_some_and(|at| is_recent(now, at)) {
            return QuorumStatus::Majority;
        }
        let since = self.quorum_at.unwrap_or(Timestamp::ZERO);
        let unanswered = self.probes.iter().filter(|sent_at| **sent_at >= since);
        match unanswered.count() {
            PROBES_MAX => QuorumStatus::Minority,
            _ => QuorumStatus::Unknown,
        }
    }

    /// Returns the quorum status along with how many voters are responding.
    ///
    /// Returns `None` if this node isn't probing the voters. Non-voters only start probing once the
    /// application asks for the quorum status.
    #[must_use]
    pub fn count(&self, now: Timestamp) -> Option<QuorumCount> {
        self.next_at?;
        let acks = self.ack_times().into_iter();
        Some(QuorumCount {
            status: self.status(now),
            responding: acks.filter(|at| is_recent(now, *at)).count(),
            voters: self.voters.len(),
        })
    }
}

fn is_recent(now: Timestamp, sent_at: Timestamp) -> bool {
    now < sent_at + ACK_AGE_MAX
}

#[cfg(test)]
mod tests {
    use super::QuorumStatus::{Majority, Minority, Unknown};
    use super::*;
    use std::ops::Range;

    const START: Timestamp = Timestamp::from_secs(1_000);

    fn ids(count: usize) -> Vec<MemberId> {
        let id = |index: usize| MemberId::new(&index.to_string()).unwrap();
        (0..count).map(id).collect()
    }

    /// Which voters ack member 0's probes during each time range, in milliseconds.
    type AckSchedule = &'static [(Range<u64>, &'static [usize])];

    /// Returns voter 0's status changes and when they occur. The process is suspended during
    /// `pause`.
    fn status_changes(
        count: usize,
        responding: AckSchedule,
        pause: Range<u64>,
    ) -> Vec<(u64, QuorumStatus)> {
        let ids = ids(count);
        let mut voters = QuorumTracker::new(START, &ids, &ids[0]);
        let mut changes = vec![(0, Unknown)];
        for millis in (0..30_000).filter(|millis| !pause.contains(millis)) {
            let now = START + Duration::from_millis(millis);
            let mut record = |voters: &QuorumTracker| {
                let status = voters.status(now);
                if changes.last().is_none_or(|(_, last)| *last != status) {
                    changes.push((millis, status));
                }
            };
            record(&voters);
            if voters.poll_probe(now, &ids[0]) {
                record(&voters);
                let responders = responding.iter().filter(|(when, _)| when.contains(&millis));
                for row in responders.flat_map(|(_, responders)| *responders) {
                    voters.handle_ack(&ids[*row], now);
                }
                record(&voters);
            }
        }
        changes
    }

    #[test]
    fn quorum_status_reflects_whether_voter_majority_acks() {
        const NO_PAUSE: Range<u64> = 0..0;
        let rows: [(&str, usize, AckSchedule, _, &[_]); 10] = [
            (
                "alone",
                3,
                &[],
                NO_PAUSE,
                &[(0, Unknown), (4_250, Minority)],
            ),
            (
                "alone at first",
                3,
                &[(6_000..30_000, &[1])],
                NO_PAUSE,
                &[(0, Unknown), (4_250, Minority), (6_800, Majority)],
            ),
            (
                "the only voter",
                1,
                &[],
                NO_PAUSE,
                &[(0, Unknown), (0, Majority)],
            ),
            (
                "cut off at 10 s, healed at 20 s",
                3,
                &[(0..10_000, &[1, 2]), (20_000..30_000, &[1, 2])],
                NO_PAUSE,
                // The last probe to be acked was sent at 9.35 s.
                &[
                    (0, Unknown),
                    (0, Majority),
                    (13_850, Minority),
                    (20_400, Majority),
                ],
            ),
            (
                "healed just before the acks expire",
                3,
                &[(0..10_000, &[1, 2]), (13_600..30_000, &[1, 2])],
                NO_PAUSE,
                &[(0, Unknown), (0, Majority)],
            ),
            (
                "cut off from the minority",
                5,
                &[(0..10_000, &[1, 2, 3, 4]), (10_000..30_000, &[1, 2])],
                NO_PAUSE,
                &[(0, Unknown), (0, Majority)],
            ),
            (
                "an even split",
                4,
                &[(0..10_000, &[1, 2, 3]), (10_000..30_000, &[1])],
                NO_PAUSE,
                &[(0, Unknown), (0, Majority), (13_850, Minority)],
            ),
            (
                "a process that is paused",
                3,
                &[(0..12_000, &[1, 2]), (17_100..30_000, &[1, 2])],
                12_000..17_000,
                // The node probes as soon as it resumes, and again 0.85 s later.
                &[
                    (0, Unknown),
                    (0, Majority),
                    (17_000, Unknown),
                    (17_850, Majority),
                ],
            ),
            (
                "cut off while the process is paused",
                3,
                &[(0..12_000, &[1, 2])],
                12_000..20_000,
                &[
                    (0, Unknown),
                    (0, Majority),
                    (20_000, Unknown),
                    (23_400, Minority),
                ],
            ),
            (
                "a rolling restart",
                3,
                &[
                    (0..10_000, &[1, 2]),
                    (10_000..13_000, &[2]),
                    (13_000..16_000, &[1, 2]),
                    (16_000..30_000, &[1]),
                ],
                NO_PAUSE,
                &[(0, Unknown), (0, Majority)],
            ),
        ];
        for (case, count, responding, pause, expected) in rows {
            assert_eq!(status_changes(count, responding, pause), expected, "{case}");
        }
    }

    #[test]
    fn quorum_counts_each_voter_id_once() {
        let ids = ids(6);
        // A voter and an offset in milliseconds. The voter's ack claims to answer a probe sent that
        // long before the real probe.
        type Ack = (usize, u64);
        let rows: [(&[Ack], usize); 6] = [
            (&[], 1),
            (&[(1, 0), (2, 0)], 3),
            (&[(1, 0), (3, 0)], 3),
            (&[(1, 0), (1, 0)], 2),
            // Acks from a non-voter and for a probe that was never sent.
            (&[(5, 0)], 1),
            (&[(3, 1)], 1),
        ];
        for (acks, responding) in rows {
            let mut voters = QuorumTracker::new(START, &ids[..5], &ids[0]);
            assert!(voters.poll_probe(START, &ids[0]));
            for (row, difference) in acks {
                voters.handle_ack(&ids[*row], START - Duration::from_millis(*difference));
            }
            let status = if responding > 2 { Majority } else { Unknown };
            let expected = QuorumCount {
                status,
                responding,
                voters: 5,
            };
            assert_eq!(voters.count(START), Some(expected), "{acks:?}");
        }
    }

    #[test]
    fn voter_mismatch_lasts_until_member_restarts() {
        let ids = ids(4);
        let generation = Generation::new(5);
        let mut tracker = QuorumTracker::new(START, &ids[..3], &ids[0]);
        let reversed = ids[..3].iter().rev().cloned().collect();
        for (voters, mismatches) in [(reversed, 0), (Vec::new(), 0), (ids.clone(), 1)] {
            tracker.compare_voters(START, &ids[1], generation, voters);
            assert_eq!(tracker.mismatches.len(), mismatches);
        }
        tracker.forget_outdated(&ids[1], generation);
        assert_eq!(tracker.mismatches.len(), 1);
        tracker.forget_outdated(&ids[1], generation.next());
        assert_eq!(tracker.mismatches.len(), 0);
    }

    #[test]
    fn non_voter_sends_no_quorum_probes_by_default() {
        let ids = ids(4);
        let voters = QuorumTracker::new(START, &ids[..3], &ids[3]);
        assert_eq!((voters.next_probe(), voters.count(START)), (None, None));
        assert_eq!(voters.status(START), Unknown);
    }
}
