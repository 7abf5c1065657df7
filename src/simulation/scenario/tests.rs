use std::assert_matches;
use std::path::Path;
use std::time::Duration;

use super::*;
use crate::engine::input::NodeInput;
use crate::engine::world::SimWorld;
use crate::tests::fault_injection::{
    FaultHook, change_metadata_forever, drop_acks, drop_tcp_probes, hide_accusations,
};
use crate::{Invariant, NodeId};
use phalanx_protocol::MembershipOutput;
use phalanx_test_support::seeds;

const FILE: &str = "halves.yaml";

/// A valid scenario for tests to introduce errors into.
const HALVES: &str = "\
version: 1
name: halves
about: Two halves cannot reach each other for a while.
cost: quick
duration: 60s
nodes: {count: 4}
timeline:
  - {id: split, at: 5s, partition: [n1..n2, rest], for: 20s}
expect:
  eventually:
    - {within: 15s, of: split.end, views: truth}
";

fn parse(text: &str) -> Result<LoadedScenario, ScenarioError> {
    LoadedScenario::parse(text, Path::new(FILE))
}

#[test]
fn scenario_run_is_deterministic_per_seed() {
    let loaded = parse(HALVES).unwrap();
    let outcome = |seed| {
        let case = loaded.case(seed);
        run(&case, &mut SimRunner::new(&case))
    };
    let one = outcome(1);
    let again = outcome(1);
    let other = outcome(2);
    assert_eq!(one.failure, None);
    assert_eq!(one.trace_hash, again.trace_hash);
    assert_ne!(one.trace_hash, other.trace_hash);
}

#[test]
fn scenario_needs_only_nodes_and_timeline() {
    let text = "nodes: {count: 3}\ntimeline: [{at: 5s, isolate: n3, for: 20s}]";
    let scenario = parse(text).unwrap().scenario;
    assert_eq!(scenario.name, "halves");
    assert_eq!(scenario.duration.0, Duration::from_secs(85));
    assert_eq!(failure_of(text), None);
}

#[test]
fn default_expectation_accepts_endless_partition() {
    let text = "nodes: {count: 3}\ntimeline: [{at: 5s, partition: [n1..n2, n3]}]";
    assert_eq!(failure_of(text), None);
}

#[test]
fn default_duration_lets_minority_drop_peers() {
    for fault in ["isolate: n3", "partition: [n1..n2, rest]", "vanish: not:n3"] {
        let text = format!("nodes: {{count: 12}}\ntimeline: [{{at: 10s, {fault}}}]");
        assert_eq!(failure_of(&text), None, "{fault}");
    }
}

#[test]
fn default_duration_grows_only_for_minorities() {
    for (fault, secs) in [
        ("crash: n3", 70),
        ("isolate: n3, for: 20s", 90),
        ("isolate: n3", 70 + 49 * 8),
    ] {
        let text = format!("nodes: {{count: 50}}\ntimeline: [{{at: 10s, {fault}}}]");
        let duration = parse(&text).unwrap().scenario.duration;
        assert_eq!(duration.0.as_secs(), secs, "{fault}");
    }
}

#[test]
fn default_expectation_accepts_endless_pause() {
    for rest in [
        "timeline: [{at: 10s, pause: n3}]",
        "timeline: [{at: 10s, pause: n1}]",
        "timeline: [{at: 10s, pause: not:n3}]",
        "timeline: [{at: 10s, pause: n3, for: 1h}]\nduration: 70s",
        "timeline: [{at: 10s, pause: n3}, {at: 12s, partition: [n1..n3, n3..n5]}]",
    ] {
        let text = format!("nodes: {{count: 5}}\n{rest}");
        assert_eq!(failure_of(&text), None, "{rest}");
    }
}

