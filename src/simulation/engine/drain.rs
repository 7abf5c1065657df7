//! Tracks which members have confirmed a simulated process's drain.
//!
//! A simulated node has no work to finish, so it announces its leave as soon as every responsive
//! member has confirmed the drain, or once half of the leave timeout has passed.

use std::collections::BTreeSet;
use std::time::Duration;

use phalanx_common::Timestamp;
use phalanx_gossip::member::{Generation, MemberId};
use phalanx_node::PollPacing;
use phalanx_protocol::{BarrierOutcome, Membership, PropagationBarrier};

use super::input::DrainStep;

/// The progress of a drain.
#[derive(Debug)]
pub(crate) struct Drain {
    /// When to give up on the whole leave.
    deadline: Timestamp,
    polled: BTreeSet<(MemberId, Generation)>,
    /// Indexed by the poll's tag.
    polls: Vec<MemberPoll>,
    unfinished: usize,
}

#[derive(Debug)]
struct MemberPoll {
    member: MemberId,
    pacing: PollPacing,
    sent_at: Timestamp,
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
        now: Timestamp,
        tag: u64,
        outcome: BarrierOutcome,
    ) -> Option<(Duration, DrainStep)> {
        let tag = tag as usize;
        if outcome == BarrierOutcome::Pending {
            let poll = &mut self.polls[tag];
            poll.pacing.record_reply(now.saturating_since(poll.sent_at));
            return Some((poll.pacing.next_delay(), DrainStep::Poll(tag)));
        }
        self.unfinished -= 1;
        (self.unfinished == 0).then_some((Duration::ZERO, DrainStep::Advance))
    }

    fn poll_new_members(&mut self, core: &mut Membership, now: Timestamp) {
        for member in core.barrier_members().collect::<Vec<_>>() {
            if self.polled.insert(member.clone()) {
                let probes = core.swim().peer_stats(member.0.as_str());
                self.polls.push(MemberPoll {
                    member: member.0,
                    pacing: PollPacing::new(probes.and_then(|it| it.round_trip)),
                    sent_at: now,
                });
                self.unfinished += 1;
                self.poll(core, now, self.polls.len() - 1);
            }
        }
    }

    fn poll(&mut self, core: &mut Membership, now: Timestamp, tag: usize) {
        let poll = &mut self.polls[tag];
        poll.sent_at = now;
        let (update, timeout) = (
            PropagationBarrier::Draining(0),
            poll.pacing.silence_timeout(),
        );
        core.poll_barrier(now, tag as u64, &poll.member, update, timeout);
    }
}
