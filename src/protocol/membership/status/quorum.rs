//! [`QuorumTracker`] determines whether this node can reach a majority of the voters.
//!
//! The voters are a fixed list of member ids. Members that die stay on it, because a cluster that
//! shrinks the list by itself can split into two majorities. The node probes all voters together,
//! with the frame that failure detection uses over connections:
//!
//! ```text
//! this node                               each voter
//!   |--- Probe, seq 7 ----------------------->|
//!   |<-- ProbeAck, seq 7 ---------------------|   counts from the time of the probe
//! ```
//!
//! | the newest probe that a majority has acked | [`QuorumStatus`] |
//! |---|---|
//! | is younger than [`ACK_AGE_MAX`] | `Majority` |
//! | is older, and [`PROBES_MAX`] probes were sent since, including this one | `Minority` |
//! | is older, and fewer probes were sent since, because the process has just started or was paused | `Unknown` |
//!
//! A process that was paused needs no special treatment. Its acks are too old, and it had no time
//! to probe again.
//!
//! An ack counts only for the peer of an authenticated connection, so no member can ack for
//! another. Each key group counts as one voter.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::membership::Membership;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::swim::KeyGroup;
use phalanx_time::Timestamp;

/// The maximum number of voters. It is low, because every voter probes every other one.
pub const VOTERS_MAX: usize = 7;
/// The time between two probes.
const PROBE_INTERVAL: Duration = Duration::from_millis(900);
/// The time for which an ack counts, from the time of its probe.
const ACK_AGE_MAX: Duration = Duration::from_millis(4_500);
/// The number of probes within that time, including the first and the last one.
const PROBES_MAX: usize = 6;

const _: () = assert!(
    PROBE_INTERVAL.as_millis() * (PROBES_MAX as u128 - 1) == ACK_AGE_MAX.as_millis(),
    "the last probe is sent when the acks of the first one expire"
);

/// Whether a node can reach a majority of the voters.
///
/// This is not a lock. For up to 4.5 seconds after a partition begins, both sides may see
/// themselves as the majority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum QuorumStatus {
    /// A majority of the voters responds.
    Majority,
    /// No majority responds, although the node had time to probe.
    Minority,
    /// The node cannot know yet, because it has just started, its process was paused, or it has no
    /// voters. Keep the work that the node has, and begin nothing new.
    #[default]
    Unknown,
}

impl QuorumStatus {
    /// Returns the name in JSON and scenarios.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Majority => "majority",
            Self::Minority => "minority",
            Self::Unknown => "unknown",
        }
    }
}

impl fmt::Display for QuorumStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The number of voters that respond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumCount {
    /// The status that follows from the count.
    pub status: QuorumStatus,
    /// The number of voters that respond, including this node if it is a voter.
    pub responding: usize,
    /// The number of all voters, including those that do not run.
    pub voters: usize,
}

impl fmt::Display for QuorumCount {
    /// Writes a text such as `with the majority: 3 of 3 voters answer`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let status = match self.status {
            QuorumStatus::Majority => "with the majority",
            QuorumStatus::Minority => "cut off",
            QuorumStatus::Unknown => "quorum unknown",
        };
        let Self {
            responding, voters, ..
        } = self;
        write!(f, "{status}: {responding} of {voters} voters answer")
    }
}

/// The voters and their acks.
#[derive(Debug)]
pub struct QuorumTracker {
    voters: Vec<Voter>,
    /// The time of the next probe. `None` if this node does not need the quorum status.
    next_at: Option<Timestamp>,
    /// The sequence number of the next probe. It counts down, because the probes of failure
    /// detection count up.
    next_seq: u64,
    /// The latest probes, up to [`PROBES_MAX`]. The newest one is last.
    probes: VecDeque<QuorumProbe>,
    /// The time of the newest probe that a majority has acked.
    quorum_at: Option<Timestamp>,
}

#[derive(Debug)]
struct Voter {
    id: MemberId,
    ack: Option<VoterAck>,
}

#[derive(Clone, Copy, Debug)]
struct QuorumProbe {
    seq: u64,
    sent_at: Timestamp,
}

