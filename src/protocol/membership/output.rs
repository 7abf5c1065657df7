//! [`MembershipOutput`] is a request from the state machine to its driver.

use std::net::SocketAddr;
use std::time::Duration;

use super::BarrierOutcome;
use crate::admission::{JoinOutcome, LinkId, PeerInfo, VerificationId, VerifiedIdentity};
use phalanx_gossip::member::{ContactPoint, MemberId};
use phalanx_gossip::wire::correlation_id::CorrelationId;
use phalanx_gossip::wire::frame::{Frame, PeerCheckFailure};
use phalanx_gossip::wire::hello::{ConnectionSide, SignedIdentity};
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::Timestamp;

pub use phalanx_gossip::event::Event;

/// A request to the driver. Do all of them until [`MembershipOutput::Wait`].
#[derive(Clone, Debug)]
#[must_use]
pub enum MembershipOutput {
    /// Pass the outcome to the caller of [`super::Membership::poll_barrier`].
    BarrierPolled {
        /// The number that the caller chose for the poll.
        poll: u64,
        /// What the member replied.
        outcome: BarrierOutcome,
    },
    /// Try a TCP connection to this address, close it after `wait`, and pass the outcome to
    /// [`super::Membership::handle_port`]. Give up if there is no connection after
    /// [`PORT_CHECK_TIMEOUT`](phalanx_gossip::swim::PORT_CHECK_TIMEOUT).
    CheckPort {
        /// The number of the check.
        check: u64,
        /// The address of a member.
        addr: SocketAddr,
        /// The time for which the connection must stay open. If the host ends it sooner, try once
        /// more, because the listener may have belonged to a process that was ending.
        wait: Duration,
    },
    /// Close a connection after its queued frames are sent. Do not report the end.
    Close(LinkId),
    /// A connection of [`super::Membership::connect`] has failed. Tell the callers that wait for
    /// it.
    ConnectFailed {
        /// The id that the failed dial had.
        link: LinkId,
        /// Why the connection has failed.
        code: RefusalCode,
    },
    /// Pass the event to the application.
    Event(Event),
    /// Pass the result to the caller of [`super::Membership::check_connectivity`].
    ConnectivityChecked(Vec<PeerCheckReport>),
    /// Use a message connection from now on. Both ends are authenticated, and the other end is a
    /// live member. It carries no more frames. When it has ended, call
    /// [`super::Membership::disconnect`], or report [`super::LinkChange::Closed`] if it was lost.
    /// End it if [`MembershipOutput::Close`] names it.
    HandOver {
        /// The connection that the driver takes over.
        link: LinkId,
        /// The member at the other end.
        peer: PeerInfo,
        /// The side of this node.
        side: ConnectionSide,
        /// The last frame of the dialer's handshake. Send it before anything else.
        first: Option<Frame>,
    },
    /// Verify certificates as in a handshake, both as a client and as a server, and pass the result
    /// to [`super::Membership::handle_chain_verified`].
    VerifyChain {
        /// The id for the reply.
        id: ChainVerificationId,
        /// The certificate chain to verify.
        chain: ChainToVerify,
    },
    /// Dial a peer, and pass the result to [`super::Membership::handle_link`].
    Open {
        /// The id of the connection.
        link: LinkId,
        /// The address to dial.
        addr: SocketAddr,
        /// The possible transports.
        transport: TransportChoice,
    },
    /// Pass the result of one join to the caller of [`super::Membership::dry_run`].
    DryRunFinished(DryRunOutcome),
    /// Resolve a contact point, and pass all its addresses to
    /// [`super::Membership::handle_resolved`].
    Resolve(ContactPoint),
    /// Send one frame on a connection.
    Send(LinkId, Frame),
    /// Sign these identity claims with the key of the certificate, and pass the signed identity to
    /// [`super::Membership::handle_signed`].
    SignIdentity(Vec<u8>),
    /// Send one datagram. It is not longer than the configured limit.
    Transmit {
        /// The address in the record of a member.
        to: SocketAddr,
        /// The whole datagram, ready for the socket.
        payload: Vec<u8>,
    },
    /// An event that the application need not know. [`Event::JoinRefused`] or
    /// [`Event::MetadataChanged`] reports the same thing, so it is only useful for debug logs.
    SuppressedEvent(Event),
    /// Verify a signed identity, and pass the result to [`super::Membership::handle_verified`].
    VerifyIdentity {
        /// The id for the reply.
        id: VerificationId,
        /// The claims and the signature to verify.
        signed_identity: SignedIdentity,
    },
    /// There is nothing more to do. Call [`super::Membership::handle_timeout`] at this time, if
    /// there is one.
    Wait(Option<NextWakeup>),
}

/// The possible transports of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransportChoice {
    /// QUIC or TCP, for a dial by [`super::Membership::connect`]. This is the UDP port for QUIC on
    /// the host of the address. If there is none, or the driver does not support QUIC, use TCP.
    QuicOrTcp(Option<u16>),
    /// Only TCP.
    Tcp,
}

/// The time of the next call, and the reason for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NextWakeup {
    /// When the state machine must be called again.
    pub at: Timestamp,
    /// The reason, for logs and tests.
    pub timer: MembershipTimer,
}

/// The reason for a deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MembershipTimer {
    /// A handshake, a pending join or a dial.
    Admission,
    /// The next round over the contact points.
    Bootstrap,
    /// The next attempt to find members on the other side of a partition.
    Healing,
    /// The deadline for acks of a leave.
    Leave,
    /// A stalled sync or request, or a quorum probe.
    Links,
    /// Failure detection, gossip or a tombstone.
    Swim(phalanx_gossip::swim::SwimTimer),
    /// A certificate that expires or must be verified again.
    Trust,
}

/// The test of a connection between two members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerCheckReport {
    /// The member that connects.
    pub from: MemberId,
    /// The member to which it connects.
    pub to: MemberId,
    /// The problem, or `None` if it reaches and trusts the other member.
    pub fault: Option<PeerCheckFailure>,
}

/// The id of one [`MembershipOutput::VerifyChain`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChainVerificationId(pub(super) u64);

/// Certificates of a member that must be verified as in a handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainToVerify {
    /// The member that would present them.
    pub id: MemberId,
    /// Its advertised address, as `host:port`.
    pub advertised: String,
    /// The certificates, beginning with its own.
    pub chain: Vec<Vec<u8>>,
}

impl ChainToVerify {
    pub(super) fn new(verified: &VerifiedIdentity, chain: Vec<Vec<u8>>) -> Self {
        Self {
            id: verified.claims().id.clone(),
            advertised: verified.claims().advertised.clone(),
            chain,
        }
    }
}

/// The result of a dry-run join.
#[derive(Clone, Debug)]
pub struct DryRunOutcome {
    /// The dialed address.
    pub addr: SocketAddr,
    /// The node that has responded there, if it has authenticated.
    pub peer: Option<PeerInfo>,
    /// The result that the join would have.
    pub outcome: JoinOutcome,
    /// The correlation id of the connection, if known.
    pub correlation: Option<CorrelationId>,
}
