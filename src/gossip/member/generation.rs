//! [`Generation`] numbers the runs of a member, and [`Incarnation`] numbers the versions of its
//! record within one run.

use std::fmt;

use bincode::{BorrowDecode, Encode};
use serde::{Deserialize, Deserializer, Serialize, de};

/// One run of a member. The number is the time of its start, in milliseconds since the Unix epoch.
/// If the cluster knows a generation of this id that is as high or higher, the number is raised
/// above it during the join.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct Generation(u64);

impl Generation {
    /// The highest generation, 2^53. All JSON readers can represent it exactly.
    pub const MAX: Self = Self(1 << 53);

    /// Creates the generation with this number, or [`Generation::MAX`] if the number is higher.
    #[must_use]
    pub const fn new(value: u64) -> Self {
        if value > Self::MAX.0 {
            Self::MAX
        } else {
            Self(value)
        }
    }

    /// Returns the number.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns whether this is the highest generation. It is refused, because nothing could
    /// supersede it. All others are accepted, even if they are in the future, because clocks can be
    /// wrong.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_max(self) -> bool {
        self.0 >= Self::MAX.0
    }

    /// Returns the next generation.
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

/// The version of a member's record within a generation. Only the member itself raises it, to
/// refute a suspicion or to announce a change.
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
    /// The first incarnation of each generation.
    pub const FIRST: Self = Self(0);
    /// The last incarnation. A member that has reached it cannot refute, and needs a new
    /// generation.
    pub const MAX: Self = Self(u32::MAX);

    /// Creates the incarnation with this number.
    #[must_use]
    pub const fn new(value: u32) -> Self {
        Self(value)
    }

    /// Returns the number.
    #[must_use]
    pub const fn get(self) -> u32 {
        self.0
    }

    /// Returns the next incarnation, or `None` after [`Incarnation::MAX`].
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
