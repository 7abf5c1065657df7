//! The handshake of new connections. A TCP connection becomes a [`SecuredStream`] within the
//! handshake timeout, or is refused.
//!
//! At the timeout, the connection is closed whatever the peer does, so it cannot hold its handshake
//! permit for longer.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::time::timeout;

use super::tls::hello_tap::{ClientHelloTap, SharedCorrelationId};
use super::tls::parameters::TlsParameters;
use super::tls::sniff::{self, SniffedProtocol};
use super::{LinkError, TransportSecurity, quic, tls};
use crate::runtime::traits::{AsyncStream, BoxedTcpStream, NodeRuntime};
use phalanx_gossip::wire::correlation_id::CorrelationId;
use phalanx_gossip::wire::hello::LinkSecurity;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_trust::VerifiedPeer;

/// A connection that may carry frames.
pub struct SecuredStream {
    /// The byte stream.
    pub stream: BoxedStream,
    /// Its channel binding and certificates, or plaintext.
    pub security: LinkSecurity,
    /// The verified certificate from the TLS handshake. Servers always send one. Clients send one
    /// only if they are asked and have it.
    pub peer: Option<VerifiedPeer>,
    /// The encryption, or `None` without TLS.
    pub session: Option<TlsParameters>,
    /// The QUIC connection whose first stream this is, or `None` over TCP.
    pub quic: Option<quic::QuicConnection>,
    /// The id of the connection in the logs of both nodes, if its first bytes have it. Otherwise,
    /// it comes from the nonce in the client's hello.
    pub correlation: Option<CorrelationId>,
}

/// The bytes of a secured connection. They come from a [`BoxedTcpStream`], from TLS over a socket,
/// or from a stream of QUIC.
pub type BoxedStream = Box<dyn AsyncStream>;

/// Accepts or refuses a new connection. It reads the first byte and, with TLS, does the handshake.
/// This ends at `handshake_timeout` at the latest, except for the last bytes of a refusal.
///
/// # Errors
///
/// [`LinkError`], or `None` if the other end only checks the port. It has closed the connection
/// without sending anything, speaks another protocol such as HTTP, or is a TLS client that is not a
/// node.
pub async fn accept(
    stream: BoxedTcpStream,
    security: &TransportSecurity,
    handshake_timeout: Duration,
) -> Result<SecuredStream, Option<LinkError>> {
    let sniffed = timeout(handshake_timeout, sniff::first_byte(&*stream))
        .await
        .map_err(|_| Some(RefusalCode::HandshakeTimeout.into()))?;
    // Some load balancers end their checks with a reset.
    let (sniffed, correlation) = sniffed.map_err(|_| None)?;
    let secured = accept_protocol(sniffed, stream, security, handshake_timeout).await;
    secured
        .map(|secured| secured.with_correlation(correlation))
        .map_err(|error| Some(error?.with_correlation(correlation)))
}

async fn accept_protocol(
    sniffed: SniffedProtocol,
    stream: BoxedTcpStream,
    security: &TransportSecurity,
    handshake_timeout: Duration,
) -> Result<SecuredStream, Option<LinkError>> {
    match (sniffed, security) {
        (SniffedProtocol::Tls, TransportSecurity::Tls(context)) => {
            let secured = timeout(handshake_timeout, tls::accept(stream, context)).await;
            secured.map_err(|_| Some(RefusalCode::HandshakeTimeout.into()))?
        }
        (SniffedProtocol::Frames, TransportSecurity::Plain) => Ok(SecuredStream::plain(stream)),
        (SniffedProtocol::Frames, TransportSecurity::Tls(_)) => {
            let refused = timeout(handshake_timeout, sniff::refuse_plaintext(stream)).await;
            let code = refused
                .map_err(|_| Some(RefusalCode::HandshakeTimeout.into()))?
                .map_err(|error| Some(unreachable(error)))?;
            Err(Some(code.into()))
        }
        (SniffedProtocol::Tls, TransportSecurity::Plain) => {
            sniff::refuse_tls(stream).await;
            Err(Some(RefusalCode::SecurityMismatch.into()))
        }
        (SniffedProtocol::Nothing | SniffedProtocol::Other, _) => Err(None),
    }
}

/// The address and the settings of a new connection.
#[derive(Clone, Debug)]
pub struct DialTarget {
    /// The address to dial.
    pub addr: SocketAddr,
    /// The host names that resolve to it. See
    /// [`TlsContext::client_config`](phalanx_trust::TlsContext::client_config).
    pub hosts: Vec<String>,
    /// The address to dial from, or a wildcard.
    pub source: IpAddr,
}

impl From<SocketAddr> for DialTarget {
    /// Creates a target that has only an address, and is dialed from any local address.
    fn from(addr: SocketAddr) -> Self {
        Self {
            addr,
            hosts: Vec::new(),
            source: IpAddr::from([0, 0, 0, 0]),
        }
    }
}

/// Dials a target and makes the handshake. `handshake_timeout` applies to each of the two steps.
///
/// # Errors
///
/// [`LinkError`] with [`RefusalCode::Unreachable`] if nothing answers, or with the error of the
/// handshake.
pub async fn dial(
    target: DialTarget,
    runtime: &dyn NodeRuntime,
    security: &TransportSecurity,
    handshake_timeout: Duration,
) -> Result<SecuredStream, LinkError> {
    let DialTarget {
        addr,
        hosts,
        source,
    } = target;
    let stream = timeout(handshake_timeout, runtime.connect(addr, source))
        .await
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
        .map_err(unreachable)?;
    match security {
        TransportSecurity::Plain => Ok(SecuredStream::plain(stream)),
        TransportSecurity::Tls(context) => {
            let slot = SharedCorrelationId::default();
            let stream = ClientHelloTap::new(stream, slot.clone());
            let secured = with_handshake_timeout(
                handshake_timeout,
                tls::connect(stream, addr.ip(), &hosts, context),
            )
            .await;
            attach_correlation(secured, slot.get())
        }
    }
}

impl SecuredStream {
    fn plain(stream: BoxedTcpStream) -> Self {
        Self {
            stream,
            security: LinkSecurity::Plain,
            peer: None,
            session: None,
            quic: None,
            correlation: None,
        }
    }

    fn with_correlation(self, correlation: Option<CorrelationId>) -> Self {
        Self {
            correlation,
            ..self
        }
    }
}

/// Adds the connection's id, which is the same at both ends, to the result of a handshake.
pub(crate) fn attach_correlation(
    secured: Result<SecuredStream, LinkError>,
    correlation: Option<CorrelationId>,
) -> Result<SecuredStream, LinkError> {
    secured
        .map(|secured| secured.with_correlation(correlation))
        .map_err(|error| error.with_correlation(correlation))
}

/// Ends a handshake after `handshake_timeout`.
pub(crate) async fn with_handshake_timeout(
    handshake_timeout: Duration,
    handshake: impl Future<Output = Result<SecuredStream, LinkError>>,
) -> Result<SecuredStream, LinkError> {
    let secured = timeout(handshake_timeout, handshake).await;
    secured.unwrap_or_else(|_| Err(RefusalCode::HandshakeTimeout.into()))
}

fn unreachable(error: io::Error) -> LinkError {
    LinkError::new(RefusalCode::Unreachable, error)
}
