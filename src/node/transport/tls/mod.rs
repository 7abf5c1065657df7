//! The two TLS handshakes, and the [`RefusalCode`] for each of their errors.
//!
//! `trust` has the rules for certificates. A handshake returns a [`LinkSecurity`] with the exporter
//! value, to which proofs are bound, and the certificate of the peer.
//!
//! **The reason of a refusal.** TLS alerts are less exact than our codes. Therefore a refused
//! certificate does not stop the handshake. After the handshake, a `Refused` frame has the code.
//! Nothing else is written to that connection, and nothing is read from it. Alerts remain only for
//! errors that TLS itself must report:
//!
//! | alert | code |
//! |---|---|
//! | `decrypt_error`: the signature does not belong to the certificate's key | `BadSignature` |
//! | `bad_certificate`: the bytes are not a certificate | `BadCertificate` |
//! | `certificate_required`: a client presented none | `CertificateRequired` |
//!
//! **Other programs.** Every node offers the application protocol [`ALPN`], and only the hellos
//! negotiate a version. So a peer without it is not a node. As a server, it causes the transient
//! `ProtocolViolation`, because a node may get its address later. As a client, it is usually a
//! monitor that reads the certificate, and counts as a port check.

pub(super) mod hello_tap;
pub mod parameters;
pub mod sniff;

use std::error::Error;
use std::io;
use std::net::IpAddr;

use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::Acceptor;
use rustls::{AlertDescription, CertificateError, CommonState, ConnectionCommon};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio_rustls::{LazyConfigAcceptor, TlsConnector, TlsStream};

use super::handshake::SecuredStream;
use super::{LinkError, drain, quic};
use crate::runtime::traits::{AsyncStream, BoxedTcpStream};
use parameters::TlsParameters;
use phalanx_gossip::wire::frame::Frame;
use phalanx_gossip::wire::hash::sha256;
pub use phalanx_gossip::wire::hello::LinkSecurity;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::Timestamp;
use phalanx_trust::{ALPN, PeerRole, PeerVerdict, TlsContext, VerifyError};

/// The label with which both ends derive the value that proofs are bound to (RFC 8446 §7.5). There
/// is no context.
pub const EXPORTER_LABEL: &[u8] = b"EXPORTER-phalanx-hello-v1";

/// Performs the listener's side of the handshake. If the future is cancelled, the connection is
/// dropped.
///
/// # Errors
///
/// [`LinkError`], after the peer has had time to read the reason. `None` if the client is not a
/// node. It gets the certificate, or the alert that TLS requires.
pub async fn accept(
    stream: BoxedTcpStream,
    trust: &TlsContext,
) -> Result<SecuredStream, Option<LinkError>> {
    let mut acceptor = LazyConfigAcceptor::new(Acceptor::default(), stream);
    let start = match (&mut acceptor).await {
        Ok(start) => start,
        Err(error) => {
            if let Some(stream) = acceptor.take_io() {
                close(stream).await;
            }
            return Err(Some(LinkError::new(listener_code(&error), error)));
        }
    };
    let is_node = (start.client_hello().alpn()).is_some_and(|mut all| all.any(|it| it == ALPN));
    let (config, verdict) = trust.server_config();
    match start.into_stream(config).into_fallible().await {
        Ok(stream) if is_node => finish(stream.into(), trust, &verdict).await.map_err(Some),
        Ok(stream) => {
            close(stream).await;
            Err(None)
        }
        Err((error, stream)) => {
            let error = close_with_error(stream, listener_code(&error), error).await;
            Err(is_node.then_some(error))
        }
    }
}

/// Performs the dialer's side of the handshake. `peer` is the dialed address, and `hosts` are the
/// names that resolve to it. No server name is sent for an address. If the future is cancelled, the
/// connection is dropped.
///
/// # Errors
///
/// [`LinkError`], after the peer has had time to read the reason.
pub async fn connect<S: AsyncStream + 'static>(
    stream: S,
    peer: IpAddr,
    hosts: &[String],
    trust: &TlsContext,
) -> Result<SecuredStream, LinkError> {
    let (config, verdict) = trust.client_config(hosts);
    let name = ServerName::IpAddress(peer.into());
    let connected = TlsConnector::from(config)
        .connect(name, stream)
        .into_fallible();
    match connected.await {
        Ok(stream) => finish(stream.into(), trust, &verdict).await,
        Err((error, stream)) => Err(match dialer_code(&error) {
            RefusalCode::ProtocolViolation => {
                close(stream).await;
                not_a_node(Some(error))
            }
            code => close_with_error(stream, code, error).await,
        }),
    }
}

