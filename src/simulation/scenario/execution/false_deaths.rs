//! Decides which deaths count against `no_false_positives`.

use std::time::Duration;

use super::plan::RunPlan;
use super::sim_runner::SimRunner;
use crate::{NodeId, ObservedChange};
use phalanx_gossip::member::MemberState;

/// How long a fault still excuses deaths after it has ended. With the default settings, this is as
/// long as a suspicion can last.
pub(super) const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// Returns whether a change declares a running process dead without a fault to excuse it.
pub(super) fn is_false_death(
    plan: &RunPlan,
    at: Duration,
    change: &ObservedChange,
    runner: &SimRunner,
) -> bool {
    change.to.state == MemberState::Dead
        && runner.generation(change.subject) == Some(change.to.generation)
        && !is_excused(plan, at, change.observer, change.subject)
}

/// Returns whether a fault entitles `observer` to declare `subject` dead at the given time.
pub(super) fn is_excused(plan: &RunPlan, at: Duration, observer: NodeId, subject: NodeId) -> bool {
    plan.planned_faults.iter().any(|fault| {
        fault.from <= at
            && fault.to.is_none_or(|to| at < to + GRACE_PERIOD)
            && fault.silences(observer, subject)
    })
}
