//! Announces that this node is leaving, retrying until enough members have acknowledged it.
//!
//! The announcement is a ping with this node's `left` record piggybacked on it, so an ack confirms
//! that the record arrived. Only a sample of members is pinged, and the rest just receive the record.
//!
//! Members that don't ack are retried, for a total of [`LEAVE_ATTEMPTS_MAX`] attempts. Every second
//! attempt goes over a connection, since a node that has only just started may not have discovered
//! yet that a firewall is dropping its datagrams.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::swim::index::MemberIndex;
use crate::swim::output::Channel;
use phalanx_common::Timestamp;

/// Maximum number of attempts to announce a leave to each member.
pub const LEAVE_ATTEMPTS_MAX: u32 = 5;
/// Number of acks needed to complete a leave. If there are fewer other members than this, all of
/// them must ack.
pub const LEAVE_ACKS: usize = 3;

/// Tracks a leave announcement. The default value is idle, just like a completed one.
#[derive(Debug, Default)]
pub(crate) struct LeaveAnnouncer {
    /// The `left` record and its mark.
    update: Vec<u8>,
    unacked: BTreeSet<MemberIndex>,
    acks: usize,
    acks_needed: usize,
    rounds: u32,
    next_at: Option<Timestamp>,
}

impl LeaveAnnouncer {
    /// Starts announcing the leave to the given members, with the first round due immediately.
    pub(crate) fn new(now: Timestamp, to: &[MemberIndex], update: Vec<u8>) -> Self {
        Self {
            update,
            unacked: to.iter().copied().collect(),
            acks: 0,
            acks_needed: to.len().min(LEAVE_ACKS),
            rounds: 0,
            next_at: Some(now),
        }
    }

    /// Records an ack. If that completes the leave, returns the total number of acks.
    pub(crate) fn handle_ack(&mut self, from: MemberIndex) -> Option<usize> {
        if !self.unacked.remove(&from) {
            return None;
        }
        self.acks += 1;
        let is_enough = self.next_at.is_some() && self.acks >= self.acks_needed;
        is_enough.then(|| {
            self.next_at = None;
            self.acks
        })
    }

    pub(crate) fn step(&mut self, now: Timestamp, interval: Duration) -> LeaveStep {
        if self.next_at.is_none_or(|next_at| next_at > now) {
            return LeaveStep::NotDue;
        }
        if self.rounds >= LEAVE_ATTEMPTS_MAX || self.acks >= self.acks_needed {
            self.next_at = None;
            return LeaveStep::Finished { acks: self.acks };
        }
        self.rounds += 1;
        self.next_at = Some(now + interval);
        LeaveStep::Announce(self.unacked.iter().copied().collect())
    }

    /// Stops pinging a member that is no longer live.
    pub(crate) fn forget(&mut self, index: MemberIndex) {
        self.unacked.remove(&index);
    }

    /// Returns the channel to use in this round, given the member's usual one.
    pub(crate) const fn channel(&self, usual: Channel) -> Channel {
        if self.rounds.is_multiple_of(2) {
            Channel::Connection
        } else {
            usual
        }
    }

    pub(crate) fn update(&self) -> &[u8] {
        &self.update
    }

    pub(crate) const fn acks(&self) -> usize {
        self.acks
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        self.next_at
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LeaveStep {
    /// The next round isn't due yet, or the leave is already complete.
    NotDue,
    /// The leave has just completed, with acks from this many members.
    Finished { acks: usize },
    /// Announce the leave to these members.
    Announce(Vec<MemberIndex>),
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_millis(100);

    fn members(n: u32) -> Vec<MemberIndex> {
        (0..n).map(MemberIndex).collect()
    }

    #[test]
    fn leave_finishes_after_enough_acks() {
        for (n, needed) in [(1, 1), (2, 2), (3, 3), (10, 3)] {
            let mut leave = LeaveAnnouncer::new(Timestamp::ZERO, &members(n), Vec::new());
            assert_eq!(
                leave.step(Timestamp::ZERO, INTERVAL),
                LeaveStep::Announce(members(n))
            );
            for row in 0..needed {
                let member = MemberIndex(row);
                let last = (row + 1 == needed).then_some(needed as usize);
                assert_eq!(
                    leave.handle_ack(member),
                    last,
                    "ack from member {row} of {n}"
                );
                assert_eq!(
                    leave.handle_ack(member),
                    None,
                    "a duplicate ack should not count"
                );
            }
            assert_eq!(leave.next_timeout(), None);
        }
    }

    #[test]
    fn leave_retries_unacked_members_up_to_limit() {
        let mut leave = LeaveAnnouncer::new(Timestamp::ZERO, &members(2), Vec::new());
        let mut now = Timestamp::ZERO;
        assert_eq!(leave.step(now, INTERVAL), LeaveStep::Announce(members(2)));
        assert_eq!(leave.step(now, INTERVAL), LeaveStep::NotDue);
        leave.handle_ack(MemberIndex(0));
        for _ in 1..LEAVE_ATTEMPTS_MAX {
            now += INTERVAL;
            assert_eq!(
                leave.step(now, INTERVAL),
                LeaveStep::Announce(vec![MemberIndex(1)])
            );
        }
        now += INTERVAL;
        assert_eq!(leave.step(now, INTERVAL), LeaveStep::Finished { acks: 1 });
        assert_eq!(leave.next_timeout(), None);
    }
}
