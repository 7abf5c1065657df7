//! Tests clusters whose members are running but can't all reach one another. Most cases are inline
//! scenarios, run with several seeds.

use std::path::Path;

use tokio::time::{sleep, timeout};

use crate::scenario::{LoadedScenario, SimRunner, run};
use crate::tests::secs;
use crate::{FaultEffect, for_each_seed};
use phalanx_test_support::{repository, seeds};

/// Runs a scenario once per seed. `steps` is its YAML without the header fields.
#[track_caller]
fn assert_passes(steps: &str, seeds: impl IntoIterator<Item = u64>) {
    let text = format!("version: 1\nname: test\nabout: A test.\ncost: quick\n{steps}");
    let scenario = LoadedScenario::parse(&text, Path::new("test.yaml")).unwrap();
    for seed in seeds {
        let case = scenario.case(seed);
        let outcome = run(&case, &mut SimRunner::new(&case));
        assert_eq!(outcome.failure, None, "seed {seed}");
    }
}

#[test]
fn deaf_member_dies_while_it_changes_metadata() {
    let scenario = "
duration: 35s
nodes: {count: 5}
timeline:
  - {at: 15s, every: 2s, until: 34s, metadata: {nodes: n2, key: load, value: low}}
  - {at: 16s, every: 2s, until: 34s, metadata: {nodes: n2, key: load, value: high}}
  - {id: deaf, at: 20s, oneway: {to: n2}}
expect:
  eventually: [{within: 10s, of: deaf.start, seen: {who: n2, as: dead, by: n1}}]
";
    assert_passes(scenario, seeds(1..=20));
}

#[test]
fn reconnected_member_learns_of_death_during_its_partition() {
    let scenario = "
duration: 40s
nodes: {count: 30}
timeline:
  - {id: cut, at: 10s, isolate: n5, for: 10s}
  - {at: 10s, vanish: n4}
expect:
  eventually: [{within: 15s, of: cut.end, seen: {who: n4, as: gone}}]
";
    assert_passes(scenario, seeds(1..=20));
}

#[test]
fn member_without_datagrams_publishes_metadata() {
    let scenario = "
duration: 40s
nodes: {count: 5}
timeline:
  - {at: 10s, cut: {a: n2, b: all, protocol: udp}}
  - {id: change, at: 30s, metadata: {nodes: n2, key: load, value: high}}
expect:
  eventually: [{within: 3s, of: change.start, metadata: {who: n2, key: load, value: high}}]
";
    assert_passes(scenario, seeds(1..=20));
}

/// The restarted node leaves before its probes have had time to detect the firewall.
#[test]
fn leave_soon_after_restart_is_heard_with_udp_blocked() {
    let scenario = "
duration: 30s
nodes: {count: 8}
timeline:
  - {at: 0s, cut: {a: all, b: all, protocol: udp}}
  - {at: 20s, restart: {nodes: n8, down: 1s}}
  - {id: leave, at: 22s, leave: n8}
expect:
  eventually: [{within: 3s, of: leave.start, seen: {who: n8, as: left}}]
";
    assert_passes(scenario, seeds(1..=10));
}

#[test]
fn voters_that_meet_late_keep_the_quorum() {
    let scenario = "
duration: 45s
nodes:
  contacts: n3
  config: {zeebe.broker.cluster.clusterSize: 3}
  groups: [{name: old, count: 1}, {name: new, count: 1, start: {at: 10s}}, {name: contact, count: 1}]
timeline:
  - {id: firewall, at: 9s, reject: {a: n1, b: n2}, for: 11s}
  - {id: kill, after: firewall.end + 5s, crash: n3}
expect:
  eventually: [{within: 1s, of: kill.start + 6s, quorum: {who: [n1, n2], as: majority}}]
";
    assert_passes(scenario, seeds(1..=20));
}

#[test]
fn voters_that_never_met_find_each_other() {
    let scenario = "
duration: 75s
nodes:
  contacts: n3
  config: {zeebe.broker.cluster.clusterSize: 3}
  groups: [{name: old, count: 1}, {name: new, count: 1, start: {at: 10s}}, {name: contact, count: 1}]
timeline:
  - {id: firewall, at: 9s, reject: {a: n1, b: n2}, for: 50s}
  - {at: 20s, crash: n3}
expect:
  eventually: [{within: 5s, of: firewall.end, quorum: {who: [n1, n2], as: majority}}]
";
    assert_passes(scenario, seeds(1..=20));
}

