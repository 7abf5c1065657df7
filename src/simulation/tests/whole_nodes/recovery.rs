//! The check that the cluster is whole soon after the last fault.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Cluster, MEMBERS, POLL_INTERVAL, TestResult};
use phalanx_gossip::member::MemberId;
use phalanx_node::Node;
use phalanx_protocol::membership::QuorumStatus;

/// The time after the last fault within which the cluster must be whole.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(15);
/// The subject of requests that only test a connection.
pub(super) const PING: &str = "ping";
/// A request that went into a forgotten connection must not keep the check from trying a new one.
const PING_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits until all members agree on the view and the metadata, have quorum, and have got a new
/// reply from each other.
pub(super) async fn check(cluster: &Cluster) -> TestResult<()> {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    let has_all = || {
        (cluster.nodes.lock().len() < MEMBERS.len()).then(|| "a member still restarts".to_owned())
    };
    wait_until_none(deadline, has_all).await?;
    let nodes = cluster.nodes.lock().clone();
    let mut pings = Vec::new();
    for (from, node) in &nodes {
        for to in MEMBERS {
            let ping = cluster.network.spawn(from, ping(node.clone(), to.parse()?));
            pings.push((from, to, ping));
        }
    }
    let defect = || {
        let unanswered = pings.iter().find(|(.., ping)| !ping.is_finished());
        let unanswered = unanswered.map(|(from, to, _)| format!("{from} gets no reply from {to}"));
        disagreement(&nodes).or(unanswered)
    };
    wait_until_none(deadline, defect).await
}

async fn wait_until_none(deadline: Instant, defect: impl Fn() -> Option<String>) -> TestResult<()> {
    while let Some(defect) = defect() {
        if Instant::now() >= deadline {
            return Err(format!("{defect}, {RECOVERY_TIMEOUT:?} after the last fault").into());
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Sends requests until one succeeds.
async fn ping(node: Node, to: MemberId) {
    let messenger = node.messenger();
    let request = || messenger.request_with_timeout(PING_TIMEOUT, &to, PING, "");
    while request().await.is_err() {
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the first thing that a member does not know yet.
fn disagreement(nodes: &BTreeMap<String, Node>) -> Option<String> {
    for (id, node) in nodes {
        if node.watch_quorum().borrow() != QuorumStatus::Majority {
            return Some(format!("{id} has no quorum"));
        }
        let live = node.live();
        for (other_id, other) in nodes {
            let local = other.local();
            let generation = live.get(local.id()).map(|member| member.generation());
            if generation != Some(local.record().generation) {
                return Some(format!("{id} does not see the node of {other_id} as live"));
            }
            if node.metadata(local.id()) != other.metadata(local.id()) {
                return Some(format!("{id} lacks the latest metadata of {other_id}"));
            }
        }
    }
    None
}
