//! Lets a node that is alone, or nearly so, find out quickly.
//!
//! Such a node would take minutes to suspect a large cluster. A failed probe therefore starts a
//! *roll call*, during which a member also counts as silent unless it has answered since that
//! probe began. A handful of answers end the call. Any message is an answer unless the node has reason
//! to doubt that it can send, so a slow node's call is usually over before it has pinged anyone.

use rand::seq::IteratorRandom;

use crate::context::MembershipContext;
use phalanx_common::Timestamp;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::swim::Member;

/// A roll call ends on hearing from one live member in this many. A probe burst is then likely to
/// reach one of them, which lets the failure detector suspect the rest.
const MEMBERS_PER_ANSWER: usize = 12;
const ANSWERS_MIN: usize = 4;
const ANSWERS_MAX: usize = 8;

#[derive(Clone, Copy, Debug)]
pub(super) struct RollCall {
    /// Only answers since this time count.
    pub(super) since: Timestamp,
    /// This is fixed at the start. An isolated node's view keeps shrinking, so the answers from a
    /// brief heal would otherwise become enough later on.
    answers_needed: usize,
}

impl RollCall {
    pub(super) fn new(context: &MembershipContext, since: Timestamp) -> Self {
        Self {
            since,
            answers_needed: answers_needed(context),
        }
    }

    /// Returns whether enough members have answered for the member list to take over. A node that is
    /// cut off needs twice as many, or the last few members on its own side could end the status.
    pub(super) fn is_answered(self, context: &MembershipContext, is_cut_off: bool) -> bool {
        let needed = self.answers_needed * if is_cut_off { 2 } else { 1 };
        self.answers(context).count() >= needed
    }

    /// Pings a few of `targets` over UDP, and returns those.
    pub(super) fn ping(context: &mut MembershipContext, targets: Vec<MemberId>) -> Vec<MemberId> {
        let count = answers_needed(context);
        let sample = targets.into_iter().sample(&mut context.rng, count);
        for id in &sample {
            context.swim.ping_member(context.now, id);
        }
        sample
    }

    /// Pings members through those that have answered and over connections, in case only the direct
    /// UDP path is broken. Redialing the dead is left to discovery.
    pub(super) fn ping_indirectly(self, context: &mut MembershipContext, members: &[MemberId]) {
        let relays: Vec<_> = self.answers(context).cloned().collect();
        let mut relays = relays.iter().cycle();
        for id in members {
            if !context.is_live(id) {
                continue;
            }
            if let Some(relay) = relays.next() {
                context.swim.ping_member_through(context.now, id, relay);
            }
            if !context.should_defer_dial(id) {
                context.swim.ping_member_over_connection(context.now, id);
            }
        }
    }

    fn answers(self, context: &MembershipContext) -> impl Iterator<Item = &MemberId> {
        let members = context.swim.members().map(Member::id);
        members.filter(move |id| context.swim.last_answered(id) >= self.since)
    }
}

fn answers_needed(context: &MembershipContext) -> usize {
    (context.swim.view().live_len() / MEMBERS_PER_ANSWER).clamp(ANSWERS_MIN, ANSWERS_MAX)
}
