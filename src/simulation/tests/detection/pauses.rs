//! Tests that a paused process gets `failureTimeout`, whatever the other settings are.

use phalanx_test_support::{quick_or_full, seeds};

use super::assert_passes;

#[test]
fn pause_just_under_failure_timeout_is_survived() {
    // The failure timeout, probe interval, probe timeout and one-way latency, in milliseconds.
    let settings = [
        (10_000, 1_000, 100, 49),
        (3_000, 200, 60, 29),
        (30_000, 1_000, 900, 440),
        // The probe's handshake times out before the probe does.
        (60_000, 10_000, 100, 1),
        (60_000, 1_000, 100, 1),
    ];
    for (failure_timeout, interval, timeout, latency) in settings {
        for count in quick_or_full(&[3][..], &[2, 3, 10]) {
            let pause = failure_timeout - 1;
            let duration = 25_000 + failure_timeout;
            let scenario = format!(
                "
duration: {duration}ms
nodes:
  count: {count}
  config:
    zeebe.broker.cluster.membership.failureTimeout: {failure_timeout}ms
    zeebe.broker.cluster.membership.probeInterval: {interval}ms
    zeebe.broker.cluster.membership.probeTimeout: {timeout}ms
    zeebe.broker.cluster.membership.suspicionFloor: 0s
network: {{default: {{latency: {latency}ms}}}}
timeline: [{{at: 20s, pause: n2, for: {pause}ms}}]
expect:
  always: [{{never: {{who: all, as: dead}}}}]
  eventually: [{{within: {pause}ms, of: 20s, seen: {{who: n2, as: suspect, by: n1}}}}]
"
            );
            for seed in seeds(1..=10) {
                assert_passes(&scenario, seed);
            }
        }
    }
}

#[test]
fn successor_does_not_pass_for_paused_process() {
    let scenario = "
duration: 40s
nodes:
  config:
    zeebe.broker.cluster.membership.failureTimeout: 60s
    zeebe.broker.cluster.membership.suspicionFloor: 3s
  groups: [{name: first, count: 5}, {name: successor, count: 1, start: {later: true}}]
timeline:
  - {at: 15s, crash: n3}
  - {at: 15s, readdress: {node: n6, to: n3}}
expect:
  eventually: [{within: 10s, of: 15s, seen: {who: n3, as: dead, by: 'not:n6'}}]
";
    for seed in seeds(1..=10) {
        assert_passes(scenario, seed);
    }
}

/// With 30 members, a node's next regular probe of the suspect may be a minute away.
#[test]
fn end_of_pause_is_noticed_throughout_large_cluster() {
    let killed = "[{at: 10s, pause: n3, for: 50s}, {at: 40s, crash: n3}]";
    let replaced = "[{at: 39s, vanish: n3}, {at: 40s, readdress: {node: n31, to: n3}}]";
    for (timeline, limit) in [(killed, 5), (replaced, 15)] {
        let scenario = format!(
            "
duration: 61s
nodes:
  config:
    zeebe.broker.cluster.membership.failureTimeout: 60s
    zeebe.broker.cluster.membership.suspicionFloor: 3s
  groups: [{{name: first, count: 30}}, {{name: successor, count: 1, start: {{later: true}}}}]
timeline: {timeline}
expect:
  eventually: [{{within: {limit}s, of: 40s, seen: {{who: n3, as: dead, by: 'not:n31'}}}}]
"
        );
        for seed in seeds(56..=65) {
            assert_passes(&scenario, seed);
        }
    }
}
