//! The pings and port checks that settle a doubt outside the regular protocol period.
//!
//! The modules in [`extensions`](crate::swim::extensions) explain when each is needed and why.

use std::time::Duration;

use super::handler::{ProbeHandler, ProbeResult};
use super::in_flight::Probe;
use super::pings::PingPurpose;
use super::timeouts::ProbeCause;
use crate::member::{Generation, MemberState};
use crate::swim::extensions::burst::{BurstStep, SilentMember};
use crate::swim::extensions::final_check::CheckLength;
use crate::swim::extensions::port_check::{CLOSING_TIME, ExitEvidence, WITNESSES};
use crate::swim::index::MemberIndex;
use crate::swim::output::{DisconnectKind, PortState, SwimAction};
use phalanx_common::Timestamp;

/// Tombstones stop triggering probes once this many probes are in flight. A sync after a partition
/// can deliver hundreds of tombstones, and any genuine deaths will come up again in the next sync.
pub(crate) const TOMBSTONE_PROBES_MAX: usize = 32;

// Accused members.
impl ProbeHandler<'_> {
    /// Sends one of the final check's pings, usually along with a ping-req.
    pub(crate) fn check_suspect(&mut self, suspect: MemberIndex, ping: u32, length: CheckLength) {
        // Waiting for the second ping spares a healthy suspect, which answers the first. The third
        // tries again, since TCP would retransmit a lost packet too late.
        if ping >= 1
            && self
                .sender
                .view
                .suspicions
                .needs_port_check(self.now, suspect)
        {
            self.check_port(suspect);
        }
        let relay = match (ping, length, self.known_relay(suspect)) {
            (0, CheckLength::Short, _) => None,
            // This relay is only a guess, so use it for the first ping and try better candidates
            // for the later pings.
            (0, CheckLength::Full, _) => self.sample_known_relay(suspect),
            // The direct path is broken, so even a short check needs the relay.
            (_, _, Some(relay)) => Some(relay),
            (_, CheckLength::Short, None) => return,
            // A random relay may be behind the same broken link as the suspect.
            (_, CheckLength::Full, None) => {
                let responder = self.responders(suspect).nth(ping as usize - 1);
                responder.or_else(|| self.sample_alive(suspect))
            }
        };
        let nonce = self.nonce(suspect, PingPurpose::Check);
        self.sender.check_suspect(suspect, nonce);
        if let Some(relay) = relay {
            let nonce = self.nonce(relay, PingPurpose::IndirectCheck);
            self.sender.ping_req(relay, suspect, nonce);
        }
    }

    /// Notifies a suspect through a relay, in case only the direct path is broken.
    pub(crate) fn notify_through_relay(&mut self, suspect: MemberIndex) {
        if let Some(relay) = self
            .known_relay(suspect)
            .or_else(|| self.sample_alive(suspect))
        {
            let nonce = self.nonce(relay, PingPurpose::IndirectCheck);
            self.sender.ping_req(relay, suspect, nonce);
        }
    }

    /// Probes a seemingly paused suspect next, because another member has stopped waiting for it.
    /// Its process may have been killed or replaced since we found the port open.
    pub(crate) fn recheck_pause(&mut self, suspect: MemberIndex) {
        if self.sender.view.suspicions.seems_paused(suspect) {
            self.order.prioritize(suspect);
        }
    }

    /// Probes a member that this node considers alive but a peer considers dead.
    ///
    /// If this node missed the gossip about a death, typically during a partition, the member's
    /// next regular probe could be minutes away. A port check would be quicker but unsafe: after a
    /// partition, most tombstones belong to healthy members, and a firewall rejecting the check
    /// would make them look dead.
    ///
    /// Tested by `reconnected_member_learns_of_death_during_its_partition`.
    pub(crate) fn verify_tombstone(&mut self, target: MemberIndex) {
        let probes = &self.prober.probes;
        if probes.len() < TOMBSTONE_PROBES_MAX
            && !probes.is_probing(target)
            && !self.sender.view.local.has_left()
        {
            self.probe(target, ProbeCause::Tombstone);
        }
    }
}

