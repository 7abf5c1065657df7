//! Benchmarks for large clusters.
//!
//! `cargo bench --bench papers -- scale [NODES] [--tls]
//! [--uncut]` puts one large cluster through a series of failures, and
//! `cargo bench --bench papers -- cost [MEMBERS…] [--tls]` measures the per-node cost at several
//! cluster sizes.

use std::time::{Duration, Instant};

use phalanx_simulation::{
    CertValidity, CertificateAuthority, FaultRule, Network, NetworkOptions, NodeId, NodeTraffic,
    TranscriptDetail, tls_options,
};

use super::ALLOCATOR;

/// The delay between starting consecutive nodes.
const START_INTERVAL: Duration = Duration::from_millis(1);
/// The delay between starts in clusters of more than a thousand members. It is longer because every
/// node holds on to all recent updates.
const START_INTERVAL_LARGE: Duration = Duration::from_millis(10);
const PARTITION_SECS: u32 = 20;
/// The default cluster sizes for the cost table. 64 is the largest size at which every pair of
/// members is connected.
const COST_SIZES: [u32; 4] = [10, 64, 100, 1_000];
const RACK_HOSTS: usize = 40;
/// How long to wait after startup for all nodes to open their idle connections.
const SETTLE_SECS: u32 = 60;
/// The window for measuring idle and join traffic. It is a multiple of the sync interval, and long
/// enough for a new member to open its idle connections.
const WINDOW_SECS: u32 = 40;

