//! Tests the hybrid ML-KEM key exchange, which is used whenever both ends support it and can be
//! enforced with `requirePostQuantum`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use phalanx_gossip::wire::frame::Frame;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_node::transport::handshake::{self, SecuredStream};
use phalanx_node::transport::tcp::{self, ClusterListener};
use phalanx_node::transport::{LinkError, TransportSecurity};
use phalanx_test_support::TestCertificate;
use phalanx_trust::{ALPN, TlsContext, TlsPem};
use rustls::crypto::aws_lc_rs::{self, kx_group};
use rustls::crypto::{CryptoProvider, SupportedKxGroup};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::version::TLS13;
use rustls::{ClientConfig, NamedGroup, ServerConfig};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::support::{NodeFixture, node_tests, now};
use crate::tls::certificates::handshake::AcceptAnyServerCert;

node_tests!(Simulated, [tls]:
    require_post_quantum_rejects_classical_key_exchange,
    hybrid_key_exchange_is_negotiated,
);

const TIMEOUT: Duration = Duration::from_secs(30);

/// A node that requires post-quantum key exchange refuses classical peers with a code they can
/// read, whether the node is listening or dialing. Without the requirement, the node just reports
/// the negotiated key exchange.
async fn require_post_quantum_rejects_classical_key_exchange(fixture: NodeFixture) {
    let fixture = KeyExchangeFixture::new(fixture);
    let classical = kx_group::X25519;
    for required in [false, true] {
        let (listened, dialer_read) = fixture.listen(required, classical).await;
        let (dialed, listener_read) = fixture.dial(required, classical).await;
        for (outcome, received) in [(listened, dialer_read), (dialed, listener_read)] {
            match (required, outcome) {
                (true, Err(error)) => {
                    assert_eq!(error.code, RefusalCode::PostQuantumRequired);
                    let text = error.source.unwrap().to_string();
                    assert!(
                        text.contains("X25519") && text.contains("requirePostQuantum"),
                        "{text}"
                    );
                    let refused = Frame::Refused {
                        code: RefusalCode::PostQuantumRequired,
                        after_ms: 0,
                    };
                    assert_eq!(received, refused.encode().unwrap());
                }
                (false, Ok(secured)) => {
                    let session = secured.session.unwrap();
                    assert_eq!(session.key_exchange(), "X25519");
                    assert!(!session.is_post_quantum());
                }
                (_, other) => panic!(
                    "unexpected outcome with required = {required}; error: {:?}",
                    other.err()
                ),
            }
        }
    }
}

async fn hybrid_key_exchange_is_negotiated(fixture: NodeFixture) {
    let fixture = KeyExchangeFixture::new(fixture);
    let (listened, _) = fixture.listen(true, kx_group::X25519MLKEM768).await;
    let (dialed, _) = fixture.dial(true, kx_group::X25519MLKEM768).await;
    for secured in [listened, dialed] {
        let session = secured.ok().unwrap().session.unwrap();
        assert_eq!(session.key_exchange(), "X25519MLKEM768");
        assert!(session.cipher_suite().starts_with("TLS13_"), "{session}");
        assert!(session.is_post_quantum());
    }
}

/// A node and a peer with a configurable key exchange, sharing one self-signed certificate.
struct KeyExchangeFixture {
    hosts: NodeFixture,
    chain: String,
    key: String,
    der: CertificateDer<'static>,
    key_der: PrivateKeyDer<'static>,
}

impl KeyExchangeFixture {
    fn new(hosts: NodeFixture) -> Self {
        let TestCertificate { chain, key, .. } = TestCertificate::self_signed(b"node");
        Self {
            hosts,
            der: CertificateDer::from_pem_slice(chain.as_bytes()).unwrap(),
            key_der: PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap(),
            chain,
            key,
        }
    }

    fn bind(&self) -> (ClusterListener, SocketAddr) {
        let runtime = self.hosts.runtime("listener");
        let listener = tcp::bind(self.hosts.any_port("listener"), &*runtime).unwrap();
        let addr = listener.local_addr().unwrap();
        (listener, addr)
    }

    fn security(&self, require_post_quantum: bool) -> TransportSecurity {
        let pem = TlsPem {
            certificate_chain: self.chain.as_bytes(),
            private_key: self.key.as_bytes(),
            require_post_quantum,
            ..TlsPem::default()
        };
        TransportSecurity::Tls(TlsContext::from_pem(&pem, now()).unwrap().0)
    }

    /// Has the peer dial a listening node. Returns the node's result and the bytes that the peer
    /// received.
    async fn listen(
        &self,
        required: bool,
        group: KxGroup,
    ) -> (Result<SecuredStream, LinkError>, Vec<u8>) {
        let (listener, addr) = self.bind();
        let mut client = ClientConfig::builder_with_provider(provider(group))
            .with_protocol_versions(&[&TLS13])
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AcceptAnyServerCert))
            .with_no_client_auth();
        client.alpn_protocols = vec![ALPN.to_vec()];
        let peer = async {
            let runtime = self.hosts.runtime("dialer");
            let source = self.hosts.any_port("dialer").ip();
            let stream = runtime.connect(addr, source).await.unwrap();
            let connector = TlsConnector::from(Arc::new(client));
            let stream = connector.connect(addr.ip().into(), stream).await.unwrap();
            read_refusal(stream, required, group).await
        };
        let security = self.security(required);
        let node = async {
            let accepted = listener.accept().await.unwrap();
            let result = handshake::accept(accepted.stream, &security, TIMEOUT).await;
            result.map_err(Option::unwrap)
        };
        tokio::join!(node, peer)
    }

    /// Like `listen`, but the node dials and the peer listens.
    async fn dial(
        &self,
        required: bool,
        group: KxGroup,
    ) -> (Result<SecuredStream, LinkError>, Vec<u8>) {
        let (listener, addr) = self.bind();
        let mut server = ServerConfig::builder_with_provider(provider(group))
            .with_protocol_versions(&[&TLS13])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![self.der.clone()], self.key_der.clone_key())
            .unwrap();
        server.alpn_protocols = vec![ALPN.to_vec()];
        let peer = async {
            let stream = listener.accept().await.unwrap().stream;
            let acceptor = TlsAcceptor::from(Arc::new(server));
            let stream = acceptor.accept(stream).await.unwrap();
            read_refusal(stream, required, group).await
        };
        let security = self.security(required);
        let runtime = self.hosts.runtime("dialer");
        let node = handshake::dial(addr.into(), &*runtime, &security, TIMEOUT);
        tokio::join!(node, peer)
    }
}

type KxGroup = &'static dyn SupportedKxGroup;

/// Returns whatever the node sends after the handshake. The node only sends anything when refusing
/// the peer, so the wait is kept short unless a refusal is expected.
async fn read_refusal(
    mut stream: impl AsyncRead + Unpin,
    required: bool,
    group: KxGroup,
) -> Vec<u8> {
    let limit = if required && group.name() == NamedGroup::X25519 {
        TIMEOUT
    } else {
        Duration::from_millis(100)
    };
    let mut received = Vec::new();
    let _ = timeout(limit, stream.read_to_end(&mut received)).await;
    received
}

fn provider(group: KxGroup) -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        kx_groups: vec![group],
        ..aws_lc_rs::default_provider()
    })
}
