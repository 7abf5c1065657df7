//! [`Probing`] finds out whether members answer, and how well this node itself works.
//! [`ProbeHandler`] executes its steps.
//!
//! A member does not answer datagrams from nodes that it does not know. So a new member gets no
//! answer from members that have not heard of it yet. Over a connection, such a member answers with
//! a refusal. This shows that it is up, so the probe causes no accusation.
//!
//! # Private accusations
//!
//! A node with a bad network gets no answers, and would accuse all others. For this reason, an
//! accusation stays private if one of these is true, unless a relay got no answer from the target
//! either:
//!
//! * no member has answered a ping since the probe began,
//! * its local health score was [`DOUBT_FROM`] or more before this failure,
//! * the probe follows a roll call.
//!
//! After a private accusation, this node probes the target again soon, because no other member
//! tells the target about the suspicion. A death can be private too, for similar reasons (see
//! [`Probing::may_accuse`]).

use std::time::Duration;

use rand::RngExt;

use super::awareness::Awareness;
use super::context::Context;
use super::dissemination::MessageSender;
use super::members::MemberIndex;
use super::newcomers::Newcomers;
use super::order::{ProbeOrder, Voice};
use super::ports::PortChecks;
use super::probe::{Probe, ProbeOutcome, Probes, Step};
use super::relay::{Relay, Relays};
use super::roll_call::{FAILED_WITHIN, RollCall};
use super::round_trip::{PairHealth, Pairs};
use super::{Action, Params, Timer};
use crate::member::{Generation, MemberId, MemberState};
use crate::wire::hash::sha256;
use crate::wire::message::{Asked, GossipMessage, Proof};
use phalanx_time::Timestamp;

/// The local health score from which on all accusations stay private.
const DOUBT_FROM: u32 = 3;
/// The number of members in [`Probing::answerers`].
const ANSWERERS_MAX: usize = 4;

/// This node's own probes, those for others, and the local health that follows from them.
#[derive(Debug)]
pub struct Probing {
    pub(super) probes: Probes,
    pub(super) relays: Relays,
    pub(super) awareness: Awareness,
    pub(super) pairs: Pairs,
    pub(super) ports: PortChecks,
    pub(super) newcomers: Newcomers,
    pub(super) roll_call: RollCall,
    /// When this node received the last answer to a ping, or the last nack of a relay.
    answered_at: Timestamp,
    /// When this node received the last answer to a ping that it no longer waited for.
    pub(super) late_at: Option<Timestamp>,
    /// Up to two voices that have answered late since the last answer in time.
    late_voices: Vec<Voice>,
    /// When a refutation last made local health worse.
    refuted_at: Option<Timestamp>,
    /// The members that answered a ping most recently, the latest one first.
    answerers: Vec<MemberIndex>,
    /// The last probe number that was used.
    last_number: u64,
    /// The numbers of requests to relays.
    secret_numbers: SecretNumbers,
    /// The numbers of pings that validate an address.
    pub(super) challenge_numbers: SecretNumbers,
    /// When the next probe starts, if there is a member to probe.
    next_at: Timestamp,
}

impl Probing {
    pub(super) fn new(now: Timestamp, params: &Params, seed: u64) -> Self {
        Self {
            probes: Probes::default(),
            relays: Relays::default(),
            awareness: Awareness::new(params.awareness_max),
            pairs: Pairs::default(),
            ports: PortChecks::default(),
            newcomers: Newcomers::default(),
            roll_call: RollCall::default(),
            answered_at: now,
            late_at: None,
            late_voices: Vec::new(),
            refuted_at: None,
            answerers: Vec::new(),
            last_number: 0,
            secret_numbers: SecretNumbers::new(b"Phalanx probe v1", seed),
            challenge_numbers: SecretNumbers::new(b"Phalanx reach v1", seed),
            next_at: now,
        }
    }

