//! Turns a scenario and a seed into a list of concrete steps.
//!
//! All times and nodes are resolved up front, so the runner doesn't need to understand the
//! timeline.

use std::collections::BTreeMap;
use std::slice;
use std::time::Duration;

use super::action::FaultAction;
use super::expand::{expand_fault, start_each, undo_action};
use super::losses::most_members_lost;
use super::planned_fault::{FaultSpan, PlannedFault};
use crate::model::nodes::list_names;
use crate::model::rng::SimRng;
use crate::scenario::spec::chaos::FaultMix;
use crate::scenario::spec::fault::{FaultSpec, RestartSpec, RollingRestartSpec};
use crate::scenario::spec::node_table::NodeTable;
use crate::scenario::spec::scenario::Scenario;
use crate::scenario::spec::selector::{NodeSelector, node_number};
use crate::scenario::spec::timeline::{TimeRef, TimelineEntry};
use crate::{NodeId, NodeSet};

/// Caps the waits that are derived from a scenario's timers.
pub(crate) const SETTLE_TIME_MAX: Duration = Duration::from_hours(24);

/// The steps to perform during a run.
#[derive(Clone, Debug)]
pub struct RunPlan {
    /// The steps, in chronological order.
    pub steps: Vec<PlanStep>,
    /// When each timeline entry starts and ends.
    pub spans: Vec<TimelineSpan>,
    /// Each fault with its selectors resolved, paired with the index of its timeline entry.
    pub(crate) faults: Vec<(usize, TimelineEntry)>,
    pub(crate) fault_spans: Vec<FaultSpan>,
    pub(crate) planned_faults: Vec<PlannedFault>,
    ids: BTreeMap<String, usize>,
    rule_durations: BTreeMap<usize, Duration>,
    /// The index into `planned_faults` of the fault that each rule belongs to.
    rule_faults: BTreeMap<usize, usize>,
}

/// A single step in a plan.
#[derive(Clone, Debug)]
pub struct PlanStep {
    /// When the step happens, relative to the start of the run.
    pub at: Duration,
    /// The index of the timeline entry that the step came from, or `None` for a node's initial
    /// start.
    pub entry: Option<usize>,
    /// What the step does.
    pub action: FaultAction,
}

/// When a timeline entry is in effect, and which nodes it affects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimelineSpan {
    /// When the first occurrence begins.
    pub start: Duration,
    /// When the last occurrence ends, or `None` if it lasts for the rest of the run.
    pub end: Option<Duration>,
    /// The affected nodes.
    pub nodes: Vec<NodeId>,
}

impl RunPlan {
    /// Builds the plan for a validated scenario.
    pub(crate) fn new(scenario: &Scenario, node_table: &NodeTable, seed: u64) -> Self {
        let mut plan = Self {
            steps: starts(node_table, seed),
            spans: Vec::new(),
            faults: Vec::new(),
            fault_spans: Vec::new(),
            planned_faults: Vec::new(),
            ids: BTreeMap::new(),
            rule_durations: BTreeMap::new(),
            rule_faults: BTreeMap::new(),
        };
        for (number, entry) in scenario.timeline.iter().enumerate() {
            let mut rng = SimRng::new(seed, &format!("entry {number} of the timeline"));
            plan.add(number, entry, node_table, scenario.duration.0, &mut rng);
        }
        plan.steps.sort_by_key(|step| step.at);
        plan.end_faults_at_restarts(node_table);
        plan
    }

    /// Ends each open-ended crash once later steps have started all of its nodes again.
    fn end_faults_at_restarts(&mut self, node_table: &NodeTable) {
        let mut starts = vec![Vec::new(); node_table.len() as usize];
        for step in &self.steps {
            let started = match &step.action {
                FaultAction::Start(nodes) => &nodes[..],
                FaultAction::Readdress(node, _) => slice::from_ref(node),
                _ => &[],
            };
            for node in started {
                starts[node.index()].push(step.at);
            }
        }
        let mut ends = BTreeMap::new();
        for fault in self.planned_faults.iter_mut().filter(|it| it.to.is_none()) {
            fault.end_at_restart(&starts);
            ends.extend(fault.to.map(|to| ((fault.from, fault.text.as_str()), to)));
        }
        for span in self.fault_spans.iter_mut().filter(|span| span.to.is_none()) {
            span.to = ends.get(&(span.from, span.text.as_str())).copied();
        }
    }

