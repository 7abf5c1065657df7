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
//! (see [`LateAcks::patience`]), up to half the probe interval. The probe still ends on time, so
//! the wait doesn't delay a suspicion.
//!
//! Tested by `late_acks_from_several_members_worsen_local_health` and
//! `late_acks_stop_triggering_indirect_probes`.

use std::time::Duration;

use crate::swim::probe::awareness::HealthEvent;
use crate::swim::probe::in_flight::Probe;
use crate::swim::probe::prober::ProbeHandler;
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

    pub(crate) fn record_ack_timing(&mut self, probe: &Probe) {
        let late = &mut self.prober.late_acks;
        if !probe.is_late(self.now) {
            late.members.clear();
        } else if !late.is_slow() && !late.members.contains(&probe.target) {
            late.members.push(probe.target);
        }
        if late.is_slow() {
            self.prober.awareness.record(HealthEvent::LateAcks);
        }
    }
}
