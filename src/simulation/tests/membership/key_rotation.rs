//! Gossip keys in a running cluster. Nodes create them on command and by schedule, several at once,
//! during a partition, and while a node is paused.

use super::tls::{STEP, TestCa, cluster, formed, had_no_suspicions};
use crate::tests::secs;
use crate::{Network, NodeId};
use phalanx_protocol::membership::*;

fn keys(network: &Network, node: NodeId) -> GossipKeyStatus {
    network.membership(node).unwrap().keys().status().unwrap()
}

fn all_use(network: &Network, nodes: &[NodeId], epoch: u64) -> bool {
    nodes
        .iter()
        .all(|node| keys(network, *node).active_epoch == epoch)
}

fn rotate(network: &mut Network, node: NodeId) {
    network
        .command(node, Membership::rotate_keys)
        .unwrap()
        .unwrap();
}

fn refused_datagrams(network: &Network, nodes: &[NodeId]) -> u64 {
    let stats = nodes
        .iter()
        .map(|node| network.membership(*node).unwrap().stats().datagrams);
    stats.map(|stats| stats.unknown_key + stats.bad_tag).sum()
}

#[test]
fn key_rotation_causes_no_drops_or_suspicions() {
    let (mut network, nodes) = formed(20, 5);
    network.run_for(secs(10)).unwrap();
    let before = network.transcript().entries().len();
    for epoch in 2..=4 {
        rotate(&mut network, nodes[usize::try_from(epoch).unwrap()]);
        let use_it = |network: &Network| all_use(network, &nodes, epoch);
        let used = network.run_until(secs(31), STEP, use_it).unwrap();
        println!("figure epoch {epoch} in use by all of 20 after: {used:?}");
        assert!(used.is_some());
        network.run_for(secs(40)).unwrap();
        assert!(
            nodes
                .iter()
                .all(|node| keys(&network, *node).key_count == 1)
        );
    }
    assert_eq!(refused_datagrams(&network, &nodes), 0);
    assert!(
        had_no_suspicions(&network, before),
        "{}",
        network.transcript()
    );
}

/// Member 0 does not follow the schedule, which does not stop the others. The member with the
/// lowest id among them creates each key. When it is gone, the next member does.
#[test]
fn scheduled_key_rotation_fails_over_to_next_member() {
    let authority = TestCa::new(1);
    let trust = |number| authority.trust(number, 0);
    let (mut network, nodes) = cluster(5, 6, trust, |options| {
        let is_lowest = options.local.id.as_str() == "0";
        options.key_rotation = (!is_lowest).then_some(secs(120));
    });
    network.run_for(secs(190)).unwrap();
    assert!(all_use(&network, &nodes, 2));
    network.crash(nodes[1]);
    network.run_for(secs(150)).unwrap();
    let left = [nodes[0], nodes[2], nodes[3], nodes[4]];
    assert!(all_use(&network, &left, 3));
    assert!(
        left.iter()
            .all(|node| keys(&network, *node).newest_epoch == 3)
    );
}

#[test]
fn paused_node_catches_up_after_key_rotation() {
    let (mut network, nodes) = formed(5, 9);
    network.pause(nodes[4]);
    network.run_for(secs(5)).unwrap();
    rotate(&mut network, nodes[0]);
    network.run_for(secs(120)).unwrap();
    assert!(all_use(&network, &nodes[..4], 2));
    network.resume(nodes[4]);
    let back = network
        .run_until(secs(15), STEP, Network::views_are_complete)
        .unwrap();
    assert!(back.is_some());
    network.run_for(secs(10)).unwrap();
    assert!(all_use(&network, &nodes, 2));
}

#[test]
fn lone_node_drops_old_key_after_rotation() {
    let (mut network, alone) = formed(1, 1);
    network.run_for(secs(1)).unwrap();
    rotate(&mut network, alone[0]);
    network.run_for(secs(70)).unwrap();
    assert_eq!(keys(&network, alone[0]).key_count, 1);
}
