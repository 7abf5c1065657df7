//! Helpers for starting test nodes, including [`ProxiedCluster`], a three-node cluster with a
//! [`CapturingProxy`] in front of each node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::recording_proxy::CapturingProxy;
use crate::runtime::clock::wall_clock;
use crate::{AdminHandle, Node, NodeBuilder};
use phalanx_gossip::member::{Generation, MemberRecord, MemberState};
use phalanx_gossip::swim::Member;
use phalanx_protocol::{LiveView, Reachability, SwimConfig};
use phalanx_test_support::{TestCa, TestCertificate};
use phalanx_trust::{ClientAuth, Credentials, TlsContext, TlsInputs};

pub(super) const SIZE: usize = 3;
/// A generous timeout for steps that take milliseconds on an idle machine.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a builder for a node on a free loopback port. Its timeouts are long, so that a busy
/// machine doesn't trigger failure detection.
pub(super) fn builder(id: impl ToString) -> NodeBuilder {
    let builder = Node::builder().member_id(id).bind("127.0.0.1:0");
    builder.configure(|config| config.membership = patient_membership())
}

fn patient_membership() -> SwimConfig {
    let mut config = SwimConfig::lan();
    config.probe_timeout = Duration::from_secs(2);
    config.failure_timeout = TEST_TIMEOUT;
    config.suspicion_floor = Some(TEST_TIMEOUT);
    config
}

/// Like [`builder`], but for a TLS node that requests client certificates.
pub(super) fn tls_builder(id: impl ToString, credentials: Credentials) -> NodeBuilder {
    builder(id)
        .credentials(credentials)
        .configure(|config| config.tls.client_auth = ClientAuth::Optional)
}

pub(super) fn issue(ca: &TestCa, name: &str) -> Credentials {
    let TestCertificate { chain, key, .. } = ca.issue(name);
    Credentials::pem(chain, key)
}

/// Returns a TLS context that requests client certificates.
pub(super) fn tls_context(credentials: Credentials) -> TlsContext {
    let mut inputs = TlsInputs::new(credentials);
    inputs.config.client_auth = ClientAuth::Optional;
    TlsContext::load(&inputs, wall_clock()).unwrap().0
}

/// Three members, each behind a proxy.
pub(super) struct ProxiedCluster {
    pub(super) ca: TestCa,
    pub(super) nodes: Vec<Node>,
    pub(super) proxies: Vec<Arc<CapturingProxy>>,
    /// Each node's certificate, which it keeps across restarts.
    credentials: Vec<Credentials>,
    udp: bool,
}

/// One node's view of all members.
pub(super) type MemberRecords = Vec<(MemberRecord, MemberState)>;

impl ProxiedCluster {
    /// Forms a three-node cluster, restarting the last node once along the way.
    pub(super) async fn form() -> Self {
        Self::form_with(true).await
    }

    /// Like [`ProxiedCluster::form`], but optionally with UDP disabled.
    pub(super) async fn form_with(udp: bool) -> Self {
        let ca = TestCa::new("cluster");
        let mut cluster = Self {
            credentials: (0..SIZE).map(|index| issue(&ca, &name(index))).collect(),
            ca,
            nodes: Vec::new(),
            proxies: Vec::new(),
            udp,
        };
        for _ in 0..SIZE {
            cluster.proxies.push(CapturingProxy::open().await);
        }
        for index in 0..SIZE {
            let node = cluster.start(index).await;
            cluster.nodes.push(node);
        }
        cluster.wait_for_last(Generation::new(0)).await;
        let previous = cluster.nodes[SIZE - 1].local().record().generation;
        cluster.nodes[SIZE - 1].abort().await;
        cluster.nodes[SIZE - 1] = cluster.start(SIZE - 1).await;
        cluster.wait_for_last(previous).await;
        // A node can have a complete view before it reports `Ready`, and the tests count any later
        // events as changes.
        let joined = cluster.nodes[SIZE - 1].ready();
        timeout(TEST_TIMEOUT, joined).await.unwrap().unwrap();
        cluster
    }

