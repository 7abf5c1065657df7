use std::fmt::Debug;
use std::iter::zip;
use std::time::Duration;

use super::*;
use crate::model::nodes::components;
use crate::scenario::{LoadedScenario, SimRunner, run};
use crate::{FaultRule, Network, NetworkOptions};
use MemberState::{Alive, Dead, Left, Suspect};

const SECOND: u64 = 1_000_000;

fn value_at<T: Severity>(series: &TimeSeries<T>, micros: u64) -> T {
    let step = series.steps().iter().rfind(|(at, _)| *at <= micros);
    step.expect("the series should start at time 0").1
}

/// Returns a scenario's transcript and when the run ended.
fn simulate(scenario: &str, seed: u64) -> (Transcript, u64) {
    let loaded = LoadedScenario::parse(scenario, "a.yaml".as_ref()).unwrap();
    let case = loaded.case(seed);
    let mut runner = SimRunner::new(&case);
    run(&case, &mut runner);
    let transcript = runner.network().transcript().clone();
    (transcript, micros(runner.elapsed()))
}

/// Runs 2 to 10 nodes through a staggered start and a minute of random faults.
fn chaotic_run(seed: u64) -> (Transcript, u64) {
    let scenario = format!(
        "duration: 70s\nnodes: {{count: {}, start: {{every: 300ms}}}}\n\
         timeline: [{{at: 5s, chaos: {{mean_gap: 4s, until: 65s}}}}]",
        2 + seed % 9
    );
    simulate(&scenario, seed)
}

/// Restarts a node of a small or large cluster, with a downtime of 0 to 300 ms.
fn brief_restarts() -> impl Iterator<Item = (Transcript, u64)> {
    zip((0..=300).step_by(25), [3, 9].into_iter().cycle()).map(|(down, nodes)| {
        let scenario = format!(
            "duration: 8s\nnodes: {{count: {nodes}}}\n\
             timeline: [{{at: 5s, restart: {{nodes: n2, down: {down}ms}}}}]"
        );
        simulate(&scenario, down)
    })
}

/// The cluster at one moment, worked out from the transcript without any running totals.
struct Snapshot<'t> {
    activities: Vec<ProcessState>,
    states: BTreeMap<(NodeId, NodeId), MemberState>,
    rules: Vec<Option<&'t FaultRule>>,
}

impl<'t> Snapshot<'t> {
    fn at(transcript: &'t Transcript, at: u64) -> Self {
        let mut activities = vec![ProcessState::Down; transcript.names().len()];
        let (mut states, mut rules) = (BTreeMap::new(), Vec::new());
        for entry in entries_until(transcript, at) {
            match entry {
                TranscriptEntry::Change(it) => {
                    states.insert((it.observer, it.subject), it.to.state);
                }
                TranscriptEntry::Node {
                    node,
                    activity: Some(activity),
                    ..
                } => {
                    activities[node.index()] = *activity;
                    states.retain(|(by, _), _| activities[by.index()] != ProcessState::Down);
                }
                TranscriptEntry::Fault { fault, phase, .. } => match phase {
                    FaultPhase::Begins { rule, .. } => rules.push(Some(&**rule)),
                    FaultPhase::Ends => rules[fault.0] = None,
                },
                _ => {}
            }
        }
        Self {
            activities,
            states,
            rules,
        }
    }

    fn nodes(&self) -> impl Iterator<Item = NodeId> {
        (0..).map(NodeId).take(self.activities.len())
    }

    fn running(&self) -> impl Iterator<Item = NodeId> {
        self.nodes()
            .filter(|node| self.activities[node.index()] != ProcessState::Down)
    }

    fn state(&self, observer: NodeId, subject: NodeId) -> Option<MemberState> {
        self.states.get(&(observer, subject)).copied()
    }

    fn counts(&self, subject: NodeId) -> StateCounts {
        [Some(Alive), Some(Suspect), Some(Dead), Some(Left), None].map(|state| {
            let observers = self.running().filter(|node| *node != subject);
            observers
                .map(|node| u32::from(self.state(node, subject) == state))
                .sum()
        })
    }