// Bursts.
impl ProbeHandler<'_> {
    /// Records that a direct ping timed out, and starts a burst if enough of them have.
    pub(super) fn start_burst_after_timeout(&mut self, target: MemberIndex) {
        let interval = self.sender.context.config.effective_probe_interval();
        if let Some(size) = self.prober.burst.handle_timeout(self.now, interval, target) {
            self.start_burst(size);
        }
    }

    /// Records a new public suspicion, and starts a burst if it closely follows another.
    pub(crate) fn start_burst_after_suspicion(&mut self, suspect: MemberIndex) {
        let view = self.sender.view;
        let interval = self.sender.context.config.effective_probe_interval();
        let is_suspect = |index| view.members.version(index).state == MemberState::Suspect;
        let may_start = !self.prober.is_slow() && !view.local.has_left();
        let burst = &mut self.prober.burst;
        if burst.record_suspicion(self.now, interval, suspect, is_suspect)
            && may_start
            && let Some(size) = burst.handle_second_suspicion(self.now, interval, self.order.len())
        {
            self.start_burst(size);
        }
    }

    fn start_burst(&mut self, size: usize) {
        if !self.prober.is_slow() {
            self.sender.context.stats.probe_bursts += 1;
            let sample = self.order.sample(&mut self.sender.context.rng, size);
            self.prober.burst.start(self.now, size, sample);
        }
    }

    pub(super) fn advance_burst(&mut self) {
        let view = self.sender.view;
        let describe = |index| SilentMember {
            is_alive: view.members.version(index).state == MemberState::Alive,
            can_confirm: !view.suspicions.is_known(index, view.local.id().as_str()),
            is_being_probed: self.prober.probes.is_probing(index),
        };
        let (config, peers) = (&self.sender.context.config, self.order.len());
        match self.prober.burst.step(self.now, config, peers, describe) {
            None => {}
            Some(BurstStep::Ping(members)) => {
                for to in members {
                    let nonce = self.nonce(to, PingPurpose::Burst);
                    self.sender.ping(to, nonce);
                }
            }
            Some(BurstStep::Retry(members)) => {
                for to in members {
                    let nonce = self.nonce(to, PingPurpose::Burst);
                    let channel = self.sender.channel_to(to);
                    self.sender.ping_without_updates(to, nonce, channel);
                }
            }
            Some(BurstStep::Probe(members)) => {
                for target in members {
                    self.probe(target, ProbeCause::Burst);
                }
            }
            Some(BurstStep::FollowUp(size)) => self.start_burst(size),
        }
    }
}

