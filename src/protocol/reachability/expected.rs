//! Decides whose silence counts towards being cut off.
//!
//! Live members are expected, apart from newcomers. Otherwise, a batch of workers that crashed on
//! startup would outnumber the rest. A member that dies in silence may be across a partition, so
//! it stays expected until it is replaced or this node has done without it for [`GRACE_PERIOD`].
//!
//! Only these two exceptions are stored, so a stable cluster costs no memory.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::context::MembershipContext;
use phalanx_common::Timestamp;
use phalanx_gossip::member::{MemberId, MemberState};
use phalanx_gossip::swim::Member;

/// How long a node that isn't cut off keeps expecting a dead member.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct ExpectedMembers {
    /// The live members that have joined recently, and when.
    newcomers: BTreeMap<MemberId, Timestamp>,
    /// The dead members that are still expected, and when each one died.
    missing: BTreeMap<MemberId, Timestamp>,
    /// When this node first met a member.
    met_at: Option<Timestamp>,
    /// When the oldest member that this node knows of started.
    founded_at: Timestamp,
    /// When this node last had reason to doubt that the live members are all running.
    doubted_at: Timestamp,
    /// When to next look for newcomers to promote.
    promote_at: Timestamp,
}

impl ExpectedMembers {
    pub(super) const fn new(now: Timestamp) -> Self {
        Self {
            newcomers: BTreeMap::new(),
            missing: BTreeMap::new(),
            met_at: None,
            founded_at: now,
            doubted_at: Timestamp::ZERO,
            promote_at: now,
        }
    }

    /// Returns whether a member's silence counts.
    pub(super) fn expects(&self, context: &MembershipContext, id: &MemberId) -> bool {
        match context.swim.member(id.as_str()) {
            Some(member) if member.state().is_live() => !self.is_newcomer(context, id),
            // A dead member can turn out to be untrusted, without an event.
            Some(member) => {
                self.missing.contains_key(id)
                    && member.state() == MemberState::Dead
                    && !context.swim.view().is_untrusted(member)
            }
            None => false,
        }
    }

    /// A cluster's founders aren't newcomers, since there are no older members to outnumber.
    fn is_newcomer(&self, context: &MembershipContext, id: &MemberId) -> bool {
        let joined_at = self.newcomers.get(id);
        joined_at.is_some_and(|at| *at >= self.founded_at + probation(context))
    }

    /// Returns the expected members and the newcomers, whose answers count too.
    pub(super) fn members_to_call(&self, context: &MembershipContext) -> Vec<MemberId> {
        let missing = self.missing.keys();
        let missing = missing.filter(|id| !context.is_live(id) && self.expects(context, id));
        let live = context.live().map(Member::id);
        live.chain(missing).cloned().collect()
    }

    pub(super) fn missing_len(&self) -> usize {
        self.missing.len()
    }

    pub(super) fn is_missing(&self, id: &MemberId) -> bool {
        self.missing.contains_key(id)
    }

    pub(super) fn longest_missing(&self) -> Option<&MemberId> {
        let (id, _) = self.missing.iter().min_by_key(|(_, died_at)| **died_at)?;
        Some(id)
    }

    pub(super) fn handle_joined(&mut self, context: &MembershipContext, member: &Member) {
        let now = context.now;
        if self.missing.remove(member.id()).is_some() {
            return;
        }
        // A node that is new itself hasn't seen the others join, so it goes by their start times.
        // Later on it avoids them, since they depend on other hosts' clocks.
        let is_new = now < *self.met_at.get_or_insert(now) + probation(context);
        let started_at = Timestamp::from_millis(member.generation().get());
        let joined_at = if is_new { started_at.min(now) } else { now };
        self.founded_at = self.founded_at.min(joined_at);
        if now < joined_at + probation(context) {
            self.newcomers.insert(member.id().clone(), joined_at);
        }
    }

    pub(super) fn handle_silent_death(&mut self, context: &MembershipContext, id: &MemberId) {
        if !self.is_newcomer(context, id) {
            self.missing.insert(id.clone(), context.now);
        }
        self.newcomers.remove(id);
        self.handle_doubt(context, context.now);
    }

    pub(super) fn forget(&mut self, id: &MemberId) {
        self.newcomers.remove(id);
        self.missing.remove(id);
    }

    /// Stops expecting the members that have been dead for the grace period, counting only the time
    /// between `connected_since` and `until`.
    pub(super) fn do_without(&mut self, connected_since: Timestamp, until: Timestamp) {
        self.missing
            .retain(|_, died_at| until < connected_since.max(*died_at) + GRACE_PERIOD);
    }
}

// Promoting newcomers. A member that has vanished can stay in the view for a long time, so its age
// alone isn't enough. It must either answer a ping, or last through a period without suspicions,
// silent deaths or failed probes.
impl ExpectedMembers {
    pub(super) fn handle_ack(
        &mut self,
        context: &MembershipContext,
        from: &MemberId,
        sent_at: Timestamp,
    ) {
        let joined_at = self.newcomers.get(from);
        if joined_at.is_some_and(|at| sent_at >= *at + probation(context)) {
            self.newcomers.remove(from);
        }
    }

    /// Records that all was well until `at`, but may not be now.
    pub(super) fn handle_doubt(&mut self, context: &MembershipContext, at: Timestamp) {
        if at >= self.doubted_at + probation(context) {
            self.promote(context, at);
        }
        self.doubted_at = context.now;
    }

    /// Promotes newcomers now and then, to free their memory.
    pub(super) fn handle_timeout(&mut self, context: &MembershipContext) {
        if self.promote_at <= context.now {
            self.promote_at = context.now + probation(context);
            self.promote(context, context.now);
        }
    }

    fn promote(&mut self, context: &MembershipContext, until: Timestamp) {
        let probation = probation(context);
        self.newcomers.retain(|id, joined_at| {
            let member = context.swim.member(id.as_str());
            let troubled = member.filter(|member| member.state() != MemberState::Alive);
            let well_until = troubled.map_or(until, |member| until.min(member.since().into()));
            well_until < self.doubted_at.max(*joined_at) + probation
        });
    }
}

/// Returns how long a member counts as a newcomer.
const fn probation(context: &MembershipContext) -> Duration {
    context.options.membership.failure_timeout
}
