//! Cluster origins, which tell clusters apart even when they share a name.

use std::fmt;

use bincode::{BorrowDecode, Encode};
use serde::{Serialize, Serializer};

use phalanx_common::{Timestamp, UtcDateTime};

/// Identifies a cluster by when it was formed.
///
/// An origin consists of the formation time in milliseconds since the Unix epoch (8 bytes,
/// big-endian), followed by 8 random bytes. Origins are therefore ordered by age, and two
/// clusters whose brokers merge keep the lower one.
///
/// Origins aren't secret and don't authenticate anything. An incorrect clock produces an incorrect
/// date, but does no other harm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, BorrowDecode)]
pub struct ClusterOrigin(pub [u8; 16]);

impl ClusterOrigin {
    /// Creates the origin for a cluster formed at `now`.
    #[must_use]
    pub fn new(now: Timestamp, random: [u8; 8]) -> Self {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&now.as_millis().to_be_bytes());
        bytes[8..].copy_from_slice(&random);
        Self(bytes)
    }

    /// Returns when the cluster was formed, according to the node that accepted its first join.
    #[must_use]
    pub fn formed_at(&self) -> Timestamp {
        let millis = self.0.first_chunk().expect("an origin is at least 8 bytes");
        Timestamp::from_millis(u64::from_be_bytes(*millis))
    }

    /// Formats the date and short id for display, as in `formed 2026-12-18 15:38:14Z (3f9c02a1)`.
    #[must_use]
    pub fn describe(&self) -> String {
        let formed = UtcDateTime(self.formed_at()).to_string().replace('T', " ");
        format!("formed {formed} ({self})")
    }
}

impl Serialize for ClusterOrigin {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl fmt::Display for ClusterOrigin {
    /// Formats the first four random bytes as hex.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(&self.0[8..12]))
    }
}

/// A cluster's name and origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterInfo {
    /// The configured cluster name, which isn't necessarily unique.
    pub name: String,
    /// The cluster's origin, or `None` if this node hasn't met another member yet.
    pub origin: Option<ClusterOrigin>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_origins_compare_by_cluster_formation_time() {
        let at = UtcDateTime::parse("2026-12-18T15:38:14Z").unwrap();
        let older = ClusterOrigin::new(at, [0x3f, 0x9c, 0x02, 0xa1, 0, 0, 0, 0]);
        let newer = ClusterOrigin::new(Timestamp::from_millis(at.as_millis() + 1), [0; 8]);
        assert!(older < newer);
        assert_eq!(older.formed_at(), at);
        assert_eq!(older.describe(), "formed 2026-12-18 15:38:14Z (3f9c02a1)");
        // A peer can send any date at all.
        assert!(ClusterOrigin([255; 16]).describe().ends_with("(ffffffff)"));
    }
}
