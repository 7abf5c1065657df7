//! Tests that an idle cluster keeps a bounded, stable set of connections and still syncs over them.

use std::time::Duration;

use super::tls::{STEP, TestCa, cluster};
use crate::tests::{formed, secs};
use crate::{
    FaultEffect, FaultRule, IpProtocol, LinkSet, Network, NetworkOptions, NodeId, PacketKind,
    plain_options,
};
use phalanx_protocol::byzantine::ByzantineNode;
use phalanx_protocol::{Membership, SwimConfig};

/// The cluster size for the large tests.
const MEMBERS: u32 = 150;
/// A cluster just too large for every node to stay connected to every member.
const ABOVE_MONITORED: u32 = MONITORED as u32 + 6;
/// How many connections a node keeps open to detect crashes.
const MONITORED: usize = 64;
/// The maximum number of connections on an idle node.
const IDLE_MAX: usize = 70;
/// How long it takes for nodes to open their idle connections and for a contact point to close its
/// surplus connections.
const SETTLE_TIME: Duration = secs(60);

fn membership(network: &Network, node: NodeId) -> &Membership {
    network.membership(node).unwrap()
}

/// Counts the open connections that `node` initiated.
fn dialed(network: &Network, node: NodeId) -> usize {
    let links = membership(network, node).connections().members();
    links.filter(|(link, _)| link.is_dialed()).count()
}

/// Leaves the cluster idle for two minutes, and asserts that it keeps syncing without opening or
/// closing any connections.
fn assert_keeps_connections(network: &mut Network, nodes: &[NodeId]) {
    const SYNCS: u32 = 12;
    let counters = |network: &Network, node: NodeId| {
        let segments = network.traffic(node).sent(PacketKind::Control).packets;
        (segments, membership(network, node).stats().syncs.completed)
    };
    let before: Vec<_> = nodes.iter().map(|node| counters(network, *node)).collect();
    let sync_interval = SwimConfig::lan().sync_interval;
    network.run_for(sync_interval * SYNCS).unwrap();
    let links = |node: &NodeId| membership(network, *node).stats().links;
    println!(
        "connections of a node: {} on average, and it has dialed at most {:?}",
        nodes.iter().map(links).sum::<usize>() / nodes.len(),
        nodes.iter().map(|node| dialed(network, *node)).max()
    );
    for (node, (segments_before, syncs_before)) in nodes.iter().zip(before) {
        let (segments, syncs) = counters(network, *node);
        assert_eq!(
            segments, segments_before,
            "{node:?} should need no new handshakes"
        );
        assert!(
            syncs - syncs_before >= u64::from(SYNCS - 1),
            "{node:?} should keep syncing"
        );
        assert!(
            links(node) <= IDLE_MAX,
            "{node:?} has too many connections: {}",
            links(node)
        );
        assert!(
            links(node) >= MONITORED.min(nodes.len() - 1),
            "{node:?} has too few connections"
        );
    }
}

fn settled(count: u32) -> (Network, Vec<NodeId>) {
    let (mut network, nodes) = formed(count, NetworkOptions::default(), 1);
    network.run_for(SETTLE_TIME).unwrap();
    (network, nodes)
}

/// Runs the same check with TLS, sharing `certificates` certificates among `count` members.
fn assert_tls_keeps_connections(count: u32, certificates: u32) {
    let authority = TestCa::new(1);
    let trust = |number| authority.trust(number % certificates, 0);
    let (mut network, nodes) = cluster(count, 1, trust, |_| {});
    network.run_for(SETTLE_TIME).unwrap();
    assert_keeps_connections(&mut network, &nodes);
}

/// Returns each node's number of membership connections.
fn link_counts(network: &Network, nodes: &[NodeId]) -> Vec<usize> {
    let links = |node: &NodeId| membership(network, *node).connections().members().count();
    nodes.iter().map(links).collect()
}

#[test]
fn eighth_member_ends_spare_connections() {
    let mut network = Network::new(NetworkOptions::default(), 1);
    let nodes = network.add_plain_nodes(8);
    let (last, first) = nodes.split_last().unwrap();
    for node in first {
        network.start(*node);
    }
    network.run_for(SETTLE_TIME).unwrap();
    let counts = link_counts(&network, first);
    assert!(
        counts.iter().all(|count| *count >= 2 * 6),
        "expected at least 12 each, got {counts:?}"
    );
    network.start(*last);
    network.run_for(SETTLE_TIME).unwrap();
    assert_eq!(link_counts(&network, &nodes), [7; 8]);
    assert_keeps_connections(&mut network, &nodes);
}

