//! [`PortChecks`] collects evidence that the process of a member has ended.
//!
//! Probes need seconds to notice that a process was killed. The kernel of its host shows it at
//! once, because it closes the connections of the process (FIN) and refuses new ones. A refusal
//! alone proves nothing, because a firewall refuses connections too. But a firewall never closes an
//! open connection, it can only reset one. So both together are a proof:
//!
//! ```text
//! this node                          host of X
//!   |<-- FIN of a proven connection ----|   nobody has said goodbye
//!   |--- connect ---------------------->|
//!   |<-- refused -----------------------|
//! ```
//!
//! Then this node tells the others that X is dead, and begins its final check (see
//! [`super::suspicion`]).
//!
//! | this node knows | then a refused port |
//! |---|---|
//! | that a connection with X was closed without a goodbye | proves the death |
//! | that the last connection with X was reset or lost | proves nothing |
//! | no connection with X, and another member says that X is dead | proves the death |
//! | none of this | proves nothing |
//!
//! The end of a connection counts as evidence for `failure_timeout`, and the accusation by another
//! member for one probe interval. The evidence is void when a process listens at the port, or when
//! X answers a ping that was sent later. A newer record of X does not make it void, because another
//! member may have delayed that record. In this case, this node checks the port again.

use std::collections::BTreeMap;
use std::time::Duration;

use super::members::MemberIndex;
use super::probing::{Finding, ProbeHandler};
use super::{Action, LinkEnd, PortState, Swim};
use crate::member::Generation;
use phalanx_time::Timestamp;

/// The most port checks that run at the same time. At most a quarter of them are for members of one
/// voice.
const PORT_CHECKS_MAX: usize = 256;

/// The running port checks, and the evidence about each member.
#[derive(Debug, Default)]
pub(super) struct PortChecks {
    /// The checked members, by the numbers of the checks.
    running: BTreeMap<u64, MemberIndex>,
    evidence: BTreeMap<MemberIndex, Evidence>,
}

/// The meaning of a refused port for a member.
#[derive(Clone, Copy, Debug)]
struct Evidence {
    generation: Generation,
    /// True if a refused port proves that the process has ended.
    is_proof: bool,
    until: Timestamp,
    /// The last probe number given out before. Only an answer to a later number shows that the
    /// member still runs.
    number: u64,
}

impl PortChecks {
    /// Removes a forgotten member.
    pub(super) fn forget(&mut self, index: MemberIndex) {
        self.running.retain(|_, target| *target != index);
        self.evidence.remove(&index);
    }
}

// Inputs.
impl Swim {
    /// Takes the result of [`Action::CheckPort`].
    pub fn handle_port(&mut self, now: Timestamp, check: u64, state: PortState) {
        let finding = self.probes(now).handle_port(check, state);
        self.follow_finding(now, finding);
        self.finish(now);
    }

    /// Reports that a proven connection with this generation of a member has ended without a
    /// goodbye. This node checks the port of the member, and probes the member next. `end` is
    /// `None` if it is not known how the connection ended.
    pub fn handle_link_lost(
        &mut self,
        now: Timestamp,
        (member, generation): (&str, Generation),
        end: Option<LinkEnd>,
    ) {
        if let Some(index) = self.view.members.find(member) {
            self.order.bring_forward(index);
            if let Some(end) = end {
                self.probes(now).note_link_end(index, generation, end);
            }
            self.probes(now).check_port(index);
        }
        self.finish(now);
    }
}

impl ProbeHandler<'_> {
    fn note_link_end(&mut self, member: MemberIndex, generation: Generation, end: LinkEnd) {
        let is_held = self.sender.view.members.version(member).generation == generation;
        let has_proof = self.evidence(member).is_some_and(|seen| seen.is_proof);
        if is_held && (end == LinkEnd::Closed || !has_proof) {
            let lasts = self.sender.context.params.failure_timeout;
            self.note(member, end == LinkEnd::Closed, lasts);
        }
    }

    /// Handles another member's accusation that this one is dead. If there is no evidence from a
    /// connection, this node checks the port.
    pub(super) fn hear_of_death(&mut self, member: MemberIndex) {
        if self.evidence(member).is_none() {
            let lasts = self.sender.context.params.effective_probe_interval();
            self.note(member, true, lasts);
            if self.start_port_check(member, true).is_none() {
                self.probing.ports.evidence.remove(&member);
            }
        }
    }

    /// Checks the port of a member again if there is evidence that its process has ended. Call this
    /// when a newer record has ended a suspicion.
    pub(super) fn look_again(&mut self, member: MemberIndex) {
        if self.evidence(member).is_some_and(|seen| seen.is_proof) {
            self.check_port(member);
        }
    }

    /// Checks whether a process listens at the port of a live member. Returns the number of the
    /// check, or `None` if none was started.
    pub(super) fn check_port(&mut self, member: MemberIndex) -> Option<u64> {
        self.start_port_check(member, false)
    }

    /// Takes the result of a check.
    pub(super) fn handle_port(&mut self, number: u64, state: PortState) -> Option<Finding> {
        self.probing.probes.handle_port(number, state);
        let member = self.probing.ports.running.remove(&number)?;
        let is_proof = self.evidence(member).is_some_and(|seen| seen.is_proof);
        let is_live = self.sender.view.members.version(member).state.is_live();
        if state == PortState::Open {
            self.note_life(member, number);
        }
        let has_ended = state == PortState::Refused && is_proof && is_live;
        has_ended.then_some(Finding::HasEnded(member))
    }

    /// Records that a member still runs, because it has answered a message with this number. The
    /// number must come from the counter, because it is compared by size.
    pub(super) fn note_life(&mut self, member: MemberIndex, number: u64) {
        let seen = self.probing.ports.evidence.get(&member);
        if seen.is_some_and(|seen| seen.is_proof && seen.number < number) {
            let lasts = self.sender.context.params.effective_probe_interval();
            self.note(member, false, lasts);
        }
    }

    fn note(&mut self, member: MemberIndex, is_proof: bool, lasts: Duration) {
        let evidence = Evidence {
            generation: self.sender.view.members.version(member).generation,
            is_proof,
            until: self.now + lasts,
            number: self.probing.next_number(),
        };
        self.probing.ports.evidence.insert(member, evidence);
    }

    /// Returns the evidence about the current generation of a member, if it is still valid.
    fn evidence(&self, member: MemberIndex) -> Option<&Evidence> {
        let generation = self.sender.view.members.version(member).generation;
        let seen = self.probing.ports.evidence.get(&member)?;
        (seen.generation == generation && seen.until > self.now).then_some(seen)
    }

    fn start_port_check(&mut self, member: MemberIndex, is_told: bool) -> Option<u64> {
        let (view, order) = (self.sender.view, &*self.order);
        let voice = order.voice(member);
        let running = self.probing.ports.running.values();
        let of_voice = running.filter(|other| order.voice(**other) == voice);
        let has_room = self.probing.ports.running.len() < PORT_CHECKS_MAX
            && of_voice.count() < PORT_CHECKS_MAX / 4;
        let is_live = view.members.version(member).state.is_live();
        if !is_live || view.local.has_left() || !has_room {
            return None;
        }
        let check = self.probing.next_number();
        let to = view.members.member(member).id().clone();
        let action = Action::CheckPort { to, check, is_told };
        self.sender.context.push(action);
        self.probing.ports.running.insert(check, member);
        Some(check)
    }
}
