//! Member ids and their validation.

use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// Maximum length of a member id, in bytes.
pub const MEMBER_ID_LEN_MAX: usize = 64;

/// A member's name, consisting of 1 to 64 printable ASCII characters with no spaces.
///
/// Brokers use their node id in decimal, and gateways use their `memberId` setting. Ids are
/// reference-counted, so they are cheap to clone.
///
/// # Examples
///
/// ```
/// # use phalanx_gossip::member as phalanx;
/// # fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let id: phalanx::MemberId = "api-1".parse()?;
/// assert_eq!(id, "api-1");
/// # Ok(())
/// # }
/// # example().unwrap();
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId(Arc<str>);

/// Error returned when a string is not a valid [`MemberId`].
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MemberIdError {
    /// The id contains a space or a character outside printable ASCII.
    #[error(
        "invalid character {found:?} at byte {at}; member ids must be printable ASCII without \
        spaces"
    )]
    #[non_exhaustive]
    Character {
        /// The invalid character.
        found: char,
        /// The character's byte offset in the id.
        at: usize,
    },
    /// The id is empty.
    #[error("member id must not be empty")]
    Empty,
    /// The id is longer than 64 bytes.
    #[error("member id must be at most {MEMBER_ID_LEN_MAX} bytes, got {len}")]
    #[non_exhaustive]
    TooLong {
        /// The id's length in bytes.
        len: usize,
    },
}

phalanx_common::debug_as_text! { MemberIdError; }

impl MemberId {
    /// Creates a member id from a string.
    ///
    /// # Errors
    ///
    /// Returns [`MemberIdError`] if `text` is empty, is too long, or contains anything other than
    /// printable ASCII without spaces.
    pub fn new(text: &str) -> Result<Self, MemberIdError> {
        Self::validate(text)?;
        Ok(Self(Arc::from(text)))
    }

    /// Checks that `text` is a valid member id without allocating.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`MemberId::new`].
    pub(crate) fn validate(text: &str) -> Result<(), MemberIdError> {
        if text.is_empty() {
            return Err(MemberIdError::Empty);
        }
        if text.len() > MEMBER_ID_LEN_MAX {
            return Err(MemberIdError::TooLong { len: text.len() });
        }
        if text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Ok(());
        }
        match text.char_indices().find(|(_, c)| !c.is_ascii_graphic()) {
            Some((at, found)) => Err(MemberIdError::Character { found, at }),
            None => Ok(()),
        }
    }

    /// Returns the id as a string slice.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for MemberId {
    type Err = MemberIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::new(text)
    }
}

impl TryFrom<&str> for MemberId {
    type Error = MemberIdError;

    fn try_from(text: &str) -> Result<Self, Self::Error> {
        Self::new(text)
    }
}

impl TryFrom<String> for MemberId {
    type Error = MemberIdError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::new(&text)
    }
}

impl Borrow<str> for MemberId {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl AsRef<str> for MemberId {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl PartialEq<str> for MemberId {
    fn eq(&self, other: &str) -> bool {
        self.as_str() == other
    }
}

impl PartialEq<&str> for MemberId {
    fn eq(&self, other: &&str) -> bool {
        self.as_str() == *other
    }
}

impl PartialEq<MemberId> for str {
    fn eq(&self, other: &MemberId) -> bool {
        self == other.as_str()
    }
}

impl PartialEq<MemberId> for &str {
    fn eq(&self, other: &MemberId) -> bool {
        *self == other.as_str()
    }
}

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl fmt::Debug for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

impl Serialize for MemberId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for MemberId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct IdVisitor;

        impl de::Visitor<'_> for IdVisitor {
            type Value = MemberId;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a member id")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<MemberId, E> {
                MemberId::new(text).map_err(E::custom)
            }
        }

        // Borrowing avoids allocating whatever length a peer claims.
        deserializer.deserialize_str(IdVisitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_id_accepts_printable_ascii() {
        for text in [
            "0",
            "gateway",
            "node-1.zone_a",
            &"x".repeat(MEMBER_ID_LEN_MAX),
        ] {
            assert_eq!(MemberId::new(text).unwrap().as_str(), text);
        }
    }

    #[test]
    fn member_id_rejects_empty_long_or_unprintable() {
        assert_eq!(MemberId::new(""), Err(MemberIdError::Empty));
        let long = "x".repeat(MEMBER_ID_LEN_MAX + 1);
        assert_eq!(
            MemberId::new(&long),
            Err(MemberIdError::TooLong {
                len: MEMBER_ID_LEN_MAX + 1
            })
        );
        assert_eq!(
            MemberId::new("a b"),
            Err(MemberIdError::Character { found: ' ', at: 1 })
        );
        assert_eq!(
            MemberId::new("ä"),
            Err(MemberIdError::Character { found: 'ä', at: 0 })
        );
        assert_eq!(
            MemberId::new("a\n"),
            Err(MemberIdError::Character { found: '\n', at: 1 })
        );
    }
}
