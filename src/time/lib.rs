//! The only notion of time in the state machines of Phalanx: [`Timestamp`], a plain number.
//!
//! No state machine reads a clock. Each input has the argument `now`, so that a test can write a
//! literal time, and the same inputs always give the same outputs. This package does not read a
//! clock either. `phalanx-node` does that, and `phalanx-simulation` computes a virtual time.
//! [`UtcDateTime`] shows a timestamp as a date.
//!
//! A node reads the wall clock once, at its start. After that, its time follows the monotonic
//! clock, so no deadline moves when somebody sets the wall clock. [`WallClock`] compares the two,
//! because certificate dates follow the wall clock.
//!
//! [`ErrorChain`] and [`debug_as_text!`] define the texts of errors. They are here because every
//! package with errors depends on this one.
//!
//! The package depends on no other package of Phalanx. Arithmetic saturates and never panics. Run
//! its tests with `cargo test -p phalanx-time`.

mod error_chain;
mod utc;
mod wall_clock;

use std::fmt;
use std::ops::{Add, AddAssign, Sub};
use std::time::Duration;

pub use error_chain::ErrorChain;
pub use utc::UtcDateTime;
pub use wall_clock::WallClock;

/// A point in time, in microseconds since the Unix epoch. A node reads the wall clock at its start,
/// and then adds the time of its monotonic clock.
///
/// Arithmetic saturates at both ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(u64);

impl Timestamp {
    /// The earliest timestamp.
    pub const ZERO: Self = Self(0);
    /// The latest timestamp, which is later than any deadline.
    pub const MAX: Self = Self(u64::MAX);

    /// Returns the timestamp `micros` microseconds after [`Timestamp::ZERO`].
    #[must_use]
    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    /// Returns the timestamp `millis` milliseconds after [`Timestamp::ZERO`].
    #[must_use]
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis.saturating_mul(1_000))
    }

    /// Returns the timestamp `secs` seconds after [`Timestamp::ZERO`].
    #[must_use]
    pub const fn from_secs(secs: u64) -> Self {
        Self(secs.saturating_mul(1_000_000))
    }

    /// Returns the microseconds since [`Timestamp::ZERO`].
    #[must_use]
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// Returns the whole milliseconds since [`Timestamp::ZERO`].
    #[must_use]
    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000
    }

    /// Returns the whole seconds since [`Timestamp::ZERO`].
    #[must_use]
    pub const fn as_secs(self) -> u64 {
        self.0 / 1_000_000
    }

    /// Returns the time from `earlier` to `self`, or zero if `earlier` is later.
    #[must_use]
    pub const fn saturating_since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Timestamp {
    type Output = Self;

    fn add(self, rhs: Duration) -> Self {
        let micros = u64::try_from(rhs.as_micros()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(micros))
    }
}

impl AddAssign<Duration> for Timestamp {
    fn add_assign(&mut self, rhs: Duration) {
        *self = *self + rhs;
    }
}

impl Sub<Duration> for Timestamp {
    type Output = Self;

    fn sub(self, rhs: Duration) -> Self {
        let micros = u64::try_from(rhs.as_micros()).unwrap_or(u64::MAX);
        Self(self.0.saturating_sub(micros))
    }
}

impl fmt::Display for Timestamp {
    /// Prints seconds with six decimals, for transcripts.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}", self.0 / 1_000_000, self.0 % 1_000_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamp_arithmetic_saturates() {
        assert_eq!(Timestamp::MAX + Duration::from_secs(1), Timestamp::MAX);
        assert_eq!(
            Timestamp::from_secs(1) - Duration::from_secs(2),
            Timestamp::ZERO
        );
        assert_eq!(
            Timestamp::from_secs(1).saturating_since(Timestamp::from_secs(2)),
            Duration::ZERO
        );
    }

    #[test]
    fn timestamp_displays_seconds_and_micros() {
        assert_eq!(Timestamp::from_micros(41_230_512).to_string(), "41.230512");
    }
}