#[test]
fn default_expectation_accepts_pause_that_nobody_has_noticed() {
    for rest in [
        "duration: 11s\ntimeline: [{at: 10s, pause: n3}]",
        "duration: 70s\ntimeline: [{at: 10s, pause: all}]",
        "duration: 60500ms\ntimeline: [{at: 10s, pause: n3, for: 1s, every: 10s}]",
    ] {
        let text = format!("nodes: {{count: 3}}\n{rest}");
        assert_eq!(failure_of(&text), None, "{rest}");
    }
}

#[test]
fn frozen_node_does_not_excuse_other_wrong_views() {
    let text = "{duration: 61s, nodes: {count: 4}, \
                timeline: [{at: 10s, pause: n3}, {at: 60s, vanish: n4}]}";
    let failure = failure_of(text).unwrap();
    assert!(failure.message.contains("expected 2"), "{failure}");
}

#[test]
fn ineffective_entry_stops_run_before_recovery_check() {
    let text = "{nodes: {count: 3}, timeline: [{at: 5s, crash: n3}, {at: 10s, crash: n3}]}";
    let case = parse(text).unwrap().case(1);
    let mut runner = SimRunner::new(&case);
    let failure = run(&case, &mut runner).failure.unwrap();
    assert_eq!(runner.elapsed(), failure.at, "{failure}");
}

#[test]
fn recovery_check_ends_pause_spans_but_not_crash_spans() {
    let text = "{duration: 60s, nodes: {count: 4}, \
                timeline: [{at: 5s, pause: n3}, {at: 5s, crash: n4, for: 58s}]}";
    let spans = parse(text).unwrap().case(1).fault_spans();
    let ends: Vec<_> = spans.iter().map(|span| span.to).collect();
    assert_eq!(ends, [Some(Duration::from_secs(60)), None]);
}

#[test]
fn default_expectation_points_out_endless_fault() {
    let failure = failure_of("nodes: {count: 3}\ntimeline: [{at: 5s, link: {loss: 99%}}]").unwrap();
    assert_eq!(failure.rule.to_string(), "default expectation");
    assert!(
        failure.message.contains("timeline[0] never ends"),
        "{failure}"
    );
}

#[test]
fn default_expectation_points_out_lost_contact_point() {
    let timeline = "timeline: [{at: 5s, crash: n1}, {at: 10s, restart: {nodes: n2}}]";
    let failure = failure_of(&format!("nodes: {{count: 3}}\n{timeline}")).unwrap();
    assert!(failure.message.contains("`nodes.contacts`"), "{failure}");
    let corrected = format!("nodes: {{count: 3, contacts: [n1, n3]}}\n{timeline}");
    if let Some(failure) = failure_of(&corrected) {
        panic!("{failure}");
    }
}

#[test]
fn missing_mapping_error_names_its_own_keys() {
    for (text, name, keys) in [
        ("nodes: 3", "nodes", "count, groups"),
        ("nodes: {start: 5s}", "start", "at, every"),
        ("nodes: {groups: [{start: 5s}]}", "start", "at, every"),
        ("nodes: {groups: [a]}", "entry", "name, count"),
        ("timeline: [{start: n1}]", "start", "nodes, jitter"),
        ("timeline: [{restart: n1}]", "restart", "nodes, down"),
        ("timeline: [{cut: [n1, n2]}]", "cut", "a, b"),
        ("timeline: [{hold: }]", "hold", "from, to"),
        ("timeline: [crash]", "entry", "crash, cut"),
        ("expect:\n  - views: truth", "expect", "always, eventually"),
        ("expect: {always: [{never: dead}]}", "never", "who, as"),
        ("expect: {eventually: [converged]}", "entry", "views"),
    ] {
        let error = parse(text).unwrap_err().to_string();
        let problem = format!("{name} must be a mapping");
        assert!(
            error.contains(&problem) && error.contains(keys),
            "{text}: {error}"
        );
    }
    let error = parse_timeline("  - {restart: n1}").unwrap_err().to_string();
    assert!(error.ends_with("nodes, down, config"), "{error}");
}

