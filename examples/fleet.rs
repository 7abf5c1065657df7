//! One worker in an autoscaled fleet. The workers divide a fixed set of shards among themselves,
//! and a worker gives up its shards while it is cut off from the rest.
//!
//! To use it, enable tokio's `signal` feature and replace the `println!` in `work`.

use std::collections::BTreeSet;
use std::error::Error;
use std::time::Duration;

use phalanx::members::Role;
use phalanx::{Credentials, Node, NodeStopped, Reachability, StopReason};

const SHARDS: u32 = 12;
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, id, address, dns_name] = &args[..] else {
        return Err("usage: fleet ID ADDRESS DNS_NAME:PORT".into());
    };
    let node = Node::builder()
        .member_id(id)
        .bind(address)
        .contact_point(dns_name)
        .role(Role::Gateway)
        .configure(|config| config.cluster_size = 0)
        .credentials(Credentials::files("certs/dev.pem", "certs/dev.key"))
        .start()
        .await?;

    tokio::select! {
        _ = work(&node) => {}
        result = shutdown_signal() => result?,
    }
    match node.leave(LEAVE_TIMEOUT).await {
        StopReason::Left { .. } | StopReason::LeaveTimedOut { .. } => Ok(()),
        reason => Err(reason.into()),
    }
}

/// Keeps this worker's shards up to date until the node stops.
async fn work(node: &Node) -> Result<(), NodeStopped> {
    node.ready().await?;
    let (mut live, mut reachability) = (node.watch(), node.watch_reachability());
    let mut shards = BTreeSet::new();
    loop {
        let (view, status) = (live.borrow_and_update(), reachability.borrow_and_update());
        let is_ours = |shard: &u32| {
            let owner = view.owner(shard.to_string());
            owner.is_some_and(|owner| owner.id() == node.id())
        };
        match status {
            Reachability::Connected => shards = (0..SHARDS).filter(is_ours).collect(),
            Reachability::CutOff => shards.clear(),
            _ => shards.retain(is_ours),
        }
        println!("{status}, {} workers, shards {shards:?}", view.len());
        tokio::select! {
            changed = live.changed() => changed?,
            changed = reachability.changed() => changed?,
        }
    }
}

/// Waits for Ctrl-C, or for the SIGTERM that precedes a scale-down.
async fn shutdown_signal() -> std::io::Result<()> {
    #[cfg(unix)]
    {
        use tokio::signal::unix::{SignalKind, signal};

        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            result = tokio::signal::ctrl_c() => result,
            _ = terminate.recv() => Ok(()),
        }
    }
    #[cfg(not(unix))]
    tokio::signal::ctrl_c().await
}
