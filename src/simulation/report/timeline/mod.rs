//! Turns a transcript into chart series showing each node's state and how other nodes saw it.
//!
//! The series contain every change at its exact time, unless that would make the page too large.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::series::{Severity, TimeSeries};
use super::views::{ClusterViews, StateCounts};
use crate::model::nodes::NodeId;
use crate::transcript::{FaultPhase, ProcessState, Transcript, TranscriptEntry};
use phalanx_gossip::member::MemberState;
use std::time::Duration;

/// The maximum number of steps in the lanes and the curve together, at about 25 bytes each.
const STEPS_MAX: usize = 60_000;
/// Raises that limit for clusters so large that their lanes would show almost nothing.
const STEPS_PER_NODE: usize = 100;
/// The largest cluster for which lanes show a separate row per observer.
const OBSERVER_ROWS_MAX: usize = 7;

#[derive(Debug)]
pub(super) struct ChartSeries {
    /// Each node's process state.
    pub(super) activities: Vec<TimeSeries<ProcessState>>,
    /// For each kind of status that any node reported about itself, every node's values. A value is
    /// empty while the node is down or hasn't reported one.
    pub(super) statuses: BTreeMap<&'static str, Vec<TimeSeries<&'static str>>>,
    pub(super) views: ViewSeries,
}

/// The series that grow with the number of view changes, and may therefore have to be merged.
#[derive(Debug)]
pub(super) struct ViewSeries {
    /// How each node was seen by the other running nodes.
    pub(super) lanes: Vec<TimeSeries<StateCounts>>,
    /// How each node was seen, indexed by subject and then by observer. Empty for large clusters.
    pub(super) observers: Vec<Vec<TimeSeries<Option<MemberState>>>>,
    /// The [share of correct records](ClusterViews::correct_per_mille).
    pub(super) convergence: TimeSeries<Option<usize>>,
    /// How far apart merged changes can be, in microseconds. Zero if the series are exact.
    pub(super) merge_window: u64,
}

impl ChartSeries {
    /// Charts the run up to `end`, merging changes only as far as the size limit requires.
    pub(super) fn new(transcript: &Transcript, end: u64) -> Self {
        let mut series = Self::exact(transcript, end);
        let steps_max = STEPS_MAX.max(STEPS_PER_NODE * transcript.names().len());
        series.views = series.views.limited_to(steps_max, end);
        series
    }

    fn exact(transcript: &Transcript, end: u64) -> Self {
        let nodes = transcript.names().len();
        let mut views = ClusterViews::new(nodes);
        let mut series = Self {
            activities: vec![TimeSeries::starting_with(ProcessState::Down); nodes],
            statuses: BTreeMap::new(),
            views: ViewSeries::new(nodes),
        };
        let time = |entry: &TranscriptEntry| micros(transcript.elapsed(entry.at()));
        let entries = entries_until(transcript, end);
        for simultaneous in entries.chunk_by(|one, next| time(one) == time(next)) {
            let at = time(&simultaneous[0]);
            for entry in simultaneous {
                series.apply(at, entry, &mut views);
            }
            series.views.convergence.set(at, views.correct_per_mille());
        }
        series
    }

    fn apply<'t>(&mut self, at: u64, entry: &'t TranscriptEntry, views: &mut ClusterViews<'t>) {
        match entry {
            TranscriptEntry::Change(change) => {
                let subject = change.subject.index();
                views.set_state(change.observer.index(), subject, Some(change.to.state));
                self.views.update_lane(at, subject, views);
            }
            TranscriptEntry::Node {
                node,
                activity: Some(activity),
                ..
            } => {
                self.activities[node.index()].set(at, *activity);
                views.set_activity(node.index(), *activity);
                for subject in 0..self.activities.len() {
                    self.views.update_lane(at, subject, views);
                }
                if *activity == ProcessState::Down {
                    for nodes in self.statuses.values_mut() {
                        nodes[node.index()].set(at, "");
                    }
                }
            }
            TranscriptEntry::Fault { fault, phase, .. } => match phase {
                FaultPhase::Begins { rule, .. } => views.set_rule(*fault, Some(rule)),
                FaultPhase::Ends => views.set_rule(*fault, None),
            },
            TranscriptEntry::Quorum { node, status, .. } => {
                self.set_status("quorum", *node, at, status.as_str());
            }
            TranscriptEntry::Reachability { node, status, .. } => {
                self.set_status("reachability", *node, at, status.as_str());
            }
            _ => {}
        }
    }

    fn set_status(&mut self, kind: &'static str, node: NodeId, at: u64, value: &'static str) {
        let unreported = || vec![TimeSeries::starting_with(""); self.activities.len()];
        let nodes = self.statuses.entry(kind).or_insert_with(unreported);
        nodes[node.index()].set(at, value);
    }
}

