use std::assert_matches;
use std::path::Path;

use super::*;
use crate::model::nodes::NodeId;
use crate::scenario::{LoadedScenario, SimRunner, run};
use phalanx_gossip::member::MemberState;

/// Runs five nodes with the given timeline entries. `rest` adds further top-level keys.
fn simulate(timeline: &str, rest: &str) -> (Vec<FaultImpact>, SimRunner) {
    simulate_text(&format!(
        "nodes: {{count: 5}}\ntimeline: [{timeline}]\n{rest}"
    ))
}

fn simulate_text(text: &str) -> (Vec<FaultImpact>, SimRunner) {
    simulate_seed(text, 1)
}

fn simulate_seed(text: &str, seed: u64) -> (Vec<FaultImpact>, SimRunner) {
    let loaded = LoadedScenario::parse(text, Path::new("impact.yaml")).unwrap();
    let case = loaded.case(seed);
    let mut runner = SimRunner::new(&case);
    run(&case, &mut runner);
    let impacts = fault_impacts(&case, runner.network().transcript(), runner.elapsed());
    (impacts, runner)
}

fn impacts<const N: usize>(timeline: &str) -> [FaultImpact; N] {
    simulate(timeline, "").0.try_into().unwrap()
}

#[test]
fn partition_figures_match_transcript() {
    let (impacts, runner) = simulate("{at: 10s, partition: [n1..n3, n4..n5], for: 30s}", "");
    let transcript = runner.network().transcript();
    let times = |state| -> Vec<_> {
        let changes = transcript.changes().filter(|it| it.to.state == state);
        changes
            .map(|it| millis(transcript.elapsed(it.at)))
            .collect()
    };
    let deaths = times(MemberState::Dead);
    assert_eq!(deaths.len(), 12);
    let expected = FaultImpact {
        entry: 0,
        fault: "packets cut between n1, n2, n3 | n4, n5".to_owned(),
        at_ms: 10_000,
        lasted_ms: Some(30_000),
        times: 1,
        suspected_after_ms: Some(times(MemberState::Suspect)[0] - 10_000),
        first_death_after_ms: Some(deaths[0] - 10_000),
        known_to_all_after_ms: Some(deaths[11] - 10_000),
        recovered_after_ms: Some(times(MemberState::Alive).last().unwrap() - 40_000),
        ..FaultImpact::default()
    };
    assert_eq!(impacts, [expected]);
}

#[test]
fn majority_time_is_kept_when_isolated_node_never_catches_up() {
    let (impacts, runner) = simulate("{at: 10s, isolate: n5, for: 18s}", "");
    let transcript = runner.network().transcript();
    let deaths = transcript
        .changes()
        .filter(|it| it.subject == NodeId(4) && it.to.state == MemberState::Dead);
    let last = millis(transcript.elapsed(deaths.last().unwrap().at));
    let took = format_millis(last - 10_000);
    let expected = format!("known to 4 of 5 nodes after {took} but not to n5");
    assert!(impacts[0].effect().contains(&expected), "{impacts:?}");
}

#[test]
fn exit_of_isolated_node_is_not_a_detection() {
    let [cut, _] = impacts("{at: 10s, isolate: n5, for: 30s}, {at: 25s, crash: n5}");
    assert!(cut.known_to_all_after_ms.unwrap() < 15_000, "{cut:?}");
}

#[test]
fn fault_that_is_over_ignores_later_exits() {
    let isolate = "{at: 10s, isolate: n5, for: 18s}";
    let [alone] = impacts(isolate);
    let [followed, _] = impacts(&format!("{isolate}, {{at: 2m, crash: n5}}"));
    assert_eq!(followed, alone);
}

#[test]
fn harmless_loss_is_not_blamed_for_overlapping_crash() {
    let [loss, crash] = impacts("{at: 5s, link: {loss: 1%}, for: 30s}, {at: 10s, crash: n3}");
    assert_eq!(loss.effect(), "raised no suspicion");
    assert!(
        crash.known_to_all_after_ms.is_some(),
        "every node should learn of the crash: {crash:?}"
    );
    assert_eq!((crash.lasted_ms, crash.recovered_after_ms), (None, None));
}

#[test]
fn crash_ends_when_later_entry_starts_node() {
    let [crash] = impacts("{at: 10s, crash: n3}, {at: 15s, start: {nodes: n3}}");
    assert_eq!(crash.cause(), "crash n3 for 5 s");
    assert_matches!(crash.recovered_after_ms, Some(1..2_000));
}