/// The ack of a voter for the newest probe that it has acked.
#[derive(Clone, Copy, Debug)]
struct VoterAck {
    sent_at: Timestamp,
    /// `None` for this node itself.
    key_group: Option<KeyGroup>,
}

impl QuorumTracker {
    /// Creates the list of voters. If this node is a voter, it probes the others from the start.
    pub(in crate::membership) fn new(now: Timestamp, ids: &[MemberId], own: &MemberId) -> Self {
        let distinct: BTreeSet<_> = ids.iter().cloned().collect();
        let voter = |id| Voter { id, ack: None };
        Self {
            voters: distinct.into_iter().map(voter).collect(),
            next_at: ids.contains(own).then_some(now),
            next_seq: u64::MAX,
            probes: VecDeque::new(),
            quorum_at: None,
        }
    }

    /// Returns when the next probe is due, or `None` if the node does not probe.
    #[must_use]
    pub const fn next_timeout(&self) -> Option<Timestamp> {
        self.next_at
    }

    /// Starts to probe the voters, if there are any.
    pub(in crate::membership) fn begin(&mut self, now: Timestamp) {
        if !self.voters.is_empty() {
            self.next_at.get_or_insert(now);
        }
    }

    /// If a probe is due, returns its sequence number and all voters. This node's own ack counts
    /// immediately.
    pub(in crate::membership) fn poll_probe(
        &mut self,
        now: Timestamp,
        own: &MemberId,
    ) -> Option<(u64, Vec<MemberId>)> {
        self.next_at.take_if(|at| *at <= now)?;
        self.next_at = Some(now + PROBE_INTERVAL);
        let seq = self.next_seq;
        let sent_at = now;
        self.next_seq -= 1;
        if self.probes.len() == PROBES_MAX {
            self.probes.pop_front();
        }
        self.probes.push_back(QuorumProbe { seq, sent_at });
        self.handle_ack(own, None, seq);
        let ids = self.voters.iter().map(|voter| voter.id.clone());
        Some((seq, ids.collect()))
    }

    /// Handles an ack. It has no effect if the sender is not a voter, or if the probe is too old or
    /// was never sent.
    pub(in crate::membership) fn handle_ack(
        &mut self,
        from: &MemberId,
        key_group: Option<KeyGroup>,
        seq: u64,
    ) {
        let probe = self.probes.iter().find(|probe| probe.seq == seq);
        let voter = self.voters.iter_mut().find(|voter| voter.id == *from);
        let (Some(QuorumProbe { sent_at, .. }), Some(voter)) = (probe.copied(), voter) else {
            return;
        };
        if voter.ack.is_none_or(|ack| ack.sent_at < sent_at) {
            voter.ack = Some(VoterAck { sent_at, key_group });
        }
        // The times are sorted, so this is the newest probe that a majority has acked.
        self.quorum_at = self.ack_times().get(self.voters.len() / 2).copied();
    }

    /// Discards all acks, because an unknown time may have passed since.
    pub(in crate::membership) fn clear_acks(&mut self) {
        self.quorum_at = None;
        self.probes.clear();
        for voter in &mut self.voters {
            voter.ack = None;
        }
    }

    /// Returns the time of the newest probe that each key group has acked, in descending order.
    fn ack_times(&self) -> Vec<Timestamp> {
        let mut acks: Vec<_> = self.voters.iter().filter_map(|voter| voter.ack).collect();
        acks.sort_by_key(|ack| Reverse(ack.sent_at));
        let mut groups = BTreeSet::new();
        acks.retain(|ack| groups.insert(ack.key_group));
        acks.iter().map(|ack| ack.sent_at).collect()
    }
}

// Views.
impl QuorumTracker {
    /// Returns the quorum status.
    #[must_use]
    pub fn status(&self, now: Timestamp) -> QuorumStatus {
        if self.quorum_at.is_some_and(|at| is_recent(now, at)) {
            return QuorumStatus::Majority;
        }
        let since = self.quorum_at.unwrap_or(Timestamp::ZERO);
        let unanswered = self.probes.iter().filter(|probe| probe.sent_at >= since);
        match unanswered.count() {
            PROBES_MAX => QuorumStatus::Minority,
            _ => QuorumStatus::Unknown,
        }
    }