    fn correct_per_mille(&self) -> Option<usize> {
        let is_cut = |a, b| self.rules.iter().flatten().any(|it| it.blocks_all(a, b));
        let (mut correct, mut records) = (0, 0);
        for side in components(self.running().collect(), is_cut) {
            for observer in &side {
                for subject in self.nodes().filter(|node| node != observer) {
                    let state = self.state(*observer, subject);
                    records += 1;
                    correct += usize::from(match self.activities[subject.index()] {
                        ProcessState::Paused => true,
                        _ if side.contains(&subject) => state == Some(Alive),
                        _ => !matches!(state, Some(Alive | Suspect)),
                    });
                }
            }
        }
        (1_000 * correct).checked_div(records)
    }
}

#[test]
fn charts_match_the_transcript_around_every_entry() {
    for (transcript, end) in (0..18).map(chaotic_run).chain(brief_restarts()) {
        let seed = transcript.seed();
        let views = ChartSeries::new(&transcript, end).views;
        assert_eq!(views.merge_window, 0, "seed {seed}");
        let entries = transcript.entries().iter();
        let times = entries.map(|entry| micros(transcript.elapsed(entry.at())));
        for at in times.flat_map(|at| [at.saturating_sub(1), at]) {
            let truth = Snapshot::at(&transcript, at);
            let place = format!("at {at} µs with seed {seed}");
            for (subject, lane) in zip(truth.nodes(), &views.lanes) {
                assert_eq!(value_at(lane, at), truth.counts(subject), "{place}");
            }
            for (subject, rows) in zip(truth.nodes(), &views.observers) {
                for (observer, row) in zip(truth.nodes(), rows) {
                    assert_eq!(value_at(row, at), truth.state(observer, subject), "{place}");
                }
            }
            let share = value_at(&views.convergence, at);
            assert_eq!(share, truth.correct_per_mille(), "{place}");
        }
    }
}

/// Returns whether `is_wanted` matches a step that begins at `at`, or was in effect until then.
fn is_drawn<T: Severity>(series: &TimeSeries<T>, at: u64, is_wanted: impl Fn(T) -> bool) -> bool {
    let mut steps = series.steps().iter();
    is_wanted(value_at(series, at.saturating_sub(1)))
        || steps.any(|(from, value)| *from == at && is_wanted(*value))
}

#[test]
fn every_death_is_charted_however_brief() {
    let mut count = 0;
    for (transcript, end) in brief_restarts().chain((0..9).map(chaotic_run)) {
        let exact = ChartSeries::exact(&transcript, end).views;
        let mut deaths: Vec<_> = transcript.changes().collect();
        deaths.retain(|change| change.to.state == Dead);
        count += deaths.len();
        for views in [
            &exact,
            &exact.merged(1_000, end),
            &exact.merged(SECOND, end),
        ] {
            for death in &deaths {
                let (at, subject) = (micros(transcript.elapsed(death.at)), death.subject.index());
                let place = format!("{death:?} with seed {}", transcript.seed());
                let is_dead = |[_, _, dead, ..]: StateCounts| dead > 0;
                assert!(is_drawn(&views.lanes[subject], at, is_dead), "{place}");
                if let Some(rows) = views.observers.get(subject) {
                    let row = &rows[death.observer.index()];
                    assert!(is_drawn(row, at, |state| state == Some(Dead)), "{place}");
                }
            }
        }
    }
    assert!(count > 100, "only {count} deaths were checked");
}

/// Checks that `merged` never looks better than `exact`, and only shows values from nearby.
#[track_caller]
fn assert_keeps_worst<T: Debug + Severity, S: Ord>(
    [exact, merged]: [&TimeSeries<T>; 2],
    window: u64,
    severity: impl Fn(T) -> S,
) {
    let changes = exact.steps().iter().chain(merged.steps());
    for at in changes.flat_map(|(at, _)| [*at, at + window]) {
        let (truth, shown) = (value_at(exact, at), value_at(merged, at));
        assert!(severity(shown) >= severity(truth), "{shown:?} at {at} µs");
        let is_near = |step: &(u64, T)| step.1 == shown && step.0.abs_diff(at) <= window;
        assert!(shown == truth || exact.steps().iter().any(is_near));
    }
}

