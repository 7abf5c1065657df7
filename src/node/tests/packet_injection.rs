//! An attacker without credentials runs on the same host as three real nodes. It sends from any
//! loopback address and port, even from those of its victims. It repeats and changes captured data,
//! and forges every kind of message and frame. It must not change any node's view. First, the same
//! program runs with the checks switched off, to show that the test would notice a change.

use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::time::Duration;

use rand::RngExt;
use tokio::net::UdpSocket;
use tokio::time::timeout;

use super::cluster::{MemberRecords, ProxiedCluster, SIZE, name, wait_until};
use super::forged_connections::{DialMode, FrameForger};
use super::forged_datagrams::{DatagramForger, DatagramForgery};
use crate::{AdminHandle, EventStream, Node, StreamItem};
use phalanx_gossip::fault_injection::FaultSwitch;
use phalanx_gossip::member::MemberId;
use phalanx_protocol::crypto::REPLAY_WINDOW_LEN;
use phalanx_protocol::membership::Event;

const SEED: u64 = 23;
/// The number of datagrams before the injector checks that they were processed. It is smaller than
/// a socket's buffer.
const BURST: u64 = 32;
/// The number of datagrams before the first measurement of memory. By then, buffers, tables of
/// refusals and the allocator have reached their sizes.
const WARM_UP: u64 = 20_000;
const TRIES: u64 = 100_000;
/// The maximum memory that may stay in use. If 64 bytes of each datagram stayed, it would be six
/// times as much.
const GROWTH_MAX_KIB: u64 = 1_024;

/// The test runs in its own process, so that no other test affects the memory.
#[ignore = "it takes a minute"]
#[test]
fn injected_traffic_changes_neither_views_nor_memory() {
    let output = Command::new(std::env::current_exe().unwrap())
        .args([
            "--exact",
            "tests::packet_injection::forged_traffic_flood_is_dropped",
        ])
        .args(["--ignored", "--nocapture"])
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    println!("{stdout}");
    assert!(output.status.success(), "{stdout}{errors}");
    assert!(stdout.contains("1 passed"), "{stdout}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by the test above, in a process of its own"]
async fn forged_traffic_flood_is_dropped() {
    println!("seed {SEED}");
    for protocol in ["UDP", "TCP"] {
        let broken = ProxiedCluster::form().await;
        broken.settle().await;
        for node in &broken.nodes {
            node.shared
                .core()
                .inject_fault(FaultSwitch::RejectedUpdatesApplied);
        }
        let mut monitor = ViewMonitor::begin(&broken);
        let mut injector = TrafficInjector::new(&broken).await;
        match protocol {
            "UDP" => injector.send(2_000).await,
            _ => injector.connect().await,
        }
        let changed = monitor.changed(&broken).await;
        assert!(
            changed > 0,
            "over {protocol} the injector can do nothing at all"
        );
        println!("checks off, over {protocol}: {changed} changes of views");
        broken.stop().await;
    }

    let cluster = ProxiedCluster::form().await;
    cluster.settle().await;
    let mut monitor = ViewMonitor::begin(&cluster);
    let mut injector = TrafficInjector::new(&cluster).await;
    injector.send(WARM_UP).await;
    injector.connect().await;
    let before = resident_kib();
    injector.send(TRIES).await;
    injector.connect().await;
    let after = resident_kib();
    println!(
        "tries by kind: {:?}; connections: {}; resident: {before} KiB before, {after} KiB after",
        injector.tries, injector.connections
    );
    assert_eq!(monitor.changed(&cluster).await, 0, "{:?}", monitor.seen);
    assert_eq!(injector.tries.len(), DatagramForgery::ALL.len());
    injector.assert_dropped();
    assert!(
        after.saturating_sub(before) <= GROWTH_MAX_KIB,
        "{before} KiB before, {after} KiB after"
    );
    cluster.stop().await;
}

/// Finds changes in the views of nodes.
struct ViewMonitor {
    views: Vec<MemberRecords>,
    events: Vec<EventStream>,
    seen: Vec<StreamItem>,
}

impl ViewMonitor {
    fn begin(cluster: &ProxiedCluster) -> Self {
        Self {
            views: cluster.views(),
            events: cluster.nodes.iter().map(Node::events).collect(),
            seen: Vec::new(),
        }
    }

    /// Returns the number of changes, which are events and differences between views.
    async fn changed(&mut self, cluster: &ProxiedCluster) -> usize {
        for stream in &mut self.events {
            while let Ok(Some(event)) = timeout(Duration::ZERO, stream.next()).await {
                if is_change(&event) {
                    self.seen.push(event);
                }
            }
        }
        let views = cluster.views();
        let differ = views
            .iter()
            .zip(&self.views)
            .filter(|(now, then)| now != then);
        self.seen.len() + differ.count()
    }
}

/// Returns whether an event shows a change. Refusals do not, because the injector must cause them.
fn is_change(event: &StreamItem) -> bool {
    match event {
        StreamItem::Snapshot(_) | StreamItem::Event(Event::Refused { .. }) => false,
        StreamItem::Event(_) | StreamItem::Lagged(_) => true,
    }
}

/// An attacker on the same host.
struct TrafficInjector<'a> {
    cluster: &'a ProxiedCluster,
    forger: DatagramForger,
    frame_forger: FrameForger,
    /// Sockets with random loopback addresses. Some have the members' ports, and the others have
    /// random ports.
    sockets: Vec<UdpSocket>,
    /// The captured streams.
    captured: Vec<Vec<u8>>,
    tries: BTreeMap<DatagramForgery, u64>,
    connections: usize,
    dropped: [u64; SIZE],
    sent: [u64; SIZE],
    /// The number of plaintext datagrams that each node has counted after all earlier ones were
    /// processed.
    plain: [u64; SIZE],
}