    async fn start(&self, index: usize) -> Node {
        let proxy = &self.proxies[index];
        let builder = tls_builder(index, self.credentials[index].clone())
            .bind(proxy.node_addr.to_string())
            .advertise(proxy.addr.to_string())
            .contact_point(self.proxies[0].addr)
            .configure(|config| config.udp = self.udp);
        builder.start().await.unwrap()
    }

    /// Waits until every live view is complete and shows the last node with a generation newer than
    /// `previous`.
    async fn wait_for_last(&self, previous: Generation) {
        let last = self.nodes[SIZE - 1].local();
        let is_complete = |live: &LiveView| {
            live.len() == SIZE
                && live
                    .get(last.id())
                    .is_some_and(|it| it.generation() > previous)
        };
        for node in &self.nodes {
            let waited = timeout(TEST_TIMEOUT, node.wait_until(is_complete)).await;
            let is_ok = matches!(waited, Ok(Ok(_)));
            assert!(
                is_ok,
                "the views should converge: {:#?}, refusals: {:?}",
                self.views(),
                AdminHandle::new(node).snapshot().refusals
            );
        }
    }

    /// Waits for every node to report that it is connected, and then waits out any probes that were
    /// sent while the last node was restarting.
    ///
    /// The pings for those probes are lost, and an ack only arrives over TCP seconds later. The
    /// member is then marked unreachable over UDP until it acks a later probe with a datagram.
    pub(super) async fn settle(&self) {
        let statuses = || Vec::from_iter(self.nodes.iter().map(Node::reachability));
        let is_connected = || statuses() == [Reachability::Connected; SIZE];
        let describe = || format!("{:?}", statuses());
        wait_until("every node is connected", is_connected, describe).await;
        let probes = |node| {
            AdminHandle::new(node)
                .snapshot()
                .stats
                .membership
                .swim
                .probes_started
        };
        let before: Vec<_> = self.nodes.iter().map(probes).collect();
        for (node, before) in self.nodes.iter().zip(before) {
            // A probe with a pending fallback lasts for two intervals.
            let is_settled = || {
                probes(node) >= before + 2 && !node.members().iter().any(Member::is_udp_unreachable)
            };
            let describe = || format!("{:?}", node.members());
            wait_until("the probes of the restart have ended", is_settled, describe).await;
        }
    }

    pub(super) fn views(&self) -> Vec<MemberRecords> {
        let view = |node: &Node| {
            let mut members: Vec<_> = node.members().iter().map(record_and_state).collect();
            members.sort_by(|one, other| one.0.id.cmp(&other.0.id));
            members
        };
        self.nodes.iter().map(view).collect()
    }

    /// Returns how many datagrams the node at `index` has dropped for any reason.
    pub(super) fn dropped(&self, index: usize) -> u64 {
        let stats = AdminHandle::new(&self.nodes[index])
            .snapshot()
            .stats
            .membership
            .datagrams;
        stats.malformed
            + stats.other_mode
            + stats.other_cluster
            + stats.bad_tag
            + stats.other_recipient
            + stats.unknown_sender
            + stats.replayed
    }

    /// Returns the node's real listen address, behind its proxy.
    pub(super) fn node_addr(&self, index: usize) -> SocketAddr {
        self.proxies[index].node_addr
    }

    pub(super) async fn stop(self) {
        for node in &self.nodes {
            node.abort().await;
        }
    }
}

/// Returns the name used in a node's certificate.
pub(super) fn name(index: usize) -> String {
    format!("node-{index}")
}

fn record_and_state(member: &Member) -> (MemberRecord, MemberState) {
    (member.record().clone(), member.state())
}

/// Waits for `condition` to hold. On timeout, the panic message includes the output of `describe`.
pub(super) async fn wait_until(
    what: &str,
    condition: impl Fn() -> bool,
    describe: impl Fn() -> String,
) {
    let satisfied = async {
        while !condition() {
            sleep(Duration::from_micros(200)).await;
        }
    };
    let waited = timeout(TEST_TIMEOUT, satisfied).await;
    assert!(
        waited.is_ok(),
        "timed out after {TEST_TIMEOUT:?} waiting until {what}; last seen: {}",
        describe()
    );
}
