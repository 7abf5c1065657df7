//! Requests from the state machine to its driver.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use super::{LinkId, PeerInfo, QuorumStatus, Reachability};
use crate::interface::{ContactPoint, Event};
use crate::wire::frame::{Frame, PeerCheckFailure};
use crate::wire::hello::{ConnectionSide, SignedIdentity};
use phalanx_common::{RefusalCode, Timestamp};
use phalanx_gossip::member::MemberId;

/// An action for the driver to perform.
///
/// The driver must handle every output, and keep polling until it receives
/// [`MembershipOutput::Wait`].
#[derive(Clone, Debug)]
#[must_use]
pub enum MembershipOutput {
    /// Pass the outcome to the caller of [`crate::Membership::poll_barrier`].
    BarrierPolled {
        /// The tag that the caller assigned to this poll.
        poll: u64,
        /// The member's answer, or why there wasn't one.
        outcome: BarrierOutcome,
    },
    /// Check whether a TCP port is open.
    ///
    /// Connect to `addr`, close the connection after `wait`, and pass the outcome to
    /// [`crate::Membership::handle_port`]. Give up if it can't be established within
    /// [`PORT_CHECK_TIMEOUT`](phalanx_gossip::swim::PORT_CHECK_TIMEOUT).
    CheckPort {
        /// Identifies the check when reporting its outcome.
        check: u64,
        /// The member's address.
        addr: SocketAddr,
        /// How long the connection must stay open. If the remote host closes it sooner, try once
        /// more, since the listener may have belonged to a process that was exiting. If that
        /// happens again, report [`HungUp`](phalanx_gossip::swim::PortState::HungUp).
        wait: Duration,
    },
    /// Flush a connection's queued frames and close it. There's no need to report the closure.
    Close(LinkId),
    /// A call to [`crate::Membership::connect`] has failed. Notify any callers waiting for it.
    ConnectFailed {
        /// The id that was passed to `connect`.
        member: MemberId,
        /// Why there is no connection.
        error: ConnectError,
    },
    /// Deliver an event to the application.
    Event(Event),
    /// Pass the result to the caller of [`crate::Membership::check_connectivity`].
    ConnectivityChecked(Vec<PeerCheckReport>),
    /// Take over a message connection.
    ///
    /// The handshake is complete and the peer is a live member, so no more frames will be
    /// exchanged. If the connection shuts down cleanly, call [`crate::Membership::disconnect`]. If
    /// it is lost, report [`crate::LinkChange::Closed`] instead. The state machine may also ask you
    /// to close it with [`MembershipOutput::Close`].
    HandOver {
        /// The connection to take over.
        link: LinkId,
        /// The remote member.
        peer: PeerInfo,
        /// Whether this node is the dialer or the listener.
        side: ConnectionSide,
        /// The dialer's final handshake frame, which must be sent before anything else.
        first: Option<Frame>,
    },
    /// Verify a certificate chain as a handshake would, for both client and server use, and pass
    /// the result to [`crate::Membership::handle_chain_verified`].
    VerifyChain {
        /// Identifies the request when reporting its result.
        id: ChainVerificationId,
        /// The certificate chain to verify.
        chain: ChainToVerify,
    },
    /// Dial a peer and pass the result to [`crate::Membership::handle_link`].
    Open {
        /// The id assigned to the new connection.
        link: LinkId,
        /// The address to dial.
        addr: SocketAddr,
        /// Which transports may be used.
        transport: TransportChoice,
    },
    /// The quorum status has changed. It is initially [`QuorumStatus::Unknown`].
    Quorum(QuorumStatus),
    /// The node's reachability has changed. It is initially [`Reachability::Unknown`].
    Reachability(Reachability),
    /// Resolve a contact point and pass all of its addresses to
    /// [`crate::Membership::handle_resolved`].
    Resolve(ContactPoint),
    /// Send a frame on a connection.
    Send(LinkId, Frame),
    /// Sign the encoded identity claims with the certificate's private key, and pass the result to
    /// [`crate::Membership::handle_signed`].
    SignIdentity {
        /// The encoded claims.
        claims: Vec<u8>,
        /// Identifies the chain to include in the signed identity. See
        /// [`LocalCertificate::chain`](crate::LocalCertificate::chain).
        chain: [u8; 32],
    },
    /// A member has reported serving without this node, so anything that the application has cached
    /// may be stale. See [`crate::Membership::notify_of_takeover`].
    TakenOver,
    /// Send a datagram, which is guaranteed to fit within the configured size limit.
    Transmit {
        /// The recipient's address, taken from its record.
        to: SocketAddr,
        /// The complete datagram, ready to be written to the socket.
        payload: Vec<u8>,
    },
    /// An event that is only useful for debug logs, because it changes nothing for the application
    /// or is covered by [`Event::JoinRefused`] or [`Event::MetadataChanged`].
    SuppressedEvent(Event),
    /// Verify a signed identity and pass the result to [`crate::Membership::handle_verified`].
    VerifyIdentity {
        /// Identifies the request when reporting its result.
        id: VerificationId,
        /// The claims and signature to verify.
        signed_identity: SignedIdentity,
    },
    /// There are no more outputs. If a time is given, call [`crate::Membership::handle_timeout`]
    /// then.
    Wait(Option<Timestamp>),
}

/// Outputs that the driver has yet to poll.
pub(crate) type Outbox = VecDeque<MembershipOutput>;

/// Why [`crate::Membership::connect`] didn't yield a message connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectError {
    /// The id doesn't belong to a live member, or is this node's own.
    NotAMember,
    /// The member couldn't be reached, or either node refused the connection.
    ///
    /// The code is [`RefusalCode::JoinFirst`] if this node isn't running, and [`RefusalCode::Busy`]
    /// if it already has [`MESSAGE_LINKS_MAX`](crate::MESSAGE_LINKS_MAX) connections to the member.
    Failed(RefusalCode),
}

/// The transports that a driver may use for a dial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransportChoice {
    /// Either QUIC or TCP, for dials started by [`crate::Membership::connect`].
    ///
    /// Contains the peer's QUIC port, which is on the same host as the dialed address. Use TCP if
    /// it is `None` or the driver doesn't support QUIC.
    QuicOrTcp(Option<u16>),
    /// TCP only.
    Tcp,
}

/// The result of a connectivity check for one pair of members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerCheckReport {
    /// The member that performed the check.
    pub from: MemberId,
    /// The member being checked.
    pub to: MemberId,
    /// Whether the pair was tested. If not, `fault` says why `from` didn't run the check.
    pub is_tested: bool,
    /// What went wrong, or `None` if `from` can reach and trust `to`.
    pub fault: Option<PeerCheckFailure>,
}

/// Identifies a [`MembershipOutput::VerifyChain`] request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChainVerificationId(pub(crate) u64);

/// A member's certificate chain, to be verified as it would be in a handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainToVerify {
    /// The member that would present the chain.
    pub id: MemberId,
    /// The member's advertised address, as `host:port`.
    pub advertised: String,
    /// The certificates, leaf first.
    pub chain: Vec<Vec<u8>>,
}

/// Identifies a verification request. Ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VerificationId(pub(crate) u64);

/// The result of a call to [`crate::Membership::poll_barrier`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BarrierOutcome {
    /// The member has received the update.
    Confirmed {
        /// Whether the member has a message connection to this node, or is dialing one. If so, the
        /// confirmation may have overtaken calls that the member started earlier.
        has_messages: bool,
    },
    /// The update may not have reached the member or one of its joiners yet. Poll again later.
    Pending,
    /// The member couldn't be reached, refused the connection or didn't reply in time.
    Failed(RefusalCode),
}