// Port checks.
impl ProbeHandler<'_> {
    /// Requests an idle connection to the target of an acked probe. If the process at either end
    /// later exits, its kernel will then have a connection to close.
    ///
    /// A timely ack suggests that there is CPU to spare, so the member at the opposite position in
    /// the probe order is dialed too, which connects to everyone in about half the time.
    pub(super) fn monitor(&mut self, probe: &Probe) {
        if probe.cause != ProbeCause::Turn {
            return;
        }
        let opposite = self.order.opposite().filter(|_| !probe.is_late(self.now));
        for member in std::iter::once(probe.target).chain(opposite) {
            let to = self.sender.view.members.member(member).id().clone();
            self.sender.context.push(SwimAction::Connect { to });
        }
    }

    pub(crate) fn record_link_end(
        &mut self,
        member: MemberIndex,
        generation: Generation,
        end: DisconnectKind,
    ) {
        let is_weaker = end == DisconnectKind::Lost && self.may_have_exited(member);
        if self.generation(member) == generation && !is_weaker {
            let config = &self.sender.context.config;
            let evidence = ExitEvidence::from_disconnect(self.now, config, generation, end);
            self.prober.peers.entry(member).exit = Some(Box::new(evidence));
        }
    }

    /// Handles another member's `Dead` accusation by checking the port, unless there is already
    /// evidence about this member.
    pub(crate) fn handle_death_accusation(&mut self, member: MemberIndex) {
        if self.evidence(member).is_some() {
            return;
        }
        // The accuser has either found the port closed or already waited longer than we would.
        if self
            .request_port_check(member, Duration::ZERO, true)
            .is_some()
        {
            let config = &self.sender.context.config;
            let evidence = ExitEvidence::from_accusation(self.now, config, self.generation(member));
            self.prober.peers.entry(member).exit = Some(Box::new(evidence));
        } else if let Some(peer) = self.prober.peers.get_mut(member) {
            peer.exit = None;
        }
    }

    /// Repeats the port check if there is still evidence that the process has exited. Call this
    /// when a newer record clears a suspicion.
    pub(crate) fn recheck_port(&mut self, member: MemberIndex) {
        if self.may_have_exited(member) {
            self.check_port(member);
        }
    }

    /// Starts a port check on a live member. Returns the check's id, or `None` if it wasn't
    /// started.
    pub(crate) fn check_port(&mut self, member: MemberIndex) -> Option<u64> {
        // Once a suspect seems paused, there is time to see whether a proxy hangs up for it.
        let seems_paused = self.sender.view.suspicions.seems_paused(member);
        let wait = if self.may_have_exited(member) || seems_paused {
            CLOSING_TIME
        } else {
            Duration::ZERO
        };
        self.request_port_check(member, wait, false)
    }

    fn request_port_check(
        &mut self,
        member: MemberIndex,
        wait: Duration,
        is_remote_accusation: bool,
    ) -> Option<u64> {
        let view = self.sender.view;
        if !view.members.version(member).state.is_live() || view.local.has_left() {
            return None;
        }
        let check = self.prober.ports.start(self.now, member)?;
        self.sender.context.push(SwimAction::CheckPort {
            to: view.members.member(member).id().clone(),
            check,
            wait,
            is_remote_accusation,
        });
        Some(check)
    }

    /// Handles the result of a port check that began at `started_at`.
    pub(crate) fn handle_port(
        &mut self,
        member: MemberIndex,
        started_at: Timestamp,
        state: PortState,
    ) -> Option<ProbeResult> {
        let is_live = self.sender.view.members.version(member).state.is_live();
        if matches!(state, PortState::Open | PortState::PresumedOpen) {
            self.record_alive(member, started_at);
        }
        let has_ended = state == PortState::Refused && is_live && self.may_have_exited(member);
        (has_ended && self.rule_out_own_proxy(member, started_at))
            .then_some(ProbeResult::ProcessEnded(member))
    }

    /// Returns whether a refused connection can be blamed on the member rather than on a proxy in
    /// front of this node. If a witness is needed to tell, this method pings a few members to find
    /// one.
    fn rule_out_own_proxy(&mut self, member: MemberIndex, checked_at: Timestamp) -> bool {
        let view = self.sender.view;
        if view.exchanges_datagrams(view.members.member(member)) {
            return true;
        }
        let evidence = self.prober.peers.entry(member).exit.as_deref_mut();
        if let Some(acked_at) = evidence.and_then(ExitEvidence::require_witness) {
            return checked_at >= acked_at;
        }
        let sampled = self
            .order
            .sample(&mut self.sender.context.rng, 4 * WITNESSES);
        let witnesses: Vec<_> = sampled
            .into_iter()
            .filter(|other| !self.may_have_exited(*other))
            .take(WITNESSES)
            .collect();
        let deadline = self.now + self.sender.context.config.failure_timeout;
        for witness in witnesses {
            self.ping_over_connection(witness, PingPurpose::Witness, deadline);
        }
        false
    }

    /// Handles an ack received over a connection, repeating any port checks that were waiting for a
    /// witness.
    pub(crate) fn handle_witness(&mut self, sent_at: Timestamp) {
        let evidence = self.prober.peers.exit_evidence_mut();
        let witnessed: Vec<_> = evidence
            .filter_map(|(member, it)| it.handle_witness(self.now, sent_at).then_some(member))
            .collect();
        for member in witnessed {
            self.recheck_port(member);
        }
    }

    /// Records that a member responded to something sent at `sent_at`.
    pub(super) fn record_alive(&mut self, member: MemberIndex, sent_at: Timestamp) {
        let generation = self.generation(member);
        if let Some(peer) = self.prober.peers.get_mut(member)
            && let Some(evidence) = &mut peer.exit
        {
            evidence.handle_response(self.now, &self.sender.context.config, generation, sent_at);
        }
    }

    /// Returns whether this node itself saw the member's connection close without a `Bye`, and that
    /// evidence still stands.
    pub(crate) fn saw_connection_close(&self, member: MemberIndex) -> bool {
        self.evidence(member)
            .is_some_and(ExitEvidence::is_clean_close)
    }

    fn may_have_exited(&self, member: MemberIndex) -> bool {
        self.evidence(member)
            .is_some_and(ExitEvidence::suggests_exit)
    }

    /// Returns any unexpired evidence about the member's current generation.
    fn evidence(&self, member: MemberIndex) -> Option<&ExitEvidence> {
        let evidence = self.prober.peers.get(member)?.exit.as_deref();
        evidence.filter(|evidence| evidence.applies(self.now, self.generation(member)))
    }

    fn generation(&self, member: MemberIndex) -> Generation {
        self.sender.view.members.version(member).generation
    }
}
