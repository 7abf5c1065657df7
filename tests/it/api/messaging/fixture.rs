//! Nodes for tests of messages, in plaintext or with certificates from files, and functions that
//! wait for their events.

use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use phalanx::{MessageError, MessagingConfig, Node, NodeBuilder};
use phalanx_gossip::member::{MemberId, MemberState};
use phalanx_gossip::wire::hash::sha256;
use phalanx_node::transport::Transport;
use phalanx_node::transport::messages::ByteStream;
use phalanx_trust::TlsConfig;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tempfile::TempDir;

pub(super) use crate::support::{TIMEOUT, until, with_timeout};

pub(super) struct NodeFixture {
    root: TempDir,
    /// The transport of messages.
    pub(super) transport: Transport,
    ca: Option<CertifiedIssuer<'static, KeyPair>>,
}

impl NodeFixture {
    pub(super) fn plain() -> Self {
        Self {
            root: tempfile::tempdir().unwrap(),
            transport: Transport::Tcp,
            ca: None,
        }
    }

    pub(super) fn tls() -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "ours");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        Self {
            ca: Some(CertifiedIssuer::self_signed(params, key).unwrap()),
            ..Self::plain()
        }
    }

    pub(super) fn quic() -> Self {
        Self {
            transport: Transport::Quic,
            ..Self::tls()
        }
    }

    /// Issues certificates with another CA from now on.
    pub(super) fn replace_ca(&mut self) {
        self.ca = Self::tls().ca;
    }

    /// Returns fixtures with plaintext, TLS over TCP, and QUIC.
    pub(super) fn all() -> [Self; 3] {
        [Self::plain(), Self::tls(), Self::quic()]
    }

    pub(super) fn is_tls(&self) -> bool {
        self.ca.is_some()
    }

    /// Returns the CA's certificate, which is not secret.
    pub(super) fn ca_pem(&self) -> Option<String> {
        Some(self.ca.as_ref()?.pem())
    }

    pub(super) fn files(&self, name: &str) -> TlsConfig {
        TlsConfig {
            certificate_chain: self.chain(name),
            private_key: self.root.path().join(format!("{name}.key")),
            ..TlsConfig::default()
        }
    }

    fn chain(&self, name: &str) -> PathBuf {
        self.root.path().join(format!("{name}.pem"))
    }

    /// Writes a new certificate for a node. Does nothing in plaintext.
    pub(super) fn issue(&self, name: &str) {
        let Some(ca) = &self.ca else {
            return;
        };
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec![format!("node-{name}")]).unwrap();
        let certificate = params.signed_by(&key, ca).unwrap();
        let files = self.files(name);
        fs::write(files.private_key, key.serialize_pem()).unwrap();
        let chain = certificate.pem() + &ca.pem();
        fs::write(files.certificate_chain, chain).unwrap();
    }

    /// Returns the hash of a node's certificate, or `None` in plaintext.
    pub(super) fn certificate(&self, name: &str) -> Option<[u8; 32]> {
        self.ca.as_ref()?;
        let leaf = CertificateDer::from_pem_file(self.chain(name)).unwrap();
        Some(sha256(&leaf))
    }

    pub(super) fn builder(&self, name: &str) -> NodeBuilder {
        let builder = Node::builder()
            .member_id(name)
            .bind("127.0.0.1:0")
            .transport(self.transport);
        if self.is_tls() {
            builder.tls(self.files(name))
        } else {
            builder
        }
    }

    pub(super) async fn start_with(
        &self,
        name: &str,
        contact: Option<&Node>,
        options: MessagingConfig,
    ) -> Node {
        self.issue(name);
        let builder = self.builder(name).messaging(options);
        let builder = match contact {
            Some(contact) => builder.contact_point(contact.addr()),
            None => builder,
        };
        builder.start().await.unwrap()
    }

    pub(super) async fn start(&self, name: &str, contact: Option<&Node>) -> Node {
        self.start_with(name, contact, MessagingConfig::default())
            .await
    }

    pub(super) async fn pair(&self) -> (Node, Node) {
        self.pair_with(MessagingConfig::default()).await
    }

    /// Returns the members 1 and 2.
    pub(super) async fn pair_with(&self, options: MessagingConfig) -> (Node, Node) {
        let one = self.start_with("1", None, options).await;
        let two = self.start_with("2", Some(&one), options).await;
        wait_converged(&[&one, &two]).await;
        (one, two)
    }

    /// Returns the members 1 to 3.
    pub(super) async fn trio(&self) -> [Node; 3] {
        let (one, two) = self.pair().await;
        let three = self.start("3", Some(&one)).await;
        wait_converged(&[&one, &two, &three]).await;
        [one, two, three]
    }
}

/// Sends a request to a member.
pub(super) async fn send_request(
    node: &Node,
    to: &str,
    subject: &str,
    payload: impl Into<Bytes>,
) -> Result<Bytes, MessageError> {
    with_timeout(node.messenger().request(&id(to), subject, payload)).await
}

/// Opens a stream to a member.
pub(super) async fn open(node: &Node, to: &str, subject: &str) -> Result<ByteStream, MessageError> {
    with_timeout(node.messenger().open_stream(&id(to), subject)).await
}

pub(super) fn id(name: &str) -> MemberId {
    MemberId::new(name).unwrap()
}

/// Waits until all of them see each other as alive.
pub(super) async fn wait_converged(nodes: &[&Node]) {
    let alive = |node: &Node| {
        let members = node.members();
        let alive = members.iter().filter(|it| it.state() == MemberState::Alive);
        alive.count()
    };
    until(|| nodes.iter().all(|node| alive(node) == nodes.len())).await;
}