    /// Returns the number of voters that respond. Returns `None` if the node does not probe them,
    /// because it is not a voter and its application does not need the quorum status.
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

impl Membership {
    /// Returns the quorum tracker.
    #[must_use]
    pub const fn quorum(&self) -> &QuorumTracker {
        &self.parts.quorum
    }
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

    fn key_group(row: usize) -> Option<KeyGroup> {
        Some(KeyGroup::Member(u32::try_from(row).unwrap()))
    }

    /// Times in milliseconds, each with the numbers of the voters that ack the probes of member 0
    /// then.
    type AckSchedule = &'static [(Range<u64>, &'static [usize])];

    /// Returns each new status of voter 0 and its time. The process does not run during `pause`.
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
            if let Some((seq, _)) = voters.poll_probe(now, &ids[0]) {
                record(&voters);
                let responders = responding.iter().filter(|(when, _)| when.contains(&millis));
                for row in responders.flat_map(|(_, responders)| *responders) {
                    voters.handle_ack(&ids[*row], key_group(*row), seq);
                }
                record(&voters);
            }
        }
        changes
    }

    #[test]
    fn quorum_status_reflects_whether_voter_majority_acks() {
        const NO_PAUSE: Range<u64> = 0..0;
        let rows: [(&str, usize, AckSchedule, _, &[_]); 9] = [
            (
                "alone",
                3,
                &[],
                NO_PAUSE,
                &[(0, Unknown), (4_500, Minority)],
            ),
            (
                "alone at first",
                3,
                &[(6_000..30_000, &[1])],
                NO_PAUSE,
                &[(0, Unknown), (4_500, Minority), (6_300, Majority)],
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
                // The last acked probe is the one at 9.9 s. The status is unknown until the node
                // has probed once more.
                &[
                    (0, Unknown),
                    (0, Majority),
                    (14_400, Unknown),
                    (14_400, Minority),
                    (20_700, Majority),
                ],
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
                &[
                    (0, Unknown),
                    (0, Majority),
                    (14_400, Unknown),
                    (14_400, Minority),
                ],
            ),
            (
                "a process that is paused",
                3,
                &[(0..12_000, &[1, 2]), (17_100..30_000, &[1, 2])],
                12_000..17_000,
                // It probes immediately, and again 0.9 s later.
                &[
                    (0, Unknown),
                    (0, Majority),
                    (17_000, Unknown),
                    (17_900, Majority),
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
                    (23_600, Minority),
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
    fn quorum_counts_only_voters_with_distinct_keys() {
        let ids = ids(6);
        let shared_key = Some(KeyGroup::Key([7; 32]));
        let honest = key_group(3);
        // The voter, its key group, and the difference between the current probe and the acked one.
        type Ack = (usize, Option<KeyGroup>, u64);
        let rows: [(&[Ack], usize); 6] = [
            (&[], 1),
            (&[(1, shared_key, 0), (2, shared_key, 0)], 2),
            (&[(1, shared_key, 0), (3, honest, 0)], 3),
            (&[(1, shared_key, 0), (1, honest, 0)], 2),
            // The sender is not a voter, or the probe was never sent.
            (&[(5, honest, 0)], 1),
            (&[(3, honest, 1)], 1),
        ];
        for (acks, responding) in rows {
            let mut voters = QuorumTracker::new(START, &ids[..5], &ids[0]);
            let (seq, _) = voters.poll_probe(START, &ids[0]).unwrap();
            for (row, group, later) in acks {
                voters.handle_ack(&ids[*row], *group, seq - later);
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
    fn non_voter_sends_no_quorum_probes_by_default() {
        let ids = ids(4);
        let voters = QuorumTracker::new(START, &ids[..3], &ids[3]);
        assert_eq!((voters.next_timeout(), voters.count(START)), (None, None));
        assert_eq!(voters.status(START), Unknown);
    }
}
