//! Tests that every kind of expectation can pass and can fail.

use super::{FailedRule, LoadedScenario, SimRunner, run};
use Outcome::{Fails, Idle, Passes};

const VOTERS: &str = "count: 3, config: {zeebe.broker.cluster.clusterSize: 3}";
const CRASH: &str = "{at: 10s, crash: n3}";
const ISOLATE: &str = "{at: 10s, isolate: n3}";
/// Gets running members declared dead without cutting any link.
const HEAVY_LOSS: &str = "{at: 15s, link: {loss: 99%}}";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Passes,
    Fails,
    /// The expectation has nothing to check.
    Idle,
}

/// Runs a one-minute scenario whose only expectation is `entry`, in the given list.
#[track_caller]
fn assert_outcome(nodes: &str, timeline: &str, list: &str, entry: &str, expected: Outcome) {
    let text = format!(
        "duration: 60s\nnodes: {{{nodes}}}\nnetwork: {{default: {{latency: 10ms}}}}\n\
         timeline: [{timeline}]\nexpect: {{{list}: [{{{entry}}}]}}"
    );
    let loaded = LoadedScenario::parse(&text, "case.yaml".as_ref()).unwrap();
    let case = loaded.case(1);
    let failure = run(&case, &mut SimRunner::new(&case)).failure;
    let outcome = match failure.as_ref().map(|failure| &failure.rule) {
        None => Passes,
        Some(FailedRule::Expectation(_)) => Fails,
        Some(FailedRule::IdleExpectation(_)) => Idle,
        Some(_) => panic!("only the expectation should fail: {failure:?}\n{text}"),
    };
    assert_eq!(outcome, expected, "{failure:?}\n{text}");
}

#[test]
fn always_fails_on_new_and_existing_states() {
    for (fault, condition) in [
        (CRASH, "never: {who: n3, as: dead}"),
        (CRASH, "never: {who: n3, as: gone, by: n1}"),
        ("{at: 10s, leave: n3}", "never: {who: n3, as: left}"),
        (ISOLATE, "never_quorum: {who: n3, as: minority}"),
        (ISOLATE, "quorum: {who: all, as: majority}"),
        (ISOLATE, "reachability: {who: all, as: connected}"),
        (HEAVY_LOSS, "no_false_positives: all"),
    ] {
        for (window, expected) in [
            ("from: 5s, until: 9s", Passes),
            ("from: 5s", Fails),
            // This window falls between two regular samples, long after the state was entered.
            ("from: 59010ms, until: 59020ms", Fails),
        ] {
            let entry = format!("{window}, {condition}");
            assert_outcome(VOTERS, fault, "always", &entry, expected);
        }
    }
}

#[test]
fn never_fails_without_any_change() {
    for (fault, state, expected) in [
        ("", "alive", Fails),
        ("", "live", Fails),
        ("", "unknown", Passes),
        ("{at: 0s, isolate: n3}", "unknown", Fails),
        ("{at: 0s, isolate: n3}", "gone", Fails),
        ("{at: 30s, restart: {nodes: n2}}", "unknown", Fails),
    ] {
        let entry = format!("from: 20s, never: {{who: n3, as: {state}}}");
        assert_outcome(VOTERS, fault, "always", &entry, expected);
    }
}

#[test]
fn forgotten_member_counts_as_unknown() {
    // The jump makes the tombstone expire.
    let timeline = format!("{CRASH}, {{at: 20s, clock: {{nodes: n1, which: both, ahead: 2h}}}}");
    let entry = "from: 5s, never: {who: n3, as: unknown}";
    assert_outcome(VOTERS, CRASH, "always", entry, Passes);
    assert_outcome(VOTERS, &timeline, "always", entry, Fails);
}

#[test]
fn unchanged_and_traffic_can_fail() {
    for (entry, expected) in [
        ("from: 5s, unchanged: n3", Fails),
        ("from: 20s, unchanged: n3", Passes),
        ("traffic: {messages: 100}", Passes),
        ("traffic: {messages: 1}", Fails),
        ("traffic: {messages: 100, bytes: 10}", Fails),
    ] {
        assert_outcome(VOTERS, CRASH, "always", entry, expected);
    }
}

#[test]
fn every_state_condition_can_fail() {
    let metadata = "{at: 5s, metadata: {nodes: n2, key: a, value: b}}";
    let mismatch = "{at: 5s, restart: {nodes: n3, config: {zeebe.broker.cluster.clusterName: x}}}";
    for (condition, passes_with, fails_with) in [
        ("metadata: {who: n2, key: a, value: b}", metadata, ""),
        ("metadata: {who: n2, key: a}", "", metadata),
        ("quorum: {who: n3, as: majority}", "", ISOLATE),
        ("reachability: {who: n3, as: cut_off}", ISOLATE, ""),
        ("reachability: {who: n3, as: not_connected}", ISOLATE, ""),
        (
            "reachability: {who: n3, as: not_connected}",
            "{at: 10s, pause: n3}",
            CRASH,
        ),
        ("running: all", "", CRASH),
        ("seen: {who: n3, as: dead}", CRASH, ""),
        ("stopped: n3", CRASH, ""),
        ("views: components", ISOLATE, HEAVY_LOSS),
        (
            "views: truth",
            "{at: 10s, pause: n3}",
            "{at: 10s, pause: n3, for: 50s}",
        ),
        ("views: truth", CRASH, ISOLATE),
    ] {
        let entry = format!("within: 10s, of: 50s, {condition}");
        for (fault, expected) in [(passes_with, Passes), (fails_with, Fails)] {
            assert_outcome(VOTERS, fault, "eventually", &entry, expected);
            assert_outcome(VOTERS, fault, "finally", condition, expected);
        }
    }
    let refused = "refused: {who: n3, code: ClusterNameMismatch}";
    assert_outcome(VOTERS, mismatch, "finally", refused, Passes);
    assert_outcome(VOTERS, "", "finally", refused, Fails);
}