impl ViewSeries {
    fn new(nodes: usize) -> Self {
        let rows = if nodes <= OBSERVER_ROWS_MAX { nodes } else { 0 };
        Self {
            lanes: vec![TimeSeries::starting_with([0; 5]); nodes],
            observers: vec![vec![TimeSeries::starting_with(None); rows]; rows],
            convergence: TimeSeries::starting_with(None),
            merge_window: 0,
        }
    }

    fn update_lane(&mut self, at: u64, subject: usize, views: &ClusterViews<'_>) {
        self.lanes[subject].set(at, views.counts(subject));
        let rows = self.observers.get_mut(subject).into_iter().flatten();
        for (observer, row) in rows.enumerate() {
            row.set(at, views.state(observer, subject));
        }
    }

    /// Doubles the merge window, starting from a millisecond, until the series fit.
    fn limited_to(self, steps_max: usize, end: u64) -> Self {
        if self.steps_len() <= steps_max {
            return self;
        }
        let mut window = 1_000;
        loop {
            let merged = self.merged(window, end);
            if merged.steps_len() <= steps_max || window >= end {
                return merged;
            }
            window *= 2;
        }
    }

    fn merged(&self, merge_window: u64, end: u64) -> Self {
        // The window shrinks over the last twentieth of the run, since a failed run's report opens
        // zoomed in on its final seconds.
        let window = |at: u64| {
            let remaining = 20.0 * (end - at) as f64 / end.max(1) as f64;
            (merge_window as f64 * remaining.min(1.0)) as u64
        };
        let merge_row = |row: &TimeSeries<_>| row.merged(window);
        let merge_rows = |rows: &Vec<_>| rows.iter().map(merge_row).collect();
        let merge_lane = |lane: &TimeSeries<_>| lane.merged(window);
        Self {
            lanes: self.lanes.iter().map(merge_lane).collect(),
            observers: self.observers.iter().map(merge_rows).collect(),
            convergence: self.convergence.merged(window),
            merge_window,
        }
    }

    fn steps_len(&self) -> usize {
        let lanes = self.lanes.iter().map(|lane| lane.steps().len());
        let rows = self.observers.iter().flatten().map(|row| row.steps().len());
        lanes.chain(rows).sum::<usize>() + self.convergence.steps().len()
    }
}

impl Severity for Option<MemberState> {
    fn severity(self) -> impl Ord {
        match self {
            Some(MemberState::Dead) => 4,
            Some(MemberState::Suspect) => 3,
            Some(MemberState::Left) => 2,
            None => 1,
            Some(_) => 0,
        }
    }
}

impl Severity for StateCounts {
    fn severity(self) -> impl Ord {
        let [_, suspect, dead, left, unknown] = self;
        [dead, suspect, left, unknown]
    }
}

impl Severity for ProcessState {
    fn severity(self) -> impl Ord {
        (self == Self::Down, self == Self::Paused)
    }
}

/// The share of correct records.
impl Severity for Option<usize> {
    fn severity(self) -> impl Ord {
        Reverse(self)
    }
}

/// Statuses are only labels to the report, so they all rank the same.
impl Severity for &str {
    fn severity(self) -> impl Ord {}
}

/// Returns the entries up to and including the microsecond `end`.
pub(super) fn entries_until(transcript: &Transcript, end: u64) -> &[TranscriptEntry] {
    let entries = transcript.entries();
    let len = entries.partition_point(|entry| micros(transcript.elapsed(entry.at())) <= end);
    &entries[..len]
}

/// Converts to microseconds, the unit used by the page.
pub(super) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
