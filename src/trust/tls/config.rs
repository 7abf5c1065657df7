//! The configurations of rustls, which use the verifier of this package. They allow only TLS 1.3,
//! without resumption and early data.
//!
//! Resumption would skip the verifier, because a ticket stays valid after the truststore has
//! changed. Therefore there are no tickets and no session cache. A resolver returns the node's own
//! certificate, because rustls would otherwise parse it with webpki, which refuses version 1. Each
//! connection has its own configuration, because it has its own [`PeerVerdict`].

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, SecureRandom, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, PeerIncompatible,
    ServerConfig, SignatureScheme,
};

use super::verdict::{PeerVerdict, verify_tls_chain};
use crate::store::credentials::NodeCredentials;
use crate::verify::truststore::Truststore;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::peer_role::PeerRole;
use crate::x509::signature::{algorithms, post_quantum_provider, provider};
use phalanx_time::Timestamp;

/// The application protocol (RFC 7301) that both ends of a cluster connection must have agreed on.
/// rustls accepts peers that offer none, so check `alpn_protocol()` after each handshake.
pub const ALPN: &[u8] = b"phalanx/1";
/// The application protocol over QUIC, where TLS itself requires one (RFC 9001 §8.1).
pub const ALPN_QUIC: &[u8] = b"phalanx-quic/1";

/// The transport below TLS.
#[derive(Clone, Copy)]
pub(crate) enum TlsTransport {
    Quic,
    Tcp,
}

impl TlsTransport {
    fn alpn(self) -> Vec<Vec<u8>> {
        match self {
            Self::Quic => vec![ALPN_QUIC.to_vec()],
            Self::Tcp => vec![ALPN.to_vec()],
        }
    }

    /// Returns the cryptography provider. For QUIC, there is only one key exchange and one cipher
    /// suite, because quinn does not report which ones were agreed. A peer without them is reached
    /// over TCP.
    pub(crate) fn provider(self, random: Option<&'static dyn SecureRandom>) -> Arc<CryptoProvider> {
        let provider = match self {
            Self::Quic => post_quantum_provider(),
            Self::Tcp => provider(),
        };
        match random {
            None => provider,
            Some(secure_random) => Arc::new(CryptoProvider {
                secure_random,
                ..CryptoProvider::clone(&provider)
            }),
        }
    }
}

/// Applies the rules of this package to the certificates that the other end of one connection
/// presents. rustls calls it.
#[derive(Debug)]
pub(crate) struct PeerVerifier {
    pub(crate) truststore: Arc<Truststore>,
    /// The host names at which the peer was found.
    pub(crate) hosts: Vec<String>,
    pub(crate) verdict: PeerVerdict,
    /// For a listener, true if a handshake without a client certificate must fail with the alert
    /// `certificate_required`.
    pub(crate) is_required: bool,
}

impl PeerVerifier {
    /// Verifies the certificates and records the verdict. An error fails the handshake.
    fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        role: PeerRole,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let chain: Vec<CertificateDer<'_>> =
            [end_entity].into_iter().chain(others).cloned().collect();
        let now = Timestamp::from_secs(now.as_secs());
        let verdict = verify_tls_chain(&self.truststore, &chain, role, &self.hosts, now);
        self.verdict.set(verdict.clone());
        verdict.map(drop).map_err(|refusal| refusal.to_rustls())
    }
}

/// Checks the signature of a handshake with the key of a certificate, which may have version 1. A
/// wrong signature ends the handshake (RFC 8446 §4.4.3), because the peer has not proven that it
/// has the certificate's key.
fn verify_handshake(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, rustls::Error> {
    let certificate =
        ParsedCertificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    verify_tls13_signature_with_raw_key(message, certificate.spki(), signed, &algorithms())
        .map_err(|_| CertificateError::BadSignature.into())
}

impl ServerCertVerifier for PeerVerifier {
    /// Verifies the server's certificates. The name is only an address, because rustls needs one.
    /// The dialer itself knows which node should answer.
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.verify(end_entity, intermediates, PeerRole::Server, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_handshake(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}

/// Does the same for a listener, where the client may have no certificate.
impl ClientCertVerifier for PeerVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    /// Returns no names. If all names in a cluster are the same, such a hint does not help a
    /// client.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.verify(end_entity, intermediates, PeerRole::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_handshake(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}

/// Returns a server's configuration. It asks for client certificates if there is a
/// `client_verifier`.
pub(crate) fn server_config(
    credentials: &NodeCredentials,
    client_verifier: Option<Arc<dyn ClientCertVerifier>>,
    transport: TlsTransport,
    provider: Arc<CryptoProvider>,
) -> ServerConfig {
    let builder = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .expect("the provider has TLS 1.3 cipher suites and key exchanges");
    let builder = match client_verifier {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    let mut config =
        builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(credentials.certified())));
    config.alpn_protocols = transport.alpn();
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.max_early_data_size = 0;
    config
}

/// Returns a client's configuration. It presents the node's certificate if the server asks for it.
pub(crate) fn client_config(
    credentials: &NodeCredentials,
    verifier: PeerVerifier,
    transport: TlsTransport,
    provider: Arc<CryptoProvider>,
) -> ClientConfig {
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .expect("the provider has TLS 1.3 cipher suites and key exchanges")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(credentials.certified())));
    config.alpn_protocols = transport.alpn();
    config.resumption = Resumption::disabled();
    config.enable_early_data = false;
    // Each peer has only one certificate. A name would only show observers which peer this node is
    // looking for.
    config.enable_sni = false;
    config
}
