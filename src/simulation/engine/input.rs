//! The events of a run: a [`ScheduledEvent`] waits in the queue, and a [`NodeInput`] is passed to a
//! node.

use std::net::SocketAddr;
use std::time::Duration;

use crate::model::nodes::NodeId;
use crate::model::tcp::{TcpConnectionId, TcpEndpointId};
use crate::model::traffic::PacketKind;
use phalanx_gossip::swim::PortState;
use phalanx_gossip::wire::frame::{Frame, PeerCheckFailure};
use phalanx_gossip::wire::hello::SignedIdentity;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_protocol::admission::{LinkChange, LinkId, VerificationId};
use phalanx_protocol::membership::{ChainVerificationId, ContactPoint, FailedHandshake};
use phalanx_time::Timestamp;
use phalanx_trust::VerifiedIdentitySignature;

/// A future event.
#[derive(Debug)]
pub(crate) enum ScheduledEvent {
    /// The timeout of a dial has passed.
    ConnectTimeout(TcpConnectionId),
    /// A node receives an input.
    Input(NodeId, NodeInput),
    /// The SYN of a port check reaches a host.
    PortCheck(PortCheckSyn),
    /// The connection of a port check has lasted for its wait, or its listener is closed.
    PortCheckWaited(PortCheckSyn),
    /// A segment reaches one end of a connection.
    Segment(TcpEndpointId, TcpSegment),
    /// A node may have finished the message that it was busy with.
    ServiceDone(NodeId),
    /// The segments to an end may have waited too long for an acknowledgement, since this time.
    StreamTimeout(TcpEndpointId, Timestamp),
    /// A node may have to be woken.
    Timer(NodeId),
}

/// An input of a node. It waits while the node is busy or paused.
#[derive(Debug)]
pub(crate) enum NodeInput {
    /// The response to a request of the process with this number. Later processes of the node
    /// ignore it.
    Response(u32, DriverResponse),
    /// A datagram arrives.
    Datagram {
        from: SocketAddr,
        kind: PacketKind,
        payload: Vec<u8>,
    },
    /// A segment of a connection arrives.
    Segment(TcpEndpointId, TcpSegment),
    /// The other end of a connection has acknowledged nothing for too long.
    TimedOut(TcpEndpointId),
}

/// The driver's response to a request of the state machine.
#[derive(Debug)]
pub(crate) enum DriverResponse {
    /// The certificate chain that a member would present was verified or rejected.
    ChainVerified(ChainVerificationId, Option<PeerCheckFailure>),
    /// A dial has failed, because there is no host at the address, or because a firewall rejects
    /// it.
    DialFailed(LinkId),
    /// A port check has finished or timed out.
    PortChecked {
        host: Option<NodeId>,
        seq: u64,
        state: PortState,
    },
    /// The addresses of a contact point are known.
    Resolved(ContactPoint, Vec<SocketAddr>),
    /// It may be time to remove previous trust anchors.
    ReviewTrust,
    /// An identity was signed.
    Signed(Box<SignedIdentity>),
    /// An identity was verified or rejected.
    Verified(
        VerificationId,
        Result<Box<VerifiedIdentitySignature>, RefusalCode>,
    ),
}

/// An event of a connection, for the process at one end.
#[derive(Debug)]
pub(crate) enum TcpEvent {
    /// A frame has arrived.
    Frame(LinkId, Frame),
    /// The connection is open, lost, or was not made.
    Link(LinkId, LinkChange),
    /// The node has refused a dialer during the handshake.
    Refused(FailedHandshake),
}

/// The SYN of a node that tests whether a process listens on a host.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PortCheckSyn {
    pub(crate) node: NodeId,
    /// The number of the process that requested the check.
    pub(crate) process_number: u32,
    pub(crate) seq: u64,
    pub(crate) host: NodeId,
    /// The time at which the node gives up.
    pub(crate) deadline: Timestamp,
    /// The time for which the node keeps an accepted connection open.
    pub(crate) wait: Duration,
}

/// A unit that travels on a connection.
#[derive(Debug)]
pub(crate) enum TcpSegment {
    /// The sending end is closed: FIN.
    Fin,
    /// One frame.
    Frame(PacketKind, Vec<u8>),
    /// A step of the handshake, and its length in bytes. The drawing in [`tcp`](super::tcp) shows
    /// the steps.
    Handshake(u8, usize),
    /// The listener ends the handshake.
    Refusal(RefusalCode),
    /// The sending end does not exist, or a middlebox has reset the connection: RST.
    Reset,
}

impl TcpSegment {
    pub(crate) const fn kind(&self) -> PacketKind {
        match self {
            Self::Frame(kind, _) => *kind,
            Self::Fin | Self::Handshake(..) | Self::Refusal(_) | Self::Reset => PacketKind::Control,
        }
    }

    /// Returns how many bytes of the stream the segment takes.
    pub(crate) const fn len(&self) -> usize {
        match self {
            Self::Frame(_, bytes) => bytes.len(),
            Self::Handshake(_, len) => *len,
            Self::Fin | Self::Refusal(_) | Self::Reset => 0,
        }
    }
}
