//! [`SaltedMetadata`] is metadata in the form in which nodes send it. Records contain only a hash
//! of it.
//!
//! Everybody can read records, because gossip is not encrypted. For this reason, a record has only
//! the first half of SHA-256 over a random salt and the content. Without the salt, nobody can check
//! a guess at the content. Salt and content are sent only over authenticated connections. Nodes
//! request the content by this hash, so they can check the response of any member.
//!
//! A [`MetadataDelta`] has only the changed keys. The receiver rebuilds the content, and checks the
//! same hash.

use bincode::{BorrowDecode, Encode};

use super::codec::{self, DecodeError};
use super::hash::sha256;
use crate::member::{
    Incarnation, METADATA_ENTRIES_MAX, METADATA_KEY_LEN_MAX, Metadata, MetadataDigest,
};

/// The most changes in a delta. This allows to remove all keys and to add as many others.
pub const DELTA_CHANGES_MAX: usize = 2 * METADATA_ENTRIES_MAX;

/// Encoded metadata with its salt. It keeps the received bytes, because the hash in the record
/// covers exactly these.
#[derive(Clone, PartialEq, Eq, Encode, BorrowDecode)]
pub struct SaltedMetadata {
    salt: [u8; 32],
    content: Vec<u8>,
}

impl SaltedMetadata {
    /// Encodes metadata. Use a new random salt each time.
    #[must_use]
    pub fn new(salt: [u8; 32], metadata: &Metadata) -> Self {
        let entries: Vec<_> = metadata.iter().collect();
        Self {
            salt,
            content: codec::encode(&entries),
        }
    }

    /// Returns the salt.
    #[must_use]
    pub const fn salt(&self) -> [u8; 32] {
        self.salt
    }

    /// Returns the hash that records contain.
    #[must_use]
    pub fn digest(&self) -> MetadataDigest {
        let mut covered = Vec::with_capacity(64 + self.content.len());
        covered.extend(b"Phalanx metadata v1");
        covered.extend(self.salt);
        covered.extend(&self.content);
        MetadataDigest(*sha256(&covered).first_chunk().expect("32 bytes hold 16"))
    }

    /// Decodes the metadata.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not metadata, repeat a key, or exceed a limit of
    /// [`Metadata`].
    pub fn decode(&self) -> Result<Metadata, DecodeError> {
        const WHAT: &str = "metadata";
        let malformed = DecodeError::Malformed { what: WHAT };
        let entries: Vec<(&str, &[u8])> = codec::decode(WHAT, &self.content)?;
        if entries.len() > METADATA_ENTRIES_MAX {
            return Err(malformed);
        }
        let mut metadata = Metadata::default();
        for (key, value) in entries {
            // Nodes store and forward the bytes. A replaced value would not count for the limit.
            if metadata.get(key).is_some() {
                return Err(malformed);
            }
            metadata.insert(key, value).map_err(|_| malformed)?;
        }
        Ok(metadata)
    }

    /// Returns an upper limit for its encoded length in bytes.
    #[must_use]
    pub const fn encoded_len(&self) -> usize {
        32 + 9 + self.content.len()
    }
}

impl std::fmt::Debug for SaltedMetadata {
    /// Leaves out the content and the salt.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SealedMetadata({} bytes)", self.content.len())
    }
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
    use crate::member::METADATA_LEN_MAX;

    fn metadata(value: &str) -> Metadata {
        let mut metadata = Metadata::default();
        metadata.insert("zone", value).unwrap();
        metadata.insert("rack", "7").unwrap();
        metadata
    }

    #[test]
    fn metadata_round_trips_with_salted_digest() {
        let salted = SaltedMetadata::new([1; 32], &metadata("a"));
        assert_eq!(salted.decode().unwrap(), metadata("a"));
        let other_content = SaltedMetadata::new([1; 32], &metadata("b"));
        let other_salt = SaltedMetadata::new([2; 32], &metadata("a"));
        assert_ne!(salted.digest(), other_content.digest());
        assert_ne!(salted.digest(), other_salt.digest());
        assert!(!format!("{salted:?}").contains("zone"));
    }

    #[test]
    fn decoding_rejects_oversized_or_malformed_metadata() {
        let long = vec![0_u8; METADATA_LEN_MAX];
        let many: Vec<_> = (0..=METADATA_ENTRIES_MAX).map(|n| n.to_string()).collect();
        let contents = [
            codec::encode(&vec![("key", &long[..])]),
            codec::encode(&many.iter().map(|key| (&**key, "")).collect::<Vec<_>>()),
            codec::encode(&vec![("", "value")]),
            vec![1],
            b"\x00trailing".to_vec(),
        ];
        for content in contents {
            let salted = SaltedMetadata {
                salt: [0; 32],
                content,
            };
            assert!(salted.decode().is_err());
        }
    }
}
