//! Tests what a leave or a metadata change costs a settled cluster that is only partly connected.

use std::time::Duration;

use crate::tests::{TEN_MS, formed, secs, valid_for, with_tls};
use crate::{
    FaultEffect, FaultRule, IpProtocol, LossModel, Network, NetworkOptions, NodeId, NodeTraffic,
    PacketKind,
};
use phalanx_gossip::member::{MemberId, MemberState};
use phalanx_protocol::byzantine::ByzantineNode;
use phalanx_test_support::{quick_or_full, seeds};

/// Returns a TLS cluster in which each member is connected to about a third of the others.
fn settled(seed: u64) -> (Network, Vec<NodeId>) {
    settled_with(NetworkOptions::default(), seed)
}

fn settled_with(options: NetworkOptions, seed: u64) -> (Network, Vec<NodeId>) {
    let (size, connections) = quick_or_full((24, 8), (200, 64));
    let (mut network, nodes) = with_tls(size, options, seed, valid_for(86_400));
    for node in &nodes {
        network.start(*node);
        network.command(*node, |core, now| {
            ByzantineNode::new(core, now).limit_idle_connections(connections);
        });
    }
    network.run_for(secs(120)).unwrap();
    (network, nodes)
}

fn total(network: &Network, count: impl Fn(&NodeTraffic) -> u64) -> u64 {
    let nodes = network.nodes().into_iter();
    nodes.map(|node| count(network.traffic(node))).sum()
}

fn gossip_sent(network: &Network) -> u64 {
    total(network, |it| it.sent(PacketKind::Gossip).packets)
}

/// Counts a node's handshake frames, which it sends at either end of a new connection. They include
/// the `Bye` that ends each connection.
fn handshakes(network: &Network, node: NodeId) -> u64 {
    network.traffic(node).sent(PacketKind::Admission).packets
}

fn id_of(network: &Network, node: NodeId) -> MemberId {
    network.membership(node).unwrap().local().id().clone()
}

/// Makes a node leave, and returns how long it took every other node to find out.
fn leave(network: &mut Network, leaver: NodeId) -> Duration {
    network.leave(leaver);
    let is_known = |network: &Network| {
        let mut others = network.nodes().into_iter().filter(|it| *it != leaver);
        others.all(|it| network.state_seen_by(it, leaver) == Some(MemberState::Left))
    };
    let time = network.run_until(secs(30), TEN_MS, is_known).unwrap();
    time.expect("the leave should spread")
}

fn set_metadata(network: &mut Network, owner: NodeId, value: String) -> u64 {
    let set = |core: &mut phalanx_protocol::Membership, now| {
        core.set_metadata(now, "load", Some(value.into_bytes()))
    };
    network.command(owner, set).unwrap().unwrap()
}

/// Changes a node's metadata, and returns how long it took to reach every other node.
fn change_metadata(network: &mut Network, owner: NodeId) -> Duration {
    let (id, version) = (
        id_of(network, owner),
        set_metadata(network, owner, "high".into()),
    );
    let is_known = |network: &Network| {
        network.nodes().into_iter().all(|node| {
            let known = network.membership(node).unwrap().metadata(&id);
            known.is_some_and(|it| it.version == version)
        })
    };
    let time = network.run_until(secs(30), TEN_MS, is_known).unwrap();
    time.expect("the metadata should spread")
}

#[test]
fn leave_takes_few_datagrams_and_no_dial() {
    for seed in seeds(31..=33) {
        let (mut network, nodes) = settled(seed);
        let leaver = nodes[5];
        let (gossip, dials) = (gossip_sent(&network), handshakes(&network, leaver));
        let open = network.membership(leaver).unwrap().stats().links as u64;
        let time = leave(&mut network, leaver);
        network.run_for(secs(5)).unwrap();
        let per_member = (gossip_sent(&network) - gossip) / nodes.len() as u64;
        println!("known after {time:?}, {per_member} datagrams per member");
        assert!(
            handshakes(&network, leaver) <= dials + open,
            "the leaver dialed"
        );
        assert!(per_member <= 5 && time <= Duration::from_millis(50));
    }
}

