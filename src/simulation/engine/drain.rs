//! Tracks which members have confirmed a simulated process's drain.
//!
//! A simulated node has no work to finish, so it announces its leave as soon as every responsive
//! member has confirmed the drain, or once half of the leave timeout has passed.

use std::collections::BTreeSet;
use std::time::Duration;

use phalanx_common::Timestamp;
use phalanx_gossip::member::{Generation, MemberId};
use phalanx_node::{barrier_retry_delay, barrier_silence_timeout};
use phalanx_protocol::{BarrierOutcome, Membership, PropagationBarrier};

use super::input::DrainStep;

/// The progress of a drain.
#[derive(Debug)]
pub(crate) struct Drain {
    /// When to give up on the whole leave.
    deadline: Timestamp,
    polled: BTreeSet<(MemberId, Generation)>,
    /// Each member and how often it has been polled, indexed by the poll's tag.
    polls: Vec<(MemberId, u32)>,
    unfinished: usize,
}

impl Drain {
    pub(super) const fn new(deadline: Timestamp) -> Self {
        Self {
            deadline,
            polled: BTreeSet::new(),
            polls: Vec::new(),
            unfinished: 0,
        }
    }

    /// Takes a step, and returns `true` if it has ended the drain by announcing the leave.
    pub(super) fn advance(
        &mut self,
        core: &mut Membership,
        now: Timestamp,
        step: DrainStep,
    ) -> bool {
        match step {
            DrainStep::Advance => self.poll_new_members(core, now),
            DrainStep::Expire => self.unfinished = 0,
            DrainStep::Poll(tag) => self.poll(core, now, tag),
        }
        if self.unfinished == 0 {
            core.leave(now, self.deadline);
        }
        self.unfinished == 0
    }

    /// Returns the step that a poll's outcome calls for, and how long to wait before taking it.
    pub(super) fn handle_outcome(
        &mut self,
        tag: u64,
        outcome: BarrierOutcome,
    ) -> Option<(Duration, DrainStep)> {
        let tag = tag as usize;
        if outcome == BarrierOutcome::Pending {
            let (_, attempts) = self.polls[tag];
            return Some((barrier_retry_delay(attempts), DrainStep::Poll(tag)));
        }
        self.unfinished -= 1;
        (self.unfinished == 0).then_some((Duration::ZERO, DrainStep::Advance))
    }

    fn poll_new_members(&mut self, core: &mut Membership, now: Timestamp) {
        for member in core.barrier_members().collect::<Vec<_>>() {
            if self.polled.insert(member.clone()) {
                self.polls.push((member.0, 0));
                self.unfinished += 1;
                self.poll(core, now, self.polls.len() - 1);
            }
        }
    }

    fn poll(&mut self, core: &mut Membership, now: Timestamp, tag: usize) {
        let (member, attempts) = &mut self.polls[tag];
        *attempts += 1;
        let probes = core.swim().peer_stats(member.as_str());
        let timeout = barrier_silence_timeout(probes.and_then(|it| it.round_trip));
        let update = PropagationBarrier::Draining(0);
        core.poll_barrier(now, tag as u64, member, update, timeout);
    }
}
