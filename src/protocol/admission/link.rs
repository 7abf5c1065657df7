//! The id of a link (a connection as admission tracks it), its task, and how it closes.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use phalanx_gossip::member::{IdentityDigest, MemberId};
use phalanx_gossip::wire::correlation_id::CorrelationId;
use phalanx_gossip::wire::frame::PeerCheckFailure;
use phalanx_gossip::wire::hello::{ConnectionSide, JoinId, LinkPurpose, LinkSecurity};
use phalanx_gossip::wire::refusal::RefusalCode;

/// The timeout of a dial-back.
pub const DIAL_BACK_TIMEOUT: Duration = Duration::from_secs(5);

/// The id of one connection. It is never used twice. Connections that [`super::Admission`] dials
/// have even ids. Connections that the driver accepts have odd ids.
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

    /// Returns whether this node dialed it.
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

/// A connection whose other end is authenticated. Only admission creates this type, so a function
/// that takes an `AuthenticatedLink` cannot send to an unauthenticated node. The connection may
/// have closed since. Then frames for it are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AuthenticatedLink(LinkId);

impl AuthenticatedLink {
    pub(super) const fn new(link: LinkId) -> Self {
        Self(link)
    }

    /// Returns its id.
    #[must_use]
    pub const fn id(self) -> LinkId {
        self.0
    }
}

/// A change of a connection, which the driver reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkChange {
    /// The peer or the network closed it. The code is [`RefusalCode::Unreachable`] if the reason is
    /// not known. The driver does not report connections that admission asked it to close.
    Closed(RefusalCode),
    /// The peer's host has closed it (FIN), but the peer has not sent `Bye`.
    Ended,
    /// The dial or the TLS handshake failed.
    Failed(RefusalCode),
    /// It is open, and the TLS handshake is complete if there is one. Neither end is authenticated
    /// yet.
    Opened(OpenedLink),
}

/// Unauthenticated information about a connection, for the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkInfo {
    /// The correlation id of the connection.
    pub correlation: Option<CorrelationId>,
    /// Its purpose.
    pub purpose: Option<LinkPurpose>,
    /// The member id in the hello of the other end.
    pub member: Option<MemberId>,
    /// The connection with the join request, if this is a dial-back.
    pub join_link: Option<LinkId>,
}

/// An open connection, as the driver knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenedLink {
    /// The side of this node.
    pub side: ConnectionSide,
    /// The address of the peer.
    pub peer: SocketAddr,
    /// The security of the connection.
    pub channel: LinkSecurity,
    /// The correlation id of the connection, if there is TLS. Without TLS, it is derived from the
    /// nonce in the dialer's hello.
    pub correlation: Option<CorrelationId>,
}

impl OpenedLink {
    /// Returns the same connection, but without this node's own certificate.
    pub(super) const fn without_our_leaf(mut self) -> Self {
        if let LinkSecurity::Tls { our_leaf, .. } = &mut self.channel {
            *our_leaf = None;
        }
        self
    }
}

/// The task that needs a connection and ends with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LinkOwner {
    /// The peer dialed this node. The purpose is in its hello.
    Accepted,
    /// The parent wants to know whether this member and this node can authenticate each other.
    Check { check: u64, id: MemberId },
    /// This node dials the advertised address of a joiner.
    DialBack(JoinId),
    /// No task, because the parent uses the connection for messages.
    HandedOver,
    /// This node joins through the peer, or does a dry run of that.
    JoinAttempt(JoinId, LinkPurpose),
    /// The peer joins through this node.
    JoinRequest(JoinId),
    /// This node dials a member.
    Member(MemberId),
    /// This node dials a member to exchange messages with it.
    Messages(MemberId),
    /// This node dials the address of a joiner's previous generation, to find out whether that one
    /// still answers. The duration is the timeout.
    OldAddress(JoinId, Duration),
    /// No task, because the parent uses the connection for frames.
    Authenticated,
    /// The peer does a dry-run join. This node evicts its identity from the cache afterwards.
    DryRun {
        join: JoinId,
        identity: Option<IdentityDigest>,
    },
}

impl LinkOwner {
    /// Returns the purpose if this node dialed the connection.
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

    /// Returns whether the peer dialed the connection and may not be a member.
    pub(super) const fn is_from_non_member(&self) -> bool {
        matches!(
            self,
            Self::Accepted | Self::JoinRequest(_) | Self::DryRun { .. }
        )
    }

    /// Returns the timeout for dial and handshake together, if it is shorter than the usual one.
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

/// The way in which a connection closes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LinkClosure {
    /// This node closes it with a `Bye`, or stops dialing. The code is the reason for the task that
    /// needed it.
    Bye(RefusalCode),
    /// The connection is closed already.
    Lost(RefusalCode),
    /// This node refuses the peer. The peer may retry after the delay.
    Refuse { code: RefusalCode, after: Duration },
    /// The peer refuses this node.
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

/// A closed connection, and the task that ended with it.
#[derive(Debug)]
pub(super) struct ClosedLink {
    pub(super) link: LinkId,
    pub(super) addr: SocketAddr,
    pub(super) task: LinkOwner,
    pub(super) end: LinkClosure,
    /// The problem with the certificate of the peer.
    pub(super) rejection: Option<String>,
    pub(super) correlation: Option<CorrelationId>,
}

impl ClosedLink {
    /// Returns why the connection closed, and which end detected the failure.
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
