//! Decides when a new process may call itself connected.
//!
//! With voters, it only has to hear from most of them.
//!
//! Without voters, a new process can't tell a minority from a small cluster, since it knows nothing
//! of the members that died before it joined. It therefore waits until it hears from a connected
//! member. When a whole cluster starts there is none, so the oldest member goes first. If the
//! contact points are complete, any member may, once most of their addresses are its live members.

use std::time::Duration;

use super::listing::Listing;
use crate::context::MembershipContext;
use phalanx_common::Timestamp;
use phalanx_gossip::member::{MemberId, MemberState};
use phalanx_gossip::swim::Member;
use phalanx_gossip::wire::standing::Standing;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    /// The process has yet to meet a member.
    Alone,
    /// The process has met a member, but has yet to learn its standing.
    Meeting,
    /// The process has only met new processes, and may found the cluster at this time.
    Founding(Timestamp),
    /// The process has met a member that may be cut off, and won't found a cluster before this
    /// time. That member is likely to be older, whatever their clocks say.
    Waiting(Timestamp),
    Admitted,
}

// Without voters.
impl Admission {
    /// Returns whether the process may report `Connected`. Unless the contact points have the last
    /// word, the oldest member does so from the start, so that a node that has been running alone
    /// isn't interrupted by its first joiner.
    pub(super) fn allows_connected(self, context: &MembershipContext) -> bool {
        match self {
            Self::Admitted => true,
            _ if context.options.contact_points_complete => false,
            Self::Alone => true,
            Self::Meeting | Self::Founding(_) => is_older_than(context, context.live()),
            Self::Waiting(_) => false,
        }
    }

    pub(super) fn handle_joined(&mut self) {
        if *self == Self::Alone {
            *self = Self::Meeting;
        }
    }

    pub(super) fn handle_standing(&mut self, context: &MembershipContext, standing: Standing) {
        *self = match (*self, standing) {
            (Self::Admitted, _) | (_, Standing::Connected | Standing::Settled) => Self::Admitted,
            (_, Standing::Unsure) => {
                Self::Waiting(context.now + context.options.membership.failure_timeout)
            }
            (Self::Meeting, Standing::New) => Self::Founding(context.now + founding_delay(context)),
            (admission, Standing::New) => admission,
        };
    }

    /// Founds the cluster if it is time to, and either the listing agrees or no older member could.
    pub(super) fn advance(&mut self, context: &MembershipContext, listing: &Listing) {
        let is_due = match *self {
            Self::Alone => context.options.contact_points_complete,
            Self::Founding(at) | Self::Waiting(at) => at <= context.now,
            Self::Admitted | Self::Meeting => false,
        };
        let may_found = || {
            if context.options.contact_points_complete {
                return listing.awaited(context).is_empty();
            }
            // A member that merely lists voters could be waiting for ones that don't exist.
            let is_candidate = |it: &&Member| it.record().voters.is_none_or(|it| it.is_voter);
            is_older_than(context, context.live().filter(is_candidate))
        };
        if is_due && may_found() {
            *self = Self::Admitted;
        }
    }
}

/// Returns how long a process waits for an older one to turn up.
fn founding_delay(context: &MembershipContext) -> Duration {
    context.options.membership.effective_probe_interval()
}

/// Returns whether this process started before all of `members`, going by their own clocks.
fn is_older_than<'a>(
    context: &MembershipContext,
    mut members: impl Iterator<Item = &'a Member>,
) -> bool {
    let local = context.swim.local();
    let own = (local.generation(), local.id());
    members.all(|it| own < (it.generation(), it.id()))
}

/// Returns whether a voter is alive and has been heard from. The member list alone isn't enough,
/// since it may have come from a contact point that has yet to notice a partition.
pub(super) fn has_met(context: &MembershipContext, voter: &MemberId) -> bool {
    is_alive(context, voter) && context.swim.last_heard(voter) > Timestamp::ZERO
}

pub(super) fn is_alive(context: &MembershipContext, id: &MemberId) -> bool {
    let member = context.swim.member(id.as_str());
    member.is_some_and(|it| it.state() == MemberState::Alive)
}

/// A new process's pings to the voters that it lists, but has yet to hear from.
#[derive(Clone, Copy, Debug)]
pub(super) struct Greeting {
    started_at: Timestamp,
    pub(super) next_at: Timestamp,
}

impl Greeting {
    pub(super) const fn new(now: Timestamp) -> Self {
        Self {
            started_at: now,
            next_at: now,
        }
    }

    /// Pings `voters`, and schedules the next attempt after `interval`.
    ///
    /// A voter ignores this node until it has the node's record, so the ping is also relayed through
    /// a member that does. Dialing is the last resort, since every joiner would dial the same voters.
    pub(super) fn send(
        &mut self,
        context: &mut MembershipContext,
        voters: &[MemberId],
        interval: Duration,
    ) {
        let now = context.now;
        self.next_at = now + interval;
        let may_dial =
            self.started_at + context.options.membership.effective_probe_interval() <= now;
        for id in voters {
            context.swim.ping_member(now, id);
            if let Some(relay) = context.random_connected() {
                if relay == *id {
                    context.swim.ping_member_over_connection(now, id);
                    continue;
                }
                context.swim.ping_member_through(now, id, &relay);
            }
            if may_dial && !context.should_defer_dial(id) {
                context.swim.ping_member_over_connection(now, id);
            }
        }
    }
}
