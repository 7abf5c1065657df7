//! Reduces a failing scenario to a smaller one that fails the same way.
//!
//! This uses delta debugging (Zeller and Hildebrandt, IEEE TSE 28(2), 2002). It first drops every
//! expectation except the one that failed, then tries removing timeline entries, nodes and link
//! settings. A change is kept if the same seed still fails the same rule with the same [`Symptom`].

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use super::evaluate::expected_nodes;
use crate::model::rng::SimRng;
use crate::scenario::spec::expectations::{ExpectationId, Expectations};
use crate::scenario::spec::fault::FaultSpec;
use crate::scenario::spec::scenario::NetworkSpec;
use crate::scenario::spec::selector::NodeSelector;
use crate::scenario::spec::timeline::TimeRef;
use crate::scenario::spec::units::DurationSpec;
use crate::scenario::symptom::Symptom;
use crate::scenario::{
    FailedRule, LoadedScenario, RunOutcome, Scenario, ScenarioCase, ScenarioFailure,
};

/// The result of shrinking a scenario.
#[derive(Clone, Debug)]
pub struct ShrinkResult {
    /// The smallest failing scenario that was found.
    pub loaded: LoadedScenario,
    /// How the shrunk scenario fails.
    pub failure: ScenarioFailure,
    /// How many runs the search took.
    pub runs: usize,
}

/// The search gives up after this many runs.
const RUNS_MAX: usize = 400;

/// Searches for a smaller scenario that fails the same way.
///
/// `run` is called to run each candidate from the start, and can return `None` to stop the search
/// early. `shrink` itself returns `None` if the original failure can't be reproduced, or if it
/// is a [mistake in the scenario](FailedRule::is_scenario_mistake).
pub fn shrink(
    case: &ScenarioCase,
    failure: &ScenarioFailure,
    run: &mut dyn FnMut(&ScenarioCase) -> Option<RunOutcome>,
) -> Option<ShrinkResult> {
    let ScenarioFailure {
        rule,
        seed,
        symptom,
        ..
    } = failure;
    if rule.is_scenario_mistake() {
        return None;
    }
    let name = &case.scenario.name;
    let mut start = resolve_randomness(case);
    start.name = format!("{name}-seed-{seed}-shrunk");
    let rule = keep_failed_expectation(&mut start.expect, rule);
    start.about = format!("Minimal version of {name} that still fails ({rule}).");
    let mut search = ScenarioShrinker {
        seed: *seed,
        rule,
        symptom: symptom.clone(),
        run,
        runs: 0,
        is_cancelled: false,
        best: None,
    };
    if !search.try_candidate(start) {
        return None;
    }
    if symptom.as_deref().is_some_and(Symptom::is_normal_state) {
        search.try_change(|scenario, failure| {
            let has_begun = |at: DurationSpec| at.0 <= failure.at;
            scenario
                .timeline
                .retain(|entry| entry.when.at.is_some_and(has_begun));
        });
    } else {
        let entries = |loaded: &LoadedScenario| loaded.scenario.timeline.len();
        search.drop_parts(entries, Scenario::drop_entries);
        search.drop_parts(
            |loaded| loaded.node_table.len() as usize,
            Scenario::drop_nodes,
        );
        search.drop_parts(entries, Scenario::drop_entries);
        search.try_change(|scenario, _| scenario.network = NetworkSpec::default());
    }
    search.try_change(|scenario, failure| {
        let end = failure.at + Duration::from_millis(1);
        scenario.duration = DurationSpec(scenario.duration.0.min(end));
    });
    let (loaded, failure) = search.best?;
    Some(ShrinkResult {
        loaded,
        failure,
        runs: search.runs,
    })
}

/// Returns a copy of the scenario with the seed's random choices written out.
///
/// Each repetition of a fault also becomes its own entry, so that removing one part doesn't affect
/// the others.
fn resolve_randomness(case: &ScenarioCase) -> Scenario {
    let ScenarioCase {
        node_table,
        plan,
        seed,
        ..
    } = case;
    let mut scenario = case.scenario.clone();
    let entries = std::mem::take(&mut scenario.timeline);
    let mut ids = BTreeSet::new();
    for parts in plan.faults.chunk_by(|(one, _), (other, _)| one == other) {
        let start = scenario.timeline.len();
        scenario
            .timeline
            .extend(parts.iter().map(|(_, part)| part.clone()));
        if let [(number, _)] = parts {
            scenario.timeline[start]
                .when
                .id
                .clone_from(&entries[*number].when.id);
            ids.extend(entries[*number].when.id.as_ref());
        }
    }
    for (_, moment) in scenario.expect.time_refs_mut() {
        if moment
            .edge
            .as_ref()
            .is_some_and(|(id, _)| !ids.contains(id))
        {
            let edge = None;
            // An entry that never ends has no end time that could be written.
            let offset = plan.time_of(moment).min(case.scenario.duration.0);
            *moment = TimeRef { edge, offset };
        }
    }
    let freeze = |sets: Vec<&mut NodeSelector>, name: &str| {
        let mut rng = SimRng::new(*seed, name);
        for set in sets {
            set.resolve(node_table, &mut rng);
        }
    };
    let expected = expected_nodes(case);
    for (_, set) in scenario.expect.selectors_mut() {
        set.fix_to(&expected[set]);
    }
    let ends = scenario
        .network
        .links
        .iter_mut()
        .flat_map(|link| [&mut link.from, &mut link.to]);
    freeze(ends.flatten().collect(), "links");
    let contacts = scenario
        .nodes
        .groups
        .iter_mut()
        .map(|group| &mut group.contacts)
        .chain([&mut scenario.nodes.contacts]);
    freeze(contacts.flatten().collect(), "contact points");
    scenario
}

