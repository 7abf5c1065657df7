//! [`ClusterOrigin`] identifies a cluster by the time at which it formed.

use std::fmt;

use bincode::{BorrowDecode, Encode};
use serde::{Serialize, Serializer};

use phalanx_time::{Timestamp, UtcDateTime};

/// The time at which a cluster formed, in milliseconds since 1970 (8 bytes, big endian), and 8
/// random bytes. If two clusters merge, the lower origin stays, which is the older one.
///
/// It is neither a proof nor a secret. If a clock is wrong, the date is wrong, but this has no
/// other effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, BorrowDecode)]
pub struct ClusterOrigin(pub [u8; 16]);

impl ClusterOrigin {
    /// Returns the origin of a cluster that forms now.
    #[must_use]
    pub fn new(now: Timestamp, random: [u8; 8]) -> Self {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&now.as_millis().to_be_bytes());
        bytes[8..].copy_from_slice(&random);
        Self(bytes)
    }

    /// Returns when the cluster formed, by the clock of the node that admitted the first other one.
    #[must_use]
    pub fn formed_at(&self) -> Timestamp {
        let millis = self.0.first_chunk().expect("an origin is at least 8 bytes");
        Timestamp::from_millis(u64::from_be_bytes(*millis))
    }

    /// Returns the date and the short id for display, such as
    /// `formed 2026-12-18 15:38:14Z (3f9c02a1)`.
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
    /// Writes the first four random bytes in hexadecimal digits.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0[8..12]
            .iter()
            .try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// The name and the origin of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterInfo {
    /// The configured name. Another cluster can have the same one.
    pub name: String,
    /// Its origin, or `None` if the node has never met another member.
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
        // The date from a peer can have any value.
        assert!(ClusterOrigin([255; 16]).describe().ends_with("(ffffffff)"));
    }
}
