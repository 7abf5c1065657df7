//! The two TLS handshakes, and the [`Code`] for each of their errors.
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
//! | `no_application_protocol` | `ProtocolMismatch` |

use std::error::Error;
use std::io;
use std::net::IpAddr;

use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{AlertDescription, CertificateError, CommonState, ConnectionCommon};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::door::Secured;
use super::session::TlsSession;
use super::{LinkError, drain, quic};
use crate::surroundings::{Duplex, Socket};
use phalanx_gossip::wire::frame::Frame;
use phalanx_gossip::wire::hash::sha256;
pub use phalanx_gossip::wire::hello::LinkSecurity;
use phalanx_gossip::wire::refusal::Code;
use phalanx_time::Timestamp;
use phalanx_trust::{ALPN, PeerRole, PeerVerdict, Trust, VerifyError};

/// The label with which both ends derive the value that proofs are bound to (RFC 8446 §7.5). There
/// is no context.
pub const EXPORTER_LABEL: &[u8] = b"EXPORTER-phalanx-hello-v1";

/// Makes the listener's side of the handshake. If the future is cancelled, the connection is
/// dropped.
///
/// # Errors
///
/// [`LinkError`], after the peer has had time to read the reason.
pub async fn accept(stream: Socket, trust: &Trust) -> Result<Secured, LinkError> {
    let (config, verdict) = trust.accepting();
    let accepted = TlsAcceptor::from(config).accept(stream).into_fallible();
    match accepted.await {
        Ok(stream) => finish(stream.into(), trust, &verdict).await,
        Err((error, stream)) => Err(give_up(stream, listener_code(&error), error).await),
    }
}

/// Makes the dialer's side of the handshake. `peer` is the dialled address, and `hosts` are the
/// names that resolve to it. No server name is sent for an address. If the future is cancelled, the
/// connection is dropped.
///
/// # Errors
///
/// [`LinkError`], after the peer has had time to read the reason.
pub async fn connect<S: Duplex + 'static>(
    stream: S,
    peer: IpAddr,
    hosts: &[String],
    trust: &Trust,
) -> Result<Secured, LinkError> {
    let (config, verdict) = trust.dialling(hosts);
    let name = ServerName::IpAddress(peer.into());
    let connected = TlsConnector::from(config)
        .connect(name, stream)
        .into_fallible();
    match connected.await {
        Ok(stream) => finish(stream.into(), trust, &verdict).await,
        Err((error, stream)) => Err(give_up(stream, dialer_code(&error), error).await),
    }
}

/// Returns the code with which a certificate is refused. If a reason has no code of its own, the
/// code is [`Code::CertificateRejected`].
#[must_use]
pub const fn certificate_code(error: &VerifyError) -> Code {
    match error {
        VerifyError::BadCertificate { .. } => Code::BadCertificate,
        VerifyError::BadSignature { .. } | VerifyError::BadStatement { .. } => Code::BadSignature,
        VerifyError::Expired { .. } => Code::CertificateExpired,
        VerifyError::NameConstraint { .. } => Code::NameConstraint,
        VerifyError::HostMismatch { .. } | VerifyError::NameMismatch { .. } => Code::NameMismatch,
        VerifyError::IdentityMismatch { .. } => Code::IdentityMismatch,
        VerifyError::NoCertificate => Code::CertificateRequired,
        VerifyError::NotACa { .. } => Code::NotACa,
        VerifyError::NotForHandshake { .. } | VerifyError::WrongUsage { .. } => Code::WrongUsage,
        VerifyError::NotYetValid { .. } => Code::CertificateNotYetValid,
        VerifyError::PathLength { .. } => Code::PathTooLong,
        VerifyError::Revoked { .. } => Code::CertificateRevoked,
        VerifyError::TooComplex { .. } | VerifyError::TooManyCertificates { .. } => {
            Code::ChainTooComplex
        }
        VerifyError::UnknownCriticalExtension { .. } => Code::UnknownExtension,
        VerifyError::UnknownIssuer { .. } => Code::UnknownIssuer,
        VerifyError::WeakKey { .. } => Code::WeakKey,
        VerifyError::WeakSignature { .. } => Code::WeakSignature,
        _ => Code::CertificateRejected,
    }
}

/// Returns the code for an error on an established connection. If a server requires client
/// certificates, its decision arrives only at that time.
#[must_use]
pub fn established_code(error: &io::Error) -> Option<Code> {
    let alert = tls_error(error).map(|_| listener_code(error));
    alert.or_else(|| quic::closed_code(error))
}

