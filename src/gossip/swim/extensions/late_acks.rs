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
//! Tested by `late_acks_from_several_members_worsen_local_health`.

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
}

impl ProbeHandler<'_> {
    pub(crate) fn record_ack_timing(&mut self, probe: &Probe) {
        let late = &mut self.prober.late_acks;
        if !probe.has_started_indirect() {
            late.members.clear();
        } else if !late.is_slow() && !late.members.contains(&probe.target) {
            late.members.push(probe.target);
        }
        if late.is_slow() {
            self.prober.awareness.record(HealthEvent::LateAcks);
        }
    }
}
