//! [`ProxiedCluster`]: three real nodes with TLS, each behind a [`CapturingProxy`].

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose,
};
use tokio::time::{sleep, timeout};

use super::recording_proxy::CapturingProxy;
use crate::runtime::clock::wall_clock;
use crate::{AdminHandle, Node};
use phalanx_gossip::member::{Generation, MemberRecord, MemberState};
use phalanx_gossip::swim::Member;
use phalanx_protocol::membership::SwimConfig;
use phalanx_trust::{ClientAuth, TlsContext, TlsPem};

pub(super) const SIZE: usize = 3;
/// This is for steps that take milliseconds on an idle machine.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The CA that signs the certificates.
pub(super) struct NodeTestCa(CertifiedIssuer<'static, KeyPair>);

impl NodeTestCa {
    pub(super) fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    pub(super) fn der(&self) -> &[u8] {
        self.0.der()
    }

    /// Issues a certificate for `name`. Returns a TLS context that requests client certificates.
    pub(super) fn issue(&self, name: &str) -> TlsContext {
        let (chain, key) = self.issue_pem(name);
        tls_context(&chain, &key)
    }

    /// Issues a certificate for `name`. Returns its chain and its private key.
    pub(super) fn issue_pem(&self, name: &str) -> (String, String) {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new([name.to_owned()]).unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        (certificate.pem() + &self.0.pem(), key.serialize_pem())
    }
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
    pub(super) ca: NodeTestCa,
    pub(super) nodes: Vec<Node>,
    pub(super) proxies: Vec<Arc<CapturingProxy>>,
    /// The certificates, by node. A restarted node keeps its certificate.
    tls_contexts: Vec<TlsContext>,
    options: ProxiedClusterOptions,
}

/// The settings in which clusters differ.
pub(super) struct ProxiedClusterOptions {
    pub(super) sync_interval: Duration,
    pub(super) udp: bool,
}

impl Default for ProxiedClusterOptions {
    fn default() -> Self {
        Self {
            sync_interval: SwimConfig::lan().sync_interval,
            udp: true,
        }
    }
}

/// The records that one node has of all members.
pub(super) type MemberRecords = Vec<(MemberRecord, MemberState)>;

impl ProxiedCluster {
    /// Starts three nodes that know each other. The last one was restarted once.
    pub(super) async fn form() -> Self {
        Self::form_with(ProxiedClusterOptions::default()).await
    }

    /// Like [`ProxiedCluster::form`], but with these settings.
    pub(super) async fn form_with(options: ProxiedClusterOptions) -> Self {
        let ca = NodeTestCa::new("cluster");
        let mut cluster = Self {
            tls_contexts: (0..SIZE).map(|index| ca.issue(&name(index))).collect(),
            ca,
            nodes: Vec::new(),
            proxies: Vec::new(),
            options,
        };
        for host in 10..10 + SIZE {
            cluster
                .proxies
                .push(CapturingProxy::open(u8::try_from(host).unwrap()).await);
        }
        for index in 0..SIZE {
            let node = cluster.start(index).await;
            cluster.nodes.push(node);
        }
        cluster.wait_converged(Generation::new(0)).await;
        let previous = cluster.nodes[SIZE - 1].local().record().generation;
        cluster.nodes[SIZE - 1].abort().await;
        cluster.nodes[SIZE - 1] = cluster.start(SIZE - 1).await;
        cluster.wait_converged(previous).await;
        // A node can have the whole view before it reports `Ready`, and tests count later events.
        let joined = cluster.nodes[SIZE - 1].joined();
        timeout(TEST_TIMEOUT, joined).await.unwrap().unwrap();
        cluster
    }

    async fn start(&self, index: usize) -> Node {
        let proxy = &self.proxies[index];
        // The limits are long, because these tests do not check failure detection on a busy
        // machine.
        let params = SwimConfig {
            probe_timeout: Duration::from_secs(2),
            failure_timeout: Duration::from_secs(60),
            suspicion_floor: Duration::from_secs(60),
            sync_interval: self.options.sync_interval,
            ..SwimConfig::lan()
        };
        let builder = Node::builder()
            .member_id(index.to_string())
            .bind(proxy.node_addr.to_string())
            .advertise(proxy.addr.to_string())
            .contact_point(self.proxies[0].addr)
            .trust(self.tls_contexts[index].clone())
            .udp(self.options.udp)
            .membership(params);
        builder.start().await.unwrap()
    }

    /// Waits until all nodes know each other, the last one in a later generation than `previous`,
    /// and no updates are left.
    async fn wait_converged(&self, previous: Generation) {
        let last = (SIZE - 1).to_string();
        let is_later = |(record, state): &(MemberRecord, MemberState)| {
            *state == MemberState::Alive
                && (record.id.as_str() != last || record.generation > previous)
        };
        let is_converged = || {
            let views = self.views();
            views
                .iter()
                .all(|view| view.len() == SIZE && view.iter().all(is_later))
        };
        wait_until("all know all", is_converged, || {
            format!("{:#?}", self.describe_nodes())
        })
        .await;
    }

    /// Returns the members and the refusals that each node sees.
    fn describe_nodes(&self) -> Vec<String> {
        let describe = |node: &Node| {
            let view = node.members();
            let members = view.iter().map(|member| format!("{member:?}"));
            format!(
                "{:?}, refused {:?}",
                members.collect::<Vec<_>>(),
                node.refusals()
            )
        };
        self.nodes.iter().map(describe).collect()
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
            + stats.unknown_key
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
