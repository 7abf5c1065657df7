//! Tests that a node never reports `Minority` while it can reach a majority of voters, and that it
//! regains quorum soon after a partition.
//!
//! The seed determines the cluster's size, its certificates and whether UDP is enabled.

use std::path::Path;

use crate::scenario::{LoadedScenario, SimRunner, run};
use phalanx_test_support::seeds;

const SIZES: [u32; 4] = [3, 5, 7, 12];

/// Builds a scenario that blackholes connections, renews certificates and restarts nodes, followed
/// by a brief outage and a long partition.
fn scenario(seed: u64) -> String {
    let size = SIZES[(seed % 4) as usize];
    let (tls, shared) = [(false, false), (true, false), (true, true)][(seed % 3) as usize];
    let udp = seed % 5 != 4;
    let (after_cut, after_partition) = if udp { ("1500ms", "3s") } else { ("5s", "5s") };
    let renewal = format!(
        "- {{at: 25s, certificate: {{nodes: all, certificate: {{shared: {shared}, valid: 9000h}}, in_place: true, every: 2s}}}}"
    );
    let renewal = if tls { renewal.as_str() } else { "" };
    let cut_millis = 2_000 + seed * 37 % 2_000;
    let blackhole_millis = 15_000 + seed * 53 % 1_000;
    let last_cut_off = size.min(7) / 2;
    format!(
        "
version: 1
name: quorum-availability
about: {size} brokers, TLS {tls}, shared certificate {shared}, UDP {udp}
cost: quick
duration: 175s
nodes:
  count: {size}
  contacts: n1..n3
  tls: {tls}
  certificate: {{shared: {shared}}}
  config: {{zeebe.broker.cluster.clusterSize: {size}, zeebe.broker.network.udpEnabled: {udp}}}
timeline:
  - {{at: 10s, metadata: {{nodes: n3, key: zone, value: west}}}}
  - {{id: failover, at: {blackhole_millis}ms, blackhole: all}}
  - {{at: {blackhole_millis}ms, metadata: {{nodes: n3, key: zone, value: east}}}}
  {renewal}
  - {{at: 55s, rolling_restart: {{nodes: all, down: 1s, gap: 3s}}}}
  - {{id: cut, at: 110s, isolate: all, for: {cut_millis}ms}}
  - {{id: split, at: 125s, partition: [n1..n{last_cut_off}, rest], for: 40s}}
expect:
  always:
    - {{never_quorum: {{who: all, as: minority}}, until: cut.start}}
    - {{quorum: {{who: all, as: majority}}, from: cut.end + {after_cut}, until: split.start}}
    - {{quorum: {{who: n1..n{last_cut_off}, as: minority}}, from: split.start + 4501ms, until: split.end}}
    - {{quorum: {{who: n{size}, as: majority}}, from: split.start}}
    - {{quorum: {{who: all, as: majority}}, from: split.end + {after_partition}}}
  eventually:
    - {{within: 5s, of: failover.start, metadata: {{who: n3, key: zone, value: east}}}}
"
    )
}

fn assert_quorum_is_available(seeds: impl Iterator<Item = u64>) {
    let failure = |seed| {
        let file = Path::new("quorum-availability.yaml");
        let loaded = LoadedScenario::parse(&scenario(seed), file).unwrap();
        let case = loaded.case(seed);
        let failure = run(&case, &mut SimRunner::new(&case)).failure?;
        Some(format!("seed {seed}, {}: {failure}", loaded.scenario.about))
    };
    let failures: Vec<_> = seeds.filter_map(failure).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn node_reaching_majority_never_reports_minority() {
    // Start with seed 5, which also renews a shared certificate.
    assert_quorum_is_available(seeds((0..6).rev()));
}

/// `cargo test --release -p phalanx-simulation --lib membership::quorum -- --ignored`
#[test]
#[ignore = "takes minutes without --release"]
fn node_reaching_majority_never_reports_minority_for_200_seeds() {
    assert_quorum_is_available(0..200);
}
