//! Members that share certificates. Each certificate key forms one key group, except a node's own
//! key.

use std::time::Duration;

use super::tls::{STEP, TestCa, cluster};
use crate::tests::{detection_tolerance, median_time, secs};
use crate::{Network, NodeId};
use phalanx_gossip::member::MemberState;

/// Forms a cluster in which node `n` has the certificate number `certificates[n]`, and silences one
/// node. Returns how long it takes until all others know that, as the median of some runs.
fn detection_time(certificates: &[u32], silent: usize, runs: u64) -> Duration {
    let authority = TestCa::new(1);
    let took = |seed| {
        let trust = |number: u32| authority.trust(certificates[number as usize], 0);
        let count = u32::try_from(certificates.len()).unwrap();
        let (mut network, nodes) = cluster(count, seed, trust, |_| {});
        let phase = Duration::from_millis(seed * 370);
        network.run_for(Duration::from_secs(20) + phase).unwrap();
        network.vanish(nodes[silent]);
        let knows = |network: &Network, node: &NodeId| {
            let state = network.state_seen_by(*node, nodes[silent]);
            *node == nodes[silent] || state == Some(MemberState::Dead)
        };
        let all_detected = |network: &Network| nodes.iter().all(|node| knows(network, node));
        let known = network.run_until(Duration::from_secs(60), STEP, all_detected);
        known.unwrap().expect("all know it within a minute")
    };
    median_time(runs, took)
}

/// Returns the certificates of a cluster in which only the last member has its own.
fn one_beside(others: usize) -> Vec<u32> {
    [vec![0; others], vec![1]].concat()
}

#[test]
fn detection_time_is_bounded_with_shared_certificates() {
    assert_detection_is_bounded("one of three brokers", &one_beside(3), 1, 7, secs(1));
    let gateway = "a gateway with a certificate of its own";
    assert_detection_is_bounded(gateway, &one_beside(3), 3, 11, secs(4));
}

#[test]
#[ignore = "large cluster"]
fn detection_time_is_bounded_with_large_key_groups() {
    let groups: Vec<_> = (0..30).map(|node| node / 10).collect();
    assert_detection_is_bounded("one of three groups of ten", &groups, 15, 3, secs(1));
    assert_detection_is_bounded("one of forty", &one_beside(40), 20, 3, secs(1));
    assert_detection_is_bounded("one beside forty", &one_beside(40), 40, 3, secs(4));
}

/// Asserts that the detection is at most `later` than if all members have one certificate.
fn assert_detection_is_bounded(
    name: &str,
    certificates: &[u32],
    silent: usize,
    runs: u64,
    later: Duration,
) {
    let baseline = detection_time(&vec![0; certificates.len()], silent, runs);
    let took = detection_time(certificates, silent, runs);
    println!("figure {name}: {took:?}, and {baseline:?} if all have one certificate");
    let limit = baseline + later + detection_tolerance(runs);
    assert!(took <= limit, "{name}: {took:?}, not {baseline:?}");
}
