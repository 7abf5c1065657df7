//! [`MemberRecord`] is what a member says about itself. Suspicions by other members are not part of
//! it.

use std::fmt;
use std::net::SocketAddr;

use bincode::{BorrowDecode, Encode};
use serde::{Deserialize, Serialize};

use super::{Generation, Incarnation, MemberId, MemberState, MemberVersion};

/// What a member had published about itself at the time of an [`Event`](crate::event::Event).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub struct MemberRecord {
    /// The id of the member.
    pub id: MemberId,
    /// Its generation.
    pub generation: Generation,
    /// The version of the record within the generation.
    #[doc(hidden)]
    pub incarnation: Incarnation,
    /// Whether it is active, draining or has left.
    #[doc(hidden)]
    pub lifecycle: Lifecycle,
    /// The advertised address for TCP. If `udp` is true, it is also the one for UDP.
    pub addr: SocketAddr,
    /// True if it has a UDP socket.
    #[doc(hidden)]
    pub udp: bool,
    /// The kind of node.
    pub role: Role,
    /// The protocol versions that it supports.
    #[doc(hidden)]
    #[serde(skip)]
    pub protocols: ProtocolRange,
    /// The version and hash of its metadata.
    #[doc(hidden)]
    #[serde(skip)]
    pub metadata: MetadataVersion,
    /// The hash of its signed identity, or `None` without TLS.
    #[doc(hidden)]
    #[serde(skip)]
    pub identity: Option<IdentityDigest>,
}

impl MemberRecord {
    /// Returns the generation, incarnation and state of this record.
    #[doc(hidden)]
    #[must_use]
    pub fn version(&self) -> MemberVersion {
        MemberVersion {
            generation: self.generation,
            incarnation: self.incarnation,
            state: self.lifecycle.state(),
        }
    }
}

/// The lifecycle phase that a member announces for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Lifecycle {
    /// It is a regular member.
    Active,
    /// It is still a member, but hands over its work before it leaves.
    Draining,
    /// It has left gracefully.
    Left,
}

impl Lifecycle {
    /// Returns the state of the member in other views, if no member accuses it.
    #[must_use]
    pub const fn state(self) -> MemberState {
        match self {
            Self::Active | Self::Draining => MemberState::Alive,
            Self::Left => MemberState::Left,
        }
    }
}

/// The kind of node that a member is, in Zeebe's terms. Both are full members.
///
/// For the roles of your application, such as `worker` or `api`, use the metadata instead. There
/// will be no third role here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// A node whose settings are in `zeebe.broker`.
    Broker,
    /// A node whose settings are in `zeebe.gateway`.
    Gateway,
}

impl Role {
    /// Returns the name in logs, JSON and metrics.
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

/// The protocol versions that a node supports, from `min` to `max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, BorrowDecode)]
pub struct ProtocolRange {
    /// The lowest version.
    pub min: u8,
    /// The highest version.
    pub max: u8,
}

impl ProtocolRange {
    /// The versions that this build supports.
    pub const CURRENT: Self = Self { min: 1, max: 1 };

    /// Returns the highest version that both support, if there is one.
    #[must_use]
    pub fn highest_common(self, other: Self) -> Option<u8> {
        let highest = self.max.min(other.max);
        (highest >= self.min.max(other.min)).then_some(highest)
    }
}

/// The version and the hash of a member's metadata. Version 0 means that there is no metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, BorrowDecode)]
pub struct MetadataVersion {
    /// The version. The member raises it at every change.
    pub version: u64,
    /// The salted hash of the content.
    pub digest: Option<MetadataDigest>,
}

/// The first 16 bytes of SHA-256 over a salt and the content of metadata.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, BorrowDecode)]
pub struct MetadataDigest(pub [u8; 16]);

impl fmt::Debug for MetadataDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// The first 16 bytes of the SHA-256 hash of a signed identity.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, BorrowDecode)]
pub struct IdentityDigest(pub [u8; 16]);

impl fmt::Debug for IdentityDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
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