    /// Picks a duration long enough to recover from the last fault and check every expectation.
    ///
    /// This is for scenarios that don't set a duration. The scenario must have been validated with
    /// [`Scenario::UNLIMITED`].
    pub(crate) fn default_duration(
        scenario: &Scenario,
        node_table: &NodeTable,
        recovery_time: Duration,
        failed_probe_time: Duration,
    ) -> Duration {
        // Use the same duration for all seeds. Fault timing varies between seeds by far less than
        // the recovery time. Chaos is the exception, but its end time is known anyway.
        let plan = Self::new(scenario, node_table, 1);
        let chaos_ends = scenario
            .timeline
            .iter()
            .filter_map(|entry| match &entry.what {
                FaultSpec::Chaos(chaos) => Some(chaos.until.0),
                _ => None,
            });
        let last_change = chaos_ends.fold(plan.last_change(), Duration::max);
        let detection_time = failed_probe_time
            .saturating_mul(plan.losses_per_survivor(node_table))
            .min(SETTLE_TIME_MAX);
        let expect = &scenario.expect;
        let settle_times = expect.finally.iter().filter_map(|it| it.when.after);
        let deadlines = expect.eventually.iter().filter_map(|it| {
            let of = it
                .when
                .of
                .as_ref()
                .map_or(Duration::ZERO, |of| plan.time_of(of));
            of.checked_add(it.when.within.0)
        });
        let window_ends =
            expect
                .always
                .iter()
                .filter_map(|it| match (&it.when.from, &it.when.until) {
                    (_, Some(until)) => {
                        Some(plan.time_of(until)).filter(|end| *end < Duration::MAX)
                    }
                    (from, None) => plan.time_of(from.as_ref()?).checked_add(recovery_time),
                });
        settle_times
            .map(|after| last_change + after.0)
            .chain(deadlines)
            .chain(window_ends)
            .fold(last_change + detection_time + recovery_time, Duration::max)
    }

    /// Returns how many permanently unreachable members each node on the smallest side must detect.
    fn losses_per_survivor(&self, node_table: &NodeTable) -> u32 {
        let faults = self.planned_faults.iter();
        let endless = faults.filter(|fault| fault.to.is_none());
        let lost = most_members_lost(endless, node_table.len());
        lost / (node_table.len() - lost)
    }

    fn add(
        &mut self,
        number: usize,
        entry: &TimelineEntry,
        node_table: &NodeTable,
        duration: Duration,
        rng: &mut SimRng,
    ) {
        let first = self.first_start(entry);
        let mut span = TimelineSpan {
            start: first,
            end: Some(first),
            nodes: Vec::new(),
        };
        for at in entry.start_times(first, duration) {
            for part in split_entry(entry, at, node_table, rng) {
                self.add_fault(number, part, node_table, rng, &mut span);
            }
        }
        span.nodes.sort_unstable();
        span.nodes.dedup();
        if let Some(id) = &entry.when.id {
            self.ids.insert(id.clone(), number);
        }
        self.spans.push(span);
    }

    /// Returns how long a rule stays active, or `None` if it is never removed.
    pub(crate) fn rule_duration(&self, number: usize) -> Option<Duration> {
        self.rule_durations.get(&number).copied()
    }

    /// Returns the name of the fault that a rule belongs to.
    pub(crate) fn rule_name(&self, number: usize) -> Option<&str> {
        Some(&self.planned_faults[*self.rule_faults.get(&number)?].text)
    }

    /// Adds the steps for a single occurrence of a fault.
    fn add_fault(
        &mut self,
        number: usize,
        mut part: TimelineEntry,
        node_table: &NodeTable,
        rng: &mut SimRng,
        span: &mut TimelineSpan,
    ) {
        let at = part.when.at.unwrap_or_default().0;
        let sets = part.what.resolve_selectors(node_table, rng);
        let actions = expand_fault(&part.what, &sets, node_table, rng, self.steps.len());
        let nodes = match (&part.what, actions.first()) {
            (FaultSpec::Isolate(_), _) => sets.concat(),
            (_, Some((_, FaultAction::AddRule(_, rule))))
                if rule.links.nodes() == NodeSet::default() =>
            {
                node_table.all()
            }
            (_, Some((_, FaultAction::AddRule(_, rule)))) => rule.links.nodes().iter().collect(),
            _ => sets.concat(),
        };
        let lasts = part.when.lasts.map(|lasts| lasts.0);
        let ends_after = if part.what.is_one_shot() {
            actions
                .iter()
                .map(|(after, _)| *after)
                .max()
                .or(Some(Duration::ZERO))
        } else {
            lasts
        };
        let undo = |(_, action): &(Duration, FaultAction)| Some((lasts?, undo_action(action)?));
        let undo_actions: Vec<_> = actions.iter().filter_map(undo).collect();
        for (lasts, action) in &undo_actions {
            if let FaultAction::RemoveRule(rule) = action {
                self.rule_durations.insert(*rule, *lasts);
            }
        }
        let to = ends_after.map(|ends_after| at + ends_after);
        let fault_span = fault_span(&part.what, &nodes, at, to);
        for (_, action) in &actions {
            if let FaultAction::AddRule(rule, _) = action {
                self.rule_faults.insert(*rule, self.planned_faults.len());
            }
        }
        self.planned_faults
            .extend(PlannedFault::new(number, &part.what, &fault_span, &actions));
        if !matches!(actions.first(), None | Some((_, FaultAction::AddRule(..)))) {
            self.fault_spans.push(fault_span);
        }
        span.nodes.extend(nodes);
        span.end = span
            .end
            .zip(ends_after.map(|ends_after| at + ends_after))
            .map(|(end, ends_after)| end.max(ends_after));
        let step = |(after, action)| PlanStep {
            at: at + after,
            entry: Some(number),
            action,
        };
        self.steps
            .extend(actions.into_iter().chain(undo_actions).map(step));
        self.faults.push((number, part));
    }

