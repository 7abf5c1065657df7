//! Turns a transcript into chart series showing each node's state and how other nodes saw it.
//!
//! Nothing survives a restart, so a node's view starts out empty each time it comes up.

use std::collections::BTreeMap;
use std::iter::zip;

use super::micros;
use crate::model::fault_rule::{FaultRule, RuleId};
use crate::model::nodes::{NodeId, components};
use crate::transcript::{FaultPhase, ProcessState, Transcript, TranscriptEntry};
use phalanx_gossip::member::MemberState;

/// The maximum number of evenly spaced samples in the convergence curve.
const SAMPLES_MAX: u64 = 2_000;
/// The maximum number of samples across all nodes. Without this, report size would grow
/// quadratically with the node count.
const STEPS_MAX: u64 = 200_000;
/// The largest cluster for which lanes show a separate row per observer.
const OBSERVER_ROWS_MAX: usize = 7;

/// A step function, given as values and their start times in microseconds since the run began.
type TimeSeries<T> = Vec<(u64, T)>;

#[derive(Debug)]
pub(super) struct ChartSeries {
    /// Each node's process state.
    pub(super) activities: Vec<TimeSeries<ProcessState>>,
    /// For each kind of status that any node reported about itself, every node's values. A value is
    /// empty while the node is down or hasn't reported one.
    pub(super) statuses: BTreeMap<&'static str, Vec<TimeSeries<&'static str>>>,
    /// For each node, how many running nodes saw it as alive, suspect, dead and left.
    pub(super) lanes: Vec<TimeSeries<[usize; 4]>>,
    /// How each node was seen, indexed by subject and then by observer. Empty for large clusters.
    pub(super) observers: Vec<Vec<TimeSeries<&'static str>>>,
    /// The fraction of records that are correct, across all running observers and all other nodes.
    /// A record is correct if it shows a reachable node as alive, or a stopped or unreachable node
    /// as not live. Any record of a paused node is correct, since a pause may or may not be long
    /// enough to count as a failure.
    pub(super) convergence: TimeSeries<f64>,
}

impl ChartSeries {
    pub(super) fn new(transcript: &Transcript, end: u64) -> Self {
        let nodes = transcript.names().len();
        let samples = (STEPS_MAX / (nodes as u64).max(1)).clamp(50, SAMPLES_MAX);
        // A sample merges the changes within an interval. The intervals shrink towards the end,
        // since a failed run's report opens zoomed in on its last seconds.
        let interval = |from: u64| (end / samples).min(end.saturating_sub(from) / (samples / 20));
        let mut views = ViewCounts::new(nodes);
        let mut series = Self {
            activities: vec![vec![(0, ProcessState::Down)]; nodes],
            statuses: BTreeMap::new(),
            lanes: vec![Vec::new(); nodes],
            observers: if nodes <= OBSERVER_ROWS_MAX {
                vec![vec![Vec::new(); nodes]; nodes]
            } else {
                Vec::new()
            },
            convergence: Vec::new(),
        };
        // The time of the first change that hasn't been sampled yet.
        let mut changed_at = Some(0);
        for entry in transcript.entries() {
            let at = micros(transcript.elapsed(entry.at()));
            if let Some(changed_at) =
                changed_at.take_if(|changed_at| at > *changed_at + interval(*changed_at))
            {
                series.sample(changed_at, &views);
            }
            match entry {
                TranscriptEntry::Change(change) => {
                    let observer = change.observer.index();
                    let subject = change.subject.index();
                    views.set(observer, subject, Some(change.to.state));
                }
                TranscriptEntry::Node {
                    node,
                    activity: Some(activity),
                    ..
                } => {
                    push_if_changed(&mut series.activities[node.index()], at, *activity);
                    views.set_activity(node.index(), *activity);
                    if *activity == ProcessState::Down {
                        for nodes in series.statuses.values_mut() {
                            push_if_changed(&mut nodes[node.index()], at, "");
                        }
                    }
                }
                TranscriptEntry::Fault { fault, phase, .. } => {
                    match phase {
                        FaultPhase::Begins { rule, .. } => views.rules.insert(*fault, rule),
                        FaultPhase::Ends => views.rules.remove(fault),
                    };
                }
                TranscriptEntry::Quorum { node, status, .. } => {
                    series.set_status("quorum", *node, at, status.as_str());
                    continue;
                }
                TranscriptEntry::Reachability { node, status, .. } => {
                    series.set_status("reachability", *node, at, status.as_str());
                    continue;
                }
                _ => continue,
            }
            changed_at.get_or_insert(at);
        }
        if let Some(changed_at) = changed_at {
            series.sample(changed_at, &views);
        }
        series
    }

    fn set_status(&mut self, kind: &'static str, node: NodeId, at: u64, value: &'static str) {
        let unreported = || vec![vec![(0, "")]; self.activities.len()];
        let nodes = self.statuses.entry(kind).or_insert_with(unreported);
        push_if_changed(&mut nodes[node.index()], at, value);
    }

    fn sample(&mut self, at: u64, views: &ViewCounts<'_>) {
        for (lane, seen) in zip(&mut self.lanes, &views.seen) {
            push_if_changed(lane, at, *seen);
        }
        for (subject, rows) in self.observers.iter_mut().enumerate() {
            for (row, view) in zip(rows, &views.states) {
                let state = view[subject].map_or("unknown", MemberState::as_str);
                push_if_changed(row, at, state);
            }
        }
        push_if_changed(&mut self.convergence, at, views.correct_share());
    }
}

fn push_if_changed<T: PartialEq>(timeline: &mut TimeSeries<T>, at: u64, value: T) {
    if timeline.last().is_none_or(|(_, last)| *last != value) {
        timeline.push((at, value));
    }
}

