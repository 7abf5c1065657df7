//! Tests that nodes prefer the hybrid ML-KEM key exchange without requiring it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use phalanx_node::transport::TransportSecurity;
use phalanx_node::transport::handshake;
use phalanx_node::transport::tcp::{self, ClusterListener};
use phalanx_node::transport::tls::parameters::TlsParameters;
use phalanx_test_support::TestCertificate;
use phalanx_trust::{ALPN, TlsContext, TlsPem};
use rustls::crypto::aws_lc_rs::{self, kx_group::X25519, kx_group::X25519MLKEM768};
use rustls::crypto::{CryptoProvider, SupportedKxGroup};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::support::{NodeFixture, node_tests, now};
use crate::tls::certificates::handshake::AcceptAnyServerCert;

node_tests!(Simulated, [tls]:
    node_prefers_hybrid_key_exchange,
    classical_peer_still_connects,
);

const TIMEOUT: Duration = Duration::from_secs(30);

/// The dialer's order of preference decides, so the listening peer lists the classical key exchange
/// first.
async fn node_prefers_hybrid_key_exchange(fixture: NodeFixture) {
    let fixture = KeyExchangeFixture::new(fixture);
    let listened = fixture.listen(&[X25519MLKEM768, X25519]).await;
    let dialed = fixture.dial(&[X25519, X25519MLKEM768]).await;
    for session in [listened, dialed] {
        assert_eq!(session.key_exchange(), "X25519MLKEM768");
        assert!(session.cipher_suite().starts_with("TLS13_"), "{session}");
        assert!(session.is_post_quantum());
    }
}

async fn classical_peer_still_connects(fixture: NodeFixture) {
    let fixture = KeyExchangeFixture::new(fixture);
    let listened = fixture.listen(&[X25519]).await;
    let dialed = fixture.dial(&[X25519]).await;
    for session in [listened, dialed] {
        assert_eq!(session.key_exchange(), "X25519");
        assert!(!session.is_post_quantum());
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

    fn security(&self) -> TransportSecurity {
        let pem = TlsPem {
            certificate_chain: self.chain.as_bytes(),
            private_key: self.key.as_bytes(),
            ..TlsPem::default()
        };
        TransportSecurity::Tls(TlsContext::from_pem(&pem, now()).unwrap().0)
    }

    /// Has a peer that supports `groups` dial a listening node, and returns what they negotiated.
    async fn listen(&self, groups: &[KxGroup]) -> TlsParameters {
        let (listener, addr) = self.bind();
        let mut client = ClientConfig::builder_with_provider(provider(groups))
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
            connector.connect(addr.ip().into(), stream).await.unwrap()
        };
        let security = self.security();
        let node = async {
            let accepted = listener.accept().await.unwrap();
            handshake::accept(accepted.stream, &security, TIMEOUT).await
        };
        let (secured, _peer) = tokio::join!(node, peer);
        secured.unwrap().session.unwrap()
    }

    /// Like `listen`, but the node dials and the peer listens.
    async fn dial(&self, groups: &[KxGroup]) -> TlsParameters {
        let (listener, addr) = self.bind();
        let mut server = ServerConfig::builder_with_provider(provider(groups))
            .with_protocol_versions(&[&TLS13])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![self.der.clone()], self.key_der.clone_key())
            .unwrap();
        server.alpn_protocols = vec![ALPN.to_vec()];
        let peer = async {
            let stream = listener.accept().await.unwrap().stream;
            let acceptor = TlsAcceptor::from(Arc::new(server));
            acceptor.accept(stream).await.unwrap()
        };
        let security = self.security();
        let runtime = self.hosts.runtime("dialer");
        let node = handshake::dial(addr.into(), &*runtime, &security, TIMEOUT, async {});
        let (secured, _peer) = tokio::join!(node, peer);
        secured.unwrap().session.unwrap()
    }
}

type KxGroup = &'static dyn SupportedKxGroup;

fn provider(groups: &[KxGroup]) -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        kx_groups: groups.to_vec(),
        ..aws_lc_rs::default_provider()
    })
}
