//! [`RelayedProbes`] has the probes that this node does for others (SWIM, DSN 2002, section 3.1).
//!
//! Each of these probes has a number of its own. If there is no answer after 80 % of the probe
//! time-out, the asker gets a nack. It proves that the relay is alive (Lifeguard, arXiv:1707.00788,
//! section IV-A). Local health does not change this time. A later answer is still passed on, as
//! long as the asker may wait for it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::order::KeyGroup;
use crate::member::Generation;
use crate::swim::state::members::MemberIndex;
use phalanx_time::Timestamp;

/// The most probes for others that run at the same time. Further requests are dropped, so the asker
/// gets no nack.
pub const RELAYS_MAX: usize = 256;
/// The most of these probes for one voice, so that one voice cannot use up all places. A roll call
/// needs half of them.
const RELAYS_PER_GROUP_MAX: usize = 64;

/// A probe for another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RelayRequest {
    /// The member that asked.
    pub(crate) requester: MemberIndex,
    /// The voice of the asker.
    pub(crate) key_group: KeyGroup,
    /// The generation of the asker. The answer repeats it.
    pub(crate) generation: Generation,
    /// The number in the request. The answer repeats it.
    pub(crate) probe: u64,
    pub(crate) target: MemberIndex,
}

/// A running probe for another member. Even after an answer, it keeps its place until the next
/// deadline. Otherwise, a member could start any number of them.
#[derive(Debug)]
struct RelayedProbe {
    relay: RelayRequest,
    ends_at: Timestamp,
    is_acked: bool,
}

/// The probes that this node does for others, by this node's own numbers.
#[derive(Debug, Default)]
pub(crate) struct RelayedProbes {
    running: BTreeMap<u64, RelayedProbe>,
    deadlines: BTreeSet<(Timestamp, u64)>,
}

impl RelayedProbes {
    /// Starts a probe for another member. Returns whether there was room for it.
    pub(crate) fn start(
        &mut self,
        now: Timestamp,
        seq: u64,
        relay: RelayRequest,
        (timeout, interval): (Duration, Duration),
    ) -> bool {
        let running = self.running.values();
        let in_group = running.filter(|running| running.relay.key_group == relay.key_group);
        if self.running.len() >= RELAYS_MAX || in_group.count() >= RELAYS_PER_GROUP_MAX {
            return false;
        }
        let running = RelayedProbe {
            relay,
            ends_at: now + interval,
            is_acked: false,
        };
        self.running.insert(seq, running);
        self.deadlines.insert((now + timeout * 4 / 5, seq));
        true
    }

    /// Takes an answer. If it is the first one from the target, returns the request to which it
    /// belongs.
    pub(crate) fn handle_ack(&mut self, seq: u64, from: MemberIndex) -> Option<RelayRequest> {
        let running = self.running.get_mut(&seq)?;
        let is_first_ack = running.relay.target == from && !running.is_acked;
        running.is_acked |= is_first_ack;
        is_first_ack.then_some(running.relay)
    }

    /// Returns a request for which a nack is due by `now`. Removes the probes whose time is over.
    pub(crate) fn poll_nack(&mut self, now: Timestamp) -> Option<RelayRequest> {
        while let Some(&(deadline, seq)) = self.deadlines.first() {
            if deadline > now {
                return None;
            }
            self.deadlines.pop_first();
            match self.running.get(&seq) {
                Some(running) if !running.is_acked && running.ends_at > deadline => {
                    self.deadlines.insert((running.ends_at, seq));
                    return Some(running.relay);
                }
                _ => {
                    self.running.remove(&seq);
                }
            }
        }
        None
    }

    /// Removes a forgotten member.
    pub(crate) fn forget(&mut self, index: MemberIndex) {
        self.running
            .retain(|_, running| running.relay.requester != index && running.relay.target != index);
        self.deadlines
            .retain(|(_, seq)| self.running.contains_key(seq));
    }

    /// Returns when the next nack is due or the next probe ends.
    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(1));

    fn relay(target: u32) -> RelayRequest {
        RelayRequest {
            requester: MemberIndex(1),
            key_group: KeyGroup::Member(1),
            generation: Generation::new(5),
            probe: 77,
            target: MemberIndex(target),
        }
    }

    #[test]
    fn relay_sends_nack_then_forwards_late_ack() {
        let mut relays = RelayedProbes::default();
        assert!(relays.start(Timestamp::ZERO, 3, relay(2), TIMES));
        assert_eq!(relays.next_timeout(), Some(Timestamp::from_millis(80)));
        assert_eq!(relays.poll_nack(Timestamp::from_millis(79)), None);
        assert_eq!(relays.poll_nack(Timestamp::from_millis(80)), Some(relay(2)));
        assert_eq!(relays.poll_nack(Timestamp::from_millis(999)), None);
        assert_eq!(relays.handle_ack(3, MemberIndex(9)), None, "not the target");
        assert_eq!(relays.handle_ack(3, MemberIndex(2)), Some(relay(2)));
        assert_eq!(relays.handle_ack(3, MemberIndex(2)), None, "twice");
    }

    #[test]
    fn relayed_probe_expires_after_interval() {
        let mut relays = RelayedProbes::default();
        relays.start(Timestamp::ZERO, 3, relay(2), TIMES);
        assert_eq!(relays.poll_nack(Timestamp::from_secs(1)), Some(relay(2)));
        assert_eq!(relays.poll_nack(Timestamp::from_secs(1)), None);
        assert_eq!(relays.handle_ack(3, MemberIndex(2)), None);
        assert_eq!(relays.next_timeout(), None);
    }

    #[test]
    fn relayed_probes_are_limited_overall_and_per_member() {
        let mut relays = RelayedProbes::default();
        let of = |requester: u32| RelayRequest {
            requester: MemberIndex(requester),
            key_group: KeyGroup::Member(requester),
            ..relay(99)
        };
        for seq in 0..RELAYS_MAX {
            let requester = of((seq / RELAYS_PER_GROUP_MAX) as u32);
            assert!(relays.start(Timestamp::ZERO, seq as u64, requester, TIMES));
            let has_capacity = seq + 1 < RELAYS_PER_GROUP_MAX;
            assert_eq!(
                relays.start(Timestamp::ZERO, u64::MAX, of(0), TIMES),
                has_capacity,
                "{seq}"
            );
            // An answer does not free the place of its probe at once.
            relays.handle_ack(seq as u64, MemberIndex(99));
            relays.running.remove(&u64::MAX);
            relays.deadlines.retain(|(_, seq)| *seq != u64::MAX);
        }
        assert!(!relays.start(Timestamp::ZERO, 9_999, of(9), TIMES));
        relays.forget(MemberIndex(1));
        assert!(relays.start(Timestamp::ZERO, 9_999, of(9), TIMES));
    }
}
