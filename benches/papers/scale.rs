//! A large cluster: `cargo bench --bench papers -- scale [NODES] [--tls] [--uncut]`.

use std::time::{Duration, Instant};

use phalanx_simulation::{
    CertValidity, CertificateAuthority, FaultRule, Network, NetworkOptions, NodeId,
    TranscriptDetail, tls_options,
};

use super::ALLOCATOR;

/// The time between the starts of two nodes.
const START_INTERVAL: Duration = Duration::from_millis(1);
/// The same time for clusters of more than a thousand members. It is longer, because every node
/// keeps all recent updates.
const START_INTERVAL_LARGE: Duration = Duration::from_millis(10);

/// Lets all nodes join through one contact point, a thousand per second, or a hundred per second in
/// larger clusters. Then a partition divides them into halves, and ends. This takes 59 more virtual
/// seconds. `uncut` leaves out the partition.
pub(crate) fn run(count: u32, tls: bool, uncut: bool) {
    #[expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]
    let start = Instant::now();
    let before = ALLOCATOR.allocated();
    let options = NetworkOptions {
        detail: TranscriptDetail::Events,
        ..NetworkOptions::default()
    };
    let mut network = Network::new(options, 1);
    let nodes = if tls {
        add_tls_nodes(&mut network, count)
    } else {
        network.add_plain_nodes(count)
    };
    let step = if count > 1_000 {
        START_INTERVAL_LARGE
    } else {
        START_INTERVAL
    };
    for node in &nodes {
        network.start(*node);
        network.run_for(step).expect("no invariant is violated");
    }
    let report = |network: &Network, phase: &str| {
        println!(
            "{phase}: virtual {:?}, wall {:.2?}, {} MiB, complete: {}",
            network
                .now()
                .saturating_since(NetworkOptions::default().start),
            start.elapsed(),
            (ALLOCATOR.allocated() - before) >> 20,
            network.views_are_complete()
        );
    };
    report(&network, "started");
    let run = |network: &mut Network, secs| {
        network
            .run_for(Duration::from_secs(secs))
            .expect("no invariant is violated");
    };
    run(&mut network, 14);
    report(&network, "joined");
    let pairs = nodes.len() * (nodes.len() - 1);
    println!("{} bytes a pair", (ALLOCATOR.allocated() - before) / pairs);
    if uncut {
        run(&mut network, 45);
        report(&network, "at rest");
    } else {
        let (left, right) = nodes.split_at(nodes.len() / 2);
        let partition = network.add_rule(FaultRule::partition(&[left, right]));
        run(&mut network, 20);
        report(&network, "cut for 20 s");
        network.remove_rule(partition);
        run(&mut network, 25);
        report(&network, "healed");
    }
    let (received, new_updates) = nodes
        .iter()
        .filter_map(|node| network.membership(*node))
        .map(|membership| membership.stats().swim)
        .fold((0, 0), |sum, stats| {
            (sum.0 + stats.updates_received, sum.1 + stats.updates_new)
        });
    let datagrams: u64 = nodes
        .iter()
        .map(|node| network.traffic(*node).datagrams_sent().packets)
        .sum();
    println!("{datagrams} datagrams, {received} updates received, {new_updates} new");
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find(|line| line.starts_with("VmHWM"));
    println!("resident at most: {}", peak.unwrap_or("not known here"));
    println!("trace hash {:016x}", network.transcript().trace_hash());
}

/// Adds nodes with their own certificates of one CA.
pub(crate) fn add_tls_nodes(network: &mut Network, count: u32) -> Vec<NodeId> {
    const DAY: Duration = Duration::from_secs(86_400);
    let now = network.now();
    let validity = CertValidity::lasting(now - DAY, 365 * DAY);
    let mut ca = CertificateAuthority::new(1, "authority", validity);
    let mut add = |number| {
        let certificate = ca.issue("node", validity, &[]);
        let trust = certificate.load(None, now).expect("a certificate of ours");
        let contact = tls_options(0, &trust).local.advertised;
        network.add_node(
            tls_options(number, &trust),
            Some(trust),
            vec![contact.into()],
        )
    };
    (0..count).map(&mut add).collect()
}
