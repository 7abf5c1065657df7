//! The nodes of these tests, and [`ProxiedCluster`]: three of them, each behind a
//! [`CapturingProxy`].

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::recording_proxy::CapturingProxy;
use crate::runtime::clock::wall_clock;
use crate::{AdminHandle, Node, NodeBuilder};
use phalanx_gossip::member::{Generation, MemberRecord, MemberState};
use phalanx_gossip::swim::Member;
use phalanx_protocol::membership::{LiveView, SwimConfig};
use phalanx_test_support::{TestCa, TestCertificate};
use phalanx_trust::{ClientAuth, TlsContext, TlsPem};

pub(super) const SIZE: usize = 3;
/// This is for steps that take milliseconds on an idle machine.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the builder of a node on a free port of loopback. Its limits are long, because these
/// tests do not check failure detection on a busy machine.
pub(super) fn builder(id: impl ToString) -> NodeBuilder {
    let builder = Node::builder().member_id(id).bind("127.0.0.1:0");
    builder.membership(patient_membership())
}

fn patient_membership() -> SwimConfig {
    SwimConfig {
        probe_timeout: Duration::from_secs(2),
        failure_timeout: TEST_TIMEOUT,
        suspicion_floor: TEST_TIMEOUT,
        ..SwimConfig::lan()
    }
}

/// Returns the TLS context of a new certificate for `name`.
pub(super) fn issue(ca: &TestCa, name: &str) -> TlsContext {
    let TestCertificate { chain, key, .. } = ca.issue(name);
    tls_context(&chain, &key)
}

/// Returns a TLS context that requests client certificates.
pub(super) fn tls_context(chain: &str, key: &str) -> TlsContext {
    let pem = TlsPem {
        certificate_chain: chain.as_bytes(),
        private_key: key.as_bytes(),
        client_auth: ClientAuth::Optional,
        ..TlsPem::default()
    };
    TlsContext::from_pem(&pem, wall_clock()).unwrap().0
}

/// Three members, each behind a proxy.
pub(super) struct ProxiedCluster {
    pub(super) ca: TestCa,
    pub(super) nodes: Vec<Node>,
    pub(super) proxies: Vec<Arc<CapturingProxy>>,
    /// The certificates, by node. A restarted node keeps its certificate.
    tls_contexts: Vec<TlsContext>,
    udp: bool,
}

/// The records that one node has of all members.
pub(super) type MemberRecords = Vec<(MemberRecord, MemberState)>;

impl ProxiedCluster {
    /// Starts three nodes that know each other. The last one was restarted once.
    pub(super) async fn form() -> Self {
        Self::form_with(true).await
    }

    /// Like [`ProxiedCluster::form`], but UDP can be disabled.
    pub(super) async fn form_with(udp: bool) -> Self {
        let ca = TestCa::new("cluster");
        let mut cluster = Self {
            tls_contexts: (0..SIZE).map(|index| issue(&ca, &name(index))).collect(),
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
        // A node can have the whole view before it reports `Ready`, and tests count later events.
        let joined = cluster.nodes[SIZE - 1].joined();
        timeout(TEST_TIMEOUT, joined).await.unwrap().unwrap();
        cluster
    }

    async fn start(&self, index: usize) -> Node {
        let proxy = &self.proxies[index];
        let builder = builder(index)
            .bind(proxy.node_addr.to_string())
            .advertise(proxy.addr.to_string())
            .contact_point(self.proxies[0].addr)
            .trust(self.tls_contexts[index].clone())
            .udp(self.udp);
        builder.start().await.unwrap()
    }

    /// Waits until all live views are complete, and have the last node in a generation after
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
                "{:#?}, refused {:?}",
                self.views(),
                AdminHandle::new(node).refusals()
            );
        }
    }

    /// Waits until the probes that began during the restart of the last node have ended.
    ///
    /// Such a probe loses its ping, and gets an ack over TCP seconds later. The member then
    /// counts as unreachable by UDP until it acks a later probe by datagram.
    pub(super) async fn settle(&self) {
        let probes = |node| {
            AdminHandle::new(node)
                .stats()
                .membership
                .swim
                .probes_started
        };
        let before: Vec<_> = self.nodes.iter().map(probes).collect();
        for (node, before) in self.nodes.iter().zip(before) {
            // A probe with a pending fallback lasts two intervals.
            let is_settled = || {
                probes(node) >= before + 2 && !node.members().iter().any(Member::is_udp_unreachable)
            };
            let describe = || format!("{:?}", node.members());
            wait_until("the probes of the restart have ended", is_settled, describe).await;
        }
    }

    /// Returns the view of each node.
    pub(super) fn views(&self) -> Vec<MemberRecords> {
        let view = |node: &Node| {
            let mut members: Vec<_> = node.members().iter().map(record_and_state).collect();
            members.sort_by(|one, other| one.0.id.cmp(&other.0.id));
            members
        };
        self.nodes.iter().map(view).collect()
    }

    /// Returns how many datagrams this node has dropped, for any reason.
    pub(super) fn dropped(&self, index: usize) -> u64 {
        let stats = AdminHandle::new(&self.nodes[index])
            .stats()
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

    /// Returns the address at which this node listens, behind its proxy.
    pub(super) fn node_addr(&self, index: usize) -> SocketAddr {
        self.proxies[index].node_addr
    }

    pub(super) async fn stop(self) {
        for node in &self.nodes {
            node.abort().await;
        }
    }
}

/// Returns the name in a node's certificate.
pub(super) fn name(index: usize) -> String {
    format!("node-{index}")
}

fn record_and_state(member: &Member) -> (MemberRecord, MemberState) {
    (member.record().clone(), member.state())
}

/// Waits until `condition` returns true. The error has the text of `describe`.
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
        "waited {TEST_TIMEOUT:?} until {what}; seen: {}",
        describe()
    );
}
