//! Tracks whether this node is cut off, meaning that most of the members it expects are silent.
//!
//! The member list can't answer that. An isolated node takes minutes to declare a large cluster
//! dead, and afterwards looks just like a healthy cluster of one. Instead, any suspicion, failed
//! probe or pause starts a *roll call*, which pings members until most have either answered or stayed
//! silent. Nothing is sent while probes succeed.
//!
//! | module | responsibility |
//! |---|---|
//! | `expected` | whose silence counts |
//! | `roll_call` | whom to ping next, and the verdict |
//!
//! A roll call that fails stays open, and keeps pinging the silent members at a low rate. Any sign
//! of a better outcome starts a new one, so that the status never ends on stale answers.
//!
//! An overloaded cluster raises suspicions all the time, and roll calls could keep it that way.
//! Late answers therefore postpone both the next round and the next roll call.

mod expected;
mod roll_call;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::context::MembershipContext;
use crate::interface::MembershipOutput;
use crate::links::LinkTable;
use crate::requests::{RequestOwner, Requests};
use crate::wire::frame::Request;
use expected::ExpectedMembers;
use phalanx_common::{RefusalCode, Timestamp};
use phalanx_gossip::member::MemberId;
use phalanx_gossip::swim::{DeathCause, PortState, SwimEvent};
use phalanx_gossip::wire::hash::id_hash;
use phalanx_gossip::wire::sync::WANTED_MEMBERS_MAX;
use roll_call::{Pace, RollCall, SAMPLE_LEN, Verdict};

/// A roll call's rounds are this many times shorter than `failure_timeout`, so that a node knows it
/// is cut off at about the time that the others declare it dead.
const ROUNDS_PER_FAILURE_TIMEOUT: u32 = 20;
/// A wakeup counts as a pause if it is this many rounds late.
const PAUSE_ROUNDS: u32 = 4;
/// How many rounds a ping over a connection may take.
const CONNECTION_ROUNDS: u32 = 8;
/// How many of an answer's round trips must pass before the next round.
const ROUND_TRIPS_PER_ROUND: u32 = 4;
/// How many of the deciding answer's round trips must pass before the next roll call.
const ROUND_TRIPS_PER_REST: u32 = 40;
/// The longest rest that late answers can cause, in rounds.
const REST_ROUNDS_MAX: u32 = 60;

/// Whether a node can reach most of the members that it expects.
///
/// This is a local observation, not a quorum. Both sides of a partition are `Connected` for its
/// first few seconds, and again if enough new members start on the smaller side.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Reachability {
    /// The node has no reason to think that the cluster is running without it.
    Connected,
    /// Most of the members that the node expects are silent.
    CutOff,
    /// The node can't tell, because it has just resumed from a pause, or has contact points other
    /// than itself and has never met a member.
    ///
    /// Applications should hold on to existing work but avoid taking on more.
    #[default]
    Unknown,
}

impl Reachability {
    /// Returns the name used in JSON and scenario files, such as `cut_off`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Connected => "connected",
            Self::CutOff => "cut_off",
            Self::Unknown => "unknown",
        }
    }
}

/// Formats the status as words, such as `cut off`.
impl fmt::Display for Reachability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::CutOff => "cut off",
            _ => self.as_str(),
        })
    }
}

/// What the roll calls have established.
#[derive(Debug)]
enum Standing {
    Connected {
        since: Timestamp,
    },
    /// The node was paused while connected, and no roll call has finished since.
    Resumed {
        connected_since: Timestamp,
    },
    CutOff {
        unanswered: BTreeSet<MemberId>,
    },
}

/// Holds roll calls and derives the [`Reachability`] from them.
#[derive(Debug)]
pub(crate) struct ReachabilityTracker {
    standing: Standing,
    expected: ExpectedMembers,
    call: Option<RollCall>,
    /// Whether something has happened that the latest roll call may not reflect.
    needs_call: bool,
    /// How many of this node's probes have failed.
    probes_failed: u64,
    /// The earliest time for the next round.
    round_at: Timestamp,
    /// How long the latest answer took.
    round_trip: Duration,
    /// The rest after the latest roll call that passed.
    rest: Duration,
    /// Whether the latest roll call followed closely on another. Late answers alone may only
    /// mean that the members are far away.
    is_back_to_back: bool,
    /// The latest member to appear while this node was cut off, until it has been asked for news.
    returned: Option<MemberId>,
    /// The id of the latest port check. Ids count down, since the failure detector's count up.
    last_port_check: u64,
}