/// Returns the code with which a peer with these certificates is refused. If the peer's next
/// certificate is trusted here, the code tells the dialer to try again.
#[must_use]
pub fn refusal_code(
    trust: &Trust,
    (error, shown): (&VerifyError, &[CertificateDer<'_>]),
    role: PeerRole,
    now: Timestamp,
) -> Code {
    match trust.would_trust_next(shown, role, now) {
        true => Code::CertificateOutdated,
        false => certificate_code(error),
    }
}

/// The peer has new certificate files, but presents its former certificate until all members would
/// trust the new one.
#[derive(Debug, thiserror::Error)]
#[error("the peer still uses its old certificate, which is not trusted, but its next one will be")]
struct Outdated(#[source] VerifyError);

/// The key exchange is not safe against quantum computers, but the settings require that.
#[derive(Debug, thiserror::Error)]
#[error("security.requirePostQuantum is true, but the key exchange {0} is not post-quantum")]
struct NotPostQuantum(&'static str);

/// Verifies the peer after the handshake. Without a valid certificate, there is no [`Secured`].
async fn finish<S: Duplex + 'static>(
    stream: TlsStream<S>,
    trust: &Trust,
    verdict: &PeerVerdict,
) -> Result<Secured, LinkError> {
    let (channel, session) = match &stream {
        TlsStream::Client(stream) => agreed(stream.get_ref().1, trust),
        TlsStream::Server(stream) => agreed(stream.get_ref().1, trust),
    }?;
    if trust.requires_post_quantum() && !session.is_post_quantum() {
        let error = NotPostQuantum(session.key_exchange());
        return Err(refuse(stream, Code::PostQuantumRequired, error).await);
    }
    let peer = match (verdict.get(), &stream) {
        (Some(Ok(peer)), _) => Some(peer),
        (None, TlsStream::Server(_)) => None,
        (Some(Err(error)), _) => {
            let (shown, role) = match &stream {
                TlsStream::Client(stream) => {
                    (stream.get_ref().1.peer_certificates(), PeerRole::Server)
                }
                TlsStream::Server(stream) => {
                    (stream.get_ref().1.peer_certificates(), PeerRole::Client)
                }
            };
            let code = refusal_code(
                trust,
                (&error, shown.unwrap_or_default()),
                role,
                trust.now(),
            );
            return Err(match code {
                Code::CertificateOutdated => refuse(stream, code, Outdated(error)).await,
                code => refuse(stream, code, error).await,
            });
        }
        (None, TlsStream::Client(_)) => {
            let error = VerifyError::NoCertificate;
            return Err(refuse(stream, certificate_code(&error), error).await);
        }
    };
    Ok(Secured {
        stream: Box::new(stream),
        channel,
        peer,
        session: Some(session),
        quic: None,
        correlation: None,
    })
}

/// Refuses the peer with the code, and sends nothing else.
async fn refuse(
    mut stream: TlsStream<impl Duplex>,
    code: Code,
    error: impl Error + Send + Sync + 'static,
) -> LinkError {
    let refused = Frame::encode_refusal(code);
    let error = io::Error::new(io::ErrorKind::InvalidData, error);
    if let Err(lost) = stream.write_all(&refused).await {
        tracing::debug!(%code, error = %lost, "the peer was gone before it got the refusal");
    }
    give_up(stream, code, error).await
}

/// Returns the properties of a connection. rustls accepts a peer that offers no application
/// protocol, but this function refuses it.
fn agreed<Data>(
    connection: &ConnectionCommon<Data>,
    trust: &Trust,
) -> Result<(LinkSecurity, TlsSession), LinkError> {
    if connection.alpn_protocol() != Some(ALPN) {
        return Err(Code::ProtocolMismatch.into());
    }
    let exporter = connection
        .export_keying_material([0; 32], EXPORTER_LABEL, None)
        .map_err(|error| LinkError::new(Code::HandshakeFailed, io::Error::other(error)))?;
    let session = TlsSession::of(connection).ok_or(Code::HandshakeFailed)?;
    let channel = LinkSecurity::Tls {
        exporter,
        peer_leaf: leaf_hash(connection),
        our_leaf: Some(*trust.leaf_sha256().as_bytes()),
    };
    Ok((channel, session))
}

fn leaf_hash(state: &CommonState) -> Option<[u8; 32]> {
    let leaf: &CertificateDer<'_> = state.peer_certificates()?.first()?;
    Some(sha256(leaf))
}

/// Waits until the peer has had time to read the last data, which is a TLS alert or a refusal. The
/// shutdown flushes them.
async fn give_up(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    code: Code,
    error: io::Error,
) -> LinkError {
    if stream.shutdown().await.is_ok() {
        drain(stream).await;
    }
    LinkError::new(code, error)
}

/// Returns the code for an error of the dialer's handshake. If the peer has answered the
/// ClientHello in plaintext, or with an alert for an unexpected message, it does not use TLS.
fn dialer_code(error: &io::Error) -> Code {
    match tls_error(error) {
        Some(
            rustls::Error::InvalidMessage(_)
            | rustls::Error::AlertReceived(AlertDescription::UnexpectedMessage),
        ) => Code::SecurityMismatch,
        _ => listener_code(error),
    }
}

fn listener_code(error: &io::Error) -> Code {
    match tls_error(error) {
        Some(rustls::Error::AlertReceived(alert)) => alert_code(*alert),
        Some(rustls::Error::InvalidCertificate(CertificateError::BadEncoding)) => {
            Code::BadCertificate
        }
        Some(rustls::Error::InvalidCertificate(CertificateError::BadSignature)) => {
            Code::BadSignature
        }
        Some(rustls::Error::InvalidCertificate(_)) => Code::CertificateRejected,
        Some(rustls::Error::NoCertificatesPresented) => Code::CertificateRequired,
        Some(rustls::Error::NoApplicationProtocol) => Code::ProtocolMismatch,
        Some(_) => Code::HandshakeFailed,
        // The connection was lost before the end of the handshake.
        None => Code::Unreachable,
    }
}

/// Returns the code for an alert of the peer. Nodes send only those in the table of this module.
pub(super) fn alert_code(alert: AlertDescription) -> Code {
    match alert {
        AlertDescription::BadCertificate => Code::BadCertificate,
        AlertDescription::CertificateExpired => Code::CertificateExpired,
        AlertDescription::DecryptError => Code::BadSignature,
        AlertDescription::NoApplicationProtocol => Code::ProtocolMismatch,
        AlertDescription::UnknownCA => Code::UnknownIssuer,
        AlertDescription::UnsupportedCertificate => Code::WrongUsage,
        AlertDescription::CertificateRequired => Code::CertificateRequired,
        AlertDescription::CertificateRevoked => Code::CertificateRevoked,
        AlertDescription::AccessDenied | AlertDescription::CertificateUnknown => {
            Code::CertificateRejected
        }
        _ => Code::HandshakeFailed,
    }
}

/// Returns whether the peer itself caused the error, by an alert or by the error code of a closed
/// QUIC connection.
pub(super) fn is_alert(error: &io::Error) -> bool {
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
    fn tls_errors_map_to_codes() {
        use rustls::Error::AlertReceived;
        let rows: [(rustls::Error, Code, Code); 11] = [
            (
                AlertReceived(AlertDescription::UnexpectedMessage),
                Code::SecurityMismatch,
                Code::HandshakeFailed,
            ),
            (
                InvalidMessage::InvalidContentType.into(),
                Code::SecurityMismatch,
                Code::HandshakeFailed,
            ),
            (
                AlertReceived(AlertDescription::UnknownCA),
                Code::UnknownIssuer,
                Code::UnknownIssuer,
            ),
            (
                AlertReceived(AlertDescription::CertificateExpired),
                Code::CertificateExpired,
                Code::CertificateExpired,
            ),
            (
                rustls::Error::NoCertificatesPresented,
                Code::CertificateRequired,
                Code::CertificateRequired,
            ),
            (
                AlertReceived(AlertDescription::CertificateRequired),
                Code::CertificateRequired,
                Code::CertificateRequired,
            ),
            (
                CertificateError::BadSignature.into(),
                Code::BadSignature,
                Code::BadSignature,
            ),
            (
                AlertReceived(AlertDescription::DecryptError),
                Code::BadSignature,
                Code::BadSignature,
            ),
            (
                AlertReceived(AlertDescription::BadCertificate),
                Code::BadCertificate,
                Code::BadCertificate,
            ),
            (
                AlertReceived(AlertDescription::NoApplicationProtocol),
                Code::ProtocolMismatch,
                Code::ProtocolMismatch,
            ),
            (
                rustls::Error::DecryptError,
                Code::HandshakeFailed,
                Code::HandshakeFailed,
            ),
        ];
        for (error, dialer, listener) in rows {
            let error = io::Error::new(io::ErrorKind::InvalidData, error);
            assert_eq!(dialer_code(&error), dialer, "dialer: {error}");
            assert_eq!(listener_code(&error), listener, "listener: {error}");
        }
    }
}
