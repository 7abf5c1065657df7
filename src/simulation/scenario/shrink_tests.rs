//! Tests that a shrunk scenario fails for the same reason as the original.

use std::time::Duration;

use serde_json::{Value as Json, json};

use super::{FaultSpec, LoadedScenario, RunOutcome, SCHEMA, ScenarioCase, SimRunner, run, shrink};
use crate::model::rng::SimRng;
use phalanx_test_support::seeds;

const SET_ROLE: &str = "{at: 3s, metadata: {nodes: X, key: role, value: api}}";

/// Each row gives the faults behind a failure, the list and expectation that fail, and part of the
/// message. `X` stands for a random voter other than the contact point.
const FAILURES: &[(&[&str], &str, &str, &str)] = &[
    (
        &["{at: 5s, crash: X}"],
        "always",
        "never: {who: all, as: gone}, from: 2s",
        "as dead",
    ),
    (
        &["{at: 5s, leave: X}"],
        "always",
        "unchanged: X, from: 2s",
        // The first change is the drain.
        "as alive",
    ),
    (
        &["{at: 5s, link: {loss: 99%}}"],
        "always",
        "no_false_positives: all",
        "as dead",
    ),
    (
        &["{at: 5s, isolate: X}"],
        "always",
        "quorum: {who: X, as: majority}, from: 3s",
        "is minority",
    ),
    (
        &["{at: 5s, isolate: X}"],
        "always",
        "never_quorum: {who: X, as: minority}, from: 3s",
        "is minority",
    ),
    (
        &["{at: 5s, isolate: X}"],
        "always",
        "reachability: {who: X, as: connected}, from: 3s",
        "is cut off",
    ),
    (
        &["{at: 5s, isolate: X}"],
        "eventually",
        "within: 1ms, of: 5s, reachability: {who: X, as: cut_off}",
        "is connected",
    ),
    // n1 would win an even split, so it must stay outnumbered.
    (
        &["{at: 5s, isolate: n1}"],
        "eventually",
        "within: 1ms, of: 5s, reachability: {who: n1, as: cut_off}",
        "is connected",
    ),
    (
        &[],
        "always",
        "traffic: {messages: 1000, bytes: 1}",
        "exceeded the limit",
    ),
    (
        &["{at: 5s, vanish: X}"],
        "eventually",
        "within: 500ms, of: 5s, seen: {who: X, as: dead}",
        "as alive",
    ),
    (
        &["{at: 5s, link: {loss: 1%}}"],
        "eventually",
        "within: 1s, of: 5s, seen: {who: X, as: dead}",
        "as alive",
    ),
    (
        &["{at: 5s, isolate: X}"],
        "eventually",
        "within: 1ms, of: 5s, quorum: {who: X, as: minority}",
        "is majority",
    ),
    (
        &["{at: 5s, reset: X}"],
        "eventually",
        "within: 1s, of: 5s, refused: {who: X, code: SecurityMismatch}",
        "no SecurityMismatch",
    ),
    (
        &["{at: 5s, isolate: X}"],
        "eventually",
        "within: 1s, of: 5s, stopped: X",
        "is running",
    ),
    (
        &["{at: 5s, restart: {nodes: X, config: {zeebe.broker.cluster.clusterName: other}}}"],
        "finally",
        "running: X",
        "is down",
    ),
    (
        &[SET_ROLE],
        "finally",
        "metadata: {who: X, key: role}",
        "role as api",
    ),
    (
        &[
            SET_ROLE,
            "{at: 5s, isolate: X}",
            "{at: 6s, metadata: {nodes: X, key: role, value: web}}",
        ],
        "finally",
        "after: 1s, metadata: {who: X, key: role, value: web}",
        "role as api",
    ),
    (
        &["{at: 5s, crash: all}"],
        "finally",
        "seen: {who: X, as: alive}",
        "no running node",
    ),
    (
        &["{at: 5s, isolate: X}"],
        "finally",
        "views: truth",
        "live members",
    ),
];

/// Faults that have no bearing on any of the failures.
const NOISE: [&str; 3] = [
    "link: {duplicate: 10%}, for: 1s",
    "metadata: {nodes: n1, key: noise, value: a}",
    "inject: {to: random:2, kind: random}",
];

fn run_once(case: &ScenarioCase) -> RunOutcome {
    run(case, &mut SimRunner::new(case))
}

fn fault_name(fault: &FaultSpec) -> String {
    let written = json!(fault);
    written.as_object().unwrap().keys().next().unwrap().clone()
}

#[test]
fn shrunk_scenario_keeps_cause_and_message() {
    for seed in seeds(1..=20) {
        let mut rng = SimRng::new(seed, "shrinking");
        for (causes, list, expectation, message) in FAILURES {
            let count = 3 + rng.below(3);
            let noise = NOISE.map(|fault| format!("{{at: {}ms, {fault}}}", rng.between(1, 4_000)));
            let timeline = [causes.join(", "), noise.join(", ")].join(", ");
            let text = format!(
                "duration: 30s\n\
                 nodes: {{count: {count}, config: {{zeebe.broker.cluster.clusterSize: 3}}}}\n\
                 timeline: [{}]\nexpect: {{{list}: [{{{expectation}}}]}}",
                timeline.trim_start_matches(", ")
            )
            .replace('X', ["n2", "n3"][rng.below(2)]);
            let loaded = LoadedScenario::parse(&text, "a.yaml".as_ref()).unwrap();
            let case = loaded.case(seed);
            let failure = run_once(&case).failure.expect(&text);
            assert!(failure.message.contains(message), "{failure}\n{text}");

            let shrunk = shrink(&case, &failure, &mut |case| Some(run_once(case))).expect(&text);
            let written = shrunk.loaded.scenario.to_yaml();
            let reread = LoadedScenario::parse(&written, &shrunk.loaded.file).unwrap();
            let again = run_once(&reread.case(seed)).failure.expect(&written);
            assert!(
                again.message.contains(message),
                "{again}\n{text}\n{written}"
            );

            let kept = &reread.scenario.timeline;
            let kept: Vec<_> = kept.iter().map(|entry| fault_name(&entry.what)).collect();
            let needed = loaded.scenario.timeline[..causes.len()].iter();
            let needed: Vec<_> = needed.map(|entry| fault_name(&entry.what)).collect();
            assert!(kept.starts_with(&needed), "{text}\n{written}");

            if expectation.contains("as: cut_off") {
                assert_passes_with_more_time(&reread, seed);
            }
        }
    }
}

