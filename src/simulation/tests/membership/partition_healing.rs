//! Tests that the two sides of a partition reconnect within seconds of it healing, no matter which
//! members died earlier.

use std::time::Duration;

use crate::tests::{TEN_MS, formed, secs};
use crate::{FaultRule, Network, NetworkOptions, NodeId};
use phalanx_test_support::seeds;

const SEEDS: u64 = 10;

/// Returns `true` if all of `nodes` see each other as alive.
fn is_converged(network: &Network, nodes: &[NodeId]) -> bool {
    use phalanx_gossip::member::MemberState::Alive;
    nodes.iter().all(|observer| {
        nodes
            .iter()
            .filter(|node| *node != observer)
            .all(|node| network.state_seen_by(*observer, *node) == Some(Alive))
    })
}

/// Partitions two groups for a minute and returns how long they take to reconnect afterwards.
fn partition_and_heal(network: &mut Network, groups: [&[NodeId]; 2]) -> Duration {
    let partition = network.add_rule(FaultRule::partition(&groups));
    network.run_for(secs(60)).unwrap();
    network.remove_rule(partition);
    let nodes = groups.concat();
    assert!(
        !is_converged(network, &nodes),
        "the partition should have split the views"
    );
    let healed = network.run_until(secs(300), TEN_MS, |network| is_converged(network, &nodes));
    healed.unwrap().expect("the partition should heal")
}

/// Asserts that at most one run in ten takes longer than five seconds.
fn assert_fast(what: &str, healing_time: impl Fn(u64) -> Duration) {
    let mut took: Vec<_> = seeds(1..=SEEDS).map(healing_time).collect();
    took.sort_unstable();
    println!("{what}: {took:.1?}");
    let slow = took.iter().filter(|took| **took > secs(5)).count();
    assert!(
        slow <= took.len() / 10,
        "{what}: too many slow runs: {took:?}"
    );
}

/// Every node uses the first one as its contact point.
#[ignore = "takes seconds without --release"]
#[test]
fn partition_heals_fast_despite_many_dead_members() {
    assert_fast("after a hundred deaths", |seed| {
        let (mut network, nodes) = formed(104, NetworkOptions::default(), seed);
        let (core, workers) = nodes.split_at(4);
        for worker in workers {
            network.vanish(*worker);
        }
        network.run_for(secs(1_000)).unwrap();
        partition_and_heal(&mut network, [&core[..2], &core[2..]])
    });
}

/// The nodes' only contact point is dead, so each has to rely on the other's last known address.
#[test]
fn partition_heals_without_live_contact_point() {
    assert_fast("two members", |seed| {
        let (mut network, nodes) = formed(3, NetworkOptions::default(), seed);
        network.crash(nodes[0]);
        network.run_for(secs(60)).unwrap();
        partition_and_heal(&mut network, [&nodes[1..2], &nodes[2..]])
    });
}
