//! Decides whether the application may serve the keys that the live view gives this node.
//!
//! A node that misses a member claims that member's keys, so serving takes a complete view as well
//! as a connection to the cluster. A join delivers one before the node is ready. In every other case,
//! such as a heal, members arrive one by one with nothing to mark the last, and the node allows them
//! the time that a suspect gets to refute.

use phalanx_common::Timestamp;
use phalanx_protocol::{Membership, Reachability};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Service {
    /// The node has yet to become ready.
    #[default]
    Starting,
    /// The node became ready with these live members, and has yet to be connected.
    Joined {
        ids_hash: u64,
    },
    Active,
    /// The node isn't ready or connected, or can't add a member that it has heard of.
    Stopped,
    /// The node could serve, but its view may still be filling.
    CatchingUp {
        until: Timestamp,
    },
}

impl Service {
    /// Returns the state after the latest input.
    pub(super) fn next(self, core: &Membership, now: Timestamp) -> Self {
        let swim = core.swim();
        let reachability = core.discovery().is_ready().then(|| core.reachability(now));
        let may_serve =
            reachability == Some(Reachability::Connected) && !core.is_missing_members(now);
        let ids_hash = swim.view().ids_hash();
        match self {
            Self::Starting if reachability.is_none() => self,
            Self::Starting => Self::Joined { ids_hash }.next(core, now),
            Self::Joined { ids_hash: joined }
                if joined != ids_hash || reachability == Some(Reachability::CutOff) =>
            {
                Self::Stopped.next(core, now)
            }
            Self::Joined { .. } if !may_serve => self,
            _ if !may_serve => Self::Stopped,
            Self::Stopped => match swim.shortest_suspicion() {
                Some(wait) => Self::CatchingUp { until: now + wait },
                None => Self::Active,
            },
            Self::CatchingUp { until } if now < until => self,
            Self::Joined { .. } | Self::CatchingUp { .. } | Self::Active => Self::Active,
        }
    }
}
