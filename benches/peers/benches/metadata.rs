//! Compares metadata traffic with chitchat's.
//!
//! Fifty members each publish 200 keys totalling 20 kB. Traffic is measured first while nothing
//! changes, and then while every member changes one key every 5 s.
//!
//! The benchmark counts every byte on Linux's loopback interface, including TLS, TCP, UDP, IP and
//! Ethernet headers, so it needs its own network namespace:
//!
//! ```text
//! cargo bench -p peers --features chitchat --bench metadata --no-run
//! unshare -rn sh -c 'ip link set lo up; cargo bench --offline -p peers --features chitchat --bench metadata'
//! ```

use std::net::SocketAddr;
use std::time::Duration;

use chitchat::transport::UdpTransport;
use chitchat::{ChitchatConfig, ChitchatHandle, ChitchatId, ProtocolVersion, spawn_chitchat};
use peers::BoxError;
use peers::fixture::{BenchFixture, TransportMode};
use phalanx_gossip::wire::hash::short_hash;
use tokio::time::{Instant, interval, sleep};

const MEMBERS: usize = 50;
const KEYS: usize = 200;
/// How often each member changes a key.
const CHANGE_INTERVAL: Duration = Duration::from_secs(5);
/// How long each measurement lasts.
const PERIOD: Duration = Duration::from_secs(20);
/// How long to wait for Phalanx to open its idle connections.
const WARM_UP: Duration = Duration::from_secs(30);

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    phalanx().await?;
    chitchat().await
}

/// Returns a key and value totalling 100 bytes. The value differs for each `round`.
fn entry(member: usize, key: usize, round: usize) -> (String, String) {
    let word = |n| short_hash(format!("{member} {key} {round} {n}").as_bytes());
    let mut value: String = (0..6).map(|n| format!("{:016x}", word(n))).collect();
    value.truncate(93);
    (format!("key-{key:03}"), value)
}

async fn phalanx() -> Result<(), BoxError> {
    let fixture = BenchFixture::new()?;
    let nodes = fixture.nodes(TransportMode::Tls, MEMBERS).await?;
    for (member, node) in nodes.iter().enumerate() {
        let entries = (0..KEYS).map(|key| entry(member, key, 0));
        node.update_metadata(entries.map(|(key, value)| (key, Some(value))))
            .await?;
    }
    let set = async |member: usize, key: &str, value: &str| {
        let changed = nodes[member].set_metadata(key, value).await;
        changed.expect("the metadata should be within the size limit");
    };
    let is_known = async |member: usize, key: &str, value: &str| {
        let owner = nodes[member].local().id().clone();
        let mut copies = nodes.iter().map(|node| node.metadata(&owner));
        copies.all(|copy| copy.is_some_and(|it| it.entries.get(key) == Some(value.as_bytes())))
    };
    measure("phalanx with TLS", set, is_known).await?;
    for node in &nodes {
        node.abort().await;
    }
    Ok(())
}

async fn chitchat() -> Result<(), BoxError> {
    let addr = |member| SocketAddr::from(([127, 0, 0, 1], 20_000 + member as u16));
    let mut nodes: Vec<ChitchatHandle> = Vec::new();
    for member in 0..MEMBERS {
        let config = ChitchatConfig {
            chitchat_id: ChitchatId::new(member.to_string(), 0, addr(member)),
            cluster_id: "peers".to_owned(),
            gossip_interval: Duration::from_secs(1),
            listen_addr: addr(member),
            seed_nodes: vec![addr(0).to_string()],
            failure_detector_config: Default::default(),
            marked_for_deletion_grace_period: Duration::from_secs(3_600),
            catchup_callback: None,
            extra_liveness_predicate: None,
            protocol_version: ProtocolVersion::V0,
        };
        let entries = (0..KEYS).map(|key| entry(member, key, 0)).collect();
        nodes.push(spawn_chitchat(config, entries, &UdpTransport).await?);
    }
    let set = async |member: usize, key: &str, value: &str| {
        let state = nodes[member].chitchat();
        state.lock().await.self_node_state().set(key, value);
    };
    let is_known = async |member: usize, key: &str, value: &str| {
        let mut is_known = true;
        for node in &nodes {
            let state = node.chitchat();
            let state = state.lock().await;
            let copy = state.node_state(nodes[member].chitchat_id());
            is_known &= copy.and_then(|copy| copy.get(key)) == Some(value);
        }
        is_known
    };
    measure("chitchat with gossip every second", set, is_known).await
}

/// Measures and prints the traffic per member. `is_known` checks whether a value has reached every
/// member.
async fn measure(
    name: &str,
    set: impl AsyncFn(usize, &str, &str),
    is_known: impl AsyncFn(usize, &str, &str) -> bool,
) -> Result<(), BoxError> {
    let converge = async |key, round| {
        for member in 0..MEMBERS {
            let (key, value) = entry(member, key, round);
            while !is_known(member, &key, &value).await {
                sleep(Duration::from_millis(100)).await;
            }
        }
    };
    tokio::join!(converge(KEYS - 1, 0), sleep(WARM_UP));
    let at_rest = traffic(sleep(PERIOD)).await?;
    let rounds = (PERIOD.as_secs() / CHANGE_INTERVAL.as_secs()) as usize;
    let changing = traffic(async {
        let mut ticks = interval(CHANGE_INTERVAL / MEMBERS as u32);
        for change in 0..rounds * MEMBERS {
            ticks.tick().await;
            let (key, value) = entry(change % MEMBERS, change / MEMBERS, 1);
            set(change % MEMBERS, &key, &value).await;
        }
    });
    let changing = changing.await?;
    converge(rounds - 1, 1).await;
    println!("{name}: {at_rest:.1} kB/s at rest, {changing:.1} kB/s with changes");
    Ok(())
}

/// Returns the kilobytes per second sent by each member while `work` runs.
async fn traffic(work: impl Future<Output = ()>) -> Result<f64, BoxError> {
    let (before, began) = (loopback_bytes()?, Instant::now());
    work.await;
    let kilobytes = (loopback_bytes()? - before) as f64 / 1_000.0;
    Ok(kilobytes / began.elapsed().as_secs_f64() / MEMBERS as f64)
}

fn loopback_bytes() -> Result<u64, BoxError> {
    let table = std::fs::read_to_string("/proc/net/dev")?;
    let (_, counters) = table
        .split_once(" lo:")
        .ok_or("no loopback interface found")?;
    let bytes = counters.split_whitespace().next().ok_or("no counter")?;
    Ok(bytes.parse()?)
}
