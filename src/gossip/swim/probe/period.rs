//! SWIM's protocol period (Das et al., §3.1), with Lifeguard's nacks and scaled timeouts (§IV-A).
//!
//! Once per probe interval, a node pings the next member in its probe order. If no ack arrives
//! within the probe timeout, it asks a few relays to ping the member on its behalf. Each relay
//! forwards the ack, or sends a nack to show that it tried. If the member hasn't answered anyone by
//! the probe's [deadline](super::timeouts), which may fall in a later period, it becomes suspect.
//!
//! ```text
//!  prober                      relay                       target
//!    | start                     |                           |
//!    |-- ping ---------------------------------------------->|
//!    | start_indirect            |                           |
//!    |-- ping-req -------------->| handle_ping_req           |
//!    |                           |-- ping ------------------>|
//!    |                           |<------------------- ack --|
//!    |<------------ ack or nack -|                           |
//!    | handle_ack, handle_nack   |                           |
//!    | conclude                  |                           |
//! ```

use std::time::Duration;

use super::awareness::HealthEvent;
use super::handler::{ProbeHandler, ProbeResult};
use super::in_flight::{Probe, ProbeOutcome, ProbeStep};
use super::pings::{Ping, PingPurpose};
use super::relay::RelayRequest;
use super::timeouts::ProbeCause;
use crate::swim::extensions::relay_choice::KnownRelay;
use crate::swim::index::MemberIndex;
use crate::swim::output::SwimAction;
use crate::swim::spread::dissemination::Requester;