/// Returns the code with which a certificate is refused. If a reason has no code of its own, the
/// code is [`RefusalCode::CertificateRejected`].
#[must_use]
pub const fn certificate_code(error: &VerifyError) -> RefusalCode {
    match error {
        VerifyError::BadCertificate { .. } => RefusalCode::BadCertificate,
        VerifyError::BadSignature { .. } | VerifyError::BadIdentitySignature { .. } => {
            RefusalCode::BadSignature
        }
        VerifyError::Expired { .. } => RefusalCode::CertificateExpired,
        VerifyError::NameConstraint { .. } => RefusalCode::NameConstraint,
        VerifyError::HostMismatch { .. } | VerifyError::NameMismatch { .. } => {
            RefusalCode::NameMismatch
        }
        VerifyError::IdentityMismatch { .. } => RefusalCode::IdentityMismatch,
        VerifyError::NoCertificate => RefusalCode::CertificateRequired,
        VerifyError::NotCa { .. } => RefusalCode::NotACa,
        VerifyError::NotForHandshake { .. } | VerifyError::WrongUsage { .. } => {
            RefusalCode::WrongUsage
        }
        VerifyError::NotYetValid { .. } => RefusalCode::CertificateNotYetValid,
        VerifyError::PathLength { .. } => RefusalCode::PathTooLong,
        VerifyError::Revoked { .. } => RefusalCode::CertificateRevoked,
        VerifyError::TooManyCertificates { .. } | VerifyError::TooManyIntermediates { .. } => {
            RefusalCode::ChainTooComplex
        }
        VerifyError::UnknownCriticalExtension { .. } => RefusalCode::UnknownExtension,
        VerifyError::UnknownIssuer { .. } => RefusalCode::UnknownIssuer,
        VerifyError::WeakKey { .. } => RefusalCode::WeakKey,
        VerifyError::WeakSignature { .. } => RefusalCode::WeakSignature,
        _ => RefusalCode::CertificateRejected,
    }
}

/// Returns the code for an error on an established connection. If a server requires client
/// certificates, its decision arrives only at that time.
#[must_use]
pub fn established_code(error: &io::Error) -> Option<RefusalCode> {
    tls_error(error)
        .map(|_| listener_code(error))
        .or_else(|| quic::closed_code(error))
}

