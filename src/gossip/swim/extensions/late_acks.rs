//! Treats late acks as a sign that this node is slow.
//!
//! An overloaded node still receives its acks, just late. Lifeguard counts those probes as
//! successes, so the node keeps probing at full speed while ping-reqs and bursts add to its load.
//! If a single member acks late, it is probably just far away. But if two different members ack
//! late in a row, the node raises its local health score and holds off on bursts until an ack
//! arrives on time. The cost is slower detection when every round trip exceeds the probe timeout.
//!
//! Asking relays and falling back to TCP costs ten times as many messages as a direct ping, and
//! often a TLS handshake. If acks are late because nodes are short of CPU, that would only make
//! them later still. A node therefore also tracks how long recent acks took, and lengthens its
//! [probe timeouts](crate::swim::probe::timeouts) to match.
//!
//! Tested by `late_acks_from_several_members_worsen_local_health` and
//! `late_acks_stop_triggering_indirect_probes`.

use std::time::Duration;

use crate::swim::config::SwimConfig;
use crate::swim::index::MemberIndex;

#[derive(Debug, Default)]
pub(crate) struct LateAcks {
    /// Up to two members that have acked late since the last timely ack.
    members: Vec<MemberIndex>,
    /// The longest recent round trip. It decays with every ack.
    peak: Duration,
}

impl LateAcks {
    /// Records an ack to a probe's direct ping.
    pub(crate) fn record(&mut self, from: MemberIndex, round_trip: Duration, is_late: bool) {
        self.peak = round_trip.max(self.peak * 3 / 4);
        if !is_late {
            self.members.clear();
        } else if !self.is_slow() && !self.members.contains(&from) {
            self.members.push(from);
        }
    }

    /// Returns whether the delays are probably this node's fault.
    pub(crate) const fn is_slow(&self) -> bool {
        self.members.len() > 1
    }

    /// Returns how long to wait for an answer before sending anything more to get one.
    pub(crate) fn patience(&self) -> Duration {
        self.peak * 2
    }

    /// Returns how long a slow node should wait before giving up on an answer, or zero if this node
    /// isn't slow.
    pub(crate) fn timeout_floor(&self, config: &SwimConfig) -> Duration {
        if self.is_slow() {
            (self.peak * 4).min(config.failure_timeout)
        } else {
            Duration::ZERO
        }
    }

    /// Returns the time between gossip ticks. A slow node gossips once per round trip, so that its
    /// updates share datagrams, but at least once per probe interval.
    pub(crate) fn gossip_interval(&self, config: &SwimConfig) -> Duration {
        let round_trip = self.peak.min(config.effective_probe_interval());
        if self.is_slow() {
            config.gossip_interval.max(round_trip)
        } else {
            config.gossip_interval
        }
    }
}