#[test]
fn restart_during_partition_has_no_recovery_time_of_its_own() {
    let [partition, crash] =
        impacts("{at: 5s, partition: [n1..n3, n4..n5], for: 50s}, {at: 30s, crash: n3, for: 5s}");
    assert_matches!(crash.known_to_all_after_ms, Some(..1_000));
    for (impact, other_at) in [(crash, 5_000), (partition, 30_000)] {
        assert_eq!(impact.recovered_after_ms, None, "{impact:?}");
        assert_eq!(credits(&impact).1, [other_at]);
    }
}

#[test]
fn partition_keeps_its_figures_beside_harmless_loss() {
    let [loss, partition] =
        impacts("{at: 5s, link: {loss: 1%}}, {at: 10s, partition: [n1..n3, n4..n5], for: 30s}");
    assert_eq!(loss.effect(), "raised no suspicion");
    assert_eq!(credits(&partition).0.len(), 4, "{partition:?}");
}

/// Returns the times that a fault was credited with, and when its overlapping faults began.
fn credits(impact: &FaultImpact) -> (Vec<u64>, Vec<u64>) {
    let times = [
        impact.suspected_after_ms,
        impact.first_death_after_ms,
        impact.known_to_all_after_ms,
        impact.recovered_after_ms.filter(|took| *took > 0),
    ];
    let overlaps = impact.overlaps.iter().map(|other| other.at_ms);
    (times.into_iter().flatten().collect(), overlaps.collect())
}

#[test]
fn cut_link_is_not_credited_with_what_disconnects_its_nodes() {
    for link in [
        "cut: {a: n1, b: n5}",
        "reject: {a: n1, b: n5}",
        "oneway: {from: n5, to: n1}",
    ] {
        for outage in [
            "partition: [n1..n3, n4..n5]",
            "isolate: n5",
            "pause: n5",
            "crash: n5",
        ] {
            for link_secs in [8, 25, 60] {
                let [link, outage] = impacts(&format!(
                    "{{at: 5s, {link}, for: {link_secs}s}}, {{at: 10s, {outage}, for: 30s}}"
                ));
                assert_eq!(credits(&link).0, [0; 0], "{link:?} beside {outage:?}");
                assert!(outage.first_death_after_ms.is_some(), "{outage:?}");
                assert_matches!(outage.recovered_after_ms, Some(1..), "{outage:?}");
            }
        }
    }
}

#[test]
fn faults_with_the_same_effect_name_each_other() {
    let [isolate, pause] =
        impacts("{at: 10s, isolate: n3, for: 30s}, {at: 10s, pause: n3, for: 30s}");
    assert_eq!(
        isolate.effect(),
        r#"effects overlap with "pause n3" at 10 s"#
    );
    assert_eq!(
        pause.effect(),
        r#"effects overlap with "isolate n3" at 10 s"#
    );
}

#[test]
fn cuts_that_add_up_to_a_partition_share_its_effects() {
    let [first, second] = impacts(
        "{at: 10s, cut: {a: n5, b: n1..n2}, for: 60s}, {at: 30s, cut: {a: n5, b: n3..n4}, for: 40s}",
    );
    assert_eq!(credits(&first), (vec![], vec![30_000]));
    assert_eq!(credits(&second), (vec![], vec![10_000]));
}

#[test]
fn brief_fault_is_not_credited_with_an_earlier_suspicion() {
    let [isolate, pause] =
        impacts("{at: 10s, isolate: n3, for: 30s}, {at: 14s, pause: n3, for: 9s}");
    assert!(isolate.suspected_after_ms.is_some(), "{isolate:?}");
    assert_eq!(credits(&pause), (vec![], vec![10_000]));
}

#[test]
fn recovery_that_another_fault_blocks_is_credited_to_neither() {
    for pause_at in ["39s", "40001ms"] {
        let [isolate, pause] = impacts(&format!(
            "{{at: 10s, isolate: n3, for: 30s}}, {{at: {pause_at}, pause: n3, for: 6s}}"
        ));
        assert!(isolate.first_death_after_ms.is_some(), "{isolate:?}");
        assert_eq!(isolate.recovered_after_ms, None, "{isolate:?}");
        assert!(!isolate.effect().contains("not recovered"), "{isolate:?}");
        assert_eq!(credits(&isolate).1, [pause.at_ms]);
        assert_eq!(credits(&pause), (vec![], vec![10_000]));
    }
}

