//! The form in which nodes send metadata. Records contain only a hash of it, [`metadata_digest`].
//!
//! Everybody can read records, because gossip is not encrypted. For this reason, a record has only
//! the first half of SHA-256 over a random salt and the content. Without the salt, nobody can check
//! a guess at the content. Salt and content are sent only over authenticated connections. The
//! hash lets a node check the reply of any member.
//!
//! A [`MetadataDelta`] has only the changed keys. The receiver rebuilds the content, and checks the
//! same hash.

use bincode::{BorrowDecode, Encode};

use super::codec;
use super::hash::sha256;
use crate::member::{
    Incarnation, METADATA_ENTRIES_MAX, METADATA_KEY_LEN_MAX, Metadata, MetadataDigest,
};

/// The most changes in a delta. This allows to remove all keys and to add as many others.
pub const DELTA_CHANGES_MAX: usize = 2 * METADATA_ENTRIES_MAX;

/// Returns the hash of metadata that records contain. Use a new random salt for each version.
#[must_use]
pub fn metadata_digest(salt: [u8; 32], metadata: &Metadata) -> MetadataDigest {
    let mut covered = [b"Phalanx metadata v1".as_slice(), &salt].concat();
    codec::encode_into(&metadata.iter().collect::<Vec<_>>(), &mut covered);
    MetadataDigest(
        *sha256(&covered)
            .first_chunk()
            .expect("a SHA-256 hash is at least 16 bytes"),
    )
}

/// A request for the newest metadata of one member that the receiver has.
#[derive(Clone, Debug, PartialEq, Eq, Encode, BorrowDecode)]
pub struct MetadataDeltaRequest {
    /// The id of the owner.
    pub id: String,
    /// The generation of the owner.
    pub generation: u64,
    /// The reply needs a record with at least this incarnation.
    pub incarnation_min: Incarnation,
    /// The version of the metadata that the sender has, or 0 to ask for all entries.
    pub base: u64,
}

/// The changes between two versions of a member's metadata.
#[derive(Clone, PartialEq, Eq, Encode, BorrowDecode)]
pub struct MetadataDelta {
    /// The owner's record with the new version and its hash.
    pub record: Vec<u8>,
    /// The salt of the new version.
    pub salt: [u8; 32],
    /// The version to which the changes apply. With 0, they apply to empty metadata.
    pub base: u64,
    /// The changes, at most [`DELTA_CHANGES_MAX`].
    pub changes: Vec<MetadataKeyChange>,
}

/// The last change of one key. `Debug` leaves out the value.
#[derive(Clone, PartialEq, Eq, Encode, BorrowDecode)]
pub struct MetadataKeyChange {
    /// The key, of at most [`METADATA_KEY_LEN_MAX`] bytes.
    pub key: String,
    /// The version with this change. It is 0 if the delta has no base.
    pub version: u64,
    /// The new value, or `None` if the key was removed.
    pub value: Option<Vec<u8>>,
}

impl MetadataDelta {
    /// Returns an upper limit for its encoded length in bytes.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        let len =
            |it: &MetadataKeyChange| 20 + it.key.len() + it.value.as_ref().map_or(0, Vec::len);
        64 + self.record.len() + self.changes.iter().map(len).sum::<usize>()
    }

    /// Returns whether the changes are within their limits. Receivers store the removed keys too.
    pub(super) fn is_valid(&self) -> bool {
        let has_valid_key = |change: &MetadataKeyChange| change.key.len() <= METADATA_KEY_LEN_MAX;
        self.changes.len() <= DELTA_CHANGES_MAX && self.changes.iter().all(has_valid_key)
    }
}

impl std::fmt::Debug for MetadataDelta {
    /// Leaves out the changes and the salt.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "MetadataDelta({} changes)", self.changes.len())
    }
}

impl std::fmt::Debug for MetadataKeyChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "MetadataKeyChange({:?}, {})", self.key, self.version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metadata(value: &str) -> Metadata {
        let mut metadata = Metadata::default();
        metadata.insert("zone", value).unwrap();
        metadata.insert("rack", "7").unwrap();
        metadata
    }

    #[test]
    fn metadata_digest_depends_on_content_and_salt() {
        let digest = metadata_digest([1; 32], &metadata("a"));
        assert_eq!(digest, metadata_digest([1; 32], &metadata("a")));
        assert_ne!(digest, metadata_digest([1; 32], &metadata("b")));
        assert_ne!(digest, metadata_digest([2; 32], &metadata("a")));
    }
}