    fn first_start(&self, entry: &TimelineEntry) -> Duration {
        match (&entry.when.at, &entry.when.after) {
            (Some(at), _) => at.0,
            (None, Some(moment)) => self.time_of(moment),
            (None, None) => entry.when.every.unwrap_or_default().0,
        }
    }

    /// Resolves a time reference. The end of a never-ending entry resolves to [`Duration::MAX`].
    pub(crate) fn time_of(&self, moment: &TimeRef) -> Duration {
        let edge = match &moment.edge {
            None => Some(Duration::ZERO),
            Some((id, is_end)) => {
                let span = &self.spans[self.ids[id]];
                if *is_end { span.end } else { Some(span.start) }
            }
        };
        edge.map_or(Duration::MAX, |edge| edge.saturating_add(moment.offset))
    }

    /// Returns when the last fault ends, ignoring faults that never do.
    pub(crate) fn last_change(&self) -> Duration {
        self.steps.last().map_or(Duration::ZERO, |step| step.at)
    }
}

/// Splits one occurrence of an entry, at time `at`, into individual faults. Chaos and rolling
/// restarts produce several faults per occurrence.
fn split_entry(
    entry: &TimelineEntry,
    at: Duration,
    node_table: &NodeTable,
    rng: &mut SimRng,
) -> Vec<TimelineEntry> {
    match &entry.what {
        FaultSpec::Chaos(chaos) => chaos.entries(at, &node_table.all(), &FaultMix::default(), rng),
        FaultSpec::RollingRestart(RollingRestartSpec { nodes, down, gap }) => {
            let nodes = node_table.select(nodes, rng);
            let restart = |(node, number): (&NodeId, u32)| {
                let nodes = NodeSelector::from_nodes(&[*node]);
                let down = *down;
                let config = None;
                let fault = FaultSpec::Restart(RestartSpec {
                    nodes,
                    down,
                    config,
                });
                TimelineEntry::once(at + (down.0 + gap.0) * number, None, fault)
            };
            nodes.iter().zip(0..).map(restart).collect()
        }
        fault => {
            let lasts = entry.when.lasts.map(|lasts| lasts.0);
            vec![TimelineEntry::once(at, lasts, fault.clone())]
        }
    }
}

/// Describes a fault for the report.
fn fault_span(
    fault: &FaultSpec,
    nodes: &[NodeId],
    from: Duration,
    to: Option<Duration>,
) -> FaultSpan {
    let written = serde_json::to_value(fault).expect("all keys are strings");
    let key = written.as_object().and_then(|fault| fault.keys().next());
    let name = key.map_or("fault", String::as_str);
    let names: Vec<_> = nodes
        .iter()
        .map(|node| format!("n{}", node_number(*node)))
        .collect();
    FaultSpan {
        text: format!("{name} {}", list_names(names.iter().map(String::as_str))),
        from,
        to,
        nodes: nodes.to_vec(),
    }
}

/// Returns the steps for the nodes' initial starts.
fn starts(node_table: &NodeTable, seed: u64) -> Vec<PlanStep> {
    let mut rng = SimRng::new(seed, "starts");
    let mut steps = Vec::new();
    for (nodes, member) in node_table
        .groups()
        .filter(|(_, member)| !member.start.later)
    {
        let actions = start_each(&nodes, &member.start, &mut rng);
        steps.extend(actions.into_iter().map(|(at, action)| PlanStep {
            at,
            entry: None,
            action,
        }));
    }
    steps
}
