//! Checks that no node owes its majority to voters that have locked it out.

use std::collections::BTreeSet;
use std::time::Duration;

use super::faults::{Window, covers};
use super::history::Life;
use super::member::Member;
use super::number;
use super::promises::{GOSSIP_TIME, Promise, Run, Verdicts};
use crate::NodeId;
use phalanx_node::ProblemCode;

impl Member {
    /// Records the members that the node says it has locked out.
    pub(super) fn record_lockouts(&self, now: Duration) {
        let setup = &self.cluster.setup;
        if setup.rollout.is_none() && setup.revocation.is_none() {
            return;
        }
        let members: BTreeSet<_> = self
            .node
            .diagnosis()
            .problems
            .iter()
            .filter(|problem| problem.code == ProblemCode::MemberDistrusted)
            .flat_map(|problem| problem.members.iter().map(number))
            .collect();
        self.record(|life| match life.lockouts.last_mut() {
            Some((span, last)) if *last == members => *span = *span.start()..=now,
            _ => life.lockouts.push((now..=now, members)),
        });
    }
}

impl Run<'_> {
    /// Checks a `Majority` that was reported at the end of `window`, given the voters with which
    /// the node exchanged packets during it.
    pub(super) fn check_lockouts(
        &self,
        life: &Life,
        reached: &[NodeId],
        window: &Window,
        verdicts: &mut Verdicts,
    ) {
        let refusing: Vec<_> = self
            .running(window.clone())
            .filter(|it| reached.contains(&it.id.member) && self.has_locked_out(it, life, window))
            .map(Life::to_string)
            .collect();
        if !refusing.is_empty() {
            let violation = (!self.setup.is_majority(reached.len() - refusing.len())).then(|| {
                format!("{life} says Majority, but {refusing:?} had locked it out in {window:?}")
            });
            verdicts.record(Promise::MajorityExcludesLockouts, violation);
        }
    }

    /// Returns `true` if `voter` kept `subject` out throughout `window`.
    ///
    /// A faulty voter might not admit to that, so it also counts if the voter lacks the subject's CA
    /// and doesn't list the subject, although it has had time to hear a refutation.
    fn has_locked_out(&self, voter: &Life, subject: &Life, window: &Window) -> bool {
        let is_reported = voter
            .lockouts
            .iter()
            .any(|(span, members)| covers(span, window) && members.contains(&subject.id.member));
        let window = window.start().saturating_sub(GOSSIP_TIME)..=*window.end();
        is_reported
            || covers(&(subject.switched_ca_at..=voter.trusts_new_ca_at), &window)
                && !voter.lists(subject, &window)
                && self
                    .faults
                    .is_working(voter.id.member, subject.id.member, &window)
    }
}
