//! Tests clusters whose links are slow but working.

use std::time::Duration;

use super::assert_passes;
use crate::tests::{formed, secs};
use crate::{FaultEffect, FaultRule, Latency, Network, NetworkOptions, PacketKind};
use phalanx_test_support::seeds;

/// Counts the handshake frames sent across the whole cluster.
fn handshake_frames(network: &Network) -> u64 {
    let sent = |node| network.traffic(node).sent(PacketKind::Admission).packets;
    network.nodes().into_iter().map(sent).sum()
}

#[test]
fn long_round_trips_cause_no_repeated_handshakes() {
    let (mut network, _) = formed(3, NetworkOptions::default(), 1);
    network.run_for(secs(20)).unwrap();
    // This makes a round trip take 1.8 s, longer than the minimum stall timeout.
    let delay = FaultEffect::Delay(Latency::constant(Duration::from_millis(900)));
    network.add_rule(FaultRule::everywhere(None, delay));
    // Give every node time to measure its round-trip times.
    network.run_for(secs(180)).unwrap();
    let before = handshake_frames(&network);
    network.run_for(secs(120)).unwrap();
    assert_eq!(handshake_frames(&network), before);
    assert!(network.views_are_complete());
}

/// Acks on this network are too late to lower any local health score.
#[test]
fn distant_cluster_violates_no_invariant() {
    let scenario = "
duration: 30s
nodes: {count: 5, tls: true}
network: {default: {latency: 250ms}}
expect: {finally: [{after: 15s, views: truth}]}
";
    for seed in seeds(2..=20) {
        assert_passes(scenario, seed);
    }
}
