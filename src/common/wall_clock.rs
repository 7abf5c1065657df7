//! Conversion between wall-clock time and a node's monotonic time.

use std::time::Duration;

use super::Timestamp;

/// The offset between the wall clock and a node's monotonic clock.
///
/// Certificate validity follows the wall clock, which can be stepped at any time, while the node's
/// clock never jumps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WallClock {
    ahead: Duration,
    behind: Duration,
}

impl WallClock {
    /// Measures the offset from simultaneous readings of the node's clock (`now`) and the wall
    /// clock (`wall_time`).
    #[must_use]
    pub const fn new(now: Timestamp, wall_time: Timestamp) -> Self {
        Self {
            ahead: wall_time.saturating_since(now),
            behind: now.saturating_since(wall_time),
        }
    }

    /// Converts the node's time to wall-clock time.
    #[must_use]
    pub fn to_wall_time(&self, now: Timestamp) -> Timestamp {
        now + self.ahead - self.behind
    }

    /// Converts wall-clock time to the node's time.
    #[must_use]
    pub fn to_node_time(&self, date: Timestamp) -> Timestamp {
        date + self.behind - self.ahead
    }

    /// Returns how far the wall clock has jumped, in either direction, since `previous` was
    /// measured.
    #[must_use]
    pub fn jump_since(&self, previous: &Self) -> Duration {
        let one = self.ahead + previous.behind;
        let other = previous.ahead + self.behind;
        one.abs_diff(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wall_clock_converts_with_either_offset_sign() {
        let secs = Timestamp::from_secs;
        for (now, wall_time) in [(100, 100), (100, 130), (100, 70)] {
            let clock = WallClock::new(secs(now), secs(wall_time));
            assert_eq!(clock.to_wall_time(secs(now + 5)), secs(wall_time + 5));
            assert_eq!(clock.to_node_time(secs(wall_time + 5)), secs(now + 5));
            let unshifted = WallClock::default();
            let expected = Duration::from_secs(now.abs_diff(wall_time));
            assert_eq!(clock.jump_since(&unshifted), expected);
            assert_eq!(unshifted.jump_since(&clock), expected);
        }
        let ahead = secs(130);
        let behind = secs(70);
        let by = WallClock::new(secs(100), ahead).jump_since(&WallClock::new(secs(100), behind));
        assert_eq!(by, Duration::from_secs(60));
    }
}
