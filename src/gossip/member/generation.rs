//! Version numbers for members.
//!
//! A [`Generation`] identifies one run of a member, and an [`Incarnation`] orders the records it
//! publishes during that run.

use std::fmt;

use bincode::{BorrowDecode, Encode};
use serde::{Deserialize, Deserializer, Serialize, de};

/// Identifies one run of a member.
///
/// A generation is normally the member's start time, in milliseconds since the Unix epoch. If the
/// cluster has already seen an equal or higher generation for the same id, the member moves to a
/// higher one while joining.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct Generation(u64);

impl Generation {
    /// The maximum generation, 2^53, which any JSON parser can represent exactly.
    #[doc(hidden)]
    pub const MAX: Self = Self(1 << 53);

    /// Creates a generation, clamping `value` to [`Generation::MAX`].
    #[doc(hidden)]
    #[must_use]
    pub const fn new(value: u64) -> Self {
        if value > Self::MAX.0 {
            Self::MAX
        } else {
            Self(value)
        }
    }

    /// Returns the generation as an integer.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns whether this is the maximum generation, which is refused because nothing could ever
    /// supersede it.
    ///
    /// Since clocks can be wrong, every other generation is accepted, even if it lies in the
    /// future.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_max(self) -> bool {
        self.0 >= Self::MAX.0
    }

    /// Returns the next generation, saturating at the maximum.
    #[doc(hidden)]
    #[must_use]
    pub const fn next(self) -> Self {
        Self::new(self.0.saturating_add(1))
    }
}

impl<'de> Deserialize<'de> for Generation {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match u64::deserialize(deserializer)? {
            number if number <= Self::MAX.0 => Ok(Self(number)),
            _ => Err(de::Error::custom("generation must be at most 2^53")),
        }
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The version of a member's record within a generation, known in SWIM as the incarnation number.
///
/// Only the member itself can increment its incarnation. It does so to refute a suspicion or
/// announce a change.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    Encode,
    BorrowDecode,
)]
#[serde(transparent)]
pub struct Incarnation(u32);

impl Incarnation {
    /// The incarnation that every generation starts with.
    pub const FIRST: Self = Self(0);
    /// The maximum incarnation. A member that reaches it can no longer refute suspicions and needs
    /// a new generation.
    pub const MAX: Self = Self(u32::MAX);

    /// Creates an incarnation from an integer.
    #[must_use]
    pub const fn new(value: u32) -> Self {
        Self(value)
    }

    /// Returns the incarnation as an integer.
    #[must_use]
    pub const fn get(self) -> u32 {
        self.0
    }

    /// Returns the next incarnation, or `None` if this is [`Incarnation::MAX`].
    #[must_use]
    pub const fn next(self) -> Option<Self> {
        match self.0.checked_add(1) {
            Some(value) => Some(Self(value)),
            None => None,
        }
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generation_saturates_at_json_safe_maximum() {
        assert_eq!(Generation::new(u64::MAX), Generation::MAX);
        assert_eq!(Generation::MAX.next(), Generation::MAX);
        assert_eq!(Generation::new(7).next(), Generation::new(8));
    }

    #[test]
    fn only_highest_generation_number_counts_as_maximum() {
        assert!(Generation::MAX.is_max());
        let before = Generation::new(Generation::MAX.get() - 1);
        assert!(!before.is_max() && before.next().is_max());
    }

    #[test]
    fn incarnation_does_not_wrap() {
        assert_eq!(Incarnation::FIRST.next(), Some(Incarnation::new(1)));
        assert_eq!(Incarnation::MAX.next(), None);
    }
}