impl<'a> TrafficInjector<'a> {
    async fn new(cluster: &'a ProxiedCluster) -> Self {
        let proxies = &cluster.proxies;
        // The proxies have tasks of their own, and keep a stream only after it has ended.
        let has_captured = || {
            proxies.iter().any(|proxy| !proxy.datagrams().is_empty())
                && proxies.iter().any(|proxy| !proxy.streams().is_empty())
        };
        wait_until("there is traffic to repeat", has_captured, String::new).await;
        let datagrams = proxies.iter().flat_map(|proxy| proxy.datagrams()).collect();
        let members = cluster.nodes[0].members().to_vec();
        let mut forger = DatagramForger::new(SEED, datagrams, members);
        let mut sockets = Vec::new();
        let ports = proxies.iter().map(|proxy| proxy.addr.port());
        for port in ports.chain([0; 16]) {
            let from = SocketAddr::from((loopback(&mut forger), port));
            sockets.push(UdpSocket::bind(from).await.unwrap());
        }
        Self {
            cluster,
            frame_forger: FrameForger::new(&cluster.ca),
            captured: proxies.iter().flat_map(|proxy| proxy.streams()).collect(),
            forger,
            sockets,
            tries: BTreeMap::new(),
            connections: 0,
            dropped: std::array::from_fn(|index| cluster.dropped(index)),
            sent: [0; SIZE],
            plain: std::array::from_fn(|index| other_mode(cluster, index)),
        }
    }

    /// Sends this number of datagrams to each node in turn, no faster than the nodes process them.
    async fn send(&mut self, tries: u64) {
        for burst in 0..tries / BURST {
            let victim = usize::try_from(burst).unwrap() % SIZE;
            for _ in 1..BURST {
                let draw = self.forger.rng.random_range(0..DatagramForgery::ALL.len());
                self.send_one(victim, DatagramForgery::ALL[draw]).await;
            }
            // These datagrams have their own counter. When the last one is counted, all datagrams
            // before it were processed.
            self.send_one(victim, DatagramForgery::Plain).await;
            let plain = self.plain[victim];
            let is_processed = || other_mode(self.cluster, victim) >= plain;
            let node = &self.cluster.nodes[victim];
            let describe = || format!("{:?}", AdminHandle::new(node).stats().membership.datagrams);
            tokio::select! {
                () = wait_until("a burst is taken", is_processed, describe) => {}
                // If checks are switched off, the injector may have stopped the node.
                _ = node.stopped() => {}
            }
        }
    }

