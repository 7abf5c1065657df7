//! Nodes for tests of messages, in plaintext or with certificates from files, and functions that
//! wait for their events.

use std::fs;
use std::net::UdpSocket;
use std::path::PathBuf;

use bytes::Bytes;
use phalanx::errors::StreamError;
use phalanx::{IncomingStream, MessageError, MessagingConfig, Node, NodeBuilder};
use phalanx_gossip::member::{MemberId, MemberState};
use phalanx_gossip::wire::hash::sha256;
use phalanx_node::transport::Transport;
use phalanx_node::transport::messages::ByteStream;
use phalanx_trust::TlsConfig;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tempfile::TempDir;
use tokio::sync::mpsc;

use crate::support::wait_until;
pub(super) use crate::support::{TIMEOUT, until, with_timeout};

pub(super) struct NodeFixture {
    root: TempDir,
    /// The transport of messages.
    pub(super) transport: Transport,
    /// True if all nodes have one certificate. No memory budget limits their connections then.
    pub(super) shares_certificate: bool,
    ca: Option<CertifiedIssuer<'static, KeyPair>>,
}

impl NodeFixture {
    pub(super) fn plain() -> Self {
        Self {
            root: tempfile::tempdir().unwrap(),
            transport: Transport::Tcp,
            shares_certificate: false,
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
            private_key: self.chain(name).with_extension("key"),
            ..TlsConfig::default()
        }
    }

    fn chain(&self, name: &str) -> PathBuf {
        let name = if self.shares_certificate { "all" } else { name };
        self.root.path().join(format!("{name}.pem"))
    }

    /// Writes a new certificate for a node. Does nothing in plaintext.
    pub(super) fn issue(&self, name: &str) {
        let Some(ca) = &self.ca else {
            return;
        };
        if self.shares_certificate && self.chain(name).exists() {
            return;
        }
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

/// Two connected members. `server` echoes requests, and passes accepted streams to the test.
pub(super) struct ConnectedNodes {
    pub(super) client: Node,
    pub(super) server: Node,
    accepted: mpsc::UnboundedReceiver<ByteStream>,
}

impl ConnectedNodes {
    pub(super) async fn start(fixture: &NodeFixture, options: MessagingConfig) -> Self {
        let (client, server) = fixture.pair_with(options).await;
        Self::between(fixture, client, server).await
    }

    /// Connects two members, and checks that they use the transport of the fixture.
    pub(super) async fn between(fixture: &NodeFixture, client: Node, server: Node) -> Self {
        wait_converged(&[&client, &server]).await;
        let (sender, accepted) = mpsc::unbounded_channel();
        let accept = move |stream: IncomingStream| {
            let _ = sender.send(stream.accept());
            async {}
        };
        server.messenger().handle_streams("pair", accept).forever();
        server.messenger().handle("echo", super::echo).forever();
        let pair = Self {
            client,
            server,
            accepted,
        };
        pair.assert_echo().await;
        let connections = pair.client.connections();
        let connection = connections.iter().find(|it| it.has_messages).unwrap();
        assert_eq!(connection.transport, fixture.transport);
        pair
    }

    pub(super) fn server_id(&self) -> MemberId {
        self.server.local().record().id.clone()
    }

    pub(super) async fn assert_echo(&self) {
        let to = self.server_id();
        let reply = send_request(&self.client, to.as_str(), "echo", "x").await;
        assert_eq!(reply.unwrap(), "x");
    }

    /// Returns the client's and the server's end of a new stream.
    pub(super) async fn stream(&mut self) -> (ByteStream, ByteStream) {
        let opened = open(&self.client, self.server_id().as_str(), "pair").await;
        let opened = opened.unwrap();
        (opened, with_timeout(self.accepted.recv()).await.unwrap())
    }
}

/// Aborts a node. While the returned socket exists, no other node gets its address, because a node
/// needs its port for UDP too. Connections to the address are still refused.
pub(super) async fn abort_and_reserve_port(node: &Node) -> UdpSocket {
    let addr = node.addr();
    node.abort().await;
    // A child process of another test has copies of all sockets until it executes its program.
    wait_until("the port is free", TIMEOUT, || {
        UdpSocket::bind(addr).map_err(|error| error.to_string())
    })
}

/// Writes until the stream fails.
pub(super) async fn write_forever(mut stream: ByteStream) {
    let chunk = Bytes::from(vec![7; 64 << 10]);
    while stream.write_bytes(chunk.clone()).await.is_ok() {}
}

/// Reads until the end or an error. Returns the number of bytes too.
pub(super) async fn read_all(mut stream: ByteStream) -> (usize, Result<(), StreamError>) {
    let mut len = 0;
    loop {
        match stream.read_bytes().await {
            Ok(Some(bytes)) => len += bytes.len(),
            end => return (len, end.map(drop)),
        }
    }
}

/// Checks that a byte arrives over a stream.
pub(super) async fn assert_carries(writer: &mut ByteStream, reader: &mut ByteStream) {
    with_timeout(writer.write_bytes("x".into())).await.unwrap();
    let read = with_timeout(reader.read_bytes()).await;
    assert_eq!(read, Ok(Some("x".into())));
}

/// Returns the number in an environment variable, if it is set.
pub(super) fn env_number(name: &str) -> Option<u64> {
    Some(std::env::var(name).ok()?.parse().expect(name))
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
