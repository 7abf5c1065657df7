//! Decides which deaths count against `no_false_positives`.

use std::time::Duration;

use super::agenda::Agenda;
use super::plan::RunPlan;
use super::planned_fault::PlannedFault;
use super::sim_runner::SimRunner;
use crate::{NodeId, ObservedChange};
use phalanx_gossip::member::MemberState;

/// How long a fault still excuses deaths after it has ended. With the default settings, this is as
/// long as a suspicion can last.
pub(super) const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// The faults that can excuse a death.
pub(super) struct Excuses<'p> {
    faults: Vec<&'p PlannedFault>,
    agenda: Agenda,
}

impl<'p> Excuses<'p> {
    pub(super) fn new(plan: &'p RunPlan) -> Self {
        let faults = plan.planned_faults.iter();
        let faults: Vec<_> = faults.filter(|fault| fault.can_silence()).collect();
        let agenda = Agenda::new(faults.iter().map(|fault| (fault.from, expiry(fault))));
        Self { faults, agenda }
    }

    /// Must be called with each time before asking about it.
    pub(super) fn advance(&mut self, now: Duration) {
        self.agenda.advance(now);
    }

    /// Returns whether a change declares a running process dead without a fault to excuse it.
    pub(super) fn is_false_death(
        &self,
        at: Duration,
        change: &ObservedChange,
        runner: &SimRunner,
    ) -> bool {
        change.to.state == MemberState::Dead
            && runner.generation(change.subject) == Some(change.to.generation)
            && !self.is_excused(at, change.observer, change.subject)
    }

    /// Returns whether a fault entitles `observer` to declare `subject` dead at the given time.
    pub(super) fn is_excused(&self, at: Duration, observer: NodeId, subject: NodeId) -> bool {
        let current = self.agenda.current().into_iter();
        current
            .map(|index| self.faults[index])
            .any(|fault| at < expiry(fault) && fault.silences(observer, subject))
    }
}

/// Returns when a fault stops excusing deaths.
fn expiry(fault: &PlannedFault) -> Duration {
    fault.to.map_or(Duration::MAX, |to| to + GRACE_PERIOD)
}
