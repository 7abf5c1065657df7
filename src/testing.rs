//! Ready-made clusters for your tests.
//!
//! The nodes run inside the test process, but otherwise work as they do in production: they speak
//! the full protocol over loopback sockets, using TLS 1.3 with freshly generated certificates. Only
//! the timings are shorter ([`SwimConfig::local`]), so a failed node is detected within a second.
//!
//! ```toml
//! [dev-dependencies]
//! phalanx = { path = "../phalanx", features = ["testing"] }
//! ```
//!
//! ```
//! #[tokio::test]
//! async fn members_detect_crash() {
//!     let nodes = phalanx::testing::cluster(3).await;
//!     nodes[2].abort().await;
//!     // …
//! }
//! ```
//!
//! # Adding a node
//!
//! [`node`] returns a builder whose certificate is accepted by every test cluster in the same
//! process:
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), phalanx::StartError> {
//! use phalanx::testing;
//!
//! let mut nodes = testing::cluster(3).await;
//! let joiner = testing::node("4").contact_point(nodes[0].addr());
//! nodes.push(joiner.metadata("zone", "b").start().await?);
//! testing::wait_converged(&nodes).await;
//! # Ok(())
//! # }
//! ```

use std::borrow::Borrow;
use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::options::SwimConfig;
use crate::{LiveMember, MemberState, Node, NodeBuilder};
use phalanx_node::wall_clock;
use phalanx_trust::DevCertificates;

/// The CA shared by all test nodes in this process.
static CERTIFICATES: LazyLock<DevCertificates> = LazyLock::new(|| {
    DevCertificates::new(wall_clock()).expect("failed to generate test certificates")
});

/// How long to wait for views to converge. A healthy cluster never comes close to this.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Starts a cluster of `count` nodes on loopback, with TLS enabled, and waits until they all see
/// each other.
///
/// The nodes are returned in order, with the ids `1`, `2` and so on.
///
/// # Panics
///
/// Panics if a node fails to start, or if the nodes don't find each other within 30 s.
pub async fn cluster(count: usize) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::with_capacity(count);
    for number in 1..=count {
        let mut builder = node(number);
        if let Some(first) = nodes.first() {
            builder = builder.contact_point(first.addr());
        }
        nodes.push(builder.start().await.expect("failed to start a test node"));
    }
    wait_converged(&nodes).await;
    nodes
}

/// Returns a builder for a single test node.
///
/// The node uses TLS, a free port on 127.0.0.1 and the timings from [`SwimConfig::local`]. You can
/// override any of these before starting it.
///
/// # Panics
///
/// Panics if `id` is not a valid member id.
pub fn node(id: impl ToString) -> NodeBuilder {
    let id = id.to_string();
    let credentials = CERTIFICATES.credentials(&id);
    Node::builder()
        .member_id(&id)
        .bind("127.0.0.1:0")
        .configure(|config| config.membership = SwimConfig::local())
        .credentials(credentials.expect("the member id must be valid in a certificate"))
}

/// Waits until each node's [live view](Node::live) contains exactly `nodes`, with none of them
/// suspect.
///
/// Pass every node that should be live, leaving out any that have stopped or are draining.
///
/// # Panics
///
/// Panics if one of `nodes` stops, or if the views still differ after 30 s.
pub async fn wait_converged(nodes: &[impl Borrow<Node>]) {
    let nodes: Vec<&Node> = nodes.iter().map(Borrow::borrow).collect();
    let deadline = Instant::now() + CONVERGE_TIMEOUT;
    while let Some(node) = nodes.iter().find(|node| !sees_exactly(node, &nodes)) {
        let id = node.id();
        assert!(
            Instant::now() < deadline,
            "timed out waiting for member {id} to see exactly {nodes:?}; it sees {:?}",
            node.live()
        );
        if let Ok(reason) = timeout(POLL_INTERVAL, node.stopped()).await {
            panic!("member {id} stopped unexpectedly: {reason}");
        }
    }
}

