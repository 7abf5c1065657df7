//! Avoids gossiping accusations when this node may be the one at fault.
//!
//! A node with a bad network receives no acks and would end up accusing everyone, forcing the whole
//! cluster to refute. Lifeguard only slows that node down. We go further: while a node's local
//! health is poor or nobody is answering it, the node keeps its accusations private. The exception
//! is when a nack shows that a relay can't reach the target either.
//!
//! Since no other member knows about a private suspicion, this node notifies the suspect itself,
//! both directly and through a relay, and moves it up the probe order. The notification is repeated
//! on every gossip tick, unless recent acks were [late](super::late_acks). The answer is then
//! probably just slow too, so the node gives it time to arrive.
//!
//! Tested by `unhealthy_node_does_not_gossip_suspicions`, `private_suspicion_is_sent_through_relay`
//! and `private_suspicion_is_repeated_less_often_after_late_acks`.

use crate::swim::SwimConfig;
use crate::swim::probe::awareness::UNHEALTHY_SCORE;
use crate::swim::probe::in_flight::{Probe, ProbeCause};
use crate::swim::probe::pings::PingPurpose;
use crate::swim::probe::prober::{ProbeHandler, Prober};
use crate::swim::state::index::MemberIndex;
use phalanx_common::Timestamp;

impl Prober {
    /// Returns whether the suspicion raised by a failed probe should be gossiped. Must be called
    /// before the failure is counted against local health.
    pub(crate) fn may_gossip_suspicion(&self, probe: &Probe) -> bool {
        // A burst probes many members at the same time, so each accusation needs a nack to back it
        // up.
        probe.has_nack() || self.is_credible(probe.started()) && probe.cause != ProbeCause::Burst
    }

    /// Returns whether a suspect's death should be gossiped. Dead members aren't probed, so this is
    /// the last chance for this node's probes to confirm another member's suspicion.
    pub(crate) fn may_gossip_death(
        &self,
        now: Timestamp,
        config: &SwimConfig,
        suspect: MemberIndex,
    ) -> bool {
        self.probes.is_nacked(suspect)
            || self.is_credible(now - config.effective_probe_interval() * 2)
    }

    /// Returns whether this node is healthy and has received an ack or nack since the given time.
    fn is_credible(&self, since: Timestamp) -> bool {
        self.awareness.score() < UNHEALTHY_SCORE && self.last_response_at >= since
    }
}

impl ProbeHandler<'_> {
    /// Notifies a suspect through a relay, in case only the direct path is broken.
    pub(crate) fn notify_through_relay(&mut self, suspect: MemberIndex) {
        if let Some(relay) = self
            .known_relay(suspect)
            .or_else(|| self.sample_alive(suspect))
        {
            let nonce = self.nonce(relay, PingPurpose::Check);
            self.sender.ping_req(relay, suspect, nonce);
        }
    }
}
