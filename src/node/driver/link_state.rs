//! What the driver keeps for each link while dialing it, and once it is open.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::task::AbortHandle;

use super::log_spans::ConnectionSpans;
use crate::transport::link::LinkHandle;
use crate::transport::pending_handshakes::HandshakePermit;
use crate::transport::{LeafHash, quic};

pub(super) struct PendingDial {
    pub(super) addr: SocketAddr,
    pub(super) task: AbortHandle,
    pub(super) spans: ConnectionSpans,
}

pub(super) struct OpenLink {
    pub(super) handle: LinkHandle,
    /// The handshake permit that an accepted connection holds until the peer authenticates.
    pub(super) permit: Option<Arc<HandshakePermit>>,
    /// The QUIC connection, if this link is a QUIC stream.
    pub(super) quic: Option<quic::QuicConnection>,
    /// The SHA-256 hash of the certificate that this node presented in the TLS handshake.
    pub(super) certificate: Option<LeafHash>,
    pub(super) spans: ConnectionSpans,
}
