//! Tests that failure detection works the same whether or not members share certificates.

use std::ops::Range;
use std::time::Duration;

use super::tls::{STEP, TestCa, cluster};
use crate::tests::{detection_tolerance, median_time, secs};
use crate::{Network, NodeId};
use phalanx_gossip::member::MemberState;

const RUNS: u64 = 21;

/// Forms a cluster in which node `n` uses `certificates[n]`, then silences the nodes in `silent`.
/// Returns the median time for all survivors to declare them dead.
fn detection_time(certificates: &[u32], silent: Range<usize>) -> Duration {
    let authority = TestCa::new(1);
    median_time(RUNS, |seed| {
        let trust = |number: u32| authority.trust(certificates[number as usize], 0);
        let count = u32::try_from(certificates.len()).unwrap();
        let (mut network, mut nodes) = cluster(count, seed, trust, |_| {});
        let phase = Duration::from_millis(seed * 370);
        network.run_for(secs(20) + phase).unwrap();
        let silent: Vec<_> = nodes.drain(silent.clone()).collect();
        for node in &silent {
            network.vanish(*node);
        }
        let knows = |network: &Network, node: NodeId| {
            let mut states = silent.iter().map(|it| network.state_seen_by(node, *it));
            states.all(|state| state == Some(MemberState::Dead))
        };
        let all_know = |network: &Network| nodes.iter().all(|node| knows(network, *node));
        let took = network.run_until(secs(60), STEP, all_know).unwrap();
        took.expect("all nodes should detect the loss within a minute")
    })
}

/// Compares detection times with one certificate per site, one per member and one for the whole
/// cluster.
fn assert_detection_ignores_sharing(sites: &[usize], silent: Range<usize>) {
    let per_site = (0..).zip(sites).flat_map(|(site, len)| vec![site; *len]);
    let per_site: Vec<u32> = per_site.collect();
    let per_member: Vec<u32> = (0..).take(per_site.len()).collect();
    let baseline = detection_time(&vec![0; per_site.len()], silent.clone());
    for certificates in [per_site, per_member] {
        let took = detection_time(&certificates, silent.clone());
        assert!(
            took.abs_diff(baseline) <= secs(1) + detection_tolerance(RUNS),
            "{certificates:?}, losing {silent:?}: expected about {baseline:?}, took {took:?}"
        );
    }
}

#[test]
fn detection_time_ignores_certificate_sharing() {
    assert_detection_ignores_sharing(&[3, 1], 3..4);
    assert_detection_ignores_sharing(&[5, 4], 5..9);
}

#[test]
#[ignore = "large cluster"]
fn detection_time_ignores_certificate_sharing_in_large_clusters() {
    assert_detection_ignores_sharing(&[10, 10, 10], 20..30);
    assert_detection_ignores_sharing(&[30, 30], 30..60);
    assert_detection_ignores_sharing(&[40, 1], 20..21);
    assert_detection_ignores_sharing(&[40, 1], 40..41);
}

#[test]
#[ignore = "large cluster"]
fn hundred_members_can_share_one_certificate() {
    let trust = TestCa::new(1).trust(0, 0);
    cluster(100, 4, |_| trust.clone(), |_| {});
}
