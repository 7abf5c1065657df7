//! [`WallClock`]: compares the wall clock with the time of a node.

use std::time::Duration;

use super::Timestamp;

/// The difference between the wall clock and the time of a node. Certificate dates follow the wall
/// clock, which can be set. The time of a node cannot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WallClock {
    ahead: Duration,
    behind: Duration,
}

impl WallClock {
    /// Compares the two clocks. When the time of the node is `now`, the wall clock shows
    /// `wall_time`.
    #[must_use]
    pub const fn new(now: Timestamp, wall_time: Timestamp) -> Self {
        Self {
            ahead: wall_time.saturating_since(now),
            behind: now.saturating_since(wall_time),
        }
    }

    /// Returns the date that the wall clock shows at this time of the node.
    #[must_use]
    pub fn to_wall_time(&self, now: Timestamp) -> Timestamp {
        now + self.ahead - self.behind
    }

    /// Returns the time of the node at which the wall clock shows this date.
    #[must_use]
    pub fn to_node_time(&self, date: Timestamp) -> Timestamp {
        date + self.behind - self.ahead
    }

    /// Returns by how much the wall clock was set since the `previous` comparison.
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