/// A probe that began during an outage can fail after it, and a node that was cut off spreads its
/// suspicions to members that the outage never separated.
#[test]
fn recovery_time_covers_late_suspicions_or_is_absent() {
    for outage in ["partition: [n1..n7, n8..n12]", "isolate: n12"] {
        for earlier in ["", "{at: 6s, link: {latency: 5ms}, for: 2s},"] {
            let text = format!(
                "nodes: {{count: 12}}\nduration: 20s\nexpect: {{only_invariants: true}}\n\
                 timeline: [{earlier} {{at: 10s, {outage}, for: 2300ms}}]"
            );
            for seed in 1..=12 {
                let (impacts, runner) = simulate_seed(&text, seed);
                let transcript = runner.network().transcript();
                let recoveries = transcript.changes().filter(|it| {
                    it.to.state == MemberState::Alive && it.from != Some(MemberState::Alive)
                });
                let last = millis(transcript.elapsed(recoveries.last().unwrap().at));
                let impact = impacts.last().unwrap();
                if impact.recovered_after_ms.is_some() || impact.overlaps.is_empty() {
                    let took = last.checked_sub(12_300).map_or(0, |took| took.max(1));
                    assert_eq!(impact.recovered_after_ms, Some(took), "seed {seed}: {text}");
                }
            }
        }
    }
}

#[test]
fn slowed_recovery_names_the_fault_that_slowed_it() {
    let [_, crash] = impacts("{at: 5s, link: {latency: 40ms}}, {at: 10s, crash: n3, for: 5s}");
    assert_matches!(crash.recovered_after_ms, Some(100..));
    assert_eq!(credits(&crash).1, [5_000]);
}

#[test]
fn each_restart_is_credited_with_its_own_death() {
    let restarts: [_; 5] = impacts("{at: 10s, rolling_restart: {nodes: all, down: 0s, gap: 3s}}");
    for restart in restarts {
        assert_matches!(restart.first_death_after_ms, Some(..1_000), "{restart:?}");
        assert_eq!(restart.overlaps, []);
    }
}

#[test]
fn refused_restart_never_recovers() {
    let [restart] = impacts(
        "{at: 10s, restart: {nodes: n3, down: 1s, config: {zeebe.broker.cluster.clusterName: x}}}",
    );
    let effect = restart.effect();
    assert!(effect.ends_with("not recovered by the end of the run"));
}

#[test]
fn short_pause_is_suspected_without_deaths() {
    let [pause] = impacts("{at: 10s, pause: n3, for: 4s}");
    let effect = pause.effect();
    assert!(effect.starts_with("first suspected after"), "{effect}");
    assert!(effect.contains("no deaths, recovery took"), "{effect}");
}

#[test]
fn leave_is_known_without_suspicion() {
    let [leave] = impacts("{at: 10s, leave: n3}");
    assert!(leave.effect().starts_with("known to all"), "{leave:?}");
}

#[test]
fn unnoticed_repetitions_are_merged() {
    let [inject, _] = impacts(
        "{at: 10s, every: 1s, times: 9, inject: {to: n1, kind: random}}, {at: 11s, pause: n3, for: 6s}",
    );
    assert_eq!(inject.cause(), "inject n1, 9 times");
    assert_eq!(inject.effect(), "raised no suspicion");
}

#[test]
fn failed_run_omits_what_it_never_reached() {
    let (impacts, _) = simulate(
        "{at: 10s, isolate: n3, for: 30s}, {at: 50s, crash: n2}",
        "expect: {always: [{never: {who: all, as: suspect}}]}",
    );
    let [isolate] = impacts.try_into().unwrap();
    assert_eq!(isolate.cause(), "isolate n3");
    assert!(isolate.effect().ends_with("no deaths"), "{isolate:?}");
}

#[test]
fn durations_are_rounded_for_display() {
    let texts = [0, 304, 1_000, 11_349, 11_950].map(format_millis);
    assert_eq!(texts, ["<1 ms", "304 ms", "1 s", "11.3 s", "12 s"]);
}

/// This would take many minutes if every departure compared all the earlier ones with each other.
#[test]
fn hundreds_of_departures_are_measured_quickly() {
    const JOBS: usize = 500;
    let leaves = (0..JOBS).map(|job| format!("{{at: {}500ms, leave: n{}}}", job + 1, job + 2));
    let text = format!(
        "nodes: {{groups: [{{name: worker, count: 1}}, \
         {{name: jobs, count: {JOBS}, contacts: n1, start: {{at: 1s, every: 1s}}}}]}}\n\
         duration: {}s\ntimeline: [{}]",
        JOBS + 5,
        leaves.collect::<Vec<_>>().join(", ")
    );
    assert_eq!(simulate_text(&text).0.len(), JOBS);
}
