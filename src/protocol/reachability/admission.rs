//! Decides when a new process may call itself connected.
//!
//! A new process knows nothing of the members that died before it joined, so it can't tell a
//! minority from a small cluster. It therefore waits until it hears from a connected member. When a
//! whole cluster starts there is none, so the oldest member goes first. If the contact points are
//! complete, that member must first find most of their addresses among its live members.

use std::time::Duration;

use super::listing::Listing;
use crate::context::MembershipContext;
use crate::interface::ContactPoint;
use phalanx_common::Timestamp;
use phalanx_gossip::wire::standing::Standing;

/// What keeps a new process from calling itself connected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdmissionWait {
    /// The process has yet to hear from a connected member.
    ConnectedMember,
    /// Nor are most of its complete contact points live members. Holds those that aren't, as
    /// addresses if they have resolved.
    Listed(Vec<ContactPoint>),
}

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
    /// Returns whether the process may report `Connected`. Unless the contact points have the last
    /// word, the oldest member does so from the start, so that a node that has been running alone
    /// isn't interrupted by its first joiner.
    pub(super) fn allows_connected(self, context: &MembershipContext) -> bool {
        match self {
            Self::Admitted => true,
            _ if context.options.contact_points_complete => false,
            Self::Alone => true,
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

    /// Founds the cluster if it is time to, this is the oldest member, and the listing agrees.
    pub(super) fn advance(&mut self, context: &MembershipContext, listing: &Listing) {
        let is_due = match *self {
            Self::Alone => context.options.contact_points_complete,
            Self::Founding(at) | Self::Waiting(at) => at <= context.now,
            Self::Admitted | Self::Meeting => false,
        };
        if is_due && is_oldest(context) && listing.awaited(context).is_empty() {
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
