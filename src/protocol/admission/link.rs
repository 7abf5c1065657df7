//! Types describing a connection, or *link*: its id, its owner and how it was closed.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use phalanx_gossip::member::{IdentityDigest, MemberId};
use phalanx_gossip::wire::correlation_id::CorrelationId;
use phalanx_gossip::wire::frame::PeerCheckFailure;
use phalanx_gossip::wire::hello::{ConnectionSide, JoinId, LinkPurpose, LinkSecurity};
use phalanx_gossip::wire::refusal::RefusalCode;

/// How long a dial-back may take.
pub const DIAL_BACK_TIMEOUT: Duration = Duration::from_secs(5);

/// Identifies a connection.
///
/// Ids are never reused. [`super::Admission`] assigns even ids to the connections it dials, and the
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

/// Proof that a connection has completed its handshake.
///
/// Only admission can construct this type, so a function that takes one can't accidentally send to
/// an unauthenticated peer. The connection may have closed since, in which case any frames sent to
/// it are dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AuthenticatedLink(LinkId);

impl AuthenticatedLink {
    pub(super) const fn new(link: LinkId) -> Self {
        Self(link)
    }

    /// Returns the connection's id.
    #[must_use]
    pub const fn id(self) -> LinkId {
        self.0
    }
}

/// A change in a connection's state, as reported by the driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkChange {
    /// The connection was closed by the peer or lost.
    ///
    /// Use [`RefusalCode::Unreachable`] if the reason is unknown. Drivers shouldn't report closes
    /// that admission itself requested.
    Closed(RefusalCode),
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

impl OpenedLink {
    /// Clears our TLS certificate, so that the handshake presents our current identity.
    pub(super) const fn without_our_leaf(mut self) -> Self {
        if let LinkSecurity::Tls { our_leaf, .. } = &mut self.channel {
            *our_leaf = None;
        }
        self
    }
}

/// The task that a connection was opened for, which must be cleaned up when it closes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LinkOwner {
    /// An incoming connection, whose purpose is given in the peer's hello.
    Accepted,
    /// A connectivity check against a member.
    Check { check: u64, id: MemberId },
    /// A dial-back to a joiner's advertised address.
    DialBack(JoinId),
    /// A message connection that has been handed over to `Membership`.
    HandedOver,
    /// Our own join or dry run.
    JoinAttempt(JoinId, LinkPurpose),
    /// A peer's join through this node.
    JoinRequest(JoinId),
    /// An outgoing member connection.
    Member(MemberId),
    /// An outgoing message connection.
    Messages(MemberId),
    /// A dial to a joiner's old address, to see whether another generation still answers there. The
    /// duration is the timeout.
    OldAddress(JoinId, Duration),
    /// A member connection that has been handed over to `Membership`.
    Authenticated,
    /// A peer's dry run. Its identity is evicted from the cache afterwards.
    DryRun {
        join: JoinId,
        identity: Option<IdentityDigest>,
    },
}

impl LinkOwner {
    /// Returns the purpose to announce when dialing, or `None` if this owner doesn't dial.
    pub(super) const fn purpose(&self) -> Option<LinkPurpose> {
        match self {
            Self::Check { .. } | Self::OldAddress(..) => Some(LinkPurpose::Join),
            Self::JoinAttempt(_, purpose) => Some(*purpose),
            Self::DialBack(join) => Some(LinkPurpose::DialBack(*join)),
            Self::Member(_) => Some(LinkPurpose::Member),
            Self::Messages(_) => Some(LinkPurpose::Messages),
            Self::Accepted
            | Self::HandedOver
            | Self::JoinRequest(_)
            | Self::Authenticated
            | Self::DryRun { .. } => None,
        }
    }

    /// Returns whether this is an incoming connection from a peer that isn't known to be a member.
    pub(super) const fn is_from_non_member(&self) -> bool {
        matches!(
            self,
            Self::Accepted | Self::JoinRequest(_) | Self::DryRun { .. }
        )
    }

    /// Returns the combined dial and handshake timeout for owners that need a shorter one than
    /// usual.
    pub(super) fn timeout(&self, handshake_timeout: Duration) -> Option<Duration> {
        match self {
            Self::Check { .. } | Self::DialBack(_) => {
                Some(handshake_timeout.min(DIAL_BACK_TIMEOUT))
            }
            Self::OldAddress(_, timeout) => Some(handshake_timeout.min(*timeout)),
            _ => None,
        }
    }
}

/// How a connection was closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LinkClosure {
    /// We send `Bye` or cancel the dial. The code is only reported to the connection's owner.
    Bye(RefusalCode),
    /// The connection is already gone.
    Lost(RefusalCode),
    /// We refuse the peer, which may retry after the delay.
    Refuse { code: RefusalCode, after: Duration },
    /// The peer refused us.
    Refused { code: RefusalCode, after: Duration },
}

impl LinkClosure {
    pub(super) const fn busy(after: Duration) -> Self {
        Self::Refuse {
            code: RefusalCode::Busy,
            after,
        }
    }

    pub(super) const fn code(self) -> RefusalCode {
        match self {
            Self::Bye(code) | Self::Lost(code) => code,
            Self::Refuse { code, .. } | Self::Refused { code, .. } => code,
        }
    }

    pub(super) const fn retry_delay(self) -> Duration {
        match self {
            Self::Bye(_) | Self::Lost(_) => Duration::ZERO,
            Self::Refuse { after, .. } | Self::Refused { after, .. } => after,
        }
    }
}

/// A closed connection whose task still needs to be cleaned up.
#[derive(Debug)]
pub(super) struct ClosedLink {
    pub(super) link: LinkId,
    pub(super) addr: SocketAddr,
    pub(super) task: LinkOwner,
    pub(super) end: LinkClosure,
    /// Why the driver rejected the peer's certificate.
    pub(super) rejection: Option<String>,
    pub(super) correlation: Option<CorrelationId>,
}

impl ClosedLink {
    /// Returns why the connection closed, and whether it was the peer's decision.
    pub(super) fn fault(self) -> PeerCheckFailure {
        let code = self.end.code();
        let is_network = matches!(
            code,
            RefusalCode::HandshakeTimeout | RefusalCode::Unreachable
        );
        let is_ours = matches!(self.end, LinkClosure::Refuse { .. }) || self.rejection.is_some();
        PeerCheckFailure {
            by_peer: !is_ours && !is_network,
            ..PeerCheckFailure::new(code, self.rejection.unwrap_or_default())
        }
    }
}
