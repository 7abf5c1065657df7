//! Measures the memory used by an idle message connection, using a counting allocator.
//!
//! Run it with `cargo bench --manifest-path benches/peers/Cargo.toml --bench memory`.
//!
//! Once a cluster has formed, one request is sent between each pair of nodes to open a connection,
//! which is then left idle. The increase in memory is divided by the number of connection ends.
//! Kernel socket memory isn't included.

use std::alloc::System;
use std::time::Duration;

use cap::Cap;
use peers::fixture::{BenchFixture, TransportMode, check_transport, id};
use peers::{BenchArgs, BoxError};
use phalanx::{HandlerError, Node, Request};

#[global_allocator]
static ALLOCATOR: Cap<System> = Cap::new(System, usize::MAX);

/// Enough nodes for 210 connections.
const NODES: usize = 21;
const NODES_SHORT: usize = 5;
/// How long to sample memory usage. Taking the minimum filters out short-lived allocations.
const SAMPLING_TIME: Duration = Duration::from_secs(3);

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let args = BenchArgs::new();
    let fixture = BenchFixture::new()?;
    let count = if args.is_short { NODES_SHORT } else { NODES };
    for mode in [
        TransportMode::Plain,
        TransportMode::Tls,
        TransportMode::Quic,
    ] {
        let name = format!("memory-{}", mode.name());
        if args.wants(&name) {
            let bytes = bytes_per_end(&fixture, mode, count).await?;
            let connections = count * (count - 1) / 2;
            println!(
                "{name:<14} {bytes:>7} bytes for an end of an idle connection, of {connections}"
            );
        }
    }
    Ok(())
}

async fn bytes_per_end(
    fixture: &BenchFixture,
    mode: TransportMode,
    count: usize,
) -> Result<usize, BoxError> {
    let nodes = fixture.nodes(mode, count).await?;
    let handlers: Vec<_> = nodes
        .iter()
        .map(|node| {
            let echo = async |request: Request| Ok::<_, HandlerError>(request.into_payload());
            node.messenger().handle("echo", echo)
        })
        .collect();
    let before = min_allocated().await;
    for (from, node) in nodes.iter().enumerate() {
        for to in from + 1..count {
            let messenger = node.messenger();
            let to = id(to + 1);
            messenger.request(&to, "echo", "x").await?;
        }
    }
    check_transport(&nodes[0], mode)?;
    let after = min_allocated().await;
    let ends: usize = nodes.iter().map(connections).sum();
    drop(handlers);
    for node in nodes {
        node.abort().await;
    }
    if ends == count * (count - 1) {
        Ok((after - before) / ends)
    } else {
        Err(format!("{ends} ends").into())
    }
}

fn connections(node: &Node) -> usize {
    phalanx_node::AdminHandle::new(node)
        .snapshot()
        .stats
        .messaging
        .connections
}

/// Returns the lowest memory usage seen during the sampling period.
async fn min_allocated() -> usize {
    let until = tokio::time::Instant::now() + SAMPLING_TIME;
    let mut least = usize::MAX;
    while tokio::time::Instant::now() < until {
        tokio::time::sleep(Duration::from_millis(10)).await;
        least = least.min(ALLOCATOR.allocated());
    }
    least
}
