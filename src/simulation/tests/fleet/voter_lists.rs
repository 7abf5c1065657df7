//! Scenarios in which the members' voter lists are wrong, or are being changed.

use crate::tests::assert_scenario_passes;
use phalanx_test_support::seeds;

#[test]
fn voters_do_not_wait_for_older_member_with_wrong_list() {
    let text = "
duration: 60s
nodes:
  groups:
    - {name: brokers, count: 3, contacts: n1..n6, start: {at: 5s}, config: {zeebe.broker.cluster.voters: [1, 2, 3]}}
    - {name: absent, count: 3, start: {later: true}}
    - {name: gateways, count: 2, role: gateway, contacts: n1..n3, config: {zeebe.gateway.cluster.voters: [4, 5, 6]}}
expect:
  always:
    - {reachability: {who: group:brokers, as: connected}, from: 15s}
    - {reachability: {who: group:gateways, as: unknown}}
";
    assert_scenario_passes(text, seeds(1..=10));
}

#[test]
fn stray_list_stops_nobody() {
    for (role, start) in [("gateway", "0s"), ("gateway", "30s"), ("broker", "30s")] {
        let text = format!(
            "
duration: 120s
nodes:
  contacts: n1..n3
  groups:
    - {{name: stray, count: 1, role: {role}, start: {{at: {start}}}, config: {{zeebe.{role}.cluster.clusterSize: 3}}}}
    - {{name: workers, count: 6, role: gateway, start: {{at: 5s}}}}
timeline:
  - {{at: 50s, restart: {{nodes: n7, down: 1s}}}}
  - {{at: 70s, leave: n1}}
expect:
  always:
    - {{reachability: {{who: n2..n6, as: connected}}, from: 20s}}
    - {{reachability: {{who: n7, as: connected}}, from: 55s}}
"
        );
        assert_scenario_passes(&text, seeds(1..=10));
    }
}

#[test]
fn voters_can_be_added_to_running_fleet() {
    let text = "
duration: 180s
nodes:
  contacts: n4..n6
  groups:
    - {name: voters, count: 3, start: {at: 30s, every: 30s}, config: {zeebe.broker.cluster.clusterSize: 3}}
    - {name: workers, count: 6, role: gateway}
timeline:
  - {id: split, at: 130s, partition: [n1..n2, n3..n9]}
expect:
  always:
    - {reachability: {who: group:workers, as: connected}, from: 20s, until: split.start}
    - {reachability: {who: n3..n9, as: cut_off}, from: split.start + 15s}
";
    assert_scenario_passes(text, seeds(1..=10));
}

/// Afterwards, brokers 1 and 2 are no longer a majority.
#[test]
fn gateways_follow_growing_list() {
    let text = "
duration: 180s
nodes:
  contacts: n1..n3
  groups:
    - {name: brokers, count: 3, config: {zeebe.broker.cluster.clusterSize: 3}}
    - {name: added, count: 1, start: {at: 30s}, config: {zeebe.broker.cluster.clusterSize: 4}}
    - {name: gateways, count: 4, role: gateway}
timeline:
  - {at: 40s, restart: {nodes: n1, down: 8s, config: {zeebe.broker.cluster.clusterSize: 4}}}
  - {at: 60s, restart: {nodes: n2, down: 8s, config: {zeebe.broker.cluster.clusterSize: 4}}}
  - {at: 80s, restart: {nodes: n3, down: 8s, config: {zeebe.broker.cluster.clusterSize: 4}}}
  - {id: loss, at: 130s, vanish: n3..n4}
expect:
  always:
    - {reachability: {who: group:gateways, as: connected}, from: 20s, until: loss.start}
    - {reachability: {who: all, as: cut_off}, from: loss.start + 15s}
";
    assert_scenario_passes(text, seeds(1..=10));
}

/// Broker 1 and the restarted gateway must count broker 1, although it no longer declares the list.
#[test]
fn gateways_stop_following_shrinking_list() {
    let text = "
duration: 200s
nodes:
  groups:
    - {name: brokers, count: 3, contacts: n1..n3, config: {zeebe.broker.cluster.clusterSize: 3}}
    - {name: gateways, count: 4, role: gateway}
timeline:
  - {at: 20s, restart: {nodes: n1, down: 2s, config: {zeebe.broker.cluster.clusterSize: 2}}}
  - {at: 25s, restart: {nodes: n7, down: 1s}}
  - {at: 45s, restart: {nodes: n2, down: 10s, config: {zeebe.broker.cluster.clusterSize: 2}}}
  - {at: 65s, leave: n3}
  - {at: 80s, restart: {nodes: n1, down: 10s, config: {zeebe.broker.cluster.clusterSize: 1}}}
  - {at: 100s, leave: n2}
  - {at: 120s, rolling_restart: {nodes: group:gateways, down: 2s, gap: 10s}}
expect:
  always:
    - {reachability: {who: group:gateways, as: connected}, from: 30s, until: 119s}
    - {reachability: {who: n1, as: connected}, from: 30s, until: 79s}
    - {reachability: {who: all, as: connected}, from: 170s}
";
    assert_scenario_passes(text, seeds(1..=10));
}

#[test]
fn gateways_follow_voters_that_replace_the_old_ones() {
    let text = "
duration: 150s
nodes:
  contacts: n1..n6
  groups:
    - {name: old, count: 3, config: {zeebe.broker.cluster.voters: [1, 2, 3]}}
    - {name: new, count: 3, start: {at: 30s}, config: {zeebe.broker.cluster.voters: [4, 5, 6]}}
    - {name: gateways, count: 4, role: gateway}
timeline:
  - {at: 60s, leave: group:old}
  - {id: loss, at: 100s, crash: n4..n5}
expect:
  always:
    - {reachability: {who: group:gateways, as: connected}, from: 20s, until: loss.start}
    - {reachability: {who: group:gateways, as: cut_off}, from: loss.start + 15s}
";
    assert_scenario_passes(text, seeds(1..=10));
}

#[test]
fn cut_off_worker_withholds_more_than_its_voters() {
    let text = "
duration: 140s
nodes:
  contacts: n1..n5
  groups:
    - {name: voters, count: 3, config: {zeebe.broker.cluster.clusterSize: 3}}
    - {name: workers, count: 17, role: gateway, config: {zeebe.gateway.cluster.clusterSize: 3}}
timeline:
  - {id: away, at: 40s, isolate: n5, for: 40s}
  - {at: 50s, leave: n6..n20}
  - {at: 55s, rolling_restart: {nodes: n1..n4, down: 1s, gap: 3s}}
expect:
  always: [{never: {who: n6..n20, as: live, by: n1..n4}, from: away.end}]
";
    assert_scenario_passes(text, seeds(1..=10));
}
