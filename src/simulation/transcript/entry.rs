//! [`TranscriptEntry`]: one event of a run, as a value, so that reports and expectations need not
//! parse text.

use std::net::SocketAddr;
use std::time::Duration;

use serde::Serialize;

use crate::model::fault_rule::RuleId;
use crate::model::nodes::NodeId;
use crate::model::traffic::PacketKind;
use crate::model::violation::InvariantViolation;
use phalanx_gossip::event::Event;
use phalanx_gossip::member::{MemberState, MemberVersion};
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_protocol::membership::QuorumStatus;
use phalanx_time::Timestamp;

/// One event of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TranscriptEntry {
    /// A node changed the state of a member in its view. This is recorded with
    /// [`TranscriptDetail::Views`] and more.
    Change(ObservedChange),
    /// A node reported an event that changes no view.
    Event {
        /// The virtual time at which it happened.
        at: Timestamp,
        /// The node that reported the event.
        node: NodeId,
        /// The event. It uses the names that members have in this transcript.
        event: Box<Event>,
    },
    /// A fault begins or ends.
    Fault {
        /// The virtual time at which it happened.
        at: Timestamp,
        /// The rule. It is the same at the begin and at the end.
        fault: RuleId,
        /// Tells whether the fault begins or ends.
        phase: FaultPhase,
    },
    /// A program in a [`Testbed`](crate::Testbed) wrote a log line. The trace hash does not cover
    /// it.
    Log {
        /// The virtual time at which it happened.
        at: Timestamp,
        /// The node in whose process the program runs, or `None` for the test itself.
        node: Option<NodeId>,
        /// The level, the message and the other fields.
        text: Box<str>,
    },
    /// A node in a [`Testbed`](crate::Testbed) has a new quorum status.
    Quorum {
        /// The virtual time at which it happened.
        at: Timestamp,
        /// The node whose status has changed.
        node: NodeId,
        /// The status that it has from now on.
        status: QuorumStatus,
    },
    /// A node was started, stopped or changed.
    Node {
        /// The virtual time at which it happened.
        at: Timestamp,
        /// The node to which it happened.
        node: NodeId,
        /// The new activity of the node, if it has changed.
        activity: Option<ProcessState>,
        /// A description of the event.
        text: Box<str>,
    },
    /// A packet was sent. This is recorded only with [`TranscriptDetail::Packets`].
    Sent(SentPacket),
    /// A node refused another node, or was refused.
    Refusal(RefusalEntry),
    /// An invariant was violated. The run ended here.
    Violation {
        /// The virtual time at which it happened.
        at: Timestamp,
        /// The invariant, the node and the member concerned.
        violation: Box<InvariantViolation>,
    },
}

/// The level of detail of a transcript. The trace hash always covers everything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TranscriptDetail {
    /// Faults, starts and ends of nodes, refusals and violations. These are a few lines for each
    /// node.
    Events,
    /// Also every change of every view. Their number grows with the square of the number of nodes,
    /// and each takes 64 bytes.
    #[default]
    Views,
    /// Also every packet.
    Packets,
}

/// A change of one member's state in the view of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObservedChange {
    /// The virtual time at which it happened.
    pub at: Timestamp,
    /// The node whose view has changed.
    pub observer: NodeId,
    /// The member whose state has changed.
    pub subject: NodeId,
    /// The state before, or `None` if the member was unknown.
    pub from: Option<MemberState>,
    /// The present version and state.
    pub to: MemberVersion,
    /// The cause of the change.
    pub cause: ChangeCause,
    /// The node whose datagram or frame the observer had just received. `None` if the observer
    /// acted on its own timer or on a command.
    pub reported_by: Option<NodeId>,
}

/// The cause of a change in a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeCause {
    /// Another member suspects it. `None` stands for a member that is not a node of the simulation.
    Accused(Option<NodeId>),
    /// Another member has declared it dead.
    DeclaredDead(Option<NodeId>),
    /// It has joined. It was unknown, dead or left before.
    Joined,
    /// It has left.
    Left,
    /// It did not ack the observer's own probe.
    ProbeFailed,
    /// It refuted a suspicion with a higher incarnation.
    Refuted,
    /// A later generation replaced it.
    Replaced,
    /// The observer's own suspicion has expired.
    SuspicionExpired,
    /// Its record has changed: another version, address or metadata.
    Updated,
}

/// The activity of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ProcessState {
    /// No process is running.
    Down,
    /// Its process is paused.
    Paused,
    /// Its process is running.
    Up,
}

/// The start or the end of a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultPhase {
    /// The fault begins.
    Begins {
        /// The nodes that the fault affects. An empty list stands for the whole network.
        nodes: Box<[NodeId]>,
        /// A description of the fault.
        text: Box<str>,
    },
    /// The fault ends.
    Ends,
}

/// A packet that was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentPacket {
    /// The virtual time at which it was sent.
    pub at: Timestamp,
    /// The node that has sent it.
    pub from: NodeId,
    /// The node to which it is addressed.
    pub to: NodeId,
    /// The kind of the packet.
    pub kind: PacketKind,
    /// The length of its payload, in bytes.
    pub len: usize,
    /// Whether and when the packet arrives.
    pub outcome: PacketOutcome,
}

/// Whether and when a packet arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PacketOutcome {
    /// It arrives after this time.
    Arrives(Duration),
    /// It arrives twice, after these times.
    ArrivesTwice(Duration, Duration),
    /// It never arrives.
    Lost,
    /// It waits for a cut to end.
    Held,
}

/// A node refused another node, or was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RefusalEntry {
    /// The virtual time at which it happened.
    pub at: Timestamp,
    /// The node that reports the refusal.
    pub node: NodeId,
    /// The other node, if there is one at that address.
    pub peer: Option<NodeId>,
    /// The address of the other node.
    pub addr: SocketAddr,
    /// Why the connection was refused.
    pub code: RefusalCode,
    /// The reason of a failed dial-back.
    pub cause: Option<RefusalCode>,
    /// Tells which node refused the other, and at which step.
    pub kind: RefusalKind,
}

/// The node that refused, and the step at which it did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    /// The peer did not let the node join.
    Join,
    /// The node refused the peer's connection.
    ByNode,
    /// The peer refused the node's connection.
    ByPeer,
}

impl PacketOutcome {
    pub(crate) const fn of_copies(copies: [Option<Duration>; 2]) -> Self {
        match copies {
            [Some(first), Some(second)] => Self::ArrivesTwice(first, second),
            [Some(only), None] | [None, Some(only)] => Self::Arrives(only),
            [None, None] => Self::Lost,
        }
    }
}

impl TranscriptEntry {
    /// Returns the time of the event.
    #[must_use]
    pub const fn at(&self) -> Timestamp {
        match self {
            Self::Change(change) => change.at,
            Self::Sent(sent) => sent.at,
            Self::Refusal(refusal) => refusal.at,
            Self::Fault { at, .. }
            | Self::Event { at, .. }
            | Self::Log { at, .. }
            | Self::Node { at, .. }
            | Self::Quorum { at, .. }
            | Self::Violation { at, .. } => *at,
        }
    }
}

// These limits matter because a run of a thousand nodes writes a million entries.
const _: () = assert!(size_of::<ObservedChange>() <= 64 && size_of::<TranscriptEntry>() <= 80);
