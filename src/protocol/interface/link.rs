//! How the driver and the state machine describe a connection, or *link*, to each other.

use std::fmt;
use std::net::SocketAddr;

use crate::wire::correlation_id::CorrelationId;
use crate::wire::hello::{ConnectionSide, IdentityHash, LinkPurpose, LinkSecurity};
use crate::wire::origin::ClusterOrigin;
use phalanx_common::RefusalCode;
use phalanx_gossip::member::{Generation, MemberId};

/// Identifies a connection.
///
/// Ids are never reused. The state machine assigns even ids to the connections it dials, and the
/// driver assigns odd ids to those it accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

impl LinkId {
    /// Returns the id of the n-th accepted connection.
    #[must_use]
    pub const fn accepted(n: u64) -> Self {
        Self(2 * n + 1)
    }

    /// Returns the id of the n-th dialed connection.
    #[must_use]
    pub const fn dialed(n: u64) -> Self {
        Self(2 * n)
    }

    /// Returns `true` if this node dialed the connection.
    #[must_use]
    pub const fn is_dialed(self) -> bool {
        self.0.is_multiple_of(2)
    }
}

impl fmt::Display for LinkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The remote end of a connection.
///
/// With TLS, these details have been authenticated, unlike those in a [`LinkInfo`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerInfo {
    /// The peer's address. For incoming connections, the port is ephemeral.
    pub addr: SocketAddr,
    /// The peer's member id.
    pub id: MemberId,
    /// The peer's generation.
    pub generation: Generation,
    /// The hash of the peer's signed identity, or `None` without TLS.
    pub identity: Option<IdentityHash>,
    /// The SHA-256 fingerprint of the peer's certificate, or `None` without TLS.
    pub leaf: Option<[u8; 32]>,
    /// The peer's cluster origin, or `None` if it has never met another member.
    pub origin: Option<ClusterOrigin>,
}

/// A change in a connection's state, as reported by the driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkChange {
    /// The connection was closed by the peer or lost.
    ///
    /// Use [`RefusalCode::Unreachable`] if the reason is unknown. Drivers shouldn't report closes
    /// that the state machine itself requested.
    Closed(RefusalCode),
    /// The peer's host accepted our dial, and the TLS handshake is about to start.
    ///
    /// Reporting this is optional, but without it, a peer that is short of CPU looks like a lost
    /// host and is dialed again.
    Connected,
    /// The peer's host closed the connection with a FIN, but the peer never sent `Bye`.
    Ended,
    /// The dial or the TLS handshake failed.
    Failed(RefusalCode),
    /// The connection is open and any TLS handshake has completed, but the Phalanx handshake has
    /// yet to authenticate the peer.
    Opened(OpenedLink),
}

/// Details about a connection for logging. None of them are authenticated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkInfo {
    /// The connection's correlation id.
    pub correlation: Option<CorrelationId>,
    /// What the connection is for.
    pub purpose: Option<LinkPurpose>,
    /// The member id that the peer claimed in its hello.
    pub member: Option<MemberId>,
    /// For a dial-back, the connection that carried the join request.
    pub join_link: Option<LinkId>,
}

/// What the driver knows about a newly opened connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenedLink {
    /// Whether this node is the dialer or the listener.
    pub side: ConnectionSide,
    /// The peer's address.
    pub peer: SocketAddr,
    /// Whether the connection uses TLS, and if so, the session's details.
    pub channel: LinkSecurity,
    /// The correlation id from the TLS session. Plaintext connections derive theirs from the nonce
    /// in the dialer's hello instead.
    pub correlation: Option<CorrelationId>,
}

/// Error returned when a peer violates the protocol.
///
/// The peer has already been refused and the connection closed, so the caller only needs to log it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unexpected {frame} frame: {code}")]
pub struct FrameError {
    /// The name of the offending frame.
    pub frame: &'static str,
    /// The refusal code sent to the peer.
    pub code: RefusalCode,
}