    async fn send_one(&mut self, victim: usize, forgery: DatagramForgery) {
        let id = MemberId::new(&victim.to_string()).unwrap();
        let payload = self.forger.forge(forgery, &id);
        let to = self.cluster.node_addr(victim);
        let draw = self.forger.rng.random_range(0..self.sockets.len() + SIZE);
        match self.sockets.get(draw) {
            Some(socket) => drop(socket.send_to(&payload, to).await.unwrap()),
            None => {
                let proxy = &self.cluster.proxies[draw - self.sockets.len()];
                proxy.send(to, &payload).await;
            }
        }
        *self.tries.entry(forgery).or_default() += 1;
        self.sent[victim] += 1;
        self.plain[victim] += u64::from(forgery == DatagramForgery::Plain);
    }

    /// Sends everything that the injector can forge to each node, in each way of connecting. Also
    /// repeats captured streams.
    async fn connect(&mut self) {
        for victim in 0..SIZE {
            for mode in DialMode::ALL {
                for frames in self.frame_forger.frames(&mut self.forger) {
                    let bytes: Vec<u8> = frames
                        .iter()
                        .flat_map(|frame| frame.encode().unwrap())
                        .collect();
                    self.connect_one(victim, mode, &bytes).await;
                }
            }
            for _ in 0..20 {
                let draw = self.forger.rng.random_range(0..self.captured.len());
                let bytes = self.captured[draw].clone();
                self.connect_one(victim, DialMode::Raw, &bytes).await;
                let noise: [u8; 64] = self.forger.rng.random();
                self.connect_one(victim, DialMode::Raw, &noise).await;
            }
        }
    }

    async fn connect_one(&mut self, victim: usize, mode: DialMode, bytes: &[u8]) {
        let from = loopback(&mut self.forger);
        let name = name(victim);
        let to = self.cluster.node_addr(victim);
        self.frame_forger.send(mode, &name, to, from, bytes).await;
        self.connections += 1;
    }

    /// Asserts that every datagram was dropped and counted. The only exceptions are captured
    /// datagrams that the recipient has not counted before, because they were lost or came before
    /// their sender was known. They have no new updates. Their number per sender is at most the
    /// length of the replay window.
    fn assert_dropped(&self) {
        let accepted_max = REPLAY_WINDOW_LEN * (SIZE as u64 - 1);
        for victim in 0..SIZE {
            let dropped = self.cluster.dropped(victim) - self.dropped[victim];
            let accepted = self.sent[victim].saturating_sub(dropped);
            println!(
                "node {victim}: {} sent, {accepted} let in",
                self.sent[victim]
            );
            assert!(accepted <= accepted_max, "{accepted} of node {victim}");
        }
    }
}

/// Returns any address of this host that no member has.
fn loopback(forger: &mut DatagramForger) -> Ipv4Addr {
    let [_, one, two, three] = forger.rng.random::<[u8; 4]>();
    Ipv4Addr::new(127, one | 1, two, three.clamp(1, 254))
}

fn other_mode(cluster: &ProxiedCluster, index: usize) -> u64 {
    let stats = AdminHandle::new(&cluster.nodes[index]).stats().membership;
    stats.datagrams.other_mode
}

/// Returns the resident memory of this process. The line is `VmRSS: 12345 kB`
/// (`proc_pid_status(5)`).
fn resident_kib() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:"));
    let number = line.unwrap().split_whitespace().nth(1).unwrap();
    number.parse().unwrap()
}