/// Removes every expectation except the one that failed, and returns the rule that the same failure
/// will be reported under afterwards.
fn keep_failed_expectation(expect: &mut Expectations, rule: &FailedRule) -> FailedRule {
    let mut all = std::mem::take(expect);
    let FailedRule::Expectation(id) = *rule else {
        expect.only_invariants = true;
        return rule.clone();
    };
    FailedRule::Expectation(match id {
        ExpectationId::Always(index) => {
            expect.always.push(all.always.remove(index));
            ExpectationId::Always(0)
        }
        ExpectationId::Eventually(index) => {
            expect.eventually.push(all.eventually.remove(index));
            ExpectationId::Eventually(0)
        }
        ExpectationId::Finally(index) => {
            expect.finally.push(all.finally.remove(index));
            ExpectationId::Finally(0)
        }
        ExpectationId::Default => {
            expect.finally = all.finally;
            ExpectationId::Finally(0)
        }
    })
}

struct ScenarioShrinker<'r> {
    seed: u64,
    rule: FailedRule,
    symptom: Option<Box<Symptom>>,
    run: &'r mut dyn FnMut(&ScenarioCase) -> Option<RunOutcome>,
    runs: usize,
    is_cancelled: bool,
    best: Option<(LoadedScenario, ScenarioFailure)>,
}

impl ScenarioShrinker<'_> {
    /// Keeps a candidate as the new best if it is valid and fails the same way. Returns whether it
    /// was kept.
    fn try_candidate(&mut self, scenario: Scenario) -> bool {
        if self.is_cancelled || self.runs >= RUNS_MAX {
            return false;
        }
        let file = format!("{}.yaml", scenario.name);
        let Ok(loaded) = LoadedScenario::parse(&scenario.to_yaml(), file.as_ref()) else {
            return false;
        };
        let Some(outcome) = (self.run)(&loaded.case(self.seed)) else {
            self.is_cancelled = true;
            return false;
        };
        self.runs += 1;
        match outcome.failure {
            Some(failure) if failure.rule == self.rule && failure.symptom == self.symptom => {
                self.best = Some((loaded, failure));
                true
            }
            _ => false,
        }
    }

    /// Tries applying `change` to the best scenario so far.
    fn try_change(&mut self, change: impl FnOnce(&mut Scenario, &ScenarioFailure)) -> bool {
        let best = self.best.as_ref();
        let (loaded, failure) = best.expect("the search starts from a failing case");
        let mut smaller = loaded.scenario.clone();
        change(&mut smaller, failure);
        self.try_candidate(smaller)
    }

    /// Removes as many parts from the best scenario as possible without changing how it fails.
    fn drop_parts(
        &mut self,
        count: impl Fn(&LoadedScenario) -> usize,
        drop: impl Fn(&mut Scenario, Range<usize>),
    ) {
        let best = self.best.as_ref();
        let count = best.map_or(0, |(loaded, _)| count(loaded));
        drop_ranges(count, |part| {
            self.try_change(|scenario, _| drop(scenario, part))
        });
    }
}

/// Tries removing halves of a list of `count` items, then quarters, and so on down to single items.
///
/// `try_drop` returns `true` if it removed the range, which shifts the later items down.
pub(crate) fn drop_ranges(mut count: usize, mut try_drop: impl FnMut(Range<usize>) -> bool) {
    let mut size = count.div_ceil(2);
    while size > 0 {
        let mut start = 0;
        while start < count {
            let part = start..count.min(start + size);
            if try_drop(part.clone()) {
                count -= part.len();
            } else {
                start += size;
            }
        }
        size = if size == 1 { 0 } else { size.div_ceil(2) };
    }
}

impl Scenario {
    fn drop_entries(&mut self, part: Range<usize>) {
        self.timeline.drain(part);
    }

    /// Removes nodes and renumbers the rest. Anything that only refers to removed nodes is dropped
    /// too.
    fn drop_nodes(&mut self, part: Range<usize>) {
        let [first, end] =
            [part.start, part.end].map(|at| u32::try_from(at + 1).unwrap_or(u32::MAX));
        let moved = |number: u32| match number {
            number if number < first => Some(number),
            number if number < end => None,
            number => Some(number - (end - first)),
        };
        let mut next = 1;
        let groups = self.nodes.groups.iter_mut().map(|group| &mut group.count);
        for count in groups.chain(&mut self.nodes.count) {
            let group = next..next + *count;
            next = group.end;
            *count -= group.end.min(end).saturating_sub(group.start.max(first));
        }
        self.nodes.groups.retain(|group| group.count > 0);
        let contacts = self
            .nodes
            .groups
            .iter_mut()
            .map(|group| &mut group.contacts);
        for contacts in contacts.chain([&mut self.nodes.contacts]) {
            contacts.take_if(|contacts| !contacts.renumber(&moved));
        }
        self.network.links.retain_mut(|link| {
            [&mut link.from, &mut link.to]
                .into_iter()
                .flatten()
                .all(|set| set.renumber(&moved))
        });
        self.timeline.retain_mut(|entry| match &mut entry.what {
            FaultSpec::Partition(sets) => {
                sets.retain_mut(|set| set.renumber(&moved));
                !sets.is_empty()
            }
            fault => fault
                .selectors_mut()
                .into_iter()
                .all(|set| set.renumber(&moved)),
        });
        let mut sets = self.expect.selectors_mut().into_iter();
        if !sets.all(|(_, set)| set.renumber(&moved)) {
            self.expect = Expectations::default();
        }
    }
}
