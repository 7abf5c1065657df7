//! Key-value data that an application publishes about its node.
//!
//! Every member stores a copy, so [`Metadata`] has to stay small.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Serialize, Serializer};

/// Maximum number of metadata entries per member.
pub const METADATA_ENTRIES_MAX: usize = 256;
/// Maximum length of a metadata key, in bytes.
pub const METADATA_KEY_LEN_MAX: usize = 128;
/// Maximum combined size of a member's metadata keys and values, in bytes.
pub const METADATA_LEN_MAX: usize = 64 * 1024;

/// Error returned when metadata can't be updated.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MetadataError {
    /// A key is empty or longer than 128 bytes.
    #[error("metadata key must be 1 to {METADATA_KEY_LEN_MAX} bytes, got {len}")]
    #[non_exhaustive]
    Key {
        /// The key's length in bytes.
        len: usize,
    },
    /// The update would exceed the limit of 256 entries.
    #[error("metadata is limited to {METADATA_ENTRIES_MAX} entries")]
    Entries,
    /// The update would take the combined size of the keys and values above 65,536 bytes.
    #[error(
        "metadata must be at most {METADATA_LEN_MAX} bytes because every member stores a copy, got \
         {len}; send larger data over a stream"
    )]
    #[non_exhaustive]
    Len {
        /// The size the metadata would have had, in bytes.
        len: usize,
    },
    /// The node is leaving or has stopped.
    #[error("the node is not running; see `Node::stopped` for the reason")]
    NotRunning,
}

phalanx_common::debug_as_text! { MetadataError; }

/// A small key-value map that a member publishes about itself.
///
/// To keep values out of logs, the `Debug` output only shows their lengths, as in
/// `{"zone": <4 bytes>}`.
#[doc(alias = "tags")]
#[doc(alias = "labels")]
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Metadata {
    entries: BTreeMap<String, Vec<u8>>,
    len: usize,
}

impl Metadata {
    /// Inserts a value, replacing any previous value for the key.
    ///
    /// # Errors
    ///
    /// Returns [`MetadataError`] and leaves the map unchanged if a limit would be exceeded.
    pub fn insert(&mut self, key: &str, value: impl Into<Vec<u8>>) -> Result<(), MetadataError> {
        let value = value.into();
        if key.is_empty() || key.len() > METADATA_KEY_LEN_MAX {
            return Err(MetadataError::Key { len: key.len() });
        }
        let existing = self.entries.get(key);
        if existing.is_none() && self.entries.len() == METADATA_ENTRIES_MAX {
            return Err(MetadataError::Entries);
        }
        let replaced = existing.map_or(0, |existing| key.len() + existing.len());
        let len = self.len - replaced + key.len() + value.len();
        if len > METADATA_LEN_MAX {
            return Err(MetadataError::Len { len });
        }
        self.len = len;
        self.entries.insert(key.to_owned(), value);
        Ok(())
    }

    /// Removes a key, returning whether it was present.
    pub fn remove(&mut self, key: &str) -> bool {
        let removed = self.entries.remove(key);
        self.len -= removed.as_ref().map_or(0, |value| key.len() + value.len());
        removed.is_some()
    }

    /// Applies several changes atomically.
    ///
    /// `Some` sets a key and `None` removes it. If a key appears more than once, the last change
    /// wins. Limits are only checked against the final result.
    ///
    /// # Errors
    ///
    /// Returns [`MetadataError`] and leaves the map unchanged if the result would exceed a limit.
    #[doc(hidden)]
    pub fn update<K: AsRef<str>, V: Into<Vec<u8>>>(
        &mut self,
        changes: impl IntoIterator<Item = (K, Option<V>)>,
    ) -> Result<(), MetadataError> {
        let mut updated = self.clone();
        let mut values = BTreeMap::new();
        for (key, value) in changes {
            updated.remove(key.as_ref());
            values.insert(key.as_ref().to_owned(), value);
        }
        for (key, value) in values {
            if let Some(value) = value {
                updated.insert(&key, value)?;
            }
        }
        *self = updated;
        Ok(())
    }

    /// Returns a sorted list of the keys that differ between the two maps, including keys missing
    /// from either one.
    #[doc(hidden)]
    #[must_use]
    pub fn diff(&self, other: &Self) -> Vec<String> {
        let changed = self.iter().filter(|(key, it)| other.get(key) != Some(it));
        let removed = other.iter().filter(|(key, _)| self.get(key).is_none());
        let keys = changed.chain(removed).map(|(key, _)| key.to_owned());
        let mut keys: Vec<_> = keys.collect();
        keys.sort_unstable();
        keys
    }

    /// Returns the value for `key`, if present.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&[u8]> {
        self.entries.get(key).map(Vec::as_slice)
    }

    /// Returns an iterator over the entries, sorted by key.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &[u8])> {
        self.entries
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_slice()))
    }

    /// Returns `true` if the map contains no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

impl Serialize for Metadata {
    /// Serializes as a map. Values are written as strings if they are valid UTF-8, and as byte
    /// sequences otherwise.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        #[serde(untagged)]
        enum SerializedValue<'a> {
            Text(&'a str),
            Bytes(&'a [u8]),
        }
        let value = |bytes| {
            str::from_utf8(bytes).map_or(SerializedValue::Bytes(bytes), SerializedValue::Text)
        };
        serializer.collect_map(self.iter().map(|(key, bytes)| (key, value(bytes))))
    }
}

impl fmt::Debug for Metadata {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut map = f.debug_map();
        for (key, value) in self.iter() {
            map.entry(&key, &format_args!("<{} bytes>", value.len()));
        }
        map.finish()
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn metadata_enforces_key_size_and_entry_limits() {
        let mut metadata = Metadata::default();
        let rest = METADATA_LEN_MAX - 1;
        metadata.insert("a", vec![0; rest]).unwrap();
        assert_eq!(
            metadata.insert("b", ""),
            Err(MetadataError::Len { len: rest + 2 })
        );
        metadata.insert("a", vec![1; rest]).unwrap();
        assert_eq!(metadata.get("a"), Some(&vec![1; rest][..]));
        assert!(metadata.remove("a") && !metadata.remove("a"));
        metadata.insert("b", "2").unwrap();
        assert_eq!(metadata.iter().collect::<Vec<_>>(), [("b", &b"2"[..])]);
        for len in [0, METADATA_KEY_LEN_MAX + 1] {
            let refused = metadata.insert(&"k".repeat(len), "");
            assert_eq!(refused, Err(MetadataError::Key { len }));
        }
        for n in 1..METADATA_ENTRIES_MAX {
            metadata.insert(&n.to_string(), "").unwrap();
        }
        assert_eq!(metadata.insert("c", ""), Err(MetadataError::Entries));
        metadata.insert("b", "3").unwrap();
    }

    #[test]
    fn update_applies_limits_to_whole_result() {
        let large = || Some(vec![0; METADATA_LEN_MAX - 1]);
        let mut metadata = Metadata::default();
        metadata.update([("b", large())]).unwrap();
        let before = metadata.clone();
        let refused = metadata.update([("b", None), ("a", large()), ("c", large())]);
        assert_matches!(refused, Err(MetadataError::Len { .. }));
        assert_eq!(metadata, before);
        metadata.update([("a", large()), ("b", None)]).unwrap();
        assert_eq!(metadata.diff(&before), ["a", "b"]);
    }

    #[test]
    fn metadata_debug_hides_values() {
        let mut metadata = Metadata::default();
        metadata.insert("key", "secret").unwrap();
        assert_eq!(format!("{metadata:?}"), r#"{"key": <6 bytes>}"#);
    }
}