#[test]
fn default_duration_covers_faults_and_expectations() {
    for (keys, secs) in [
        ("", 60),
        ("expect: {always: [{until: 2m, unchanged: n1}]}", 120),
        ("expect: {always: [{from: 2m, unchanged: n1}]}", 180),
        ("timeline: [{every: 10s, times: 3, pause: n1, for: 1s}]", 91),
        (
            "expect: {eventually: [{within: 2m, of: 10s, views: truth}]}",
            130,
        ),
        ("expect: {finally: [{after: 2m, views: truth}]}", 120),
    ] {
        let loaded = parse(&format!("nodes: {{count: 2}}\n{keys}")).unwrap();
        assert_eq!(loaded.scenario.duration.0.as_secs(), secs, "{keys}");
    }
    let endless = parse("nodes: {count: 2}\ntimeline: [{every: 10s, pause: n1, for: 1s}]");
    let error = endless.unwrap_err().to_string();
    assert!(error.contains("2: this fault repeats forever"), "{error}");
}

#[test]
fn tls_usage_follows_settings_and_restarts() {
    let config = "config: {zeebe.broker.network.security.enabled: true}";
    let always = format!("nodes: {{count: 1, {config}}}");
    assert_eq!(parse(&always).unwrap().tls, TlsUsage::On);
    let later = HALVES.replace(SPLIT, &format!("at: 5s, restart: {{nodes: n1, {config}}}"));
    assert_eq!(parse(&later).unwrap().tls, TlsUsage::Mixed);
}

#[test]
fn run_waits_for_slow_timers() {
    for (setting, keys) in [
        ("failureTimeout: 60s", "timeline: [{at: 10s, isolate: n3}]"),
        ("probeInterval: 60s", "timeline: [{at: 10s, vanish: n3}]"),
        (
            "failureTimeout: 5m",
            "timeline: [{at: 10s, vanish: n3}]\nduration: 11s\nexpect: {only_invariants: true}",
        ),
    ] {
        let config = format!("{{zeebe.broker.cluster.membership.{setting}}}");
        let text = format!("nodes: {{count: 3, config: {config}}}\n{keys}");
        assert_eq!(failure_of(&text), None, "{setting}");
    }
}

#[test]
fn expectations_are_described_in_words() {
    let always =
        "  always:\n    - {from: split.start + 2s, never: {who: n1, as: gone, by: n2..n3}}\n";
    let scenario = parse(&format!("{HALVES}{always}")).unwrap().scenario;
    let lines = scenario.describe_expectations();
    let lines: Vec<_> = lines
        .iter()
        .map(|it| format!("{} {}", it.id, it.text))
        .collect();
    let expected = [
        "expect.always[0] from 2s after the start of “split” onwards: \
         none of n2 to n3 sees n1 as dead, left or unknown",
        "expect.eventually[0] within 15s of the end of “split”: \
         each node sees exactly the running nodes",
    ];
    assert_eq!(lines, expected);
}

#[test]
fn failed_expectation_has_readable_message() {
    let text = HALVES.replace("views: truth", "seen: {who: n4, as: dead, by: n3}");
    let failure = failure_of(&text).unwrap();
    assert_eq!(
        failure.to_string(),
        "seed 1, after 40s, at n3: expect.eventually[0]: not met within 15s: n3 sees n4 as alive"
    );
}

/// The run fails if the cluster hasn't recovered, even when all expectations are met.
#[test]
fn scenario_checks_liveness_after_last_fault() {
    use FaultHook::{Input, Output};
    let text = HALVES.replace(
        "  eventually:\n",
        "  finally:\n    - {after: 25s, views: truth}\n  eventually:\n",
    );
    let case = parse(&text).unwrap().case(1);
    for (faults, expected) in [
        (
            &[
                Input(drop_inputs_while_unhealthy),
                Output(degrade_health_near_end),
            ][..],
            "local_health_recovers",
        ),
        (&[Output(change_metadata_forever)], "views_stay_stable"),
    ] {
        let mut runner = SimRunner::new(&case).with_fault_hooks(faults);
        let failure = run(&case, &mut runner).failure;
        assert_eq!(failure.unwrap().rule.to_string(), expected);
    }
    assert_eq!(run(&case, &mut SimRunner::new(&case)).failure, None);
}