/// Forms a cluster through a single contact point, then partitions it in half and heals it.
///
/// Nodes start at a rate of a thousand per second, or a hundred per second if there are more than a
/// thousand nodes. The rest of the run takes another 59 virtual seconds. With `uncut`, the
/// partition is replaced by an idle period followed by the loss of a process and a rack.
pub(crate) fn run(count: u32, tls: bool, uncut: bool) {
    #[expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]
    let start = Instant::now();
    let before = ALLOCATOR.allocated();
    let (mut network, nodes) = new_cluster(count, tls);
    start_nodes(&mut network, &nodes);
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
    let joining = time_until_only(&mut network, &nodes);
    println!("all know each other {joining:.1?} after the last start");
    let rest = Duration::from_secs(14).saturating_sub(joining);
    network.run_for(rest).expect("invariants should hold");
    report(&network, "joined");
    let pairs = nodes.len() * (nodes.len() - 1);
    println!("{} bytes a pair", (ALLOCATOR.allocated() - before) / pairs);
    if uncut {
        run_for(&mut network, 35);
        let bytes = mean(&traffic_during(&mut network, &nodes, 10), |sent| sent.bytes) / 10.0;
        report(&network, "at rest");
        let connections = mean_connections(&network, &nodes);
        println!("a node sends {bytes:.0} bytes a second, and has {connections:.0} connections");
        let (killed, left) = nodes.split_last().expect("the cluster should not be empty");
        network.crash(*killed);
        let took = time_until_only(&mut network, left);
        println!("all know of a killed process after {took:.2?}");
        run_for(&mut network, 10);
        let (left, rack) = left.split_at(left.len() - RACK_HOSTS.min(left.len() / 3));
        rack.iter().for_each(|node| network.vanish(*node));
        let took = time_until_only(&mut network, left);
        println!("all know of {} silent hosts after {took:.2?}", rack.len());
        report(&network, "lost a rack");
    } else {
        let (left, right) = nodes.split_at(nodes.len() / 2);
        let partition = network.add_rule(FaultRule::partition(&[left, right]));
        let sent = traffic_during(&mut network, &nodes, PARTITION_SECS);
        report(&network, "cut for 20 s");
        let datagrams = mean(&sent, |sent| sent.datagrams);
        println!("{datagrams:.0} datagrams a node in the partition");
        network.remove_rule(partition);
        run_for(&mut network, 25);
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

/// Runs until the given members see only each other as live, and returns how long that took.
fn time_until_only(network: &mut Network, nodes: &[NodeId]) -> Duration {
    let is_known = |network: &Network| {
        let sees_all = |node: &NodeId| network.live_members_seen_by(*node) == nodes.len();
        nodes.iter().all(sees_all)
    };
    let limit = Duration::from_secs(300);
    let took = network.run_until(limit, Duration::from_millis(20), is_known);
    took.expect("invariants should hold")
        .expect("the views should converge")
}

fn mean_connections(network: &Network, nodes: &[NodeId]) -> f64 {
    mean(nodes, |node| {
        let membership = network
            .membership(*node)
            .expect("the node should be running");
        membership.stats().links as u64
    })
}

/// Prints a Markdown table of per-node costs for each cluster size, defaulting to [`COST_SIZES`].
pub(crate) fn print_costs(sizes: &[u32], tls: bool) {
    let sizes = if sizes.is_empty() { &COST_SIZES } else { sizes };
    // Run sequentially, because the allocator counts memory across all threads.
    let columns: Vec<_> = sizes.iter().map(|count| costs(*count, tls)).collect();
    let titles: Vec<_> = sizes.iter().map(|it| format!("{it} members")).collect();
    println!("| cost for one node | {} |", titles.join(" | "));
    println!("|---|{}", "---|".repeat(sizes.len()));
    for (row, (name, _)) in columns[0].iter().enumerate() {
        let cells: Vec<_> = columns.iter().map(|it| it[row].1.as_str()).collect();
        println!("| {name} | {} |", cells.join(" | "));
    }
}

/// Measures one column of the table, returning each row's name and value.
fn costs(count: u32, tls: bool) -> Vec<(&'static str, String)> {
    let memory = memory_at_rest(count, tls);
    let (mut network, all) = new_cluster(count + 1, tls);
    let (joiner, nodes) = all.split_last().expect("the cluster should not be empty");
    start_nodes(&mut network, nodes);
    run_for(&mut network, SETTLE_SECS);
    assert!(
        network.views_are_complete(),
        "all {count} nodes should have joined"
    );

    let rest = traffic_during(&mut network, nodes, WINDOW_SECS);
    let rest_bytes = mean(&rest, |sent| sent.bytes);
    let rest_packets = mean(&rest, |sent| sent.packets);
    let connections = mean_connections(&network, nodes);

    network.start(*joiner);
    let join = traffic_during(&mut network, &all, WINDOW_SECS);
    let (by_others, by_joiner) = join.split_at(nodes.len());
    let beyond_rest = |sent| mean(sent, |sent: &Sent| sent.bytes) - rest_bytes;

    let (left, right) = all.split_at(all.len() / 2);
    network.add_rule(FaultRule::partition(&[left, right]));
    let partition = traffic_during(&mut network, &all, PARTITION_SECS);

    let per_second = |sum: f64| sum / f64::from(WINDOW_SECS);
    let kilobytes = |bytes: f64| format!("{:.1} kB", bytes / 1e3);
    vec![
        (
            "at rest: bytes a second",
            format!("{:.0}", per_second(rest_bytes)),
        ),
        (
            "at rest: datagrams and TCP frames a second",
            format!("{:.1}", per_second(rest_packets)),
        ),
        ("open connections", format!("{connections:.0}")),
        ("memory of the state machine", kilobytes(memory as f64)),
        (
            "a join: sent by the new member",
            kilobytes(beyond_rest(by_joiner)),
        ),
        (
            "a join: sent by each other member",
            kilobytes(beyond_rest(by_others)),
        ),
        (
            "a partition of 20 s: datagrams",
            format!("{:.0}", mean(&partition, |sent| sent.datagrams)),
        ),
        (
            "a partition of 20 s: bytes",
            kilobytes(mean(&partition, |sent| sent.bytes)),
        ),
    ]
}

/// Returns the bytes allocated by one node's state machine. Simulated nodes share their records, so
/// the other nodes are dropped first.
fn memory_at_rest(count: u32, tls: bool) -> usize {
    let (mut network, nodes) = new_cluster(count, tls);
    start_nodes(&mut network, &nodes);
    run_for(&mut network, SETTLE_SECS);
    let membership = network.take_membership(nodes[nodes.len() / 2]);
    drop(network);
    let before = ALLOCATOR.allocated();
    drop(membership);
    before - ALLOCATOR.allocated()
}

/// The traffic sent by one node.
struct Sent {
    /// Payload bytes, across both datagrams and connections.
    bytes: u64,
    /// The total number of datagrams, frames and segments.
    packets: u64,
    datagrams: u64,
}

/// Runs for `secs` seconds and returns what each node sent in that time.
fn traffic_during(network: &mut Network, nodes: &[NodeId], secs: u32) -> Vec<Sent> {
    let totals = |node: &NodeId| network.traffic(*node).clone();
    let before: Vec<_> = nodes.iter().map(totals).collect();
    run_for(network, secs);
    let since = |(node, before): (&NodeId, NodeTraffic)| {
        let after = network.traffic(*node);
        Sent {
            bytes: after.all_sent().bytes - before.all_sent().bytes,
            packets: after.all_sent().packets - before.all_sent().packets,
            datagrams: after.datagrams_sent().packets - before.datagrams_sent().packets,
        }
    };
    nodes.iter().zip(before).map(since).collect()
}

fn mean<T>(items: &[T], value: impl Fn(&T) -> u64) -> f64 {
    items.iter().map(value).sum::<u64>() as f64 / items.len() as f64
}

fn run_for(network: &mut Network, secs: u32) {
    network
        .run_for(Duration::from_secs(secs.into()))
        .expect("invariants should hold");
}

/// Creates nodes that share one contact point, without starting them.
fn new_cluster(count: u32, tls: bool) -> (Network, Vec<NodeId>) {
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
    (network, nodes)
}

/// Starts the nodes one at a time.
fn start_nodes(network: &mut Network, nodes: &[NodeId]) {
    let step = if nodes.len() > 1_000 {
        START_INTERVAL_LARGE
    } else {
        START_INTERVAL
    };
    for node in nodes {
        network.start(*node);
        network.run_for(step).expect("invariants should hold");
    }
}

/// Adds nodes that each have their own certificate from a shared CA.
pub(crate) fn add_tls_nodes(network: &mut Network, count: u32) -> Vec<NodeId> {
    const DAY: Duration = Duration::from_secs(86_400);
    let now = network.now();
    let validity = CertValidity::lasting(now - DAY, 365 * DAY);
    let mut ca = CertificateAuthority::new(1, "authority", validity);
    let mut add = |number| {
        let certificate = ca.issue("node", validity, &[]);
        let trust = certificate
            .load(None, now)
            .expect("the generated certificate should load");
        let contact = tls_options(0, &trust).local.advertised;
        network.add_node(
            tls_options(number, &trust),
            Some(trust),
            vec![contact.into()],
        )
    };
    (0..count).map(&mut add).collect()
}
