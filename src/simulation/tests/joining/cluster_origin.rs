//! Tests that two clusters with the same name stay separate when one reuses the other's addresses,
//! and merge only if a node has contact points in both.

use crate::tests::*;
use phalanx_test_support::quick_or_full;
use std::net::SocketAddr;

fn addr(number: u32) -> SocketAddr {
    plain_options(number).local.advertised
}

fn add(network: &mut Network, number: u32, contacts: &[u32]) -> NodeId {
    let contacts = contacts.iter().map(|number| addr(*number).into());
    network.add_node(plain_options(number), None, contacts.collect())
}

/// Starts two clusters, one with nodes 0 to 2 and the other with nodes 3 and 4.
fn two_clusters() -> (Network, [NodeId; 5]) {
    let mut network = Network::new(NetworkOptions::default(), 5);
    let contacts = [0, 0, 0, 3, 3];
    let nodes = [0, 1, 2, 3, 4].map(|number: u32| {
        let contact = contacts[number as usize];
        add(&mut network, number, &[contact])
    });
    network.start_all();
    network.run_for(secs(10)).unwrap();
    assert_live(&network, &nodes, &[3, 3, 3, 2, 2]);
    for node in nodes {
        network.take_events(node);
    }
    (network, nodes)
}

/// Asserts how many live members each node sees, counting itself.
fn assert_live(network: &Network, nodes: &[NodeId], expected: &[usize]) {
    let live: Vec<_> = nodes
        .iter()
        .map(|node| network.live_members_seen_by(*node))
        .collect();
    assert_eq!(live, expected, "{}", network.transcript());
}

/// Counts the events called `name` that each node has reported since the clusters formed.
fn count_events(network: &mut Network, nodes: &[NodeId], name: &str) -> Vec<usize> {
    let count = |node: &NodeId| {
        network
            .take_events(*node)
            .into_iter()
            .filter(|(_, event)| event.name() == name)
            .count()
    };
    nodes.iter().map(count).collect()
}

#[test]
fn address_reuse_does_not_merge_clusters() {
    // Reuse the address both before and after the cluster notices the death.
    for pause in [Duration::ZERO, secs(30)] {
        let (mut network, nodes) = two_clusters();
        network.vanish(nodes[2]);
        network.run_for(pause).unwrap();
        network.restart_at(nodes[4], addr(2));
        network.run_for(secs(60)).unwrap();
        assert_live(&network, &nodes, &[2, 2, 0, 2, 2]);
        let counts = count_events(&mut network, &nodes, "AddressTaken");
        assert_eq!(counts, [1, 1, 0, 0, 0], "after {pause:?}");
    }
}

#[test]
fn moved_member_survives_reuse_of_old_address() {
    let (mut network, nodes) = two_clusters();
    network.restart_at(nodes[1], addr(9));
    network.restart_at(nodes[4], addr(1));
    network.run_for(secs(60)).unwrap();
    assert_live(&network, &nodes, &[3, 3, 3, 2, 2]);
}

#[test]
fn lone_node_at_reused_address_stays_separate() {
    let (mut network, nodes) = two_clusters();
    network.vanish(nodes[2]);
    let alone = add(&mut network, 5, &[]);
    network.restart_at(alone, addr(2));
    // The cluster dials this address every few seconds in case the dead member has returned.
    network.run_for(secs(60)).unwrap();
    assert_live(&network, &nodes[..2], &[2, 2]);
    assert_live(&network, &[alone], &[1]);
    assert_eq!(count_events(&mut network, &nodes, "AddressTaken"), [0; 5]);
}

#[test]
fn contact_points_in_both_clusters_merge_them() {
    let (mut network, nodes) = two_clusters();
    // The clusters formed at the same moment, so for a minute they could pass for a single one.
    network.run_for(secs(60)).unwrap();
    let bridge = add(&mut network, 5, &[3, 0]);
    network.take_events(bridge);
    network.start(bridge);
    network.run_for(secs(60)).unwrap();
    assert_live(&network, &nodes, &[6; 5]);
    // Both ends of the connection report the merge.
    let nodes = network.nodes();
    let counts = count_events(&mut network, &nodes, "ClustersMerged");
    assert!(
        counts.iter().sum::<usize>() >= 2,
        "expected at least two reports, got {counts:?}"
    );
}

/// Each node lists the earlier ones as contact points, so several of them found a cluster at once.
/// The last node joins while their origins may still disagree.
#[test]
fn nodes_starting_together_report_no_merge() {
    for count in [3, 5] {
        for seed in 1..=quick_or_full(10, 200) {
            let mut network = Network::new(NetworkOptions::default(), seed);
            for number in 0..=count {
                if number == count {
                    network.run_for(secs(6)).unwrap();
                }
                let node = add(&mut network, number, &Vec::from_iter(0..number));
                network.take_events(node);
                network.start(node);
            }
            network.run_for(secs(30)).unwrap();
            let nodes = network.nodes();
            let merges: usize = count_events(&mut network, &nodes, "ClustersMerged")
                .iter()
                .sum();
            assert_eq!(
                merges, 0,
                "{count} nodes, seed {seed}: no merge should be reported"
            );
        }
    }
}
