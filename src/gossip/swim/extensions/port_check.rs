//! Detects a killed process from its closed connections and its closed port.
//!
//! Probes need seconds to notice that a process was killed. The kernel of its host shows it at
//! once, because it closes the connections of the process (FIN) and refuses new ones. A refusal
//! alone proves nothing, because a firewall refuses connections too. But a firewall never closes an
//! open connection, it can only reset one. So both together are a proof:
//!
//! ```text
//! this node                          host of X
//!   |<-- FIN ---------------------------|   of an authenticated connection, without Bye
//!   |--- connect ---------------------->|
//!   |<-- refused -----------------------|
//! ```
//!
//! Then this node gossips that X is dead, and begins its final check (see
//! [`super::final_check`]).
//!
//! | this node knows | then a refused port |
//! |---|---|
//! | that a connection with X was closed without a `Bye` frame | proves the death |
//! | that the last connection with X was reset or lost | proves nothing |
//! | no connection with X, and another member says that X is dead | proves the death |
//! | none of this | proves nothing |
//!
//! The end of a connection counts as evidence for `failure_timeout`, and the accusation by another
//! member for one probe interval. The evidence is void when a process listens at the port, or when
//! X acks a ping that was sent later. A newer record of X does not make it void, because another
//! member may have delayed that record. In this case, this node checks the port again.
//!
//! The kernel closes the files of a killed process one by one, so its listener can outlive its
//! connections. After a closed connection, the port therefore counts as open only if the new
//! connection lasts for [`CLOSING_TIME`]. Other checks do not wait, because a probe needs their
//! result within its interval.
//!
//! A proxy beside this node that restarts also closes connections and refuses new ones. With UDP,
//! the final check then reaches X. Without UDP it does not, so the proof needs a *witness*: a
//! member that acks a ping on a connection, sent after the first one closed. Only a port check
//! after that ack counts.
//!
//! Tested by `crashes_are_detected_within_second` and, for the witness,
//! `crash_proof_without_udp_needs_fresh_ack`.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::member::Generation;
use crate::swim::probe::pings::PingPurpose;
use crate::swim::probe::prober::{ProbeHandler, ProbeResult};
use crate::swim::state::index::MemberIndex;
use crate::swim::{DisconnectKind, PortState, Swim, SwimAction};
use phalanx_time::Timestamp;

/// The most port checks that run at the same time.
const PORT_CHECKS_MAX: usize = 256;
/// The longest time that a busy host needs to close the files of a killed process.
const CLOSING_TIME: Duration = Duration::from_millis(400);
/// The number of members that are probed to find a witness.
const WITNESSES: usize = 3;

/// The running port checks, and the evidence about each member.
#[derive(Debug, Default)]
pub(crate) struct PortChecks {
    /// The checked members and the starts of their checks, by the numbers of the checks.
    running: BTreeMap<u64, (MemberIndex, Timestamp)>,
    last_check: u64,
    evidence: BTreeMap<MemberIndex, ProcessExitEvidence>,
}

/// What a refused port would show, given the evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EvidenceStrength {
    /// The process has exited.
    Proof,
    /// The process may still be running.
    Hint,
}

/// What prompted a port check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PortCheckTrigger {
    /// This node's own probe or connection.
    LocalEvidence,
    /// Another member's report that the member is dead.
    RemoteAccusation,
}

/// Evidence that decides whether a refused port proves the exit of a process.
#[derive(Clone, Copy, Debug)]
struct ProcessExitEvidence {
    generation: Generation,
    /// True if a refused port proves that the process has ended.
    is_proof: bool,
    until: Timestamp,
    /// When it appeared. Only an ack to a ping from then on shows that the member still runs.
    since: Timestamp,
    witness: WitnessAckState,
}

/// Whether a member has shown that the connections of this node work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WitnessAckState {
    NotNeeded,
    Awaited,
    /// Its ack has arrived at this time. Port checks from then on count.
    Acked(Timestamp),
}

impl PortChecks {
    /// Removes a forgotten member.
    pub(crate) fn forget(&mut self, index: MemberIndex) {
        let Self {
            running,
            last_check: _,
            evidence,
        } = self;
        running.retain(|_, (target, _)| *target != index);
        evidence.remove(&index);
    }
}

