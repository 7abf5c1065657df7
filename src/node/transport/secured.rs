//! The outcome of securing a connection, whether with TLS, with QUIC or not at all.

use std::time::Duration;

use tokio::time::timeout;

use super::LinkError;
use super::quic::connection::QuicConnection;
use super::tls::parameters::TlsParameters;
use crate::runtime::traits::{AsyncStream, BoxedTcpStream};
use phalanx_common::RefusalCode;
use phalanx_protocol::wire::correlation_id::CorrelationId;
use phalanx_protocol::wire::hello::LinkSecurity;

/// The maximum number of bytes to read from a peer before its handshake completes.
///
/// This is a backstop, since `Membership` already enforces a limit of 32 KiB.
pub const HANDSHAKE_LEN_MAX: usize = 64 * 1024;

/// A connection that is ready to carry frames.
pub struct SecuredStream {
    /// The underlying byte stream.
    pub stream: BoxedStream,
    /// The TLS channel binding and certificate hashes, unless the connection is plaintext.
    pub security: LinkSecurity,
    /// The negotiated TLS parameters, or `None` without TLS.
    pub session: Option<TlsParameters>,
    /// The QUIC connection that this is the first stream of, or `None` over TCP.
    pub quic: Option<QuicConnection>,
    /// The id that identifies the connection in both nodes' logs, if it could be derived from the
    /// first bytes. Otherwise it is taken later from the nonce in the client's hello.
    pub correlation: Option<CorrelationId>,
}

/// A secured connection's byte stream, which may be a plain [`BoxedTcpStream`], a TLS stream or a
/// QUIC stream.
pub type BoxedStream = Box<dyn AsyncStream>;

/// Error returned when an incoming connection isn't accepted.
#[derive(Debug, thiserror::Error)]
pub enum AcceptError {
    /// The connection was refused, or failed during the handshake.
    #[error(transparent)]
    Link(#[from] LinkError),
    /// The client was only checking the port, so there is no refusal to report.
    ///
    /// This covers any client that disconnected without sending anything, spoke another protocol
    /// such as HTTP, or is a TLS client other than a node.
    #[error("the client was only checking the port")]
    PortCheck,
}

impl From<RefusalCode> for AcceptError {
    fn from(code: RefusalCode) -> Self {
        Self::Link(code.into())
    }
}

impl SecuredStream {
    pub(super) fn plain(stream: BoxedTcpStream) -> Self {
        Self {
            stream,
            security: LinkSecurity::Plain,
            session: None,
            quic: None,
            correlation: None,
        }
    }

    pub(super) fn with_correlation(self, correlation: Option<CorrelationId>) -> Self {
        Self {
            correlation,
            ..self
        }
    }
}

/// Attaches the connection's correlation id to a handshake result, whether it succeeded or failed.
pub(super) fn attach_correlation(
    secured: Result<SecuredStream, LinkError>,
    correlation: Option<CorrelationId>,
) -> Result<SecuredStream, LinkError> {
    secured
        .map(|secured| secured.with_correlation(correlation))
        .map_err(|error| error.with_correlation(correlation))
}

/// Runs a handshake, failing it if `handshake_timeout` expires first.
pub(super) async fn with_handshake_timeout(
    handshake_timeout: Duration,
    handshake: impl Future<Output = Result<SecuredStream, LinkError>>,
) -> Result<SecuredStream, LinkError> {
    let secured = timeout(handshake_timeout, handshake).await;
    secured.unwrap_or_else(|_| Err(RefusalCode::HandshakeTimeout.into()))
}
