//! A large cluster: `cargo bench --bench papers -- scale [NODES] [--tls] [--uncut]`, and what a node
//! costs in clusters of several sizes: `cargo bench --bench papers -- cost [MEMBERS…] [--tls]`.

use std::time::{Duration, Instant};

use phalanx_simulation::{
    CertValidity, CertificateAuthority, FaultRule, Network, NetworkOptions, NodeId, NodeTraffic,
    TranscriptDetail, tls_options,
};

use super::ALLOCATOR;

/// The time between the starts of two nodes.
const START_INTERVAL: Duration = Duration::from_millis(1);
/// The same time for clusters of more than a thousand members. It is longer, because every node
/// keeps all recent updates.
const START_INTERVAL_LARGE: Duration = Duration::from_millis(10);
/// The length of a partition in seconds.
const PARTITION_SECS: u32 = 20;
/// The sizes of clusters in the table of costs. 64 is the largest in which all members are connected.
const COST_SIZES: [u32; 4] = [10, 64, 100, 1_000];
/// The number of hosts in a rack.
const RACK_HOSTS: usize = 40;
/// The seconds after the start in which all nodes open their idle connections.
const SETTLE_SECS: u32 = 60;
/// The seconds over which the traffic at rest and that of a join are measured. A new member opens
/// its idle connections in this time. It is a multiple of the sync interval.
const WINDOW_SECS: u32 = 40;

/// Lets all nodes join through one contact point, a thousand per second, or a hundred per second in
/// larger clusters. Then a partition divides them into halves, and ends. This takes 59 more virtual
/// seconds. With `uncut`, the cluster rests instead, and then loses a process and a rack.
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
    network.run_for(rest).expect("no invariant is violated");
    report(&network, "joined");
    let pairs = nodes.len() * (nodes.len() - 1);
    println!("{} bytes a pair", (ALLOCATOR.allocated() - before) / pairs);
    if uncut {
        run_for(&mut network, 35);
        let bytes = mean(&traffic_during(&mut network, &nodes, 10), |sent| sent.bytes) / 10.0;
        report(&network, "at rest");
        let connections = mean_connections(&network, &nodes);
        println!("a node sends {bytes:.0} bytes a second, and has {connections:.0} connections");
        let (killed, left) = nodes.split_last().expect("there are nodes");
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

/// Advances time until these members see only each other as live. Returns how long that took.
fn time_until_only(network: &mut Network, nodes: &[NodeId]) -> Duration {
    let is_known = |network: &Network| {
        let sees_all = |node: &NodeId| network.live_members_seen_by(*node) == nodes.len();
        nodes.iter().all(sees_all)
    };
    let limit = Duration::from_secs(300);
    let took = network.run_until(limit, Duration::from_millis(20), is_known);
    took.expect("no invariant is violated")
        .expect("the views become right")
}

fn mean_connections(network: &Network, nodes: &[NodeId]) -> f64 {
    mean(nodes, |node| {
        let membership = network.membership(*node).expect("the node runs");
        membership.stats().links as u64
    })
}

/// Prints a Markdown table of what a node costs in clusters of these sizes, or of [`COST_SIZES`].
pub(crate) fn print_costs(sizes: &[u32], tls: bool) {
    let sizes = if sizes.is_empty() { &COST_SIZES } else { sizes };
    // The runs follow each other, because the allocator counts the memory of all threads.
    let columns: Vec<_> = sizes.iter().map(|count| costs(*count, tls)).collect();
    let titles: Vec<_> = sizes.iter().map(|it| format!("{it} members")).collect();
    println!("| cost for one node | {} |", titles.join(" | "));
    println!("|---|{}", "---|".repeat(sizes.len()));
    for (row, (name, _)) in columns[0].iter().enumerate() {
        let cells: Vec<_> = columns.iter().map(|it| it[row].1.as_str()).collect();
        println!("| {name} | {} |", cells.join(" | "));
    }
}

/// Measures one column of the table. Returns the name and the value of each row.
fn costs(count: u32, tls: bool) -> Vec<(&'static str, String)> {
    let memory = memory_at_rest(count, tls);
    let (mut network, all) = new_cluster(count + 1, tls);
    let (joiner, nodes) = all.split_last().expect("there are nodes");
    start_nodes(&mut network, nodes);
    run_for(&mut network, SETTLE_SECS);
    assert!(network.views_are_complete(), "{count} nodes have joined");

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

/// Returns the bytes that the state machine of one node has allocated. The nodes of a simulation
/// share their records, so this drops all others first.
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

/// The traffic that one node has sent.
struct Sent {
    /// The payload of datagrams and on connections.
    bytes: u64,
    /// The datagrams, frames and segments.
    packets: u64,
    datagrams: u64,
}

/// Advances time, and returns what each node has sent meanwhile.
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
        .expect("no invariant is violated");
}

/// Returns nodes that have one contact point. They do not run yet.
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

/// Starts nodes one after the other.
fn start_nodes(network: &mut Network, nodes: &[NodeId]) {
    let step = if nodes.len() > 1_000 {
        START_INTERVAL_LARGE
    } else {
        START_INTERVAL
    };
    for node in nodes {
        network.start(*node);
        network.run_for(step).expect("no invariant is violated");
    }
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
