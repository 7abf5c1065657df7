//! Members that share certificates. Each certificate key forms one key group, except a node's own
//! key.

use std::time::Duration;

use super::tls::{STEP, TestCa, cluster};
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
    let mut all: Vec<_> = (1..=runs).map(took).collect();
    all.sort_unstable();
    all[all.len() / 2]
}

#[test]
fn detection_time_is_bounded_with_shared_certificates() {
    let groups: Vec<_> = (0..30).map(|node| node / 10).collect();
    let alone = |others: usize| [vec![0; others], vec![1]].concat();
    let second = Duration::from_secs(1);
    let four = Duration::from_secs(4);
    for (name, certificates, silent, runs, later) in [
        ("one of three brokers", alone(3), 1, 7, second),
        (
            "a gateway with a certificate of its own",
            alone(3),
            3,
            11,
            four,
        ),
        ("one of three groups of ten", groups, 15, 3, second),
        ("one of forty", alone(40), 20, 3, second),
        ("one beside forty", alone(40), 40, 3, four),
    ] {
        let baseline = detection_time(&vec![0; certificates.len()], silent, runs);
        let took = detection_time(&certificates, silent, runs);
        println!("figure {name}: {took:?}, and {baseline:?} if all have one certificate");
        assert!(
            took <= baseline + later,
            "{name}: {took:?}, not {baseline:?}"
        );
    }
}