/// Returns `true` for the first node once less than a second of the scenario remains.
fn is_near_end(world: &SimWorld, node: NodeId) -> bool {
    let end = world.transcript.start() + Duration::from_millis(59_200);
    node == NodeId(0) && world.now() >= end
}

/// Convinces a node that it is running late, leaving it no time to recover.
fn degrade_health_near_end(
    world: &mut SimWorld,
    node: NodeId,
    output: MembershipOutput,
) -> Option<MembershipOutput> {
    let (MembershipOutput::Wait(Some(wakeup)), true) = (&output, is_near_end(world, node)) else {
        return Some(output);
    };
    let core = &mut world.hosts.process_mut(node)?.membership;
    if core.swim().prober().awareness() > 0 {
        return Some(MembershipOutput::Wait(None));
    }
    let late = *wakeup + Duration::from_secs(1);
    let noise = core.handle_datagram(late, b"noise");
    assert!(noise.is_err());
    None
}

fn drop_inputs_while_unhealthy(
    world: &mut SimWorld,
    node: NodeId,
    input: NodeInput,
) -> Option<NodeInput> {
    let awareness = world.membership(node)?.swim().prober().awareness();
    (awareness == 0 || !is_near_end(world, node)).then_some(input)
}

/// Each row gives a snippet of the valid scenario, its invalid replacement and the expected error.
const ERRORS: &[(&str, &str, &str)] = &[
    (
        "version: 1",
        "version: 2",
        "1: unsupported version 2; expected 1",
    ),
    ("version: 1", "version: [", "3: while parsing a flow"),
    (
        "cost: quick",
        "name: halves",
        "4: duplicate key name, first defined on line 2",
    ),
    (
        "name: halves",
        "name: thirds",
        "2: name thirds must match the file name",
    ),
    (
        "duration: 60s",
        "duratoin: 60s",
        "5: unknown name duratoin; did you mean duration?",
    ),
    (
        "duration: 60s",
        "duration: 60",
        "5: 60 has no unit; use 60s or 60ms",
    ),
    ("{count: 4}", "{}", "6: set either count or groups"),
    (
        "{count: 4}",
        "{count: 4, contacts: n5}",
        "6: n5 does not match the available nodes (n1..n4)",
    ),
    (
        "{count: 4}",
        "{count: 4, config: {zeebe.broker.cluster.nodeIdd: 1}}",
        "6:28: unknown key zeebe.broker.cluster.nodeIdd",
    ),
    (
        "{count: 4}",
        "{count: 4, config: {cluster.clusterName: a}}",
        "6: unknown setting cluster.clusterName",
    ),
    (
        "{count: 4}",
        "{count: 4, config: {zeebe.broker.cluster.voters: [1, 2, 9]}}",
        "6: voter 9 matches no node",
    ),
    (
        "{count: 4}",
        "{count: 4, config: {zeebe.broker.cluster.voters: [0, 2, 4]}}",
        "6: voter 0 matches no node",
    ),
    (
        "{count: 4}",
        "{count: 4, config: {zeebe.broker.cluster.voters: [0, 1, 2]}}",
        "6: voter 0 matches no node",
    ),
    (
        "at: 5s, partition:",
        "partition:",
        "8: missing `at`, `after` or `every`",
    ),
    ("at: 5s", "after: other.end", "8: unknown name other"),
    (
        "partition:",
        "partitoin:",
        "8: unknown name partitoin; did you mean partition?",
    ),
    (
        "partition: [n1..n2, rest], for",
        "for",
        "8: missing key; expected one of blackhole,",
    ),
    (
        "partition: [n1..n2, rest]",
        "isolate: n1, crash: n2",
        "8: unexpected key crash; each fault",
    ),
    (
        "partition: [n1..n2, rest]",
        "restart: {nodes: n1}",
        "8: this fault has no duration; remove `for`",
    ),
    (
        "partition: [n1..n2, rest], for: 20s",
        "clock: {nodes: n1}",
        "8: set exactly one of `ahead`, `back` and `drift`",
    ),
    (
        "partition: [n1..n2, rest], for: 20s",
        "every: 1ns, crash: n1",
        "8: the timeline expands to more than 200000 faults",
    ),
    (
        "partition: [n1..n2, rest], for: 20s",
        "chaos: {mean_gap: 0s, until: 40s}",
        "8: the timeline expands to more than 200000 faults",
    ),
    (
        "n1..n2, rest",
        "[1, 2], rest",
        "8: invalid node set 1; expected n3",
    ),
    (
        "views: truth",
        "running: not:all",
        "11: the node set [not:all] is empty",
    ),
    (
        "views: truth",
        "stopped: []",
        "11: the node set [] is empty",
    ),
    (
        "expect:",
        "expect:\n  finally: [{refused: {who: n1, code: Nope}}]",
        "10: unknown name Nope",
    ),
    (
        "n1..n2, rest",
        "n1, n2",
        "8: the partition must list every node, but n3 is missing; add `rest`",
    ),
    (
        "n1..n2, rest",
        "minority, majority",
        "8: the partition must list every node",
    ),
    (
        "{count: 4}",
        "{count: 4, config: {zeebe: {broker: {cluster.initialContactPoints: ['a:1']}}}}",
        "6: zeebe.broker.cluster.initialContactPoints is not simulated; use `nodes.contacts`",
    ),
    (
        "{count: 4}",
        "{groups: [{name: a, count: 3}, \
         {name: b, count: 1, role: gateway, config: {zeebe.broker.cluster.clusterId: b}}]}",
        "6: zeebe.broker.cluster.clusterId has no effect because none of these nodes is a broker",
    ),
    (
        "partition: [n1..n2, rest], for: 20s",
        "restart: {nodes: n1, config: {zeebe.broker.network.security.reloadInterval: 1s}}",
        "8: zeebe.broker.network.security.reloadInterval is not simulated",
    ),
    (
        "partition: [n1..n2, rest]",
        "cut: {a: n1, b: rest}",
        "8: `rest` only works in a partition",
    ),
    ("views: truth", "running: [n1, rest]", "11: `rest` only"),
    ("count: 4", "count: 4, contacts: rest", "6: `rest` only"),
    ("n1..n2, rest", "n1..n9, rest", "8: n1..n9 does not match"),
    (
        "split.end",
        "split.stop",
        "11: invalid time split.stop; expected 10s, ID.end",
    ),
    (
        "split.end",
        "splat.end",
        "11: unknown name splat; did you mean split?",
    ),
    (
        "views: truth",
        "views: true",
        "11: unknown name true; did you mean truth?",
    ),
    (
        "views: truth",
        "refused: {who: n1, code: SecurityMissmatch}",
        "11: unknown name SecurityMissmatch; did you mean",
    ),
];