// The steps of a protocol period, in order.
impl ProbeHandler<'_> {
    /// Starts a protocol period by pinging the next member.
    pub(crate) fn start(&mut self) {
        let interval = self.sender.context.config.effective_probe_interval();
        let period = self.prober.awareness.scale(interval);
        self.prober.schedule(self.now + period);
        if let Some(target) = self.order.next(&mut self.sender.context.rng) {
            self.probe(target, ProbeCause::Turn);
        }
    }

    /// Sends ping-reqs after the direct ping has timed out.
    fn start_indirect(&mut self, probe: u64, target: MemberIndex) {
        if let Some(check) = self.check_port(target) {
            self.prober.probes.set_port_check(probe, check);
        }
        self.start_burst_after_timeout(target);

        let relays = self.choose_relays(target);
        for relay in &relays {
            let nonce = self.nonce(*relay, PingPurpose::Indirect { probe });
            self.sender.ping_req(*relay, target, nonce);
        }
        if let Some(deadline) = self.prober.probes.begin_indirect(self.now, probe, relays) {
            self.ping_over_connection(target, PingPurpose::Fallback { probe }, deadline);
        }
    }

    /// Pings `target` on another member's behalf, or nacks immediately if the target isn't live.
    pub(crate) fn handle_ping_req(&mut self, requester: Requester, target: &str) {
        let view = self.sender.view;
        if target == view.local.id().as_str() {
            return self.sender.send_ack(requester);
        }
        let known = view.members.find(target);
        let Some(target) = known.filter(|index| view.members.version(*index).state.is_live())
        else {
            return self.sender.send_nack(requester);
        };
        if !self.prober.relays.has_capacity() {
            self.sender.context.stats.relays_refused += 1;
            return;
        }
        let nonce = self.nonce(target, PingPurpose::Relay);
        let config = &self.sender.context.config;
        let (timeout, interval) = (config.probe_timeout, config.effective_probe_interval());
        let relay = RelayRequest { requester, target };
        self.prober
            .relays
            .start(self.now, nonce, relay, timeout, interval);
        self.sender.ping(target, nonce);
    }

    /// Handles an ack, returning whether it completes one of this node's probes. `ping` is `None`
    /// if the ping has expired or was already acked.
    pub(crate) fn handle_ack(&mut self, nonce: u64, ping: Option<Ping>) -> bool {
        self.prober.credibility.record_response(self.now);
        let Some(ping) = ping else {
            self.prober.burst.record_stray_ack(self.now);
            return false;
        };
        let from = ping.target;
        self.record_alive(from, ping.sent_at);
        match ping.purpose {
            PingPurpose::Probe => {
                let probe = self.prober.probes.remove(nonce);
                let is_late = probe.as_ref().is_none_or(|probe| probe.is_late(self.now));
                self.record_direct_ack(from, self.now.saturating_since(ping.sent_at), is_late);
                if let Some(probe) = probe {
                    self.succeed(&probe);
                    return true;
                }
                self.prober.burst.record_stray_ack(self.now);
            }
            PingPurpose::Relay => match self.prober.relays.handle_ack(nonce) {
                Some(relay) => self.sender.send_ack(relay.requester),
                None => self.prober.burst.record_stray_ack(self.now),
            },
            PingPurpose::Indirect { probe } => {
                if let Some(target) = self.prober.probes.handle_relayed_ack(probe) {
                    self.prober.peers.entry(target).relay = KnownRelay::new(from);
                }
                self.prober.burst.record_stray_ack(self.now);
            }
            PingPurpose::Retry { probe } => self.prober.probes.handle_retry_ack(probe),
            PingPurpose::Burst if self.prober.burst.handle_ack(from, ping.sent_at) => {
                self.prober.responders.record(from);
            }
            _ => self.prober.burst.record_stray_ack(self.now),
        }
        false
    }

    /// Handles a nack, which shows that the relay is reachable but hasn't heard from the target.
    pub(crate) fn handle_nack(&mut self, nonce: u64, from: MemberIndex) {
        self.prober.credibility.record_response(self.now);
        if let Some(ping) = self
            .prober
            .pings
            .get(nonce)
            .filter(|ping| ping.target == from)
            && let PingPurpose::Indirect { probe } = ping.purpose
        {
            self.prober.probes.handle_nack(probe, from);
        }
    }

    /// Updates the two measures that determine the timeouts of later probes.
    ///
    /// This is the only place where they affect each other. Late acks raise the health score, which
    /// admits longer round trips, so lasting delays lengthen the timeouts step by step while one
    /// ack from a member that was paused has little effect.
    fn record_direct_ack(&mut self, from: MemberIndex, round_trip: Duration, is_late: bool) {
        let interval = self.sender.context.config.effective_probe_interval();
        let prober = &mut *self.prober;
        let round_trip = round_trip.min(prober.awareness.scale(interval));
        prober.late_acks.record(from, round_trip, is_late);
        if !is_late {
            prober.awareness.record(HealthEvent::ProbeSucceeded);
        } else if prober.is_slow() {
            prober.awareness.record(HealthEvent::LateAcks);
        }
    }

    /// Completes a probe whose target has acked the direct ping.
    fn succeed(&mut self, probe: &Probe) {
        let round_trip = probe.age(self.now);
        self.sender.context.stats.round_trips.record(round_trip);
        let peer = self.prober.peers.entry(probe.target);
        peer.record_probe(Some(round_trip));
        peer.relay = KnownRelay::default();
        self.prober.responders.record(probe.target);
        self.monitor(probe);
        let interval = self.sender.context.config.effective_probe_interval();
        let is_follow_up = probe.cause == ProbeCause::Burst;
        self.prober
            .burst
            .record_success(self.now, interval, is_follow_up);
    }

    /// Finishes a probe whose direct ping went unanswered.
    fn conclude(&mut self, probe: &Probe) -> Option<ProbeResult> {
        let target = probe.target;
        let current = self.sender.view.members.version(target);
        if !current.state.is_live() {
            return None;
        }
        let peer = self.prober.peers.entry(target);
        peer.record_probe(None);
        if probe.is_relayed_only() {
            peer.record_relayed_only();
        }
        match probe.outcome() {
            ProbeOutcome::Indirect { is_tcp_only } => {
                self.prober.awareness.record(HealthEvent::ProbeSucceeded);
                // If the target restarted, the pings were addressed to a process that no longer
                // exists.
                let is_same_process = current.generation == probe.version.generation;
                (is_tcp_only && is_same_process).then_some(ProbeResult::TcpOnly(target))
            }
            ProbeOutcome::Failed { nacks_missing } => {
                peer.relay = KnownRelay::default();
                let is_public = self.prober.may_gossip_suspicion(probe);
                self.prober.awareness.record(HealthEvent::ProbeFailed {
                    has_nack: probe.has_nack(),
                    nacks_missing,
                });
                self.sender.context.stats.probes_failed += 1;
                self.sender.context.push(SwimAction::ProbeFailed {
                    started_at: probe.started(),
                });
                self.prober.burst.record_failure(self.now);

                // A newer incarnation proves that the target was alive after the probe began. It
                // may have died since then, so probe it again soon. We do the same for a target
                // under a private suspicion.
                let is_refuted = !current.is_same_incarnation(&probe.version);
                if is_refuted || !is_public {
                    self.order.prioritize(target);
                }
                (!is_refuted).then_some(ProbeResult::NoAck {
                    target,
                    is_public,
                    evidence: probe.pause_evidence(self.now),
                })
            }
            ProbeOutcome::Refused => None,
        }
    }
}

// Timers.
impl ProbeHandler<'_> {
    /// Runs the steps that are due, stopping at the first probe that produces a result.
    pub(crate) fn advance(&mut self) -> Option<ProbeResult> {
        while let Some(relay) = self
            .prober
            .relays
            .poll_nack(self.now, &mut self.prober.pings)
        {
            self.sender.send_nack(relay.requester);
        }
        self.advance_burst();
        while let Some(step) = self.prober.probes.step(self.now) {
            match step {
                ProbeStep::StartIndirect { probe, target } => self.start_indirect(probe, target),
                ProbeStep::Finished(probe) => {
                    if let Some(result) = self.conclude(&probe) {
                        return Some(result);
                    }
                }
            }
        }
        None
    }
}
