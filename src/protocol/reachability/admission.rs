//! Decides when a new process may call itself connected.
//!
//! A new process knows nothing of the members that died before it joined, so it can't tell a
//! minority from a small cluster. It therefore waits until it hears from a connected member. When a
//! whole cluster starts there is none, so the oldest member goes first.

use std::time::Duration;

use crate::context::MembershipContext;
use phalanx_common::Timestamp;
use phalanx_gossip::wire::standing::Standing;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    /// The process has yet to meet a member.
    Alone,
    /// The process has met a member, but has yet to learn its standing.
    Meeting,
    /// The process has only met new processes. It will found the cluster if it is still the oldest
    /// at this time.
    Founding(Timestamp),
    /// The process has met a member that may be cut off, and won't found a cluster before this
    /// time. That member is likely to be older, whatever their clocks say.
    Waiting(Timestamp),
    Admitted,
}

impl Admission {
    /// Returns whether the process may report `Connected`. The oldest member does so from the
    /// start, so that a node that has been running alone isn't interrupted by its first joiner.
    pub(super) fn allows_connected(self, context: &MembershipContext) -> bool {
        match self {
            Self::Alone | Self::Admitted => true,
            Self::Meeting | Self::Founding(_) => is_oldest(context),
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

    /// Founds the cluster if it is time to, and this is the oldest member.
    pub(super) fn advance(&mut self, context: &MembershipContext) {
        if let Self::Founding(at) | Self::Waiting(at) = *self
            && at <= context.now
            && is_oldest(context)
        {
            *self = Self::Admitted;
        }
    }
}

/// Returns how long the oldest member waits for an older one to turn up.
fn founding_delay(context: &MembershipContext) -> Duration {
    context.options.membership.effective_probe_interval()
}

/// Returns whether this process started before every other live member, going by their own clocks.
fn is_oldest(context: &MembershipContext) -> bool {
    let local = context.swim.local();
    let own = (local.generation(), local.id());
    context.live().all(|it| own < (it.generation(), it.id()))
}