// Views.
impl ReachabilityTracker {
    pub(crate) const fn new(now: Timestamp) -> Self {
        Self {
            standing: Standing::Connected { since: now },
            expected: ExpectedMembers::new(now),
            call: None,
            needs_call: false,
            probes_failed: 0,
            round_at: now,
            round_trip: Duration::ZERO,
            rest: Duration::ZERO,
            is_back_to_back: false,
            returned: None,
            last_port_check: u64::MAX,
        }
    }

    /// Returns the status of a node that is `late_by` overdue for its wakeup.
    pub(crate) fn status(&self, context: &MembershipContext, late_by: Duration) -> Reachability {
        match self.standing {
            Standing::CutOff { .. } => Reachability::CutOff,
            Standing::Connected { .. } if !is_pause(context, late_by) => Reachability::Connected,
            Standing::Connected { .. } | Standing::Resumed { .. } => Reachability::Unknown,
        }
    }

    /// Returns the members that didn't answer, if this node is cut off.
    pub(crate) const fn unanswered(&self) -> Option<&BTreeSet<MemberId>> {
        match &self.standing {
            Standing::CutOff { unanswered } => Some(unanswered),
            _ => None,
        }
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        (self.needs_call || self.call.is_some()).then_some(self.round_at)
    }

    const fn is_cut_off(&self) -> bool {
        matches!(self.standing, Standing::CutOff { .. })
    }
}

// Reasons for a roll call.
impl ReachabilityTracker {
    pub(crate) fn handle_event(&mut self, context: &MembershipContext, event: &SwimEvent) {
        match event {
            SwimEvent::MemberJoined(member) => {
                if !self.expected.is_missing(member.id()) {
                    self.replace_missing_member(context);
                }
                self.expected.handle_joined(context, member);
                if let Some(call) = &mut self.call {
                    call.add(member.id());
                }
                self.needs_call |= self.is_cut_off();
                self.returned = self.is_cut_off().then(|| member.id().clone());
            }
            SwimEvent::MemberSuspected { .. } => {
                self.expected.handle_doubt(context, context.now);
                self.needs_call |= !self.is_cut_off();
            }
            SwimEvent::MemberDied {
                member,
                cause: DeathCause::Unresponsive,
            } => {
                self.expected.handle_silent_death(context, member.id());
                if let Standing::CutOff { unanswered } = &mut self.standing {
                    unanswered.insert(member.id().clone());
                }
                // The suspicion has already had its roll call, which a few deaths can't overturn.
                let is_significant = self.expected.missing_len() * 4 >= live_len(context);
                self.needs_call |= is_significant && !self.is_cut_off();
            }
            SwimEvent::MemberDied { member, .. } | SwimEvent::MemberLeft(member) => {
                self.forget(member.id());
            }
            _ => {}
        }
    }

    /// Lets a new member take the place of a dead one. Otherwise, a fleet that replaces its hosts
    /// quickly would expect more members than it has ever had.
    fn replace_missing_member(&mut self, context: &MembershipContext) {
        let Standing::Connected { since } = self.standing else {
            return;
        };
        self.expected.do_without(since, context.now);
        if let Some(id) = self.expected.longest_missing().cloned() {
            self.forget(&id);
        }
    }

    /// Stops expecting a member.
    pub(crate) fn forget(&mut self, id: &MemberId) {
        self.expected.forget(id);
        let was_called = self.call.as_mut().is_some_and(|call| call.remove(id));
        self.needs_call |= was_called && self.is_cut_off();
    }

    pub(crate) fn handle_late_wake(&mut self, context: &MembershipContext, late_by: Duration) {
        if is_pause(context, late_by) {
            self.handle_pause(context, context.now - late_by);
        }
    }

