//! Pings members in rounds until most of them have either answered or stayed silent.
//!
//! ```text
//! a member's ping     1      2      3       one more in each round
//!                     |------|------|------|------|------|------|------|
//!                    UDP    UDP    UDP, a connection                 silent
//!                                  and a port check
//! ```
//!
//! The first round only pings a small random sample, and the roll call passes if nearly all of it
//! answers. That keeps the cost of a lost host constant in a large cluster. To fail, a roll call
//! needs a real majority to be silent.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use rand::RngExt;

use super::expected::ExpectedMembers;
use crate::context::MembershipContext;
use phalanx_common::Timestamp;
use phalanx_gossip::member::MemberId;

/// Number of pings in the first round, and in each round of a failed roll call.
pub(super) const SAMPLE_LEN: usize = 12;
/// At a [gentle](Pace::Gentle) pace, a round pings one member in this many.
const GENTLE_SHARE: usize = 8;
const GENTLE_LEN_MIN: usize = 3;
/// Number of pings in any other round.
const PINGS_MAX: usize = 64;
/// Which of a member's pings also tries TCP. Waiting for the third avoids a dial for mere loss.
const TCP_PING: u32 = 3;
/// How many rounds a member has to answer once TCP has been tried.
const SILENT_ROUNDS: u32 = 5;
/// After failing, a roll call tries TCP for one member in this many rounds.
const REDIAL_ROUNDS: u32 = 4;

/// How many pings a round may send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    Quick,
    /// The cluster seems overloaded, so more pings would only make the acks later.
    Gentle,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Passed,
    Failed { unanswered: BTreeSet<MemberId> },
}

/// A ping to send over UDP, and what to send along with it.
#[derive(Debug)]
pub(super) struct RollCallPing {
    pub(super) to: MemberId,
    pub(super) uses_connection: bool,
    pub(super) checks_port: bool,
}

#[derive(Debug)]
pub(super) struct RollCall {
    own: MemberId,
    uncalled: Vec<MemberId>,
    called: BTreeMap<MemberId, Callee>,
    /// How many rounds have ended.
    rounds: u32,
    /// Whether the current round has ended, so that its pings have had time to be answered.
    is_between_rounds: bool,
    accepts_sample: bool,
    has_failed: bool,
}

#[derive(Debug)]
struct Callee {
    is_expected: bool,
    has_answered: bool,
    /// Whether the node at this member's address has refused us. Once the member is dead, its return
    /// will raise an event, so dialing it is pointless.
    is_refusing: bool,
    first_ping_at: Timestamp,
    pings: u32,
    pinged_in: u32,
    tcp_tried_in: Option<u32>,
    port_check: Option<u64>,
    /// The round at whose start the member counts as silent.
    silent_in: Option<u32>,
}

impl RollCall {
    pub(super) const fn new(own: MemberId, members: Vec<MemberId>, accepts_sample: bool) -> Self {
        Self {
            own,
            uncalled: members,
            called: BTreeMap::new(),
            rounds: 0,
            is_between_rounds: false,
            accepts_sample,
            has_failed: false,
        }
    }

    pub(super) const fn has_failed(&self) -> bool {
        self.has_failed
    }

    pub(super) fn called_len(&self) -> usize {
        self.called.len()
    }

    /// Adds a member that has joined or come back, giving it a fresh start if it was silent.
    pub(super) fn add(&mut self, id: &MemberId) {
        if self.called.get(id).is_none_or(|it| !it.has_answered) {
            self.called.remove(id);
            self.uncalled.push(id.clone());
        }
    }

    /// Removes a member, returning whether it had been called.
    pub(super) fn remove(&mut self, id: &MemberId) -> bool {
        self.called.remove(id).is_some()
    }

    pub(super) fn stop_dialing(&mut self, id: &MemberId) {
        if let Some(callee) = self.called.get_mut(id) {
            callee.is_refusing = true;
        }
    }

    pub(super) fn record_port_check(&mut self, id: &MemberId, check: u64) {
        if let Some(callee) = self.called.get_mut(id) {
            callee.port_check = Some(check);
        }
    }

    pub(super) fn port_owner(&self, check: u64) -> Option<&MemberId> {
        let mut called = self.called.iter();
        let (id, _) = called.find(|(_, callee)| callee.port_check == Some(check))?;
        Some(id)
    }

    /// Records an answer to something sent at `sent_at`, returning whether it is news.
    pub(super) fn record_answer(&mut self, from: &MemberId, sent_at: Timestamp) -> bool {
        let callee = self.called.get_mut(from);
        let callee = callee.filter(|callee| callee.first_ping_at <= sent_at);
        callee.is_some_and(|callee| !std::mem::replace(&mut callee.has_answered, true))
    }
}

