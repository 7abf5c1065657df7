//! Why [`Discovery`](super::Discovery) asks for a join, and what it is told about the result.

use std::net::SocketAddr;
use std::time::Duration;

use crate::cluster::LostMember;
use crate::interface::Refusal;
use phalanx_common::RefusalCode;
use phalanx_gossip::member::Generation;

/// An address to join through. This carries over from one attempt to the next if the contact point
/// asks us to retry.
#[derive(Debug)]
pub(crate) struct JoinTarget {
    pub(crate) addr: SocketAddr,
    pub(crate) reason: JoinReason,
    /// How many times the address has asked for a higher generation.
    pub(crate) retries: u8,
}

impl JoinTarget {
    pub(crate) const fn new(addr: SocketAddr, reason: JoinReason) -> Self {
        Self {
            addr,
            reason,
            retries: 0,
        }
    }
}

/// Why we're joining through an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum JoinReason {
    /// The address belongs to a contact point.
    Contact,
    /// The address used to belong to a contact point.
    PreviousContact,
    /// The address is a member's current or last known address.
    LostMember(LostMember),
    /// The address belongs to a live member, and we're rejoining as a new generation.
    NewGeneration,
}

impl JoinReason {
    pub(crate) const fn lost_member(&self) -> Option<&LostMember> {
        match self {
            Self::LostMember(lost) => Some(lost),
            _ => None,
        }
    }
}

/// The result of a join attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum JoinOutcome {
    /// The contact point is at capacity, or this node's id isn't free yet.
    Busy {
        /// Why the join has to wait.
        refusal: Refusal,
        /// How long to wait before retrying.
        after: Duration,
    },
    /// This node is now a member.
    Joined,
    /// The address leads back to this node, which isn't considered a failure.
    OwnAddress,
    /// The join was refused.
    Refused(Refusal),
    /// This node's generation is too low. It must be raised to at least `min` before joining again.
    Retry {
        /// The lowest generation that the contact point will accept.
        min: Generation,
    },
    /// Nothing answered at the address, or the contact point stopped responding.
    Unreachable,
}

impl JoinOutcome {
    /// Classifies the refusal that ended a join.
    pub(crate) fn from_refusal(refusal: Refusal, after: Duration) -> Self {
        match refusal.code {
            RefusalCode::Busy | RefusalCode::IdNotFreeYet => Self::Busy { refusal, after },
            RefusalCode::HandshakeTimeout | RefusalCode::Unreachable => Self::Unreachable,
            RefusalCode::OwnAddress => Self::OwnAddress,
            _ => Self::Refused(refusal),
        }
    }
}