    /// Discards all answers, since the node has been asleep from `paused_at` until now.
    pub(crate) fn handle_pause(&mut self, context: &MembershipContext, paused_at: Timestamp) {
        self.expected.handle_doubt(context, paused_at);
        if let Standing::Connected { since } = self.standing {
            self.expected.do_without(since, paused_at);
            self.standing = Standing::Resumed {
                connected_since: since,
            };
        }
        self.call = None;
        self.needs_call = true;
        self.round_at = context.now;
    }
}

// Roll calls.
impl ReachabilityTracker {
    /// Runs the next round, if one is due.
    pub(crate) fn handle_timeout(
        &mut self,
        context: &mut MembershipContext,
        requests: &mut Requests,
        links: &mut LinkTable,
    ) {
        // A failed probe raises no event if its target is already suspect or has just been heard of.
        let probes_failed = context.swim.stats().probes_failed;
        if std::mem::replace(&mut self.probes_failed, probes_failed) < probes_failed {
            self.expected.handle_doubt(context, context.now);
            self.needs_call |= !self.is_cut_off();
        }
        self.expected.handle_timeout(context);
        if self.next_timeout().is_none_or(|at| at > context.now) {
            return;
        }
        if let Some(call) = &mut self.call {
            call.end_round();
            self.conclude(context);
        }
        let is_undecided = self.call.as_ref().is_some_and(|call| !call.has_failed());
        if self.needs_call && !is_undecided && self.round_at <= context.now {
            self.start_call(context);
        }
        self.ask_about_leaves(context, requests, links);
        self.run_round(context, requests, links);
    }

    /// Asks a member from across the partition about the members that are still silent. They may
    /// have left in the meantime, and nobody gossips about that any more.
    fn ask_about_leaves(
        &mut self,
        context: &mut MembershipContext,
        requests: &mut Requests,
        links: &mut LinkTable,
    ) {
        let has_failed = !self.needs_call && self.call.as_ref().is_some_and(RollCall::has_failed);
        if let Standing::CutOff { unanswered } = &self.standing
            && let Some(peer) = self.returned.take_if(|_| has_failed)
        {
            let ids = unanswered.iter().map(|id| id_hash(id.as_str()));
            let want = Request::WantMembers(ids.take(WANTED_MEMBERS_MAX).collect());
            let deadline = context.deadline();
            requests.start(context, links, &peer, RequestOwner::Sync, want, deadline);
        }
    }

    fn start_call(&mut self, context: &MembershipContext) {
        if let Standing::Connected { since } = self.standing {
            self.expected.do_without(since, context.now);
        }
        self.is_back_to_back = context.now <= self.round_at + self.rest;
        let own = context.options.local.id.clone();
        let members = self.expected.members_to_call(context);
        // A sample could end the status by luck.
        self.call = Some(RollCall::new(own, members, !self.is_cut_off()));
        self.needs_call = false;
        self.conclude(context);
    }

    fn pace(&self, context: &MembershipContext) -> Pace {
        let is_strained = context.swim.prober().is_slow()
            || self.round_trip > context.options.membership.probe_timeout
            || self.rest > round_length(context) * PAUSE_ROUNDS;
        if is_strained && self.is_back_to_back {
            Pace::Gentle
        } else {
            Pace::Quick
        }
    }

    fn run_round(
        &mut self,
        context: &mut MembershipContext,
        requests: &mut Requests,
        links: &mut LinkTable,
    ) {
        let pace = self.pace(context);
        let Some(call) = &mut self.call else {
            return;
        };
        let now = context.now;
        let floor = context
            .swim
            .prober()
            .timeout_floor(&context.options.membership);
        let round = round_length(context).max(floor);
        self.round_at = now + round;
        for ping in call.start_round(context, &self.expected, pace) {
            context.swim.ping_as_observer(now, &ping.to);
            if ping.uses_connection && !links.should_defer_dial(context, &ping.to) {
                let owner = RequestOwner::RollCall { sent_at: now };
                let deadline = now + round * CONNECTION_ROUNDS;
                requests.start(context, links, &ping.to, owner, Request::Ping, deadline);
            }
            if let Some(addr) = context.addr_of(&ping.to).filter(|_| ping.checks_port) {
                self.last_port_check -= 1;
                let (check, wait) = (self.last_port_check, Duration::ZERO);
                call.record_port_check(&ping.to, check);
                context.emit(MembershipOutput::CheckPort { check, addr, wait });
            }
        }
    }