// Inputs.
impl Swim {
    /// Handles the result of [`SwimAction::CheckPort`].
    pub fn handle_port(&mut self, now: Timestamp, check: u64, state: PortState) {
        let result = self.probes(now).handle_port(check, state);
        self.handle_probe_result(now, result);
        self.finish(now);
    }

    /// Reports that an authenticated connection with this generation of a member has ended without
    /// a `Bye` frame. This node checks the port of the member, and probes the member next. `end` is
    /// `None` if it is not known how the connection ended.
    pub fn handle_link_lost(
        &mut self,
        now: Timestamp,
        member: &str,
        generation: Generation,
        end: Option<DisconnectKind>,
    ) {
        if let Some(index) = self.view.members.find(member) {
            self.order.prioritize(index);
            if let Some(end) = end {
                self.probes(now).record_link_end(index, generation, end);
            }
            self.probes(now).check_port(index);
        }
        self.finish(now);
    }
}

impl ProbeHandler<'_> {
    /// Asks for idle connections to a probe's target and to its mirror in the probe order, so that
    /// within half a round there is a connection to close when either process exits.
    pub(crate) fn monitor(&mut self, target: MemberIndex) {
        for member in std::iter::once(target).chain(self.order.opposite()) {
            let to = self.sender.view.members.member(member).id().clone();
            self.sender.context.push(SwimAction::Connect { to });
        }
    }

    fn record_link_end(
        &mut self,
        member: MemberIndex,
        generation: Generation,
        end: DisconnectKind,
    ) {
        let is_current = self.sender.view.members.version(member).generation == generation;
        let has_proof = self
            .evidence(member)
            .is_some_and(|evidence| evidence.is_proof);
        if is_current && (end == DisconnectKind::Closed || !has_proof) {
            let ttl = self.sender.context.config.failure_timeout;
            let strength = if end == DisconnectKind::Closed {
                EvidenceStrength::Proof
            } else {
                EvidenceStrength::Hint
            };
            self.record_evidence(member, strength, ttl);
        }
    }

    /// Handles another member's accusation that this one is dead. If there is no evidence from a
    /// connection, this node checks the port.
    pub(crate) fn handle_death_accusation(&mut self, member: MemberIndex) {
        if self.evidence(member).is_none() {
            let ttl = self.sender.context.config.effective_probe_interval();
            self.record_evidence(member, EvidenceStrength::Proof, ttl);
            if self
                .start_port_check(member, PortCheckTrigger::RemoteAccusation)
                .is_none()
            {
                self.prober.ports.evidence.remove(&member);
            }
        }
    }

    /// Checks the port of a member again if there is evidence that its process has ended. Call this
    /// when a newer record has ended a suspicion.
    pub(crate) fn recheck_port(&mut self, member: MemberIndex) {
        if self
            .evidence(member)
            .is_some_and(|evidence| evidence.is_proof)
        {
            self.check_port(member);
        }
    }

    /// Checks whether a process listens at the port of a live member. Returns the number of the
    /// check, or `None` if none was started.
    pub(crate) fn check_port(&mut self, member: MemberIndex) -> Option<u64> {
        self.start_port_check(member, PortCheckTrigger::LocalEvidence)
    }

    /// Handles the result of a check.
    pub(crate) fn handle_port(&mut self, check: u64, state: PortState) -> Option<ProbeResult> {
        self.prober.probes.handle_port(check, state);
        let (member, started_at) = self.prober.ports.running.remove(&check)?;
        let is_proof = self
            .evidence(member)
            .is_some_and(|evidence| evidence.is_proof);
        let is_live = self.sender.view.members.version(member).state.is_live();
        if state == PortState::Open {
            self.record_alive(member, started_at);
        }
        let has_ended = state == PortState::Refused && is_proof && is_live;
        (has_ended && self.rule_out_own_proxy(member, started_at))
            .then_some(ProbeResult::ProcessEnded(member))
    }

    /// Returns whether a refused port check can count, although this node's own proxy may have
    /// refused it. If that needs a witness, probes some members.
    fn rule_out_own_proxy(&mut self, member: MemberIndex, checked_at: Timestamp) -> bool {
        let view = self.sender.view;
        if view.exchanges_datagrams(view.members.member(member)) {
            return true;
        }
        match self.prober.ports.evidence.get_mut(&member) {
            Some(ProcessExitEvidence {
                witness: WitnessAckState::Acked(acked_at),
                ..
            }) => return checked_at >= *acked_at,
            Some(evidence) => evidence.witness = WitnessAckState::Awaited,
            None => return false,
        }
        let sampled = self
            .order
            .sample(&mut self.sender.context.rng, 4 * WITNESSES);
        let witnesses: Vec<_> = sampled
            .into_iter()
            .filter(|other| self.evidence(*other).is_none_or(|it| !it.is_proof))
            .take(WITNESSES)
            .collect();
        let deadline = self.now + self.sender.context.config.failure_timeout;
        for witness in witnesses {
            self.ping_over_connection(witness, PingPurpose::Witness, deadline);
        }
        false
    }

    /// Handles the ack to a ping over a connection. Checks the ports again whose evidence has
    /// waited for it.
    pub(crate) fn handle_witness(&mut self, sent_at: Timestamp) {
        let evidence = self.prober.ports.evidence.iter();
        let witnessed: Vec<_> = evidence
            .filter(|(_, it)| it.witness == WitnessAckState::Awaited && it.since <= sent_at)
            .map(|(member, _)| *member)
            .collect();
        for member in witnessed {
            let witness = WitnessAckState::Acked(self.now);
            let evidence = self.prober.ports.evidence.entry(member);
            evidence.and_modify(|evidence| evidence.witness = witness);
            self.recheck_port(member);
        }
    }

    /// Records that a member still runs, because it has responded to something that was sent at
    /// this time.
    pub(crate) fn record_alive(&mut self, member: MemberIndex, sent_at: Timestamp) {
        let evidence = self.prober.ports.evidence.get(&member);
        if evidence.is_some_and(|evidence| evidence.is_proof && evidence.since <= sent_at) {
            let ttl = self.sender.context.config.effective_probe_interval();
            self.record_evidence(member, EvidenceStrength::Hint, ttl);
        }
    }

    fn record_evidence(&mut self, member: MemberIndex, strength: EvidenceStrength, ttl: Duration) {
        let evidence = ProcessExitEvidence {
            generation: self.sender.view.members.version(member).generation,
            is_proof: strength == EvidenceStrength::Proof,
            until: self.now + ttl,
            since: self.now,
            witness: WitnessAckState::NotNeeded,
        };
        self.prober.ports.evidence.insert(member, evidence);
    }

    /// Returns the evidence about the current generation of a member, if it is still valid.
    fn evidence(&self, member: MemberIndex) -> Option<&ProcessExitEvidence> {
        let generation = self.sender.view.members.version(member).generation;
        let evidence = self.prober.ports.evidence.get(&member)?;
        (evidence.generation == generation && evidence.until > self.now).then_some(evidence)
    }

    fn start_port_check(&mut self, member: MemberIndex, trigger: PortCheckTrigger) -> Option<u64> {
        let is_remote_accusation = trigger == PortCheckTrigger::RemoteAccusation;
        let view = self.sender.view;
        let has_capacity = self.prober.ports.running.len() < PORT_CHECKS_MAX;
        let is_live = view.members.version(member).state.is_live();
        if !is_live || view.local.has_left() || !has_capacity {
            return None;
        }
        // A member that accuses another one has seen its port closed, or has waited much longer.
        let is_closing =
            !is_remote_accusation && self.evidence(member).is_some_and(|it| it.is_proof);
        let wait = if is_closing {
            CLOSING_TIME
        } else {
            Duration::ZERO
        };
        self.prober.ports.last_check += 1;
        let check = self.prober.ports.last_check;
        let to = view.members.member(member).id().clone();
        let action = SwimAction::CheckPort {
            to,
            check,
            wait,
            is_remote_accusation,
        };
        self.sender.context.push(action);
        self.prober.ports.running.insert(check, (member, self.now));
        Some(check)
    }
}
