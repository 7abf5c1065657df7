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

/// Returns a cluster of four survivors and 60 workers. The only contact point is a worker.
fn fleet(seed: u64) -> (Network, Vec<NodeId>, Vec<NodeId>) {
    let options = NetworkOptions {
        // Match a real node's default.
        connect_timeout: secs(15),
        ..NetworkOptions::default()
    };
    let (network, mut workers) = formed(64, options, seed);
    let survivors = workers.split_off(60);
    (network, survivors, workers)
}

/// Cuts two survivors off for ten minutes, calling `during` a minute into the partition.
fn assert_heals_in_time(
    mut network: Network,
    survivors: &[NodeId],
    workers: &[NodeId],
    during: impl FnOnce(&mut Network),
) {
    let (left, right) = (&survivors[..2], [&survivors[2..], workers].concat());
    let partition = network.add_rule(FaultRule::partition(&[left, &right]));
    network.run_for(secs(60)).unwrap();
    during(&mut network);
    network.run_for(secs(540)).unwrap();
    network.remove_rule(partition);
    assert!(!is_converged(&network, survivors));
    let healed = network.run_until(secs(300), TEN_MS, |it| is_converged(it, survivors));
    let took = healed.unwrap().expect("the partition should heal");
    println!("healed after {took:.1?}");
    assert!(took <= secs(15), "healing took {took:?}");
}

#[ignore = "takes seconds without --release"]
#[test]
fn earlier_deaths_do_not_delay_healing() {
    for kill in [Network::crash, Network::vanish] {
        for seed in seeds(1..=SEEDS) {
            let (mut network, survivors, workers) = fleet(seed);
            // A crash is only recognised as an exit once the members are connected.
            network.run_for(secs(70)).unwrap();
            workers.iter().for_each(|it| kill(&mut network, *it));
            network.run_for(secs(60)).unwrap();
            assert_heals_in_time(network, &survivors, &workers, |_| {});
        }
    }
}

#[ignore = "takes seconds without --release"]
#[test]
fn crashes_during_partition_do_not_delay_healing() {
    for seed in seeds(1..=SEEDS) {
        let (mut network, survivors, workers) = fleet(seed);
        network.run_for(secs(70)).unwrap();
        assert_heals_in_time(network, &survivors, &workers, |network| {
            workers.iter().for_each(|it| network.crash(*it));
        });
    }
}
