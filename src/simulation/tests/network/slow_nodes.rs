//! Tests how the simulator models slow, paused and stalled nodes.

use std::time::Duration;

use crate::engine::input::NodeInput;
use crate::{Network, NetworkOptions, NodeId, PacketKind};
use phalanx_gossip::member::MemberState;

const SECOND: Duration = Duration::from_secs(1);

/// Returns a cluster that has been running for ten seconds.
fn settled(count: u32) -> (Network, Vec<NodeId>) {
    let mut network = Network::new(NetworkOptions::default(), 3);
    let nodes = network.add_plain_nodes(count);
    network.start_all();
    network.run_for(10 * SECOND).unwrap();
    assert!(
        network.views_are_complete(),
        "the cluster should form within 10 s"
    );
    (network, nodes)
}

fn datagram(number: u8) -> NodeInput {
    NodeInput::Datagram {
        from: ([10, 0, 0, number], 26_502).into(),
        kind: PacketKind::Malformed,
        payload: vec![number; 96],
    }
}

fn probes_started(network: &Network, node: NodeId) -> u64 {
    let membership = network.membership(node).unwrap();
    membership.stats().swim.probes_started
}

#[test]
fn slow_simulated_node_processes_messages_one_at_a_time() {
    let (mut network, nodes) = settled(2);
    network.world.hosts[nodes[0]].service_time.per_message = SECOND / 2;
    let start = network.now();
    network.world.enqueue_input(nodes[0], datagram(1));
    network.world.enqueue_input(nodes[0], datagram(2));
    let inputs = &network.world.hosts.process(nodes[0]).unwrap().inputs;
    assert_eq!(inputs.waiting(), 2);
    assert!(inputs.is_done(start + SECOND / 2));
    network.run_for(SECOND / 2).unwrap();
    let inputs = &network.world.hosts.process(nodes[0]).unwrap().inputs;
    assert!(inputs.is_done(start + SECOND));
}

#[test]
fn stalled_node_neither_probes_nor_declares_deaths() {
    let (mut network, nodes) = settled(3);
    network.vanish(nodes[2]);
    let suspects =
        |network: &Network| network.state_seen_by(nodes[0], nodes[2]) == Some(MemberState::Suspect);
    let suspected = network.run_until(10 * SECOND, SECOND / 100, suspects);
    suspected
        .unwrap()
        .expect("a suspicion should arise within 10 s");
    let before = probes_started(&network, nodes[0]);
    network.pause(nodes[0]);
    network.run_for(12 * SECOND).unwrap();
    let stuck = probes_started(&network, nodes[0]);
    assert!(stuck <= before + 1);
    let state = network.state_seen_by(nodes[0], nodes[2]);
    assert_eq!(state, Some(MemberState::Suspect));
    network.resume(nodes[0]);
    network.run_for(SECOND * 3 / 2).unwrap();
    assert!(probes_started(&network, nodes[0]) > stuck);
    network.run_for(15 * SECOND).unwrap();
    assert_eq!(network.live_members_seen_by(nodes[0]), 2);
    assert_eq!(network.live_members_seen_by(nodes[1]), 2);
}