/// Tracks how each running node sees every other node.
#[derive(Debug)]
struct ViewCounts<'t> {
    /// Indexed by observer, then by subject.
    states: Vec<Vec<Option<MemberState>>>,
    activities: Vec<ProcessState>,
    /// The network faults in effect.
    rules: BTreeMap<RuleId, &'t FaultRule>,
    /// For each subject, how many nodes see it in each state.
    seen: Vec<[usize; 4]>,
}

impl ViewCounts<'_> {
    fn new(nodes: usize) -> Self {
        Self {
            states: vec![vec![None; nodes]; nodes],
            activities: vec![ProcessState::Down; nodes],
            rules: BTreeMap::new(),
            seen: vec![[0; 4]; nodes],
        }
    }

    fn set(&mut self, observer: usize, subject: usize, state: Option<MemberState>) {
        if self.activities[observer] == ProcessState::Down {
            return;
        }
        let before = std::mem::replace(&mut self.states[observer][subject], state);
        if let Some(before) = before {
            self.seen[subject][before as usize] -= 1;
        }
        if let Some(state) = state {
            self.seen[subject][state as usize] += 1;
        }
    }

    /// Updates a node's process state, clearing its view when it goes down.
    fn set_activity(&mut self, node: usize, activity: ProcessState) {
        if activity == ProcessState::Down {
            for subject in 0..self.activities.len() {
                self.set(node, subject, None);
            }
        }
        self.activities[node] = activity;
    }

    fn correct_share(&self) -> f64 {
        let nodes = || (0..).map(NodeId).take(self.activities.len());
        let running = nodes().filter(|node| self.activities[node.index()] != ProcessState::Down);
        let is_cut = |from, to| self.rules.values().any(|rule| rule.blocks_all(from, to));
        let (mut correct, mut pairs) = (0, 0);
        for component in components(running.collect(), is_cut) {
            for subject in nodes() {
                let is_reachable = component.binary_search(&subject).is_ok();
                for observer in component.iter().filter(|node| **node != subject) {
                    let state = self.states[observer.index()][subject.index()];
                    let is_correct = match self.activities[subject.index()] {
                        ProcessState::Paused => true,
                        _ if is_reachable => state == Some(MemberState::Alive),
                        _ => !state.is_some_and(MemberState::is_live),
                    };
                    correct += usize::from(is_correct);
                    pairs += 1_usize;
                }
            }
        }
        correct as f64 / pairs.max(1) as f64
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{Network, NetworkOptions};

    fn value_at<T: Copy>(timeline: &TimeSeries<T>, secs: u64) -> T {
        let step = timeline
            .iter()
            .rev()
            .find(|(at, _)| *at <= secs * 1_000_000);
        step.expect("the series should start at time 0").1
    }

    #[test]
    fn final_changes_of_a_long_run_keep_their_times() {
        let mut network = Network::new(NetworkOptions::default(), 1);
        let nodes = network.add_plain_nodes(2);
        // Nothing runs yet, so this costs nothing.
        network.run_for(Duration::from_secs(100_000)).unwrap();
        network.start_all();
        network.run_for(Duration::from_secs(10)).unwrap();
        network.crash(nodes[1]);
        network.run_for(Duration::from_secs(10)).unwrap();
        let series = ChartSeries::new(network.transcript(), 100_020_000_000);
        let seen = [100_009, 100_019].map(|secs| value_at(&series.observers[1][0], secs));
        assert_eq!(seen, ["alive", "dead"]);
    }

    /// The last of three nodes is isolated from 5 s to 40 s, killed at 60 s and restarted at 90 s.
    #[test]
    fn report_charts_reflect_partition_crash_and_restart() {
        let mut network = Network::new(NetworkOptions::default(), 1);
        let nodes = network.add_plain_nodes(3);
        network.start_all();
        network.run_for(Duration::from_secs(5)).unwrap();
        let cut = network.add_rule(FaultRule::partition(&[&nodes[..2], &nodes[2..]]));
        network.run_for(Duration::from_secs(35)).unwrap();
        network.remove_rule(cut);
        network.run_for(Duration::from_secs(20)).unwrap();
        network.crash(nodes[2]);
        network.run_for(Duration::from_secs(30)).unwrap();
        network.start(nodes[2]);
        network.run_for(Duration::from_secs(5)).unwrap();
        let series = ChartSeries::new(network.transcript(), 95_000_000);
        for (secs, activity, seen, correct) in [
            (4, ProcessState::Up, [2, 0, 0, 0], 1.0),
            (5, ProcessState::Up, [2, 0, 0, 0], 1.0 / 3.0),
            (39, ProcessState::Up, [0, 0, 2, 0], 1.0),
            (59, ProcessState::Up, [2, 0, 0, 0], 1.0),
            (60, ProcessState::Down, [0, 2, 0, 0], 0.5),
            (89, ProcessState::Down, [0, 0, 2, 0], 1.0),
            (94, ProcessState::Up, [2, 0, 0, 0], 1.0),
        ] {
            assert_eq!(
                value_at(&series.activities[2], secs),
                activity,
                "after {secs} s"
            );
            assert_eq!(value_at(&series.lanes[2], secs), seen, "after {secs} s");
            let share: f64 = value_at(&series.convergence, secs);
            assert!(
                (share - correct).abs() < 1e-9,
                "convergence after {secs} s should be {correct}, got {share}"
            );
        }
        let first_as_seen_by = |observer: usize| value_at(&series.observers[0][observer], 39);
        assert_eq!([1, 2].map(first_as_seen_by), ["alive", "dead"]);
    }
}
