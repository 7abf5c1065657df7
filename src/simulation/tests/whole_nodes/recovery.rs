//! Checks that the cluster fully recovers soon after the last fault.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::promises::DETECTION_TIME;
use super::{Cluster, POLL_INTERVAL, TestResult};
use crate::Testbed;
use phalanx_gossip::member::MemberId;
use phalanx_node::{IncomingStream, Messenger, Node};
use phalanx_protocol::{QuorumStatus, Reachability};

/// How long the cluster may take to recover after the last fault.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(15);
/// The minimum time allowed for the check. Even without faults, members keep draining and
/// restarting until the check begins.
const RESTART_TIMEOUT: Duration = Duration::from_secs(10);
/// The subject used to test connectivity with requests and streams.
const PING: &str = "ping";
/// Kept short so that a request stuck on a blackholed connection doesn't prevent a retry on a new
/// one.
const PING_TIMEOUT: Duration = Duration::from_secs(1);

/// Registers the handlers that the check relies on.
pub(super) fn serve(messenger: &Messenger) {
    messenger.handle(PING, async |_| ()).forever();
    let finish = async |incoming: IncomingStream| {
        let mut stream = incoming.accept();
        if stream.read_bytes().await == Ok(None) {
            let _ = stream.finish();
        }
    };
    messenger.handle_streams(PING, finish).forever();
}

/// Waits for a full recovery.
///
/// All members must agree on the view and metadata, have quorum, advertise a reachable address, and
/// complete a fresh request and stream with every member.
pub(super) async fn check(cluster: &Cluster) -> TestResult<()> {
    let network = &cluster.network;
    let healed_at = cluster.healed_at();
    let mut deadline = (healed_at + RECOVERY_TIMEOUT).max(network.elapsed() + RESTART_TIMEOUT);
    let members = cluster.setup.nodes().count();
    let has_restarts =
        cluster.history.lock().lives.len() > members || cluster.nodes.lock().len() < members;
    if has_restarts && cluster.setup.has_unbound_keys() {
        deadline += DETECTION_TIME;
    }
    let has_all = || {
        let is_missing = cluster.nodes.lock().len() < cluster.setup.nodes().count();
        is_missing.then(|| "a member still restarts".to_owned())
    };
    wait_until_none(cluster, deadline, has_all).await?;
    let nodes = cluster.survivors();
    let mut pings = Vec::new();
    for (from, node) in &nodes {
        for to in nodes.keys() {
            let ping = network.spawn(from, ping(node.clone(), to.parse()?));
            pings.push((from, to, ping));
        }
    }
    let defect = || {
        let unanswered = pings.iter().find(|(.., ping)| !ping.is_finished());
        let unanswered = unanswered
            .map(|(from, to, _)| format!("a request or stream from {from} to {to} fails"));
        disagreement(&nodes)
            .or_else(|| wrong_address(network, &nodes))
            .or(unanswered)
    };
    wait_until_none(cluster, deadline, defect).await
}

async fn wait_until_none(
    cluster: &Cluster,
    deadline: Duration,
    defect: impl Fn() -> Option<String>,
) -> TestResult<()> {
    while let Some(defect) = defect() {
        let addresses = &cluster.setup.addresses;
        let refused = addresses.refused_merge(&cluster.history.lock(), cluster.setup.members);
        let deadline = refused.map_or(deadline, |span| deadline.max(*span.end()));
        if cluster.network.elapsed() >= deadline {
            let waited = deadline - cluster.healed_at();
            return Err(format!("{defect}, {waited:?} after the last fault").into());
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Retries a request and a stream until both succeed.
async fn ping(node: Node, to: MemberId) {
    let messenger = node.messenger();
    let attempt = async || {
        messenger.request(&to, PING, "").await.ok()?;
        let mut stream = messenger.open_stream(&to, PING).await.ok()?;
        stream.finish().ok()?;
        stream.read_bytes().await.ok()
    };
    while timeout(PING_TIMEOUT, attempt()).await != Ok(Some(None)) {
        sleep(POLL_INTERVAL).await;
    }
}

/// Describes the first member that either isn't ready or advertises an address that another member
/// can't reach.
///
/// Requests wouldn't reveal an unreachable address, since they can reuse a connection that the
/// member dialed itself.
fn wrong_address(network: &Testbed, nodes: &BTreeMap<String, Node>) -> Option<String> {
    nodes.iter().find_map(|(id, node)| {
        let ip = node.addr().ip();
        match nodes.keys().find(|from| !network.leads_to(from, ip, id)) {
            Some(from) => Some(format!("{id} advertises {ip}, which {from} does not reach")),
            None => (!node.is_ready()).then(|| format!("{id} is not ready")),
        }
    })
}

/// Describes the first member found to lack quorum or to have an outdated view or metadata.
fn disagreement(nodes: &BTreeMap<String, Node>) -> Option<String> {
    for (id, node) in nodes {
        if node.watch_quorum().borrow() != QuorumStatus::Majority {
            return Some(format!("{id} has no quorum"));
        }
        if node.watch_reachability().borrow() != Reachability::Connected {
            return Some(format!("{id} is {}", node.reachability()));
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