    /// Sets a random time for the first probe, so that nodes that start together do not probe at
    /// the same times. If a later probe is scheduled already, its time stays.
    pub(super) fn schedule_first(&mut self, now: Timestamp, context: &mut Context) {
        let interval = context.params.effective_probe_interval();
        let first_at = now + interval.mul_f64(context.rng.random_range(0.0..1.0));
        self.next_at = self.next_at.max(first_at);
    }

    /// Sets when the next probe starts.
    pub(super) const fn schedule(&mut self, at: Timestamp) {
        self.next_at = at;
    }

    /// Returns a new probe number. All kinds of probes and checks take their numbers from here, so
    /// no number is used twice.
    pub(super) const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Returns the position of an answered message among the probe numbers, if it has one. Secret
    /// numbers are random, so their size does not tell when they were sent.
    fn sequence_of(&self, number: u64, from: MemberIndex) -> Option<u64> {
        let counted = (number <= self.last_number).then_some(number);
        self.newcomers.sequence_of(number, from).or(counted)
    }

    /// Returns the target of the probe in flight whose request to relays has this number.
    #[must_use]
    pub fn relayed_target(&self, number: u64) -> Option<&MemberId> {
        self.probes.relayed_target(number)
    }

    /// Removes a forgotten member.
    pub(super) fn forget(&mut self, index: MemberIndex, id: &MemberId) {
        self.probes.forget(index);
        self.relays.forget(index);
        self.pairs.forget(id);
        self.ports.forget(index);
        self.roll_call.forget(index);
        self.answerers.retain(|answerer| *answerer != index);
    }

    /// Drops all probes and checks of other members, because this node leaves.
    pub(super) fn stop(&mut self) {
        self.probes.clear();
        self.ports = PortChecks::default();
        self.newcomers = Newcomers::default();
        self.roll_call = RollCall::default();
    }

    /// Returns whether this node itself is probably slow, because two voices in a row answered late.
    pub(super) const fn is_slow(&self) -> bool {
        self.late_voices.len() > 1
    }

    /// Records that a member has answered a ping, or that a relay has sent a nack.
    pub(super) const fn note_answer(&mut self, now: Timestamp) {
        self.answered_at = now;
    }

    /// Makes local health worse after a refutation by this node, at most once in a
    /// `failure_timeout`.
    pub(super) fn note_refutation(&mut self, now: Timestamp, params: &Params) {
        let has_counted = |at: &Timestamp| now < *at + params.failure_timeout;
        if self.refuted_at.filter(has_counted).is_none() {
            self.refuted_at = Some(now);
            self.awareness.worsen(1);
        }
    }

    /// Returns whether this node may tell others about an accusation. That is the case if its local
    /// health is good and a member has answered it since this time.
    pub(super) fn may_accuse(&self, since: Timestamp) -> bool {
        self.awareness.score() < DOUBT_FROM && self.answered_at >= since
    }

    /// Returns when the next step of a probe or a roll call is due.
    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        let timeouts = [
            self.probes.next_timeout(),
            self.newcomers.next_timeout(),
            self.roll_call.next_timeout(),
        ];
        timeouts.into_iter().flatten().min()
    }

    fn note_answerer(&mut self, index: MemberIndex) {
        self.answerers.retain(|answerer| *answerer != index);
        self.answerers.insert(0, index);
        self.answerers.truncate(ANSWERERS_MAX);
    }

    /// Returns the local health score, from 0 (healthy) to [`Params::awareness_max`].
    #[must_use]
    pub const fn awareness(&self) -> u32 {
        self.awareness.score()
    }

    /// Returns the target of the latest probe in flight.
    #[must_use]
    pub fn last_target(&self) -> Option<&MemberId> {
        self.probes.last_target()
    }

    /// Returns the results of this node's probes of a member, or `None` before the first one has
    /// ended.
    #[must_use]
    pub fn pair_health(&self, id: &str) -> Option<PairHealth> {
        self.pairs.get(id)
    }

    /// Returns when the next probe starts, if there is a member to probe.
    pub(super) const fn next_at(&self) -> Timestamp {
        self.next_at
    }
}

