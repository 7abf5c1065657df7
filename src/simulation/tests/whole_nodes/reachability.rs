//! Checks that a node reports being cut off when it is isolated, and not when it has a majority.

use std::time::Duration;

use super::faults::{before, covers};
use super::history::Life;
use super::promises::{Promise, Run, SETTLE_TIME, Verdicts};
use super::secs;
use crate::FaultEffect;
use phalanx_protocol::Reachability;

/// How long an isolated node may keep reporting `Connected`.
const NOTICE_TIME: Duration = secs(10);
/// A node with at least this many voters counts only them.
const COUNTED_VOTERS_MIN: u32 = 3;

impl Run<'_> {
    pub(super) fn check_reachability(&self, life: &Life, verdicts: &mut Verdicts) {
        for &(at, status) in &life.reachability {
            if self.reaches_majority(life, at) {
                let violation = (status == Reachability::CutOff)
                    .then(|| format!("{life} is cut off at {at:?}, but reaches a majority"));
                verdicts.record(Promise::CutOffIsTrue, violation);
            }
            if self.is_isolated(life, at) {
                let violation = (status == Reachability::Connected)
                    .then(|| format!("{life} is connected at {at:?}, but has long been isolated"));
                verdicts.record(Promise::IsolationIsNoticed, violation);
            }
        }
    }

    /// Returns whether the node has had clean links for [`SETTLE_TIME`] to most of the members that
    /// it counts.
    fn reaches_majority(&self, life: &Life, at: Duration) -> bool {
        let window = before(at, SETTLE_TIME);
        let reached = self.running(window.clone()).filter(|other| {
            life.has_seen(other, *window.start()) && self.is_clean(life, other, &window)
        });
        let is_majority = if self.setup.voters >= COUNTED_VOTERS_MIN {
            let is_voter = |other: &&Life| self.setup.voters().any(|it| it == other.id.member);
            self.setup.is_majority(reached.filter(is_voter).count())
        } else {
            reached.count() > self.setup.members as usize / 2
        };
        life.runs(&window) && is_majority
    }

    /// Returns whether the node has been unable to reach anyone for [`NOTICE_TIME`], having been in
    /// touch with at least two of the cluster's original members until then.
    fn is_isolated(&self, life: &Life, at: Duration) -> bool {
        let member = life.id.member;
        let mut rules = self.faults.rules.iter();
        let isolation = rules.find(|(span, rule)| {
            rule.effect == FaultEffect::Cut
                && covers(span, &before(at, NOTICE_TIME))
                && self
                    .others(member)
                    .all(|other| rule.blocks_all(member, other))
        });
        let Some(cut_at) = isolation.map(|(span, _)| *span.start()) else {
            return false;
        };
        let window = before(cut_at.saturating_sub(Duration::from_millis(1)), SETTLE_TIME);
        let is_expected = |other: &&Life| {
            other.id.member != member
                && other.started_at < secs(5)
                && life.sees(other, cut_at)
                && self.is_clean(life, other, &window)
        };
        let expected = self.running(cut_at..=at).filter(is_expected);
        life.runs(&(cut_at..=at)) && expected.count() >= 2
    }
}