#[test]
fn scenario_errors_name_line_and_remedy() {
    for &(right, wrong, expected) in ERRORS {
        let text = HALVES.replace(right, wrong);
        assert_ne!(text, HALVES, "{wrong}");
        let error = parse(&text).unwrap_err().to_string();
        let is_expected = error.starts_with(&format!("halves.yaml:{expected}"));
        assert!(is_expected, "unexpected error for {wrong}\n{error}");
    }
    let key = format!("at: 5s, metadata: {{nodes: n1, key: {}}}", "k".repeat(200));
    let long = parse(&HALVES.replace(SPLIT, &key)).unwrap_err().to_string();
    assert!(
        long.contains("8: metadata key must be 1 to 128 bytes, got 200"),
        "{long}"
    );
    let entries = "timeline:\n  - {id: split, at: 1s, crash: n1}\n";
    let twice = parse(&HALVES.replace("timeline:\n", entries)).unwrap_err();
    let expected = "halves.yaml:9: duplicate id split";
    assert_eq!(twice.to_string(), expected);
    let (start, _) = HALVES.split_once("expect:").unwrap();
    let nothing = parse(&format!("{start}expect: {{}}\n"))
        .unwrap_err()
        .to_string();
    assert!(nothing.contains("9: expect is empty; remove it or set only_invariants: true"));
}

