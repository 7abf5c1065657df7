//! Measures how the cluster reacted to each fault in a scenario.
//!
//! A fault is only credited with the reactions that no other fault could have caused. Where several
//! faults could be responsible, each of them names the others instead of claiming a figure.
//!
//! | module | owns |
//! |---|---|
//! | `figures` | the results, and their wording |
//! | `replay` | the cluster's state during the run, and which faults could have caused each change |
//! | `tracker` | measuring one fault |

mod figures;
mod replay;
mod tracker;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::scenario::ScenarioCase;
use crate::transcript::Transcript;
pub use figures::{EarlyDetection, FaultImpact, OverlappingFault};
pub(super) use figures::{describe_unrecovered, format_millis, format_start, millis};
use replay::{Edge, Replay};

/// Measures each fault's impact, returning the results ordered by start time.
///
/// `elapsed` is how far the run got, which is less than the scenario's duration if the run failed.
#[must_use]
pub fn fault_impacts(
    case: &ScenarioCase,
    transcript: &Transcript,
    elapsed: Duration,
) -> Vec<FaultImpact> {
    // Ignore anything after the scenario's duration. At that point, faults are healed for the
    // liveness checks.
    let end = elapsed.min(case.scenario.duration.0);
    let faults = case.plan.planned_faults.iter();
    let mut faults: Vec<_> = faults.filter(|fault| fault.from <= end).collect();
    if faults.is_empty() {
        return Vec::new();
    }
    faults.sort_by_key(|fault| fault.from);

    let mut edges = Vec::new();
    for (index, fault) in faults.iter().enumerate() {
        edges.push((fault.from, Edge::Start, index));
        edges.extend(fault.to.map(|to| (to, Edge::End, index)));
    }
    edges.retain(|(at, ..)| *at <= end);
    edges.sort_unstable();
    let mut edges = edges.into_iter().peekable();

    let mut replay = Replay::new(&faults, transcript);
    for entry in transcript.entries() {
        let now = transcript.elapsed(entry.at());
        if now > end {
            break;
        }
        while let Some((at, edge, index)) =
            edges.next_if(|(at, edge, _)| (*at, *edge) <= (now, Edge::Start))
        {
            replay.apply_edge(at, edge, index);
        }
        replay.apply_entry(now, entry);
    }
    for (at, edge, index) in edges {
        replay.apply_edge(at, edge, index);
    }
    let impacts = replay
        .into_trackers()
        .into_iter()
        .map(|tracker| FaultImpact {
            stopped_early: end < case.scenario.duration.0,
            ..tracker.finish(end, &faults, transcript)
        });
    merge_unnoticed_repetitions(impacts)
}

/// Keeps a fault that harmlessly repeats hundreds of times from drowning out the others.
fn merge_unnoticed_repetitions(impacts: impl Iterator<Item = FaultImpact>) -> Vec<FaultImpact> {
    let mut merged: Vec<FaultImpact> = Vec::new();
    let mut latest_by_entry = BTreeMap::new();
    for impact in impacts {
        let previous = latest_by_entry
            .get(&impact.entry)
            .and_then(|at: &usize| merged.get_mut(*at));
        match previous {
            Some(previous)
                if previous.ended_unnoticed()
                    && impact.ended_unnoticed()
                    && (&previous.fault, previous.lasted_ms)
                        == (&impact.fault, impact.lasted_ms) =>
            {
                previous.times += 1;
            }
            _ => {
                latest_by_entry.insert(impact.entry, merged.len());
                merged.push(impact);
            }
        }
    }
    merged
}

#[cfg(test)]
mod tests;
