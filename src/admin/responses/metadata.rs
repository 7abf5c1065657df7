//! Response bodies for member metadata.

use std::collections::BTreeMap;

use base64ct::{Base64, Encoding};
use serde::{Deserialize, Serialize};

use phalanx_gossip::member::MemberId;
use phalanx_protocol::MemberMetadata;

/// A member's metadata. Each key appears in either `values` or `binary`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MetadataView {
    /// The member id.
    pub member: String,
    /// Increases with every change, or is 0 if there is no metadata yet.
    pub version: u64,
    /// Printable UTF-8 values.
    pub values: BTreeMap<String, String>,
    /// All other values, Base64-encoded.
    pub binary: BTreeMap<String, String>,
}

impl MetadataView {
    pub(crate) fn new(member: &MemberId, metadata: Option<&MemberMetadata>) -> Self {
        let mut view = Self {
            member: member.to_string(),
            version: metadata.map_or(0, |metadata| metadata.version),
            values: BTreeMap::new(),
            binary: BTreeMap::new(),
        };
        let entries = metadata.iter().flat_map(|metadata| metadata.entries.iter());
        for (key, value) in entries {
            match printable_text(value) {
                Some(text) => view.values.insert(key.to_owned(), text.to_owned()),
                None => view
                    .binary
                    .insert(key.to_owned(), Base64::encode_string(value)),
            };
        }
        view
    }
}

/// Returns the value if it is printable UTF-8.
fn printable_text(value: &[u8]) -> Option<&str> {
    let text = str::from_utf8(value).ok()?;
    let is_plain = |letter: char| !letter.is_control() || letter.is_whitespace();
    text.chars().all(is_plain).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_metadata_is_not_shown_as_text() {
        for (value, expected) in [
            (&b"zone-a"[..], Some("zone-a")),
            (b"", Some("")),
            ("Zürich\n".as_bytes(), Some("Zürich\n")),
            (b"\x1b[2J", None),
            (&[0xff, 0], None),
        ] {
            assert_eq!(printable_text(value), expected, "{value:?}");
        }
    }
}