    /// Handles a live member's ack to a ping that was sent at `sent_at`.
    pub(crate) fn handle_ack(
        &mut self,
        context: &MembershipContext,
        from: &MemberId,
        sent_at: Timestamp,
    ) {
        self.expected.handle_ack(context, from, sent_at);
        self.handle_answer(context, from, sent_at);
    }

    /// Handles a failure to ping a member over a connection.
    pub(crate) fn handle_failure(
        &mut self,
        context: &MembershipContext,
        id: &MemberId,
        sent_at: Timestamp,
        code: RefusalCode,
    ) {
        match code {
            RefusalCode::HandshakeTimeout | RefusalCode::Unreachable => {}
            // Either the member is up, or another member has taken over its address.
            RefusalCode::Busy | RefusalCode::WrongMember => {
                self.handle_answer(context, id, sent_at);
            }
            // A member that locks this node out is running without it.
            _ => {
                if let Some(call) = &mut self.call {
                    call.stop_dialing(id);
                }
            }
        }
    }

    /// Handles the result of a port check, returning `false` if the check wasn't ours.
    ///
    /// A refusal shows that the member's host is reachable. An open port shows nothing, since
    /// proxies and paused processes accept connections too.
    pub(crate) fn handle_port(
        &mut self,
        context: &MembershipContext,
        check: u64,
        state: PortState,
    ) -> bool {
        let member = self.call.as_ref().and_then(|call| call.port_owner(check));
        if let Some(id) = member.filter(|_| state == PortState::Refused).cloned() {
            self.handle_answer(context, &id, context.now);
        }
        check >= self.last_port_check
    }

    fn handle_answer(&mut self, context: &MembershipContext, from: &MemberId, sent_at: Timestamp) {
        let Some(call) = &mut self.call else {
            return;
        };
        if call.record_answer(from, sent_at) {
            self.needs_call |= call.has_failed();
            self.round_trip = context.now.saturating_since(sent_at);
            let delay = self.round_trip * ROUND_TRIPS_PER_ROUND;
            let delay = delay.min(round_length(context) * PAUSE_ROUNDS);
            self.round_at = self.round_at.max(context.now + delay);
            self.conclude(context);
        }
    }

    /// Applies the roll call's verdict, if it has just reached one.
    fn conclude(&mut self, context: &MembershipContext) {
        let now = context.now;
        let Some(call) = &mut self.call else {
            return;
        };
        match call.poll_verdict() {
            None => {}
            Some(Verdict::Passed) => {
                let called = call.called_len();
                self.rest = self.next_rest(context, called);
                self.round_at = now + self.rest;
                self.call = None;
                let since = match self.standing {
                    Standing::Connected { since }
                    | Standing::Resumed {
                        connected_since: since,
                    } => since,
                    Standing::CutOff { .. } => now,
                };
                self.standing = Standing::Connected { since };
            }
            Some(Verdict::Failed { unanswered }) => {
                self.standing = Standing::CutOff { unanswered };
                self.needs_call = false;
            }
        }
    }

    /// Returns how long to rest after a roll call. Resting in proportion to its cost bounds the load
    /// during a storm of suspicions.
    fn next_rest(&self, context: &MembershipContext, called: usize) -> Duration {
        let round = round_length(context);
        let for_pings = round.saturating_mul(called.div_ceil(SAMPLE_LEN) as u32);
        // Back off gradually, so that a single stall can't hide a partition that follows it.
        let limit = (self.rest.max(round) * 8).min(round * REST_ROUNDS_MAX);
        for_pings.max((self.round_trip * ROUND_TRIPS_PER_REST).min(limit))
    }
}

fn round_length(context: &MembershipContext) -> Duration {
    let config = &context.options.membership;
    (config.failure_timeout / ROUNDS_PER_FAILURE_TIMEOUT).max(config.probe_timeout)
}

fn is_pause(context: &MembershipContext, late_by: Duration) -> bool {
    late_by >= round_length(context) * PAUSE_ROUNDS
}

fn live_len(context: &MembershipContext) -> usize {
    context.swim.view().live_len()
}
