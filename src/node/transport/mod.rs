//! Sockets, links and their security. This module sends datagrams, opens links, and separates TLS
//! from plaintext.
//!
//! | module | owns |
//! |---|---|
//! | [`tcp`] | TCP and UDP on the same port number, accepting and dialing |
//! | [`udp`] | the datagram socket, whose errors never stop the node |
//! | [`tls`] | protocol sniffing, the TLS handshakes, and the [`RefusalCode`] of each error |
//! | [`quic`] | the alternative transport for messages, over UDP |
//! | `quic_fallback` | the choice between QUIC and TCP for each member |
//! | [`signed_identity`] | the verification of signed identities |
//! | [`pending_handshakes`] | the limit on unauthenticated connections |
//! | [`handshake`] | securing or refusing a new connection within the handshake timeout |
//! | [`link`] | frames in and out of one secured connection |
//!
//! ```text
//! raw ──first byte──> TLS handshake ──> secured ──> frames        all of it within handshakeTimeout
//!  └── the other kind ──> fixed refusal, half-close, drain
//! ```
//!
//! No code here knows the meaning of a frame, or the identity of a member. `admission` and
//! `membership` do. A node with TLS never acts on a plaintext byte, and answers it only with the
//! fixed refusal. The same holds for a plaintext node and TLS.

pub mod handshake;
pub mod link;
pub mod pending_handshakes;
#[cfg(feature = "quic")]
pub mod quic;
#[cfg(not(feature = "quic"))]
#[path = "quic_disabled.rs"]
pub mod quic;
pub(crate) mod quic_fallback;
pub mod signed_identity;
pub mod tcp;
pub mod tls;
pub mod udp;

use std::fmt;
use std::io;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::timeout;

use phalanx_gossip::wire::correlation_id::CorrelationId;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_trust::{TlsContext, VerifyError};

/// The maximum wait for the last bytes of a refused peer. If a socket closes with unread bytes, the
/// connection is reset, and the peer does not get the refusal.
pub const LINGER: Duration = Duration::from_secs(1);
/// The maximum number of bytes that are read and dropped after a refusal.
pub const DRAIN_LEN_MAX: u64 = 64 * 1024;

/// The security of connections. All have TLS, or none has.
#[derive(Clone, Debug)]
pub enum TransportSecurity {
    /// Plaintext.
    Plain,
    /// TLS 1.3, with these certificates.
    Tls(TlsContext),
}

/// The transport of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Transport {
    /// QUIC over UDP, which is only for messages and streams.
    Quic,
    /// TCP.
    #[default]
    Tcp,
}

impl Transport {
    /// Returns the word in the configuration, which is `quic` or `tcp`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Quic => "quic",
            Self::Tcp => "tcp",
        }
    }
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The reason why a connection failed or ended. The peer receives at most the code. The source is
/// for the log of this node.
#[derive(Debug, thiserror::Error)]
#[error("{code}")]
pub struct LinkError {
    /// The refusal code.
    pub code: RefusalCode,
    /// The error of the socket or of TLS.
    pub source: Option<io::Error>,
    /// The id of the connection in the logs of both nodes, if it is already known.
    pub correlation: Option<CorrelationId>,
}

impl From<RefusalCode> for LinkError {
    fn from(code: RefusalCode) -> Self {
        Self {
            code,
            source: None,
            correlation: None,
        }
    }
}

impl LinkError {
    /// Returns the same error with the id of its connection.
    pub(crate) fn with_correlation(self, correlation: Option<CorrelationId>) -> Self {
        Self {
            correlation,
            ..self
        }
    }

    /// Creates an error with its source, for a connection without an id.
    pub(crate) fn new(code: RefusalCode, source: io::Error) -> Self {
        Self {
            code,
            source: Some(source),
            correlation: None,
        }
    }

    /// Returns whether the peer refused this node by a TLS alert. Otherwise, this node or the
    /// network is the cause.
    #[must_use]
    pub fn is_peer_alert(&self) -> bool {
        let is_mismatch = self.code == RefusalCode::SecurityMismatch;
        is_mismatch || self.source.as_ref().is_some_and(tls::is_alert)
    }

    /// Returns the error in the peer's certificates, if that is the reason.
    #[must_use]
    pub fn certificate_error(&self) -> Option<&VerifyError> {
        self.source.as_ref()?.get_ref()?.downcast_ref()
    }
}

/// Reads and drops the bytes that the peer still sends. The limits are [`DRAIN_LEN_MAX`] bytes and
/// [`LINGER`].
pub(crate) async fn drain(stream: impl AsyncRead + Unpin) {
    let mut rest = stream.take(DRAIN_LEN_MAX);
    let mut sink = tokio::io::sink();
    let _ = timeout(LINGER, tokio::io::copy(&mut rest, &mut sink)).await;
}