#[test]
fn broken_link_between_three_sites_kills_nobody() {
    let path = repository().join("simulations/quorum/three-sites-one-link-cut.yaml");
    let scenario = LoadedScenario::load(&path).unwrap();
    // These seeds once put both relays for a final check behind the broken link.
    for seed in seeds([56, 100, 120, 144, 147]) {
        let case = scenario.case(seed);
        let outcome = run(&case, &mut SimRunner::new(&case));
        assert_eq!(outcome.failure, None, "seed {seed}");
    }
}

/// The restarted node can never reach the other site directly, and most candidate relays are in the
/// node's own site.
#[test]
fn restart_behind_broken_link_kills_nobody() {
    let scenario = "
duration: 45s
nodes: {count: 12, contacts: all}
timeline:
  - {at: 10s, cut: {a: n1..n5, b: n6..n10}, for: 30s}
  - {at: 12s, restart: {nodes: n1, down: 0s}}
expect: {always: [{never: {who: n6..n10, as: dead}}]}
";
    assert_passes(scenario, seeds(1..=20));
}

#[test]
#[ignore = "large cluster"]
fn broken_link_between_larger_sites_kills_nobody() {
    let scenario = "
duration: 120s
nodes: {count: 19, contacts: all}
network: {default: {latency: 10ms..15ms}}
timeline: [{at: 20s, cut: {a: n1..n8, b: n9..n16}, for: 90s}]
expect: {always: [{never: {who: all, as: dead}}]}
";
    // These seeds were chosen for the hardest case, where a suspicion or its refutation never
    // crosses the broken link and two random relays are both in the accuser's own site.
    let hardest = [25, 40, 118, 123, 944];
    assert_passes(scenario, seeds(hardest.into_iter().chain(1..=10)));
}

/// The relays that worked around the first broken link end up behind the second.
#[test]
fn moving_broken_link_kills_nobody() {
    let scenario = "
duration: 28s
nodes: {count: 10, contacts: all}
network: {default: {latency: 10ms..15ms}}
timeline:
  - {at: 3s, cut: {a: n1..n2, b: n3..n7}, for: 10s}
  - {at: 13s, cut: {a: n1..n2, b: n4..n10}}
expect: {always: [{never: {who: all, as: dead}}]}
";
    // These seeds fail if the final check picks one of the stale relays over a responsive member.
    // Even with the right choice, about 1 in 100 other seeds fails, since only one member can still
    // reach both sides.
    assert_passes(scenario, seeds([24, 44, 67, 141, 172]));
}

/// A network policy keeps a newcomer from reaching one of the members for 12 s. The dials that fail
/// in the meantime must not delay later attempts.
#[test]
fn requests_succeed_once_link_to_newcomer_opens() {
    for effect in [FaultEffect::Reject, FaultEffect::Cut] {
        for_each_seed(seeds(1..=10), async |network| {
            let start = async |id: u32| {
                let builder = network
                    .node(id)
                    .configure(|config| config.contact_points.truncate(3));
                let node = builder.start().await?;
                node.messenger().handle("ping", async |_| ()).forever();
                Ok::<_, Box<dyn std::error::Error + Send + Sync>>(node)
            };
            let _contacts = [start(1).await?, start(2).await?, start(3).await?];
            let member = start(4).await?;
            member.wait_until(|live| live.len() == 4).await?;
            drop(network.node(5));
            let rules =
                [(4, 5), (5, 4)].map(|(from, to)| network.add_link_rule(from, to, None, effect));
            let newcomer = start(5).await?;
            let pairs = [(&member, "5"), (&newcomer, "4")];
            let opens_at = network.elapsed() + secs(12);
            while network.elapsed() < opens_at {
                for (node, to) in &pairs {
                    let messenger = node.messenger();
                    let reply = messenger
                        .request_with_timeout(secs(1), to, "ping", "")
                        .await;
                    assert!(reply.is_err(), "the request should fail under {effect:?}");
                }
                sleep(secs(1) / 2).await;
            }
            for rule in rules {
                network.remove_rule(rule);
            }
            // These limits come from the `RequestSucceedsSoonAfterFault` guarantee.
            sleep(secs(5)).await;
            for (node, to) in &pairs {
                timeout(secs(2), node.messenger().request(to, "ping", "")).await??;
            }
            Ok(())
        });
    }
}