/// Makes numbers that nobody can guess from the earlier ones. Otherwise, a relay could collect
/// answers for later numbers in advance, and use them when the target is dead. And a member could
/// answer a ping that went to a third party.
#[derive(Debug)]
pub(super) struct SecretNumbers {
    /// Separates the sequences that have the same seed.
    label: &'static [u8; 16],
    seed: u64,
    given: u64,
}

impl SecretNumbers {
    const fn new(label: &'static [u8; 16], seed: u64) -> Self {
        Self {
            label,
            seed,
            given: 0,
        }
    }

    pub(super) fn next(&mut self) -> u64 {
        self.given += 1;
        let mut bytes = [0; 32];
        bytes[..16].copy_from_slice(self.label);
        bytes[16..24].copy_from_slice(&self.seed.to_be_bytes());
        bytes[24..].copy_from_slice(&self.given.to_be_bytes());
        let hash = sha256(&bytes);
        u64::from_be_bytes(*hash.first_chunk().expect("SHA-256 has 32 bytes"))
    }
}

/// A result of probes. [`Swim`](super::Swim) acts upon it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// No node got an answer from this member. `is_public` is false if this node itself may be at
    /// fault.
    NoAnswer {
        target: MemberIndex,
        is_public: bool,
    },
    /// The process of this member has ended.
    HasEnded(MemberIndex),
    /// This member answers over a connection, but not by datagram.
    UdpUnreachable(MemberIndex),
}

/// Executes the steps of [`Probing`]. It also borrows the parts that choose members and send
/// messages.
#[derive(Debug)]
pub(super) struct ProbeHandler<'a> {
    pub(super) now: Timestamp,
    pub(super) probing: &'a mut Probing,
    pub(super) order: &'a mut ProbeOrder,
    pub(super) sender: MessageSender<'a>,
}

