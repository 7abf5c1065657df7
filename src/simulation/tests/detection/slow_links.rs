//! Connections that are slow but work are not replaced again and again.

use std::time::Duration;

use crate::tests::{formed, secs};
use crate::{FaultEffect, FaultRule, Latency, Network, NetworkOptions, PacketKind};

/// Counts the handshake frames that all nodes have sent.
fn handshake_frames(network: &Network) -> u64 {
    let sent = |node| network.traffic(node).sent(PacketKind::Admission).packets;
    network.nodes().into_iter().map(sent).sum()
}

#[test]
fn long_round_trips_cause_no_repeated_handshakes() {
    let (mut network, _) = formed(3, NetworkOptions::default(), 1);
    network.run_for(secs(20)).unwrap();
    // A round trip takes 1.8 s, which is more than the shortest stall timeout.
    let delay = FaultEffect::Delay(Latency::constant(Duration::from_millis(900)));
    network.add_rule(FaultRule::everywhere(None, delay));
    // Each node measures the round-trip time to each other one.
    network.run_for(secs(180)).unwrap();
    let before = handshake_frames(&network);
    network.run_for(secs(120)).unwrap();
    assert_eq!(handshake_frames(&network), before);
    assert!(network.views_are_complete());
}