#[test]
fn misnamed_fault_duration_suggests_for() {
    for entry in [
        "crash: n1, duration: 5s",
        "lasts: 5s, crash: n1",
        "link: {loss: 5%, duration: 5s}",
        "heal: all",
    ] {
        let error = parse_timeline(&format!("- {{at: 1s, {entry}}}")).unwrap_err();
        assert!(error.to_string().contains("add `for`"), "{error}");
    }
}

const SPLIT: &str = "at: 5s, partition: [n1..n2, rest], for: 20s";
const TRUTH: &str = "within: 15s, of: split.end, views: truth";

/// Runs a scenario with seed 1 and returns its failure, if any.
fn failure_of(text: &str) -> Option<ScenarioFailure> {
    let case = parse(text).unwrap().case(1);
    run(&case, &mut SimRunner::new(&case)).failure
}

/// Runs a 40 s scenario with the given keys, checking only the invariants.
fn violation_of(keys: &str) -> Option<ScenarioFailure> {
    let (head, _) = HALVES.split_once("duration:").unwrap();
    failure_of(&format!(
        "{head}duration: 40s\n{keys}\nexpect: {{only_invariants: true}}"
    ))
}

/// The nodes on either side of the cut can't reach each other, so each has only one member to
/// probe.
#[test]
fn start_behind_cut_violates_no_invariant() {
    let keys = "\
nodes: {contacts: n2, groups: [{name: first, count: 2}, {name: late, count: 1, start: {at: 10s}}]}
timeline: [{at: 9s, cut: {a: n1, b: n3}, for: 20s}]";
    assert_eq!(violation_of(keys), None);
}

/// Every ack arrives after the probe timeout.
#[test]
fn distant_members_violate_no_invariant() {
    let keys = "nodes: {count: 9}\nnetwork: {default: {latency: 100ms}}";
    assert_eq!(violation_of(keys), None);
}

/// A fault that affects no nodes is an authoring mistake, as is an expectation that is never
/// checked.
#[test]
fn scenario_fails_if_fault_or_expectation_has_no_effect() {
    for wrong in [
        "at: 5s, crash: not:all, for: 20s",
        "at: 5s, partition: [all], for: 20s",
        "at: 5s, oneway: {from: n1, to: n1}, for: 20s",
        "at: 5s, start: {nodes: n1..n2}",
        "every: 1s, until: 0s, pause: n1",
        "at: 70s, pause: n1",
        "at: 5s, link: {from: n1}, for: 20s",
    ] {
        let text = HALVES.replace(SPLIT, wrong);
        let failure = failure_of(&text.replace(TRUTH, "within: 15s, running: n3"));
        assert_eq!(failure.unwrap().rule, FailedRule::IdleEntry, "{wrong}");
    }
    for (list, wrong) in [
        ("eventually", "within: 15s, of: 70s, views: truth"),
        ("finally", "after: 50s, views: truth"),
        ("always", "unchanged: n1, from: 70s"),
        ("always", "unchanged: n1, from: 9s, until: 8s"),
    ] {
        let text = HALVES.replace(TRUTH, wrong).replace("eventually", list);
        let failure = failure_of(&text).unwrap();
        assert_eq!(
            failure.rule.to_string(),
            format!("expect.{list}[0]"),
            "{failure}"
        );
    }
}

