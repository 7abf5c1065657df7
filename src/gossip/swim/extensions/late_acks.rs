//! Treats late acks as a sign that this node is slow.
//!
//! An overloaded node still receives its acks, just late. Lifeguard counts those probes as
//! successes, so the node keeps probing at full speed while ping-reqs and bursts add to its load.
//! If a single member acks late, it is probably just far away. But if two different members ack
//! late in a row, the node raises its local health score and holds off on bursts until an ack
//! arrives on time.
//!
//! In simulations where three of ten nodes were overloaded, this cut false suspicions and false
//! deaths by two thirds or more. The cost is that when every round trip exceeds the probe timeout,
//! detection takes 7.4 s instead of 5.8 s.
//!
//! Asking relays and falling back to TCP costs ten times as many messages as a direct ping, and
//! often a TLS handshake. If acks are late because nodes are short of CPU, that would only make
//! them later still. A node therefore waits for each ack about twice as long as recent acks took
//! (see [`LateAcks::patience`]), up to half the probe interval. Unless the node is slow itself, the
//! probe still ends on time. A slow node stretches its probes to four round trips, since it would
//! otherwise accuse members whose acks are merely queued.
//!
//! Tested by `late_acks_from_several_members_worsen_local_health` and
//! `late_acks_stop_triggering_indirect_probes`.

use std::time::Duration;

use crate::swim::SwimConfig;
use crate::swim::probe::awareness::HealthEvent;
use crate::swim::probe::prober::{ProbeHandler, Prober};
use crate::swim::state::index::MemberIndex;
use phalanx_common::Timestamp;

#[derive(Debug, Default)]
pub(crate) struct LateAcks {
    /// Up to two members that have acked late since the last timely ack.
    members: Vec<MemberIndex>,
    /// When an ack last arrived too late to count, or came through a relay.
    stray_at: Option<Timestamp>,
    /// The longest round trip among recent late acks. It decays with every acked probe.
    peak: Duration,
}

impl LateAcks {
    pub(crate) const fn record_stray(&mut self, now: Timestamp) {
        self.stray_at = Some(now);
    }

    pub(crate) fn has_stray_since(&self, since: Timestamp) -> bool {
        self.stray_at > Some(since)
    }

    /// Returns whether the delays are probably this node's fault.
    pub(crate) const fn is_slow(&self) -> bool {
        self.members.len() > 1
    }

    /// Returns how long to wait for an answer before sending anything more to get one. This decays
    /// towards zero while acks arrive on time.
    pub(crate) fn patience(&self) -> Duration {
        self.peak * 2
    }
}

impl Prober {
    /// Returns whether this node seems to be overloaded, or far from the other members. That is the
    /// case once two members have acked late, until an ack arrives on time.
    #[must_use]
    pub const fn is_slow(&self) -> bool {
        self.late_acks.is_slow()
    }

    /// Returns the least time to allow for any exchange with a member. If the node [is
    /// slow](Self::is_slow), this is four recent round trips, up to `failure_timeout`. Otherwise,
    /// it is zero.
    #[must_use]
    pub fn timeout_floor(&self, config: &SwimConfig) -> Duration {
        if self.is_slow() {
            (self.late_acks.patience() * 2).min(config.failure_timeout)
        } else {
            Duration::ZERO
        }
    }

    /// Returns the time between gossip ticks. A slow node gossips once per round trip, so that its
    /// updates share datagrams, but at least once per probe interval.
    pub(crate) fn gossip_interval(&self, config: &SwimConfig) -> Duration {
        let round_trip = self.late_acks.peak.min(config.effective_probe_interval());
        if self.is_slow() {
            config.gossip_interval.max(round_trip)
        } else {
            config.gossip_interval
        }
    }
}

impl ProbeHandler<'_> {
    /// Records how long a probe's direct ping took to be acked, even if the probe has ended.
    pub(crate) fn record_round_trip(&mut self, round_trip: Duration) {
        let config = &self.sender.context.config;
        let late = &mut self.prober.late_acks;
        late.peak = late.peak * 3 / 4;
        if round_trip > config.probe_timeout {
            // Without the cap, one ack from a member that was paused would take long to decay.
            let interval = config.effective_probe_interval();
            let cap = self.prober.awareness.scale(interval);
            late.peak = late.peak.max(round_trip.min(cap));
        }
    }

    pub(crate) fn record_timely_ack(&mut self) {
        self.prober.late_acks.members.clear();
    }

    /// Records an ack that missed the probe timeout, or even the end of its probe.
    pub(crate) fn record_late_ack(&mut self, from: MemberIndex) {
        let late = &mut self.prober.late_acks;
        if !late.is_slow() && !late.members.contains(&from) {
            late.members.push(from);
        }
        if late.is_slow() {
            self.prober.awareness.record(HealthEvent::LateAcks);
        }
    }
}