fn sees_exactly(node: &Node, nodes: &[&Node]) -> bool {
    let live = node.live();
    let sees = |other: &&Node| {
        // A restarted member's predecessor has the same id, but an older generation.
        let generation = live.get(other.id()).map(LiveMember::generation);
        let state = node.member(other.id()).map(|member| member.state());
        generation == Some(other.local().record().generation) && state == Some(MemberState::Alive)
    };
    live.len() == nodes.len() && nodes.iter().all(sees)
}

/// These tests use the real clock, since providing real sockets is the point of this module.
#[cfg(test)]
mod tests {
    use std::thread;

    use tokio::runtime::Builder;
    use tokio::sync::oneshot;

    use super::*;
    use crate::{Event, EventStream, HandlerError, MemberId, Request, StreamItem};
    use phalanx_node::AdminHandle;

    #[tokio::test]
    async fn new_cluster_members_exchange_messages() {
        let nodes = cluster(3).await;
        let _handlers: Vec<_> = nodes
            .iter()
            .map(|node| {
                node.messenger().handle("echo", async |request: Request| {
                    Ok::<_, HandlerError>(request.into_payload())
                })
            })
            .collect();
        for from in &nodes {
            assert!(
                AdminHandle::new(from)
                    .connections()
                    .iter()
                    .all(|it| it.session.is_some())
            );
            for to in ["1", "2", "3"] {
                let to = MemberId::new(to).unwrap();
                let reply = from.messenger().request(&to, "echo", "hello").await;
                assert_eq!(reply.unwrap(), "hello");
            }
        }
    }

    #[tokio::test]
    async fn added_node_joins_only_its_own_cluster() {
        let mut nodes = cluster(2).await;
        let others = cluster(2).await;
        let joiner = node("new").contact_point(nodes[0].addr());
        nodes.push(joiner.start().await.unwrap());
        wait_converged(&nodes).await;
        assert_eq!(nodes[1].members().len(), 3);
        assert_eq!(others[0].members().len(), 2);
    }

    #[tokio::test]
    async fn convergence_covers_joins_restarts_and_crashes() {
        let mut nodes = cluster(2).await;
        for zone in ["first", "restarted"] {
            let joiner = node(3).contact_point(nodes[0].addr());
            nodes.push(joiner.metadata("zone", zone).start().await.unwrap());
            wait_converged(&nodes).await;
            for node in &nodes {
                assert_eq!(node.live().with("zone", zone).len(), 1);
            }
            nodes.pop().unwrap().abort().await;
        }
        wait_converged(&nodes).await;
        assert!(nodes.iter().all(|node| node.live().get("3").is_none()));
    }

    #[tokio::test]
    async fn two_node_cluster_detects_crash_and_hang() {
        let nodes = cluster(2).await;
        let mut events = nodes[0].events();
        nodes[1].abort().await;
        wait_for_death(&mut events).await;

        // A hung process keeps its sockets open, so it can only be detected by its silence.
        let (hang, hangs) = oneshot::channel::<()>();
        let addr = nodes[0].addr();
        let process = thread::spawn(move || {
            let runtime = Builder::new_current_thread().enable_all().build().unwrap();
            let node = runtime.block_on(async {
                let node = node("hung").contact_point(addr).start().await.unwrap();
                hangs.await.unwrap();
                node
            });
            (runtime, node)
        });
        let joined = |event: &Event| matches!(event, Event::MemberJoined(_));
        wait_for_event(&mut events, joined).await;
        hang.send(()).unwrap();
        let (runtime, _node) = process.join().unwrap();
        wait_for_death(&mut events).await;
        runtime.shutdown_background();
    }

    async fn wait_for_death(events: &mut EventStream) {
        wait_for_event(events, |event| matches!(event, Event::MemberDied { .. })).await;
    }

    async fn wait_for_event(events: &mut EventStream, wanted: impl Fn(&Event) -> bool) {
        loop {
            match events.next().await.expect("the node should be running") {
                StreamItem::Event(event) if wanted(&event) => return,
                _ => {}
            }
        }
    }
}