#[test]
fn merged_charts_fit_and_keep_the_worst_state() {
    for seed in 3..9 {
        let (transcript, end) = chaotic_run(seed);
        let exact = || ChartSeries::exact(&transcript, end).views;
        let steps_max = exact().steps_len() * 3 / 4;
        let (merged, exact) = (exact().limited_to(steps_max, end), exact());
        assert!(merged.steps_len() <= steps_max, "seed {seed}");
        let window = merged.merge_window;
        for lanes in zip(&exact.lanes, &merged.lanes) {
            assert_keeps_worst(lanes.into(), window, |[_, _, dead, ..]| dead);
        }
        let [exact_rows, merged_rows] = [&exact, &merged].map(|it| it.observers.iter().flatten());
        for rows in zip(exact_rows, merged_rows) {
            let severity = |state| (state == Some(Dead), state != Some(Alive));
            assert_keeps_worst(rows.into(), window, severity);
        }
        assert_keeps_worst([&exact.convergence, &merged.convergence], window, Reverse);
    }
}

#[test]
fn merging_spares_the_final_changes_of_a_long_run() {
    let mut network = Network::new(NetworkOptions::default(), 1);
    let nodes = network.add_plain_nodes(2);
    // Nothing runs yet, so this costs nothing.
    network.run_for(Duration::from_secs(100_000)).unwrap();
    network.start_all();
    network.run_for(Duration::from_secs(10)).unwrap();
    network.crash(nodes[1]);
    network.run_for(Duration::from_secs(10)).unwrap();
    let end = 100_020 * SECOND;
    let exact = ChartSeries::exact(network.transcript(), end).views;
    let row = &exact.merged(50 * SECOND, end).observers[1][0];
    let seen = [100_009, 100_019].map(|secs| value_at(row, secs * SECOND));
    assert_eq!(seen, [Some(Alive), Some(Dead)]);
}

#[test]
fn brief_death_shows_in_a_long_run() {
    let scenario = "{duration: 1h, nodes: {count: 3}, \
                    timeline: [{at: 100s, restart: {nodes: n2, down: 1s}}]}";
    let (transcript, end) = simulate(scenario, 1);
    let lane = &ChartSeries::new(&transcript, end).views.lanes[1];
    assert_eq!(value_at(lane, 100_900_000), [0, 0, 2, 0, 0]);
}

#[test]
fn lone_node_is_correct_while_it_runs() {
    let (transcript, end) = simulate("{nodes: {count: 1}, timeline: [{at: 5s, crash: n1}]}", 1);
    let curve = ChartSeries::new(&transcript, end).views.convergence;
    assert_eq!(curve.steps(), [(0, Some(1_000)), (5 * SECOND, None)]);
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
    let series = ChartSeries::new(network.transcript(), 95 * SECOND);
    for (secs, activity, seen, correct) in [
        (4, ProcessState::Up, [2, 0, 0, 0, 0], 1_000),
        (5, ProcessState::Up, [2, 0, 0, 0, 0], 333),
        (39, ProcessState::Up, [0, 0, 2, 0, 0], 1_000),
        (40, ProcessState::Up, [0, 0, 2, 0, 0], 333),
        (59, ProcessState::Up, [2, 0, 0, 0, 0], 1_000),
        (60, ProcessState::Down, [2, 0, 0, 0, 0], 500),
        (89, ProcessState::Down, [0, 0, 2, 0, 0], 1_000),
        (94, ProcessState::Up, [2, 0, 0, 0, 0], 1_000),
    ] {
        let at = secs * SECOND;
        let charted = (
            value_at(&series.activities[2], at),
            value_at(&series.views.lanes[2], at),
            value_at(&series.views.convergence, at),
        );
        assert_eq!(charted, (activity, seen, Some(correct)), "after {secs} s");
    }
    let first_seen_by = |node: usize| value_at(&series.views.observers[0][node], 39 * SECOND);
    assert_eq!([1, 2].map(first_seen_by), [Some(Alive), Some(Dead)]);
}