/// Starts nodes that all list each other as contact points, so that many dials cross. Returns each
/// node's connection count once the cluster has settled.
fn link_counts_after_concurrent_start(count: u32, udp: bool) -> Vec<usize> {
    let mut network = Network::new(NetworkOptions::default(), 1);
    let addr = |number| plain_options(number).local.advertised.into();
    let contacts: Vec<_> = (0..count).map(addr).collect();
    let add = |number| {
        let mut options = plain_options(number);
        options.local.udp = udp;
        network.add_node(options, None, contacts.clone())
    };
    let nodes: Vec<_> = (0..count).map(add).collect();
    network.start_all();
    network.run_for(SETTLE_TIME * 2).unwrap();
    let counts = link_counts(&network, &nodes);
    println!("{counts:?}");
    counts
}

#[test]
fn two_members_share_one_connection() {
    assert_eq!(link_counts_after_concurrent_start(10, true), [9; 10]);
}

#[test]
#[ignore = "large cluster"]
fn members_of_large_cluster_keep_few_connections() {
    for udp in [true, false] {
        assert_eq!(link_counts_after_concurrent_start(50, udp), [49; 50]);
    }
    let counts = link_counts_after_concurrent_start(MEMBERS, true);
    assert!(counts.iter().all(|it| (MONITORED..=IDLE_MAX).contains(it)));
}

#[ignore = "takes seconds without --release"]
#[test]
fn idle_cluster_opens_no_connections() {
    let (mut network, nodes) = settled(ABOVE_MONITORED);
    assert_keeps_connections(&mut network, &nodes);
}

#[test]
#[ignore = "large cluster"]
fn large_idle_cluster_opens_no_connections() {
    let (mut network, nodes) = settled(MEMBERS);
    assert_keeps_connections(&mut network, &nodes);
}

#[test]
fn idle_tls_cluster_opens_no_connections() {
    assert_tls_keeps_connections(8, 8);
}

#[test]
#[ignore = "large cluster"]
fn large_idle_tls_cluster_opens_no_connections() {
    assert_tls_keeps_connections(MEMBERS, MEMBERS);
}

#[test]
fn idle_shared_key_cluster_opens_no_connections() {
    assert_tls_keeps_connections(8, 1);
}

#[test]
#[ignore = "large cluster"]
fn large_idle_shared_key_cluster_opens_no_connections() {
    assert_tls_keeps_connections(MEMBERS, 1);
}

#[test]
#[ignore = "slow: simulates 150 members for several minutes"]
fn surplus_connections_close_when_idle() {
    let (mut network, nodes) = settled(MEMBERS);
    let busy = nodes[1];
    for number in 2..MEMBERS {
        let with = plain_options(number).local.id;
        network.command(busy, |core, now| ByzantineNode::new(core, now).sync(&with));
    }
    network.run_for(secs(1)).unwrap();
    assert!(dialed(&network, busy) > IDLE_MAX);
    // A node closes at most two connections per probe.
    network.run_for(secs(60)).unwrap();
    assert_keeps_connections(&mut network, &nodes);
}

/// Each node in turn receives pings and acks, but loses any datagram large enough to carry an
/// update.
#[test]
fn missed_update_arrives_with_next_probe() {
    assert_missed_update_arrives(12);
}

#[test]
#[ignore = "large cluster"]
fn missed_update_in_large_cluster_arrives_with_next_probe() {
    assert_missed_update_arrives(MEMBERS);
}

fn assert_missed_update_arrives(count: u32) {
    let (mut network, nodes) = settled(count);
    let owner = nodes[1];
    let hash = |network: &Network, node| membership(network, node).swim().view().hash();
    let mut times = Vec::new();
    for (number, victim) in (0..).zip(&nodes[2..12]) {
        let rule = network.add_rule(FaultRule {
            links: LinkSet::Into((*victim).into()),
            protocol: Some(IpProtocol::Udp),
            effect: FaultEffect::Mtu(100),
        });
        let value = Some(vec![number]);
        let set = network.command(owner, |core, now| core.set_metadata(now, "key", value));
        set.unwrap().unwrap();
        let has_update = |network: &Network| hash(network, *victim) == hash(network, owner);
        let limit = SwimConfig::lan().probe_interval * 2;
        times.push(network.run_until(limit, STEP, has_update).unwrap());
        network.remove_rule(rule);
        network.run_for(secs(5)).unwrap();
    }
    times.sort();
    println!("repaired after {times:?}");
    assert!(times.iter().all(Option::is_some));
}