/// With every node down, a predicate must not pass just because nothing contradicts it.
#[test]
fn scenario_expectation_fails_when_all_nodes_are_down() {
    let text = HALVES.replace(SPLIT, "at: 5s, crash: all");
    for (predicate, expected) in [
        ("views: truth", "all nodes are down"),
        ("seen: {who: n1, as: alive}", "no running node can see n1"),
        ("metadata: {who: n1, key: a}", "no running node can see n1"),
    ] {
        let text = text.replace(TRUTH, &format!("within: 15s, of: split.start, {predicate}"));
        let failure = failure_of(&text).unwrap();
        assert!(
            failure.message.ends_with(expected),
            "expected {expected:?} in: {failure}"
        );
    }
}

#[test]
fn refusal_expectation_ignores_earlier_refusals() {
    let mixed_tls = "{groups: [{name: a, count: 3}, {name: b, count: 1, tls: true}]}";
    let text = HALVES.replace("{count: 4}", mixed_tls);
    for (of, is_met) in [("0s", true), ("40s", false)] {
        let predicate =
            format!("within: 15s, of: {of}, refused: {{who: n4, code: SecurityMismatch}}");
        let failure = failure_of(&text.replace(TRUTH, &predicate));
        assert_eq!(failure.is_none(), is_met, "{of}: {failure:?}");
    }
}

#[test]
fn scenario_nodes_enforce_peer_identity_config() {
    let expected = "within: 5s, refused: {who: n2, code: IdentityMismatch}";
    for (pattern, is_refused) in [("n[0-9]", false), ("someone", true)] {
        let key = "zeebe.broker.network.security.peerIdentity.commonName";
        let nodes = format!("{{count: 4, tls: true, config: {{{key}: '{pattern}'}}}}");
        let text = HALVES.replace("{count: 4}", &nodes);
        let failure = failure_of(&text.replace(TRUTH, expected));
        assert_eq!(failure.is_none(), is_refused, "{pattern}: {failure:?}");
    }
}

/// Four faults, only one of which is needed to make an expectation fail.
const STORM: &str = "\
version: 1
name: storm
about: Much happens, and a crash is expected to go unnoticed.
cost: quick
duration: 90s
nodes: {count: 9}
network: {default: {loss: 1%}}
timeline:
  - {at: 10s, partition: [minority, rest], for: 5s}
  - {at: 12s, every: 4s, times: 3, for: 1s, pause: random:2}
  - {id: crash, at: 24s, crash: n6}
  - {at: 30s, chaos: {mean_gap: 2s, until: 45s}}
expect:
  always:
    - {no_false_positives: all}
    - {never: {who: n6, as: dead}}
  finally:
    - {after: 10s, seen: {who: n1, as: live}}
";

#[test]
fn shrink_minimizes_failing_scenario() {
    let loaded = LoadedScenario::parse(STORM, Path::new("storm.yaml")).unwrap();
    // With this seed, none of the random faults also kills the member.
    let case = loaded.case(1);
    let run_once = |case: &ScenarioCase| run(case, &mut SimRunner::new(case));
    let failure = run_once(&case).failure.unwrap();
    assert_eq!(failure.rule.to_string(), "expect.always[1]");

    let shrunk = shrink(&case, &failure, &mut |case| Some(run_once(case))).unwrap();
    let scenario = &shrunk.loaded.scenario;
    assert_eq!(scenario.timeline.len(), 1, "{}", scenario.to_yaml());
    assert_matches!(scenario.timeline[0].what, FaultSpec::Crash(_));
    assert_eq!(scenario.nodes.count, Some(2));
    assert!(scenario.duration.0 < Duration::from_secs(30));

    let again = LoadedScenario::parse(&scenario.to_yaml(), &shrunk.loaded.file).unwrap();
    let failed = run_once(&again.case(1)).failure.unwrap();
    assert_eq!(
        (failed.rule, failed.message),
        (
            FailedRule::Expectation(ExpectationId::Always(0)),
            shrunk.failure.message
        )
    );
}

