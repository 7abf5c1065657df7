//! What the connections to each member have shown, and the timeouts that follow from it.

use std::time::Duration;

use crate::interface::MembershipOptions;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::swim::Swim;

/// The minimum time a connection must be silent after a ping before it's considered stalled.
///
/// This allows for two TCP retransmissions on most networks, while leaving time to redial before a
/// voter's acks expire.
pub const STALL_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The stall timeout for slow members, as a multiple of their round-trip time. TCP uses the same
/// factor after its first measurement (RFC 6298).
const STALL_ROUND_TRIPS: u32 = 3;

/// What the connections to a member have shown so far.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct PeerHistory {
    /// Only kept while the member is connected.
    pub(super) round_trips: Option<RoundTrips>,
    /// Whether the member closed a connection we dialed, and hasn't been reconnected since.
    pub(super) has_closed_link: bool,
    /// Whether a different node has answered at the member's address, such as a node with the same
    /// id but another key.
    pub(super) is_address_reused: bool,
}

/// The two most recent round-trip times to a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RoundTrips {
    previous: Duration,
    last: Duration,
}

impl RoundTrips {
    /// Starts out as if both round trips had taken `sample`.
    pub(super) const fn new(sample: Duration) -> Self {
        Self {
            previous: sample,
            last: sample,
        }
    }

    /// Records how long a ping took to be acked.
    pub const fn record(&mut self, sample: Duration) {
        self.previous = std::mem::replace(&mut self.last, sample);
    }

    /// Returns whether the last round trip was slow but the one before it wasn't. Only the next
    /// sample can tell a pause from lasting slowness.
    #[must_use]
    pub fn is_inconclusive(&self) -> bool {
        let is_slow = |sample| sample > STALL_TIMEOUT / STALL_ROUND_TRIPS;
        is_slow(self.last) && !is_slow(self.previous)
    }

    /// Returns how long a connection may stay silent after a ping before it's considered stalled.
    #[must_use]
    pub fn stall_timeout(&self) -> Duration {
        // Use the faster sample, so that a one-off pause doesn't delay detecting the next stall.
        let round_trip = self.previous.min(self.last);
        round_trip
            .saturating_mul(STALL_ROUND_TRIPS)
            .max(STALL_TIMEOUT)
    }
}

/// Returns the least time to allow for an exchange with a member over a connection.
///
/// If probes depend on the connection too, an outage makes their acks late just as overload does. A
/// lost connection must then be replaced quickly, so there is no floor.
pub(crate) fn timeout_floor(swim: &Swim, options: &MembershipOptions, id: &MemberId) -> Duration {
    match swim.member(id.as_str()) {
        Some(member) if swim.exchanges_datagrams(member) => {
            swim.prober().timeout_floor(&options.membership)
        }
        _ => Duration::ZERO,
    }
}
