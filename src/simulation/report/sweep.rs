//! Summarizes detection and recovery times over many runs of a scenario.

use std::iter;

use super::impact::{FaultImpact, describe_unrecovered, format_millis, format_start};
use crate::scenario::{FaultSpec, Scenario};

/// Describes the reaction to each scripted fault, given the impacts from all runs.
///
/// An entry's repetitions are pooled. Chaos is left out, since its faults aren't comparable.
#[must_use]
pub fn summarize_impacts(scenario: &Scenario, impacts: &[FaultImpact]) -> Vec<String> {
    let mut by_entry = vec![Vec::new(); scenario.timeline.len()];
    for impact in impacts {
        by_entry[impact.entry].extend(iter::repeat_n(impact, impact.times));
    }
    let mut lines = Vec::new();
    for (entry, occurrences) in scenario.timeline.iter().zip(by_entry) {
        if matches!(entry.what, FaultSpec::Chaos(_)) {
            continue;
        }
        let mut headings = occurrences
            .iter()
            .map(|it| format!("at {}  {}", format_start(it.at_ms), it.cause()));
        let Some(heading) = headings.next() else {
            continue;
        };
        // If the nodes or times varied, only the entry itself describes every occurrence.
        let is_uniform = headings.all(|other| other == heading);
        lines.push(if is_uniform { heading } else { entry.to_line() });
        lines.extend(
            reactions(&occurrences)
                .iter()
                .map(|line| format!("  {line}")),
        );
    }
    lines
}

/// Returns a line for each kind of reaction, saying how long it took and how often it happened.
fn reactions(occurrences: &[&FaultImpact]) -> Vec<String> {
    let total = occurrences.len();
    let times = |time: fn(&FaultImpact) -> Option<u64>| {
        let mut times: Vec<_> = occurrences.iter().copied().filter_map(time).collect();
        times.sort_unstable();
        times
    };
    let line = |label: &str, times: &[u64]| {
        let count = times.len();
        let maximum = format_millis(*times.last()?);
        let median = format_millis(times[(count - 1) / 2].midpoint(times[count / 2]));
        Some(format!(
            "{label}: median {median}, maximum {maximum} ({count} of {total} times)"
        ))
    };
    let deaths = times(|it| it.first_death_after_ms);
    let early = times(|it| Some(it.known_early.as_ref()?.after_ms));
    let known = times(|it| it.known_to_all_after_ms);
    let recoveries = times(|it| it.recovered_after_ms.filter(|took| *took > 0));
    let unrecovered = occurrences.iter().filter(|it| it.is_unrecovered);
    let overlaps = occurrences
        .iter()
        .filter(|it| !it.overlaps.is_empty())
        .count();

    let mut lines = Vec::new();
    if deaths.len() > known.len() {
        lines.extend(line("first death", &deaths));
    } else if known.is_empty() && overlaps == 0 {
        lines.push("no deaths".to_owned());
    }
    lines.extend(line("known to one side", &early));
    lines.extend(line("known to all", &known));
    lines.extend(line("recovery", &recoveries));
    for stopped_early in [false, true] {
        let count = unrecovered
            .clone()
            .filter(|it| it.stopped_early == stopped_early)
            .count();
        if count > 0 {
            let label = describe_unrecovered(stopped_early);
            lines.push(format!("{label} ({count} of {total} times)"));
        }
    }
    if overlaps > 0 {
        lines.push(format!(
            "effects overlap with other faults ({overlaps} of {total} times)"
        ));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::OverlappingFault;
    use crate::scenario::LoadedScenario;

    fn summarize(entry: &str, impacts: &[FaultImpact]) -> Vec<String> {
        let text = format!("nodes: {{count: 3}}\ntimeline: [{entry}]");
        let loaded = LoadedScenario::parse(&text, "a.yaml".as_ref()).unwrap();
        summarize_impacts(&loaded.scenario, impacts)
    }

    fn pause(death: Option<u64>, known: Option<u64>, recovered: Option<u64>) -> FaultImpact {
        FaultImpact {
            fault: "pause n3".to_owned(),
            at_ms: 5_000,
            lasted_ms: Some(9_000),
            times: 1,
            first_death_after_ms: death,
            known_to_all_after_ms: known,
            recovered_after_ms: recovered,
            is_unrecovered: recovered.is_none(),
            ..FaultImpact::default()
        }
    }

    #[test]
    fn summary_counts_runs_without_a_reaction() {
        let impacts = [
            pause(Some(8_000), Some(9_000), Some(40)),
            pause(Some(4_000), Some(6_000), None),
            pause(Some(5_000), None, Some(20)),
            pause(None, None, Some(0)),
        ];
        let expected = [
            "at 5 s  pause n3 for 9 s",
            "  first death: median 5 s, maximum 8 s (3 of 4 times)",
            "  known to all: median 7.5 s, maximum 9 s (2 of 4 times)",
            "  recovery: median 30 ms, maximum 40 ms (2 of 4 times)",
            "  not recovered by the end of the run (1 of 4 times)",
        ];
        assert_eq!(
            summarize("{at: 5s, pause: n3, for: 9s}", &impacts),
            expected
        );
    }

    #[test]
    fn summary_claims_nothing_about_overlapping_effects() {
        let mut shared = pause(None, None, None);
        shared.is_unrecovered = false;
        shared.overlaps.push(OverlappingFault {
            fault: "isolate n3".to_owned(),
            at_ms: 5_000,
        });
        let impacts = [shared, pause(None, None, Some(0))];
        let lines = summarize("{at: 5s, pause: n3, for: 9s}", &impacts);
        assert_eq!(
            lines[1..],
            ["  effects overlap with other faults (1 of 2 times)"]
        );
    }

    #[test]
    fn summary_leaves_out_chaos() {
        let entry = "{at: 1s, chaos: {mean_gap: 5s, until: 60s}}";
        assert!(summarize(entry, &[pause(None, None, Some(0))]).is_empty());
    }
}
