//! Provides the CA, certificates and cipher suite shared by both sides of a comparison.

use std::sync::Arc;
use std::time::Duration;

use phalanx::{Credentials, MessagingConfig, Node};
use phalanx_gossip::member::{MemberId, MemberState};
use phalanx_node::AdminHandle;
use phalanx_node::transport::Transport;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{self, cipher_suite};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use crate::BoxError;

/// The cipher suite used by both sides, and rustls's first preference. Both sides' TLS connections
/// are checked to have negotiated it.
pub const SUITE: &str = "TLS13_AES_256_GCM_SHA384";
/// The name in the baseline server's certificate.
pub const PEER_NAME: &str = "localhost";

/// The name in every Phalanx node's certificate.
const NODE_NAME: &str = "node";

/// The transport to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransportMode {
    /// TCP without TLS.
    Plain,
    /// TLS 1.3 over TCP.
    Tls,
    /// QUIC, which always uses TLS.
    Quic,
}

impl TransportMode {
    /// Returns the label used in benchmark names.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Tls => "tls",
            Self::Quic => "quic",
        }
    }
}

/// A throwaway CA for creating nodes and baseline TLS configurations.
pub struct BenchFixture {
    ca: CertifiedIssuer<'static, KeyPair>,
}

/// A PEM-encoded certificate chain and key.
struct IssuedCert {
    chain: String,
    key: String,
}

impl BenchFixture {
    /// Generates a new CA.
    ///
    /// # Errors
    ///
    /// Returns an error if key generation fails.
    pub fn new() -> Result<Self, BoxError> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "peers");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate()?;
        Ok(Self {
            ca: CertifiedIssuer::self_signed(params, key)?,
        })
    }

    /// Starts `count` nodes and waits for them to form a cluster.
    ///
    /// # Errors
    ///
    /// Returns an error if a node fails to start.
    pub async fn nodes(&self, mode: TransportMode, count: usize) -> Result<Vec<Node>, BoxError> {
        let mut messaging = MessagingConfig::default();
        // Longer than any benchmark runs.
        messaging.idle_timeout = Duration::from_secs(3_600);
        let mut nodes: Vec<Node> = Vec::new();
        for number in 1..=count {
            let id = number.to_string();
            let mut builder = Node::builder()
                .member_id(&id)
                .bind("127.0.0.1:0")
                .configure(|config| config.messaging = messaging.clone());
            if mode != TransportMode::Plain {
                let IssuedCert { chain, key } = self.issue(NODE_NAME)?;
                builder = builder.credentials(Credentials::pem(chain, key));
            }
            if mode == TransportMode::Quic {
                builder = builder.configure(|config| config.transport = Transport::Quic);
            }
            if let Some(contact) = nodes.first() {
                builder = builder.contact_point(contact.addr());
            }
            let node = builder.start().await?;
            node.ready().await?;
            nodes.push(node);
        }
        for node in &nodes {
            while alive(node) < count {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
        Ok(nodes)
    }

    /// Returns the TLS configuration for a baseline server.
    ///
    /// # Errors
    ///
    /// Returns an error if a certificate can't be issued.
    pub fn server_config(&self, alpn: &[u8]) -> Result<ServerConfig, BoxError> {
        let issued = self.issue(PEER_NAME)?;
        let chain = CertificateDer::pem_slice_iter(issued.chain.as_bytes())
            .collect::<Result<Vec<_>, _>>()?;
        let key = PrivateKeyDer::from_pem_slice(issued.key.as_bytes())?;
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_no_client_auth()
            .with_single_cert(chain, key)?;
        config.alpn_protocols = vec![alpn.to_vec()];
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    /// Returns the TLS configuration for a baseline client, which trusts the CA.
    ///
    /// # Errors
    ///
    /// Returns an error if the truststore can't be built.
    pub fn client_config(&self, alpn: &[u8]) -> Result<ClientConfig, BoxError> {
        let mut roots = RootCertStore::empty();
        roots.add(self.ca.der().clone())?;
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = vec![alpn.to_vec()];
        config.resumption = rustls::client::Resumption::disabled();
        Ok(config)
    }

    fn issue(&self, name: &str) -> Result<IssuedCert, BoxError> {
        let key = KeyPair::generate()?;
        let params = CertificateParams::new(vec![name.to_owned()])?;
        let certificate = params.signed_by(&key, &self.ca)?;
        Ok(IssuedCert {
            chain: certificate.pem() + &self.ca.pem(),
            key: key.serialize_pem(),
        })
    }
}

/// Converts a node number to its member id.
#[must_use]
pub fn id(number: usize) -> MemberId {
    MemberId::new(&number.to_string()).expect("the id should be valid")
}

/// Checks that a node's messages are really using the transport being measured.
///
/// # Errors
///
/// Returns an error naming the transport if it isn't the expected one.
pub fn check_transport(node: &Node, mode: TransportMode) -> Result<(), BoxError> {
    let connections = AdminHandle::new(node).connections();
    let connection = connections
        .iter()
        .find(|it| it.has_messages)
        .ok_or("there is no connection for messages")?;
    let suite = connection.session.map(|session| session.cipher_suite());
    let matches_mode = match mode {
        TransportMode::Plain => connection.transport == Transport::Tcp && suite.is_none(),
        TransportMode::Tls => connection.transport == Transport::Tcp && suite == Some(SUITE),
        // quinn doesn't report the negotiated suite, but both sides have the same preference.
        TransportMode::Quic => connection.transport == Transport::Quic,
    };
    if matches_mode {
        Ok(())
    } else {
        Err(format!("messages go over {:?}, {suite:?}", connection.transport).into())
    }
}

fn alive(node: &Node) -> usize {
    let members = node.members();
    let alive = members.iter().filter(|it| it.state() == MemberState::Alive);
    alive.count()
}

/// Returns a provider that prefers `SUITE`. AES-128 is included as well because QUIC requires it
/// for Initial packets (RFC 9001, section 5.2).
fn provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        cipher_suites: vec![
            cipher_suite::TLS13_AES_256_GCM_SHA384,
            cipher_suite::TLS13_AES_128_GCM_SHA256,
        ],
        ..aws_lc_rs::default_provider()
    })
}