/// Checks that a scenario only fails because its 1 ms limit is too short.
fn assert_passes_with_more_time(loaded: &LoadedScenario, seed: u64) {
    let mut scenario = loaded.scenario.clone();
    scenario.duration.0 = Duration::from_secs(60);
    let text = scenario.to_yaml().replace("within: 1ms", "within: 50s");
    let relaxed = LoadedScenario::parse(&text, &loaded.file).unwrap();
    let failure = run_once(&relaxed.case(seed)).failure;
    assert!(failure.is_none(), "{failure:?}\n{text}");
}

#[test]
fn shrunk_scenario_names_its_own_expectation() {
    let text = "nodes: {count: 2}\nduration: 5s\n\
                expect: {eventually: [{within: 1s, of: 1s, running: n1}, {within: 1s, of: 1s, stopped: n1}]}";
    let case = LoadedScenario::parse(text, "a.yaml".as_ref())
        .unwrap()
        .case(1);
    let failure = run_once(&case).failure.unwrap();
    assert_eq!(failure.rule.to_string(), "expect.eventually[1]");
    let shrunk = shrink(&case, &failure, &mut |case| Some(run_once(case))).unwrap();
    assert_eq!(
        shrunk.loaded.scenario.about,
        "Minimal version of a that still fails (expect.eventually[0])."
    );
}

#[test]
fn every_condition_has_a_shrinking_row() {
    let schema: Json = serde_json::from_str(SCHEMA).unwrap();
    for (definition, is_always) in [("TimeWindow", true), ("TimeLimit", false)] {
        for variant in schema["$defs"][definition]["oneOf"].as_array().unwrap() {
            let key = format!(" {}:", variant["required"][0].as_str().unwrap());
            let has_row = FAILURES.iter().any(|(_, list, expectation, _)| {
                (*list == "always") == is_always && format!(" {expectation}").contains(&key)
            });
            assert!(has_row, "add a row for{key} to FAILURES");
        }
    }
}

#[test]
fn failure_survives_unusual_but_valid_spellings() {
    for keys in [
        // Both selectors stand for the same nodes.
        "timeline: [{at: 5s, metadata: {nodes: all, key: a, value: b}}]\n\
         expect: {finally: [{metadata: {who: random:2, by: random:2, key: a}}, {running: random:2}]}",
        // The window never closes.
        "timeline: [{id: a, at: 5s, every: 1s, times: 2, crash: n2}]\n\
         expect: {always: [{until: a.end, never: {who: n2, as: dead}}]}",
        // All of the fault's keys have their defaults.
        "timeline: [{at: 5s, oneway: {}}]\nexpect: {always: [{never: {who: all, as: suspect}}]}",
    ] {
        let text = format!("nodes: {{count: 4}}\nduration: 20s\n{keys}");
        let case = LoadedScenario::parse(&text, "a.yaml".as_ref())
            .unwrap()
            .case(1);
        let failure = run_once(&case).failure.unwrap();
        let shrunk = shrink(&case, &failure, &mut |case| Some(run_once(case))).expect(keys);
        assert_eq!(shrunk.loaded.scenario.nodes.count, Some(2), "{keys}");
    }
}

#[test]
fn written_scenario_keeps_any_text() {
    let pieces = [
        "a", " ", "\n", "\r", "\t", "\0", "\u{1b}", "\u{85}", "\u{a0}", "\u{2028}", "\u{202e}",
        "\u{feff}", "é", "'", "\"", "\\", "#", ": ", "- ", "---", "|", "[", "*", "~", "null", "no",
        "1", ".", "0",
    ];
    let text = "nodes: {count: 1}\ntimeline: [{at: 1s, metadata: {nodes: n1, key: a}}]";
    let file = "a.yaml".as_ref();
    let mut scenario = LoadedScenario::parse(text, file).unwrap().scenario;
    let mut rng = SimRng::new(1, "text");
    for _ in 0..500 {
        let len = rng.below(5);
        let value: String = (0..len).map(|_| pieces[rng.below(pieces.len())]).collect();
        let FaultSpec::Metadata(update) = &mut scenario.timeline[0].what else {
            unreachable!("the only entry sets metadata");
        };
        update.value = Some(value.clone());
        let written = scenario.to_yaml();
        let reread = LoadedScenario::parse(&written, file).expect(&written);
        assert_eq!(
            json!(reread.scenario),
            json!(scenario),
            "{value:?}\n{written}"
        );
        let is_safe = |line: &str| !line.contains(char::is_control);
        assert!(written.split(['\n', '\t']).all(is_safe), "{written:?}");
    }
}
