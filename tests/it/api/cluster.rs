//! Nodes in one process, with certificates, addresses and settings that few tests need.

use phalanx::options::SwimConfig;
use phalanx::{Node, NodeBuilder, NodeStopped, StartError, StopReason};
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_node::transport::tcp::{self, SocketOptions};
use phalanx_trust::{ClientAuth, HostnameVerification, PeerIdentityConfig, TlsContext, TlsPem};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair,
};

use crate::support::{TIMEOUT, now, until, wait_until, with_timeout};

#[tokio::test]
async fn plaintext_cluster_forms_with_and_without_udp() {
    for udp in [true, false] {
        let one = start(builder("1").udp(udp)).await;
        let two = start(builder("2").udp(udp).contact_point(one.addr())).await;
        for node in [&one, &two] {
            until_live(node, 2).await;
            assert_eq!(node.local().record().udp, udp);
        }
        two.leave(TIMEOUT).await;
        until_live(&one, 1).await;
    }
}

/// With `{memberId}` in a rule, a certificate of the cluster can take only its own id.
#[tokio::test]
async fn identity_rule_binds_certificate_to_member_id() {
    let ca = ClusterCa::new();
    let rules = || TlsPem {
        identity: PeerIdentityConfig {
            common_name: vec!["node-{memberId}".to_owned()],
            ..PeerIdentityConfig::default()
        },
        ..TlsPem::default()
    };
    let node = |id, name| ca.node(id, ClusterCa::named(name), rules());
    let first = start(node("1", "node-1")).await;
    let second = start(node("2", "node-2").contact_point(first.addr())).await;
    with_timeout(second.joined()).await.unwrap();
    // The contact point adds a member only after the joiner is ready.
    until_live(&first, 2).await;
    let impostor = start(node("3", "node-2").contact_point(first.addr())).await;
    assert_eq!(refusal_code(&impostor).await, RefusalCode::IdentityMismatch);
    assert_eq!(first.members().len(), 2);
}

/// The contact point is dialed by name, and the certificate of the node that accepts must have that
/// name.
#[tokio::test]
async fn hostname_verification_rejects_name_mismatch() {
    let ca = ClusterCa::new();
    let verifying = || TlsPem {
        identity: PeerIdentityConfig {
            hostname_verification: HostnameVerification::Require,
            ..PeerIdentityConfig::default()
        },
        ..TlsPem::default()
    };
    let node = |id, names: &[&str]| {
        let names: Vec<_> = names.iter().map(ToString::to_string).collect();
        let params = CertificateParams::new(names).unwrap();
        ca.node(id, params, verifying())
    };
    let first = start(node("1", &["127.0.0.1", "localhost"])).await;
    let port = first.addr().port();
    let by_name = node("2", &["127.0.0.1"]).contact_point(format!("localhost:{port}"));
    let by_name = start(by_name).await;
    with_timeout(by_name.joined()).await.unwrap();
    let other = start(node("3", &["127.0.0.1"])).await;
    let port = other.addr().port();
    let misled = node("4", &["127.0.0.1"]).contact_point(format!("localhost:{port}"));
    let misled = start(misled).await;
    until(|| {
        let refusals = misled.refusals();
        refusals
            .iter()
            .any(|it| it.code == RefusalCode::NameMismatch)
    })
    .await;
    let advertises_another = node("5", &["10.0.0.1"]).contact_point(first.addr());
    let advertises_another = start(advertises_another).await;
    assert_eq!(
        refusal_code(&advertises_another).await,
        RefusalCode::NameMismatch
    );
}

/// Listeners with required, optional and no client authentication form one cluster.
#[tokio::test]
async fn nodes_with_different_client_auth_modes_form_cluster() {
    let ca = ClusterCa::new();
    let node = |id: &str, client_auth| {
        let more = TlsPem {
            client_auth,
            ..TlsPem::default()
        };
        ca.node(id, CertificateParams::default(), more)
    };
    let first = start(node("1", ClientAuth::Required)).await;
    let mut nodes = vec![first];
    for (id, client_auth) in [("2", ClientAuth::Optional), ("3", ClientAuth::None)] {
        let node = node(id, client_auth).contact_point(nodes[0].addr());
        nodes.push(start(node).await);
    }
    for node in &nodes {
        until_live(node, 3).await;
    }
    let mut serves_only = CertificateParams::default();
    serves_only.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    let one_way = ca.node("4", serves_only, TlsPem::default());
    let one_way = start(one_way.contact_point(nodes[0].addr())).await;
    assert_eq!(refusal_code(&one_way).await, RefusalCode::WrongUsage);
}

#[tokio::test]
async fn stopped_node_releases_its_port() {
    let node = start(builder("1")).await;
    let addr = node.addr();
    let taken = builder("2").bind(addr.to_string()).start().await;
    let Err(StartError::Bind(error)) = taken else {
        panic!("the port is taken");
    };
    assert_eq!(error.addr, addr);
    node.leave(TIMEOUT).await;
    // A child process of another test has copies of all sockets until it executes its program.
    // This wait blocks the runtime, so no task of the node can release the port late.
    wait_until("the port is free", TIMEOUT, || {
        let bound = tcp::bind(addr, true, &SocketOptions::default());
        bound.map(drop).map_err(|error| error.to_string())
    });
}

#[tokio::test]
async fn nodes_join_by_ipv6_or_hostname() {
    let Ok(one) = builder("1").bind("[::1]:0").start().await else {
        return phalanx_test_support::skip("IPv6");
    };
    let two = start(builder("2").bind("[::1]:0").contact_point(one.addr())).await;
    until_live(&two, 2).await;

    let three = start(builder("3").cluster_name("names")).await;
    let name = format!("localhost:{}", three.addr().port());
    let four = start(builder("4").cluster_name("names").contact_point(name)).await;
    until_live(&four, 2).await;
}

/// Returns the builder of a node on a free port.
fn builder(id: &str) -> NodeBuilder {
    Node::builder()
        .member_id(id)
        .bind("127.0.0.1:0")
        .membership(SwimConfig::local())
}

async fn start(builder: NodeBuilder) -> Node {
    builder.start().await.unwrap()
}

/// Waits until a node sees this number of live members, itself included.
async fn until_live(node: &Node, count: usize) {
    let live = node.wait_until(|live| live.len() == count);
    with_timeout(live).await.unwrap();
}

/// Returns the code with which a node was permanently refused.
async fn refusal_code(node: &Node) -> RefusalCode {
    match with_timeout(node.joined()).await {
        Err(NodeStopped(StopReason::Refused { code, .. })) => code,
        other => panic!("not refused: {other:?}"),
    }
}

/// A CA for this test.
struct ClusterCa(CertifiedIssuer<'static, KeyPair>);

impl ClusterCa {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "ours");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        Self(CertifiedIssuer::self_signed(params, key).unwrap())
    }

    /// Returns a node with a certificate of this kind. `more` adds trusted certificates and rules.
    fn node(&self, id: &str, params: CertificateParams, more: TlsPem<'_>) -> NodeBuilder {
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        let chain = certificate.pem() + &self.0.pem();
        let key = key.serialize_pem();
        let pem = TlsPem {
            certificate_chain: chain.as_bytes(),
            private_key: key.as_bytes(),
            ..more
        };
        let (trust, _warnings) = TlsContext::from_pem(&pem, now()).unwrap();
        builder(id).trust(trust)
    }

    /// Returns the parameters of a certificate with only this name.
    fn named(name: &str) -> CertificateParams {
        let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params
    }
}