/// Returns the code with which a peer with these certificates is refused. If the peer's next
/// certificate is trusted here, the code tells the dialer to try again.
#[must_use]
pub fn refusal_code(
    trust: &TlsContext,
    error: &VerifyError,
    presented: &[CertificateDer<'_>],
    role: PeerRole,
    now: Timestamp,
) -> RefusalCode {
    if trust.would_trust_next(presented, role, now) {
        RefusalCode::CertificateOutdated
    } else {
        certificate_code(error)
    }
}

/// The peer has new certificate files, but presents its previous certificate until all members
/// would trust the new one.
#[derive(Debug, thiserror::Error)]
#[error("the peer still uses its old certificate, which is not trusted, but its next one will be")]
struct OutdatedCertError(#[source] VerifyError);

/// The key exchange is not safe against quantum computers, but the settings require that.
#[derive(Debug, thiserror::Error)]
#[error("security.requirePostQuantum is true, but the key exchange {0} is not post-quantum")]
struct NotPostQuantumError(&'static str);

/// The server does not respond as a node does, with TLS or without.
#[derive(Debug, thiserror::Error)]
#[error("the program at this address is not a node")]
struct NotANodeError(#[source] Option<io::Error>);

fn not_a_node(source: Option<io::Error>) -> LinkError {
    let error = io::Error::new(io::ErrorKind::InvalidData, NotANodeError(source));
    LinkError::new(RefusalCode::ProtocolViolation, error)
}

/// Verifies the peer after the handshake. Without a valid certificate, there is no
/// [`SecuredStream`].
async fn finish<S: AsyncStream + 'static>(
    stream: TlsStream<S>,
    trust: &TlsContext,
    verdict: &PeerVerdict,
) -> Result<SecuredStream, LinkError> {
    let (security, session) = match &stream {
        TlsStream::Client(stream) => negotiated(stream.get_ref().1, trust),
        TlsStream::Server(stream) => negotiated(stream.get_ref().1, trust),
    }?;
    if trust.requires_post_quantum() && !session.is_post_quantum() {
        let error = NotPostQuantumError(session.key_exchange());
        return Err(refuse(stream, RefusalCode::PostQuantumRequired, error).await);
    }
    let peer = match (verdict.get(), &stream) {
        (Some(Ok(peer)), _) => Some(peer),
        (None, TlsStream::Server(_)) => None,
        (Some(Err(error)), _) => {
            let (presented, role) = match &stream {
                TlsStream::Client(stream) => {
                    (stream.get_ref().1.peer_certificates(), PeerRole::Server)
                }
                TlsStream::Server(stream) => {
                    (stream.get_ref().1.peer_certificates(), PeerRole::Client)
                }
            };
            let code = refusal_code(
                trust,
                &error,
                presented.unwrap_or_default(),
                role,
                trust.now(),
            );
            return Err(match code {
                RefusalCode::CertificateOutdated => {
                    refuse(stream, code, OutdatedCertError(error)).await
                }
                code => refuse(stream, code, error).await,
            });
        }
        (None, TlsStream::Client(_)) => {
            let error = VerifyError::NoCertificate;
            return Err(refuse(stream, certificate_code(&error), error).await);
        }
    };
    Ok(SecuredStream {
        stream: Box::new(stream),
        security,
        peer,
        session: Some(session),
        quic: None,
        correlation: None,
    })
}

/// Refuses the peer with the code, and sends nothing else.
async fn refuse(
    mut stream: TlsStream<impl AsyncStream>,
    code: RefusalCode,
    error: impl Error + Send + Sync + 'static,
) -> LinkError {
    let refused = Frame::encode_refusal(code);
    let error = io::Error::new(io::ErrorKind::InvalidData, error);
    if let Err(lost) = stream.write_all(&refused).await {
        tracing::debug!(%code, error = %lost, "the peer was gone before it got the refusal");
    }
    close_with_error(stream, code, error).await
}

/// Returns the properties of a connection. rustls accepts a peer that offers no application
/// protocol, but this function refuses it.
fn negotiated<Data>(
    connection: &ConnectionCommon<Data>,
    trust: &TlsContext,
) -> Result<(LinkSecurity, TlsParameters), LinkError> {
    if connection.alpn_protocol() != Some(ALPN) {
        return Err(not_a_node(None));
    }
    let exporter = connection
        .export_keying_material([0; 32], EXPORTER_LABEL, None)
        .map_err(|error| LinkError::new(RefusalCode::HandshakeFailed, io::Error::other(error)))?;
    let session = TlsParameters::of(connection).ok_or(RefusalCode::HandshakeFailed)?;
    let security = LinkSecurity::Tls {
        exporter,
        peer_leaf: leaf_hash(connection),
        our_leaf: Some(*trust.leaf_sha256().as_bytes()),
    };
    Ok((security, session))
}

fn leaf_hash(state: &CommonState) -> Option<[u8; 32]> {
    let leaf: &CertificateDer<'_> = state.peer_certificates()?.first()?;
    Some(sha256(leaf))
}

async fn close_with_error(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    code: RefusalCode,
    error: io::Error,
) -> LinkError {
    close(stream).await;
    LinkError::new(code, error)
}

/// Waits until the peer has had time to read the last data, which is a TLS alert or a refusal. The
/// shutdown flushes them.
async fn close(mut stream: impl AsyncRead + AsyncWrite + Unpin) {
    if stream.shutdown().await.is_ok() {
        drain(stream).await;
    }
}

/// Returns the code for an error of the dialer's handshake. A node without TLS answers the
/// ClientHello with one fixed alert. A node with TLS can refuse a certificate only after the
/// dialer's handshake has ended, so such an alert comes from another program.
fn dialer_code(error: &io::Error) -> RefusalCode {
    match tls_error(error) {
        Some(rustls::Error::AlertReceived(AlertDescription::UnexpectedMessage)) => {
            RefusalCode::SecurityMismatch
        }
        Some(rustls::Error::AlertReceived(alert)) if alert_code(*alert).is_permanent() => {
            RefusalCode::ProtocolViolation
        }
        Some(rustls::Error::InvalidMessage(_)) => RefusalCode::ProtocolViolation,
        _ => listener_code(error),
    }
}

fn listener_code(error: &io::Error) -> RefusalCode {
    match tls_error(error) {
        Some(rustls::Error::AlertReceived(alert)) => alert_code(*alert),
        Some(rustls::Error::InvalidCertificate(CertificateError::BadEncoding)) => {
            RefusalCode::BadCertificate
        }
        Some(rustls::Error::InvalidCertificate(CertificateError::BadSignature)) => {
            RefusalCode::BadSignature
        }
        Some(rustls::Error::InvalidCertificate(_)) => RefusalCode::CertificateRejected,
        Some(rustls::Error::NoCertificatesPresented) => RefusalCode::CertificateRequired,
        Some(rustls::Error::NoApplicationProtocol) => RefusalCode::ProtocolViolation,
        Some(_) => RefusalCode::HandshakeFailed,
        // The connection was lost before the end of the handshake.
        None => RefusalCode::Unreachable,
    }
}

/// Returns the code for an alert of the peer. Nodes send only those in the table of this module.
pub(crate) fn alert_code(alert: AlertDescription) -> RefusalCode {
    match alert {
        AlertDescription::BadCertificate => RefusalCode::BadCertificate,
        AlertDescription::CertificateExpired => RefusalCode::CertificateExpired,
        AlertDescription::DecryptError => RefusalCode::BadSignature,
        AlertDescription::NoApplicationProtocol => RefusalCode::ProtocolViolation,
        AlertDescription::UnknownCA => RefusalCode::UnknownIssuer,
        AlertDescription::UnsupportedCertificate => RefusalCode::WrongUsage,
        AlertDescription::CertificateRequired => RefusalCode::CertificateRequired,
        AlertDescription::CertificateRevoked => RefusalCode::CertificateRevoked,
        AlertDescription::AccessDenied | AlertDescription::CertificateUnknown => {
            RefusalCode::CertificateRejected
        }
        _ => RefusalCode::HandshakeFailed,
    }
}

/// Returns whether the peer itself caused the error, by an alert or by the error code of a closed
/// QUIC connection.
pub(crate) fn is_alert(error: &io::Error) -> bool {
    matches!(tls_error(error), Some(rustls::Error::AlertReceived(_)))
        || quic::closed_code(error).is_some()
}

fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

#[cfg(test)]
mod tests {
    use rustls::InvalidMessage;

    use super::*;

    #[test]
    fn tls_errors_map_to_refusal_codes() {
        use rustls::Error::AlertReceived;
        let rows: [(rustls::Error, RefusalCode, RefusalCode); 11] = [
            (
                AlertReceived(AlertDescription::UnexpectedMessage),
                RefusalCode::SecurityMismatch,
                RefusalCode::HandshakeFailed,
            ),
            (
                InvalidMessage::InvalidContentType.into(),
                RefusalCode::ProtocolViolation,
                RefusalCode::HandshakeFailed,
            ),
            (
                AlertReceived(AlertDescription::UnknownCA),
                RefusalCode::ProtocolViolation,
                RefusalCode::UnknownIssuer,
            ),
            (
                AlertReceived(AlertDescription::CertificateExpired),
                RefusalCode::ProtocolViolation,
                RefusalCode::CertificateExpired,
            ),
            (
                rustls::Error::NoCertificatesPresented,
                RefusalCode::CertificateRequired,
                RefusalCode::CertificateRequired,
            ),
            (
                AlertReceived(AlertDescription::CertificateRequired),
                RefusalCode::ProtocolViolation,
                RefusalCode::CertificateRequired,
            ),
            (
                CertificateError::BadSignature.into(),
                RefusalCode::BadSignature,
                RefusalCode::BadSignature,
            ),
            (
                AlertReceived(AlertDescription::DecryptError),
                RefusalCode::ProtocolViolation,
                RefusalCode::BadSignature,
            ),
            (
                AlertReceived(AlertDescription::BadCertificate),
                RefusalCode::ProtocolViolation,
                RefusalCode::BadCertificate,
            ),
            (
                AlertReceived(AlertDescription::NoApplicationProtocol),
                RefusalCode::ProtocolViolation,
                RefusalCode::ProtocolViolation,
            ),
            (
                rustls::Error::DecryptError,
                RefusalCode::HandshakeFailed,
                RefusalCode::HandshakeFailed,
            ),
        ];
        for (error, dialer, listener) in rows {
            let error = io::Error::new(io::ErrorKind::InvalidData, error);
            assert_eq!(dialer_code(&error), dialer, "dialer: {error}");
            assert_eq!(listener_code(&error), listener, "listener: {error}");
        }
    }
}