#[test]
fn within_rejects_late_result() {
    for (within, expected) in [("9ms", Fails), ("90ms", Passes)] {
        let entry = format!("within: {within}, of: 10s, seen: {{who: n3, as: left}}");
        assert_outcome(
            VOTERS,
            "{at: 10s, leave: n3}",
            "eventually",
            &entry,
            expected,
        );
    }
}

#[test]
fn expectation_without_nodes_is_an_error() {
    for (fault, condition) in [
        ("", "never: {who: n3, as: dead, by: n3}"),
        (CRASH, "never: {who: n1, as: dead, by: n3}"),
        (CRASH, "never_quorum: {who: n3, as: minority}"),
        (CRASH, "quorum: {who: n3, as: majority}"),
        (CRASH, "reachability: {who: n3, as: connected}"),
        (CRASH, "no_false_positives: n3"),
        ("{at: 10s, crash: n1..n2}", "unchanged: n3"),
        ("{at: 10s, crash: all}", "traffic: {messages: 1}"),
        ("{at: 30s, isolate: all}", "no_false_positives: all"),
        ("{at: 30s, pause: n3}", "no_false_positives: n3"),
    ] {
        let entry = format!("from: 20s, {condition}");
        assert_outcome(VOTERS, fault, "always", &entry, Idle);
    }
    let without_voters = "never_quorum: {who: all, as: minority}";
    assert_outcome("count: 3", ISOLATE, "always", without_voters, Idle);
}

#[test]
fn cuts_and_stalls_excuse_deaths() {
    for fault in [CRASH, ISOLATE, "{at: 10s, pause: n3, for: 30s}"] {
        assert_outcome(VOTERS, fault, "always", "no_false_positives: all", Passes);
    }
}

#[test]
fn unrelated_steps_excuse_no_deaths() {
    for step in [
        "at: 14s, certificate: {nodes: all, certificate: {trusts: [new]}}",
        "at: 14s, clock: {nodes: all, ahead: 1s}",
        "at: 14s, metadata: {nodes: all, key: a, value: b}",
        "at: 14s, reset: all",
        "at: 14s, partition: [n1..n2, n3]",
        "at: 1s, pause: all, for: 1s",
    ] {
        let timeline = format!("{{{step}}}, {HEAVY_LOSS}");
        let entry = "from: 12s, no_false_positives: all";
        assert_outcome("count: 3, tls: true", &timeline, "always", entry, Fails);
    }
}

#[test]
fn empty_initial_views_meet_no_deadline() {
    for (nodes, condition) in [
        (VOTERS, "seen: {who: n3, as: gone}"),
        (VOTERS, "metadata: {who: n3, key: a}"),
        ("count: 3, start: {every: 30s}", "views: truth"),
    ] {
        let entry = format!("within: 30s, {condition}");
        assert_outcome(nodes, "", "eventually", &entry, Idle);
    }
}

#[test]
fn deadline_met_before_fault_is_idle() {
    for (entry, expected) in [
        ("within: 60s, views: truth", Idle),
        ("within: 10s, views: truth", Passes),
        ("within: 60s, of: 5s, views: truth", Passes),
        ("within: 60s, seen: {who: n3, as: dead}", Passes),
    ] {
        assert_outcome(VOTERS, ISOLATE, "eventually", entry, expected);
    }
    let lossy = format!("{{at: 0s, link: {{loss: 1%}}}}, {ISOLATE}");
    let entry = "within: 60s, views: truth";
    assert_outcome(VOTERS, &lossy, "eventually", entry, Idle);
}

#[test]
fn no_false_positives_needs_a_live_member() {
    let never_joined = "{at: 0s, link: {loss: 99.99%}}";
    let never_returned = "{at: 10s, isolate: n3, for: 15s}, {at: 24s, link: {loss: 99.9%}}";
    for timeline in [never_joined, never_returned] {
        let entry = "from: 40s, no_false_positives: n3";
        assert_outcome(VOTERS, timeline, "always", entry, Idle);
    }
}

#[test]
fn finally_sees_changes_between_samples() {
    // The new process replaces the old one in a single step, so no sample finds n3 dead.
    let restart = "{at: 10s, restart: {nodes: n3}}";
    for (after, expected) in [("0s", Fails), ("5s", Passes)] {
        let entry = format!("after: {after}, seen: {{who: n3, as: live}}");
        assert_outcome(VOTERS, restart, "finally", &entry, expected);
    }
}

#[test]
fn views_deadline_covers_staggered_starts() {
    let nodes = "count: 3, start: {every: 2s}";
    let entry = "within: 30s, views: truth";
    assert_outcome(nodes, "", "eventually", entry, Passes);
    assert_outcome(nodes, "{at: 0s, isolate: n3}", "eventually", entry, Fails);
}

#[test]
fn quorum_without_voters_suggests_cluster_size() {
    for list in ["always", "finally"] {
        let text = format!(
            "duration: 10s\nnodes: {{count: 3}}\n\
             expect: {{{list}: [{{quorum: {{who: all, as: majority}}}}]}}"
        );
        let loaded = LoadedScenario::parse(&text, "case.yaml".as_ref()).unwrap();
        let case = loaded.case(1);
        let failure = run(&case, &mut SimRunner::new(&case)).failure.unwrap();
        assert!(failure.message.contains("`clusterSize`"), "{failure:?}");
    }
}
