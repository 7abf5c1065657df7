//! Tests that all members' live views converge quickly after joins and partitions.

use crate::FaultRule;
use crate::tests::*;
use phalanx_protocol::LiveView;
use phalanx_test_support::seeds;

const SEEDS: u64 = 5;

fn view(network: &Network, node: NodeId) -> LiveView {
    LiveView::new(
        network
            .membership(node)
            .expect("the node should be running"),
    )
}

fn ids(network: &Network, node: NodeId) -> Vec<String> {
    let view = view(network, node);
    view.iter().map(|member| member.id().to_string()).collect()
}

/// Returns `true` if every live view contains every node.
fn are_views_complete(network: &Network) -> bool {
    let nodes = network.nodes();
    nodes
        .iter()
        .map(|node| view(network, *node).len())
        .all(|len| len == nodes.len())
}

/// The other members hear about the joiner from its contact point, but can only get its metadata
/// from the joiner itself.
#[test]
fn joiner_with_metadata_becomes_live_within_second() {
    for (seed, has_tls) in seeds(1..=SEEDS).flat_map(|seed| [(seed, false), (seed, true)]) {
        let mut network = Network::new(options(IDEAL_LINK), seed);
        let mut authority = CertificateAuthority::new(seed, "red", valid_for(86_400));
        let contact = plain_options(0).local.advertised;
        for number in 0..8 {
            let certificate = authority.issue("node", valid_for(86_400), &[]);
            let trust = has_tls.then(|| certificate.load(None, network.now()).unwrap());
            let mut options = match &trust {
                Some(trust) => tls_options(number, trust),
                None => plain_options(number),
            };
            options.local.metadata.insert("role", "store").unwrap();
            let joiner = network.add_node(options, trust, vec![contact.into()]);
            network.start(joiner);
            let found = network
                .run_until(secs(10), TEN_MS, are_views_complete)
                .unwrap();
            let took =
                found.unwrap_or_else(|| panic!("seed {seed}: node {number} should become live"));
            assert!(
                took < secs(1),
                "seed {seed}: node {number} should be live within 1 s, took {took:?}"
            );
            network.run_for(secs(2)).unwrap();
        }
    }
}

#[test]
fn live_views_converge_after_repeated_partitions() {
    for seed in seeds(1..=SEEDS) {
        let (mut network, nodes) = formed(5, options(IDEAL_LINK), seed);
        let (few, many) = nodes.split_at(2);
        for _ in 0..3 {
            let cut = network.add_rule(FaultRule::partition(&[few, many]));
            network.run_for(secs(30)).unwrap();
            for side in [few, many] {
                let expected = ids(&network, side[0]);
                assert_eq!(expected.len(), side.len(), "seed {seed}");
                assert!(side.iter().all(|node| ids(&network, *node) == expected));
            }
            network.remove_rule(cut);
            let healed = network
                .run_until(secs(30), TEN_MS, are_views_complete)
                .unwrap();
            assert!(healed.is_some(), "seed {seed}: the views should converge");
            network.run_for(secs(10)).unwrap();
            assert!(
                are_views_complete(&network),
                "seed {seed}: the views should stay converged"
            );
        }
    }
}