// Rounds.
impl RollCall {
    /// Returns the next round's pings, which go to those who have waited longest for one.
    pub(super) fn start_round(
        &mut self,
        context: &mut MembershipContext,
        expected: &ExpectedMembers,
        pace: Pace,
    ) -> Vec<RollCallPing> {
        self.is_between_rounds = false;
        let is_sample = self.rounds == 0 && self.accepts_sample;
        let len = if pace == Pace::Gentle {
            let members = self.called.len() + self.uncalled.len();
            (members / GENTLE_SHARE).clamp(GENTLE_LEN_MIN, SAMPLE_LEN)
        } else if is_sample || self.has_failed {
            SAMPLE_LEN
        } else {
            PINGS_MAX
        };
        self.call_more(context, expected, len);

        let round = self.rounds;
        let waiting = self.called.iter_mut();
        let mut waiting: Vec<_> = waiting.filter(|(_, it)| !it.has_answered).collect();
        waiting.sort_by_key(|(_, callee)| (callee.pings > 0, callee.pinged_in));
        waiting.truncate(len);
        let redials = self.has_failed && round.is_multiple_of(REDIAL_ROUNDS);
        let redialed = waiting.iter().min_by_key(|(_, it)| it.tcp_tried_in);
        let redialed = redialed.filter(|_| redials).map(|(id, _)| *id);

        let ping = |(id, callee): (&MemberId, &mut Callee)| {
            callee.pings = callee.pings.saturating_add(1);
            callee.pinged_in = round;
            if callee.pings == TCP_PING {
                callee.silent_in = Some(round + SILENT_ROUNDS);
            }
            let member = context.swim.member(id.as_str());
            let has_udp = member.is_some_and(|it| context.swim.exchanges_datagrams(it));
            let is_redialed = redialed == Some(id);
            let checks_port = callee.pings == TCP_PING || is_redialed;
            let is_dialed = checks_port || (callee.pings == 1 && !has_udp);
            if checks_port {
                callee.tcp_tried_in = Some(round);
            }
            RollCallPing {
                to: id.clone(),
                uses_connection: is_dialed && (!callee.is_refusing || context.is_live(id)),
                checks_port,
            }
        };
        waiting.into_iter().map(ping).collect()
    }

    /// Picks up to `count` more members at random.
    fn call_more(
        &mut self,
        context: &mut MembershipContext,
        expected: &ExpectedMembers,
        count: usize,
    ) {
        let target = self.called.len() + count;
        while self.called.len() < target && !self.uncalled.is_empty() {
            let index = context.rng.random_range(0..self.uncalled.len());
            let id = self.uncalled.swap_remove(index);
            let is_expected = expected.expects(context, &id);
            if is_expected || context.is_live(&id) {
                self.called.entry(id).or_insert(Callee {
                    is_expected,
                    has_answered: false,
                    is_refusing: false,
                    first_ping_at: context.now,
                    pings: 0,
                    pinged_in: 0,
                    tcp_tried_in: None,
                    port_check: None,
                    silent_in: None,
                });
            }
        }
    }

    pub(super) const fn end_round(&mut self) {
        self.rounds += 1;
        self.is_between_rounds = true;
    }
}

// The verdict.
impl RollCall {
    /// Returns the verdict once it is certain. A failure is only returned once.
    pub(super) fn poll_verdict(&mut self) -> Option<Verdict> {
        if self.has_failed {
            return None;
        }
        if self.is_sample_convincing() || self.passes_if(Outlook::Worst) {
            return Some(Verdict::Passed);
        }
        if self.passes_if(Outlook::Best) {
            return None;
        }
        self.has_failed = true;
        let unanswered = self.called.iter().filter(|(_, it)| !it.has_answered);
        let unanswered = unanswered.map(|(id, _)| id.clone()).collect();
        Some(Verdict::Failed { unanswered })
    }

    /// Returns whether so many of the members called so far have answered that a minority would
    /// see as many in less than one roll call out of a hundred. Its next suspicion gives it another
    /// try.
    fn is_sample_convincing(&self) -> bool {
        let answered = self.called.values().filter(|it| it.has_answered).count();
        let unanswered = self.called.len() - answered;
        self.accepts_sample && self.is_between_rounds && 2 * answered >= 16 + 3 * unanswered
    }

    /// Returns whether the roll call would pass, given an assumption about the members that have
    /// neither answered nor run out of time.
    fn passes_if(&self, outlook: Outlook) -> bool {
        let answers = |callee: &Callee| {
            let is_pending = callee.silent_in.is_none_or(|round| self.rounds < round);
            callee.has_answered || (is_pending && outlook == Outlook::Best)
        };
        let counted = self.called.iter();
        let counted = counted.filter(|(_, callee)| callee.is_expected || answers(callee));
        let counted = counted.map(|(id, callee)| (id, answers(callee)));
        let uncalled = self.uncalled.iter();
        let uncalled = uncalled.map(|id| (id, outlook == Outlook::Best));
        let everyone = counted.chain(uncalled).chain([(&self.own, true)]);

        let answered = everyone.clone().filter(|(_, answers)| *answers).count();
        match answered.cmp(&(everyone.clone().count() - answered)) {
            Ordering::Greater => true,
            Ordering::Less => false,
            // An even split goes to the side with the lowest id.
            Ordering::Equal => everyone.min().is_some_and(|(_, answers)| answers),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outlook {
    /// All of them will answer.
    Best,
    /// None of them will.
    Worst,
}