/// The replies take this node over a second to read, which mustn't pass for silence.
#[test]
fn slow_leaver_dials_nobody() {
    let options = NetworkOptions {
        service_time: Duration::from_micros(100),
        ..NetworkOptions::default()
    };
    for seed in seeds(31..=33) {
        let (mut network, nodes) = settled_with(options.clone(), seed);
        let leaver = nodes[5];
        let open = network.membership(leaver).unwrap().stats().links as u64;
        let before = handshakes(&network, leaver);
        network.slow(leaver, 12_000 / nodes.len() as u32);
        leave(&mut network, leaver);
        assert!(handshakes(&network, leaver) <= before + open);
    }
}

#[test]
fn leave_dials_members_that_datagrams_miss() {
    for seed in seeds(31..=33) {
        let (mut network, nodes) = settled(seed);
        let loss = FaultEffect::Lose(LossModel::percent(100));
        network.add_rule(FaultRule::everywhere(Some(IpProtocol::Udp), loss));
        let time = leave(&mut network, nodes[5]);
        assert!(time < secs(1), "{time:?}");
    }
}

#[test]
fn metadata_change_takes_few_datagrams_and_no_dial() {
    for seed in seeds(31..=33) {
        let (mut network, nodes) = settled(seed);
        let owner = nodes[5];
        let fetches =
            |network: &Network| total(network, |it| it.sent(PacketKind::Metadata).packets);
        let (gossip, dials) = (gossip_sent(&network), handshakes(&network, owner));
        let time = change_metadata(&mut network, owner);
        network.run_for(secs(5)).unwrap();
        let per_member = (gossip_sent(&network) - gossip) / nodes.len() as u64;
        println!("known after {time:?}, {per_member} datagrams per member");
        assert_eq!(handshakes(&network, owner), dials, "the owner was dialed");
        assert!(per_member <= 6 && time <= Duration::from_millis(400));
        // One request and one reply per member, unless a poll misses.
        assert!(fetches(&network) <= nodes.len() as u64 * 22 / 10);
    }
}

#[test]
fn changes_spread_despite_packet_loss() {
    for seed in seeds(31..=35) {
        let (mut network, nodes) = settled(seed);
        let loss = FaultEffect::Lose(LossModel::percent(20));
        network.add_rule(FaultRule::everywhere(Some(IpProtocol::Udp), loss));
        let times = [
            change_metadata(&mut network, nodes[5]),
            leave(&mut network, nodes[7]),
        ];
        println!("known after {times:?}");
        assert!(times.iter().all(|it| *it < secs(3)), "{times:?}");
    }
}

/// Spreading each of these changes on its own would take five datagrams per member.
#[test]
fn frequent_changes_are_batched() {
    for (owners, every_millis) in [(20, 1_000), (5, 250)] {
        let (mut network, nodes) = formed(20, NetworkOptions::default(), 31);
        network.run_for(secs(20)).unwrap();
        let mut change_for = |seconds: u32| {
            let before = gossip_sent(&network);
            for (n, owner) in (0..seconds * 20).zip(nodes[..owners].iter().cycle()) {
                set_metadata(&mut network, *owner, format!("{seconds}-{n}"));
                let gap = Duration::from_millis(every_millis) / owners as u32;
                network.run_for(gap).unwrap();
            }
            (gossip_sent(&network) - before) / 20 / u64::from(seconds)
        };
        change_for(2);
        let per_second = change_for(10);
        println!("{owners} owners: {per_second} datagrams per member and second");
        assert!(per_second < 30);
    }
}

/// If all of these changes were announced, each member would get 40 datagrams before any offer.
#[test]
fn simultaneous_changes_are_batched() {
    for seed in seeds(31..=33) {
        let (mut network, nodes) = formed(40, NetworkOptions::default(), seed);
        network.run_for(secs(20)).unwrap();
        let before = gossip_sent(&network);
        for owner in &nodes {
            set_metadata(&mut network, *owner, "high".into());
        }
        network.run_for(secs(1)).unwrap();
        let per_member = (gossip_sent(&network) - before) / 40;
        println!("{per_member} datagrams per member");
        assert!(per_member < 40);
    }
}
