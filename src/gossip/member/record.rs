//! The record that each member publishes about itself.
//!
//! A [`MemberRecord`] doesn't include other members' suspicions, which travel separately.

use std::fmt;
use std::net::SocketAddr;

use bincode::{BorrowDecode, Encode};
use serde::{Deserialize, Serialize};

use super::{Generation, Incarnation, MemberId, MemberState, MemberVersion};

/// What a member publishes about itself. Applications see it through
/// [`Member`](crate::swim::Member).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub struct MemberRecord {
    /// The member's id.
    pub id: MemberId,
    /// The member's generation, which increases with every restart.
    pub generation: Generation,
    /// The record's version within its generation.
    pub incarnation: Incarnation,
    /// Whether the member is active, is draining or has left.
    pub lifecycle: Lifecycle,
    /// The member's advertised address, used for TCP and, if enabled, UDP.
    pub addr: SocketAddr,
    /// Whether the member accepts UDP datagrams.
    pub udp: bool,
    /// Whether the member is a broker or a gateway.
    pub role: Role,
    /// The protocol versions the member supports.
    #[serde(skip)]
    pub protocols: ProtocolRange,
    /// The version and hash of the member's metadata.
    #[serde(skip)]
    pub metadata: MetadataVersion,
    /// The hash of the member's signed identity, or `None` if TLS is disabled.
    #[serde(skip)]
    pub identity: Option<IdentityDigest>,
    /// Whether the member understands announcements. Older releases don't.
    #[serde(skip)]
    pub accepts_announcements: bool,
    /// The voters that the member is configured with, if there are enough to decide its reachability.
    #[serde(skip)]
    pub voters: Option<DeclaredVoters>,
}

impl MemberRecord {
    /// Returns the record's generation, incarnation and state.
    #[must_use]
    pub fn version(&self) -> MemberVersion {
        MemberVersion {
            generation: self.generation,
            incarnation: self.incarnation,
            state: self.lifecycle.state(),
        }
    }
}

/// The stage of its lifecycle that a member has announced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Lifecycle {
    /// The member is operating normally.
    Active,
    /// The member is still in the cluster, but is handing off its work before leaving.
    Draining,
    /// The member has left gracefully.
    Left,
}

impl Lifecycle {
    /// Returns the state other nodes will see, provided nobody has accused the member.
    #[must_use]
    pub const fn state(self) -> MemberState {
        match self {
            Self::Active | Self::Draining => MemberState::Alive,
            Self::Left => MemberState::Left,
        }
    }
}

/// Whether a node is a broker or a gateway, in Zeebe's terms.
///
/// Both are full members, and no further roles will be added. Use metadata for application-specific
/// roles such as `worker` or `api`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// A node configured under `zeebe.broker`, which is expected to come back if it dies.
    Broker,
    /// A disposable node configured under `zeebe.gateway`.
    Gateway,
}

impl Role {
    /// Returns the name used in logs, JSON and metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Broker => "broker",
            Self::Gateway => "gateway",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// An inclusive range of supported protocol versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, BorrowDecode)]
pub struct ProtocolRange {
    /// The oldest supported version.
    pub min: u8,
    /// The newest supported version.
    pub max: u8,
}

impl ProtocolRange {
    /// The versions supported by this build.
    pub const CURRENT: Self = Self { min: 1, max: 1 };

    /// Returns the highest version in both ranges, or `None` if they don't overlap.
    #[must_use]
    pub fn highest_common(self, other: Self) -> Option<u8> {
        let highest = self.max.min(other.max);
        (highest >= self.min.max(other.min)).then_some(highest)
    }
}

/// The version and hash of a member's metadata. Version 0 means the member hasn't published any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, BorrowDecode)]
pub struct MetadataVersion {
    /// A counter that the member increments on every change.
    pub version: u64,
    /// A salted hash of the metadata.
    pub digest: Option<MetadataDigest>,
}

/// A salted SHA-256 hash of a member's metadata, truncated to 16 bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, BorrowDecode)]
pub struct MetadataDigest(pub [u8; 16]);

impl fmt::Debug for MetadataDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// The SHA-256 hash of a signed identity, truncated to 16 bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, BorrowDecode)]
pub struct IdentityDigest(pub [u8; 16]);

impl fmt::Debug for IdentityDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// What a record says about its member's voter list, which is too long to include.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, BorrowDecode)]
pub struct DeclaredVoters {
    /// Identifies the list.
    pub list: VoterListDigest,
    /// Whether the member is itself on the list.
    pub is_voter: bool,
}

/// The length and hash of a voter list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, BorrowDecode)]
pub struct VoterListDigest {
    /// The number of voters.
    pub len: u8,
    /// The SHA-256 hash of the sorted ids, separated by spaces and truncated to 8 bytes.
    pub hash: [u8; 8],
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protocol_negotiation_picks_highest_common_version() {
        let range = |min, max| ProtocolRange { min, max };
        for (ours, theirs, expected) in [
            (range(1, 1), range(1, 1), Some(1)),
            (range(1, 3), range(2, 5), Some(3)),
            (range(2, 5), range(1, 3), Some(3)),
            (range(1, 2), range(3, 4), None),
            (range(3, 4), range(1, 2), None),
        ] {
            assert_eq!(
                ours.highest_common(theirs),
                expected,
                "{ours:?} and {theirs:?}"
            );
        }
    }
}