#[test]
fn shrink_minimizes_invariant_violation() {
    let text = HALVES.replace("count: 4", "count: 6");
    let case = parse(&text).unwrap().case(1);
    let failing = |case: &ScenarioCase| RunOutcome {
        failure: (case.scenario.timeline.len() == 1).then(|| ScenarioFailure {
            rule: FailedRule::Invariant(Invariant::VersionsNeverDecrease),
            at: Duration::from_secs(7),
            node: None,
            message: "planted".to_owned(),
            seed: case.seed,
            symptom: None,
        }),
        trace_hash: 0,
    };
    let failure = failing(&case).failure.unwrap();
    let shrunk = shrink(&case, &failure, &mut |case| Some(failing(case))).unwrap();
    let scenario = shrunk.loaded.scenario;
    assert_eq!(
        (scenario.nodes.count, scenario.timeline.len()),
        (Some(1), 1)
    );
    assert!(scenario.expect.eventually.is_empty() && scenario.expect.only_invariants);

    // If the user cancels the search, the result is the smallest scenario found so far.
    let mut left = 3;
    let mut cancelling = |case: &ScenarioCase| {
        left -= 1;
        (left >= 0).then(|| failing(case))
    };
    let shrunk = shrink(&case, &failure, &mut cancelling).unwrap();
    assert_eq!((shrunk.runs, left), (3, -1));
}

/// Whatever the seed, chaos faults end on time and stay within the concurrency limit.
#[test]
fn random_faults_respect_end_time_and_concurrency_limit() {
    let text = HALVES.replace(SPLIT, "at: 5s, chaos: {mean_gap: 1s, until: 30s}");
    for seed in seeds(1..50) {
        let case = parse(&text).unwrap().case(seed);
        let span = &case.plan.spans[0];
        assert!(
            span.end.is_some_and(|end| end <= Duration::from_secs(30)),
            "seed {seed}: every fault should end within 30 s"
        );
        let mut active: i32 = 0;
        for step in case.plan.steps.iter().filter(|step| step.entry.is_some()) {
            match step.action {
                FaultAction::AddRule(..) | FaultAction::Pause(_) => active += 1,
                FaultAction::RemoveRule(_) | FaultAction::Resume(_) => active -= 1,
                _ => {}
            }
            assert!(
                active <= 2,
                "seed {seed}: at most two faults should overlap"
            );
        }
    }
}

#[test]
fn no_false_positives_covers_restarted_nodes() {
    let text = "\
nodes: {count: 3}
timeline: [{at: 500ms, crash: n3, for: 1s}]
expect: {always: [{no_false_positives: n3}]}
";
    let case = parse(text).unwrap().case(1);
    assert_eq!(run(&case, &mut SimRunner::new(&case)).failure, None);

    let hooks = [
        FaultHook::Input(drop_acks),
        FaultHook::Output(drop_tcp_probes),
        FaultHook::Output(hide_accusations),
    ];
    let runner = SimRunner::new(&case).with_fault_hooks(&hooks);
    let failure = run(&case, &mut runner.unchecked()).failure.unwrap();
    assert_eq!(failure.rule.to_string(), "expect.always[0]");
}

#[test]
fn simulation_report_shows_time_span_of_each_fault() {
    let entries = "at: 5s, crash: n3, for: 10s}
  - {at: 6s, every: 1s, times: 2, inject: {to: n1, kind: random}}
  - {at: 7s, pause: [n1, n2], for: 4s}
  - {at: 8s, pause: n4";
    let text = HALVES
        .replace(SPLIT, entries)
        .replace("split.end", "split.start");
    let fault_spans = parse(&text).unwrap().case(1).fault_spans();
    let spans: Vec<_> = fault_spans
        .iter()
        .map(|span| {
            (
                span.text.as_str(),
                span.from.as_secs(),
                span.to.map(|to| to.as_secs()),
            )
        })
        .collect();
    let expected = [
        ("crash n3", 5, Some(15)),
        ("inject n1", 6, Some(6)),
        ("inject n1", 7, Some(7)),
        ("pause n1, n2", 7, Some(11)),
        ("pause n4", 8, None),
    ];
    assert_eq!(spans, expected);
}