impl ProbeHandler<'_> {
    /// Starts the next probe, if there is a member to probe.
    pub(super) fn start(&mut self) {
        let params = &self.sender.context.params;
        let awareness = self.probing.awareness;
        let timeout = awareness.stretch(params.probe_timeout);
        let interval = awareness.stretch(params.effective_probe_interval());
        self.probing.schedule(self.now + interval);
        if let Some(target) = self.order.next(&mut self.sender.context.rng) {
            self.probe(target, (timeout, interval), false);
            for member in std::iter::once(target).chain(self.order.opposite()) {
                let to = self.sender.view.members.member(member).id().clone();
                self.sender.context.push(Action::Connect { to });
            }
        }
    }

    /// Probes a member out of turn, because it did not answer a roll call (`is_called`), or because
    /// this node has not reached it yet. Local health does not change the times of this probe,
    /// because the silence of the member is probably not this node's fault.
    pub(super) fn probe_silent(&mut self, target: MemberIndex, is_called: bool) {
        let params = &self.sender.context.params;
        let spans = (params.probe_timeout, params.effective_probe_interval());
        self.probe(target, spans, is_called);
    }

    fn probe(&mut self, target: MemberIndex, spans: (Duration, Duration), is_called: bool) {
        let number = self.probing.next_number();
        let member = self.sender.view.members.member(target);
        let (id, version) = (member.id().clone(), member.version());
        let mut probe = Probe::new(self.now, number, (target, id), version, spans);
        probe.is_called = is_called;
        self.probing.probes.start(probe);
        self.sender.context.stats.probes_started += 1;
        self.sender.ping(target, number);
        if self.sender.context.blocking.is_on() {
            self.probing.probes.hold_up(number);
        }
    }

    /// Takes all steps that are due, such as nacks and requests to relays. Stops at the first probe
    /// with a finding, and returns the finding.
    pub(super) fn advance(&mut self) -> Option<Finding> {
        while let Some(relay) = self.probing.relays.nack_one(self.now) {
            let Relay {
                probe, generation, ..
            } = relay;
            self.sender
                .send(relay.asker, &GossipMessage::Nack { probe, generation });
        }
        self.advance_roll_call();
        self.advance_newcomers();
        while let Some(step) = self.probing.probes.step(self.now) {
            match step {
                Step::Ask { number, target } => self.ask_others(number, target),
                Step::Verdict(probe) => {
                    let finding = self.conclude(&probe);
                    if finding.is_some() {
                        return finding;
                    }
                }
            }
        }
        None
    }

    /// Takes an ack. Returns whether it ends a probe of this node, because the target itself has
    /// answered.
    pub(super) fn handle_ack(
        &mut self,
        number: u64,
        from: MemberIndex,
        proof: Option<Proof>,
    ) -> bool {
        self.probing.note_answer(self.now);
        if let Some(sequence) = self.probing.sequence_of(number, from) {
            self.note_life(from, sequence);
        }
        let was_called = self.probing.roll_call.handle_ack(number, from);
        if was_called {
            self.probing.note_answerer(from);
        }
        if let Some(probe) = self.probing.probes.handle_ack(number, from) {
            let round_trip = probe.age(self.now);
            self.sender.context.stats.round_trips.note(round_trip);
            self.probing.pairs.count(&probe.target_id, Some(round_trip));
            self.judge_pace(from, probe.has_asked_others());
            self.probing.roll_call.note_answer();
            if probe.is_called {
                let interval = self.sender.context.params.effective_probe_interval();
                self.probing.roll_call.not_before = self.now + interval * FAILED_WITHIN;
            }
            self.probing.note_answerer(from);
            return true;
        }
        if let Some(relay) = self.probing.relays.handle_ack(number, from) {
            self.sender
                .acknowledge(relay.asker, relay.generation, relay.probe, proof);
        } else if !was_called {
            self.probing.late_at = Some(self.now);
        }
        false
    }

    /// Counts the answer to a probe for local health.
    fn judge_pace(&mut self, from: MemberIndex, is_late: bool) {
        let voice = self.order.voice(from);
        let late_voices = &mut self.probing.late_voices;
        if !is_late {
            late_voices.clear();
            self.probing.awareness.improve(1);
        } else if !late_voices.contains(&voice) && !self.probing.is_slow() {
            self.probing.late_voices.push(voice);
        }
        // Distant members answer late too. So late answers alone do not make accusations private.
        if self.probing.is_slow() && self.probing.awareness.score() + 1 < DOUBT_FROM {
            self.probing.awareness.worsen(1);
        }
    }

    /// Probes a member for another one. If this node knows no such live member, it sends a nack at
    /// once.
    pub(super) fn handle_ping_req(
        &mut self,
        asker: MemberIndex,
        generation: Generation,
        probe: u64,
        target: &str,
    ) {
        let view = self.sender.view;
        if target == view.local.id().as_str() {
            self.sender.acknowledge(asker, generation, probe, None);
            return;
        }
        let known = view.members.find(target);
        let Some(target) = known.filter(|index| view.members.version(*index).state.is_live())
        else {
            self.sender
                .send(asker, &GossipMessage::Nack { probe, generation });
            return;
        };
        let relay = Relay {
            asker,
            voice: self.order.voice(asker),
            generation,
            probe,
            target,
        };
        let number = self.probing.next_number();
        let params = &self.sender.context.params;
        let times = (params.probe_timeout, params.effective_probe_interval());
        if self.probing.relays.start(self.now, number, relay, times) {
            let by = view.members.member(asker).id().as_str();
            let asked = Asked { by, probe };
            self.sender.ping_for(Some(asked), target, number);
        } else {
            self.sender.context.stats.relays_refused += 1;
        }
    }

    /// Asks relays, starts a probe over a connection, and checks the port of the target.
    fn ask_others(&mut self, number: u64, target: MemberIndex) {
        // If this node has never reached the target, its silence tells nothing about other members
        // or about this node.
        if self.sender.view.members.member(target).is_reached() {
            let check = self.check_port(target);
            self.probing.probes.set_port_check(number, check);
            self.probing.roll_call.note_unanswered();
            self.call_roll();
        }
        let relays = self.choose_relays(target);
        let to = self.sender.view.members.member(target).id().clone();
        let secret = self.probing.secret_numbers.next();
        let request = GossipMessage::PingReq {
            probe: secret,
            target: to.as_str(),
        };
        for relay in &relays {
            self.sender.send(*relay, &request);
        }
        let asked = (secret, relays);
        self.probing.probes.set_relays(self.now, number, asked);
        let context = &mut *self.sender.context;
        if context.blocking.is_on() {
            self.probing.probes.hold_up(number);
            // The thread that blocks here would also start the next probe, so that one waits too.
            context.blocking.lets(Timer::ProbeInterval);
        }
        context.push(Action::Fallback { to, probe: number });
    }

    /// Chooses relays. The first one is the member that has answered most recently, because a
    /// missing nack means something only if the relay is known to be up. The others are random.
    /// Alive members come before suspects, and members that answer by datagram come before others.
    fn choose_relays(&mut self, target: MemberIndex) -> Vec<MemberIndex> {
        let context = &mut *self.sender.context;
        let count = context.params.suspect_probes.get() - 1;
        let mut relays = self.order.sample(&mut context.rng, 2 * count + 1);
        relays.retain(|relay| *relay != target);
        relays.sort_by_key(|relay| {
            let member = self.sender.view.members.member(*relay);
            (member.state(), member.is_udp_unreachable())
        });
        let members = &self.sender.view.members;
        let mut answerers = self.probing.answerers.iter().copied();
        let answerer = answerers.find(|answerer| {
            *answerer != target && members.version(*answerer).state == MemberState::Alive
        });
        if let Some(answerer) = answerer {
            relays.retain(|relay| *relay != answerer);
            relays.insert(0, answerer);
        }
        relays.truncate(count);
        relays
    }

    /// Evaluates a probe whose target did not answer by datagram.
    fn conclude(&mut self, probe: &Probe) -> Option<Finding> {
        let target = probe.target;
        let held = self.sender.view.members.version(target);
        if !held.state.is_live() {
            return None;
        }
        self.probing.pairs.count(&probe.target_id, None);
        let is_reached = self.sender.view.members.member(target).is_reached();
        match probe.outcome() {
            ProbeOutcome::Failed { .. } if !is_reached => Some(Finding::NoAnswer {
                target,
                is_public: false,
            }),
            ProbeOutcome::Indirect { udp_unreachable } => {
                self.probing.awareness.improve(1);
                udp_unreachable.then_some(Finding::UdpUnreachable(target))
            }
            ProbeOutcome::Failed { nacks_missing } => {
                self.sender.context.stats.probes_failed += 1;
                self.probing.roll_call.note_failure(self.now);
                let may_accuse = self.probing.may_accuse(probe.started()) && !probe.is_called;
                let is_public = may_accuse || probe.has_nack();
                // If a relay got no answer from the target either, this node is not at fault.
                if !probe.has_nack() {
                    let by = nacks_missing.saturating_add(1);
                    self.probing.awareness.worsen(by);
                }
                // If the target has issued a newer record since the probe began, the failed probe
                // is no reason to accuse it. But it may be dead by now, so it is probed again soon.
                if !held.is_about(&probe.version) {
                    self.order.bring_forward(target);
                    return None;
                }
                if !is_public {
                    self.order.bring_forward(target);
                }
                Some(Finding::NoAnswer { target, is_public })
            }
            ProbeOutcome::Refused => None,
        }
    }

    /// Returns a random member that is alive, except this one.
    pub(super) fn draw_alive(&mut self, except: MemberIndex) -> Option<MemberIndex> {
        let members = &self.sender.view.members;
        let drawn = self.order.sample(&mut self.sender.context.rng, 3);
        let is_alive = |index: &MemberIndex| {
            *index != except && members.version(*index).state == MemberState::Alive
        };
        drawn.into_iter().find(is_alive)
    }
}
