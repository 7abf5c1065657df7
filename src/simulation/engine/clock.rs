//! Simulated node clocks.
//!
//! Each node has a wall clock, which can be wrong, and a monotonic clock, which never goes
//! backwards. Both are derived from the network's virtual time. As described on [`Timestamp`], a
//! process reads the wall clock once at startup and measures time with the monotonic clock from
//! then on. Certificate validity is checked against the current wall clock.

use std::fmt;
use std::time::Duration;

use phalanx_common::Timestamp;

/// Which clocks are affected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize, serde::Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ClockSelection {
    /// The wall and monotonic clocks, as after a suspend.
    Both,
    /// The wall clock only.
    Wall,
}

/// An adjustment to a node's clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClockChange {
    /// Moves the clocks forward.
    Ahead(Duration),
    /// Moves the wall clock back. The monotonic clock is unaffected.
    Back(Duration),
    /// Speeds the clocks up by this many parts per million, or slows them down if negative.
    ///
    /// A drift of 0 restores normal speed, which also undoes [`ClockChange::Freeze`].
    Drift(i32),
    /// Stops the clocks. Timers don't fire while the monotonic clock is frozen.
    Freeze,
    /// Restores normal speed and steps the wall clock to the network's time, as NTP would.
    Synchronize,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeClocks {
    wall: DriftingClock,
    monotonic: DriftingClock,
}

/// The clock readings when a process started.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StartClocks {
    wall: Timestamp,
    monotonic: Timestamp,
}

/// A clock that showed `reading` at network time `at` and has been running at `rate` ever since.
#[derive(Clone, Copy, Debug)]
struct DriftingClock {
    at: Timestamp,
    reading: Timestamp,
    /// Speed relative to network time, in millionths.
    rate: u32,
}

impl NodeClocks {
    /// Creates clocks that are in sync with network time, starting at `start`.
    pub(crate) const fn new(start: Timestamp) -> Self {
        let accurate = DriftingClock {
            at: start,
            reading: start,
            rate: MILLION,
        };
        Self {
            wall: accurate,
            monotonic: accurate,
        }
    }

    pub(crate) fn change(&mut self, now: Timestamp, clocks: ClockSelection, change: ClockChange) {
        self.wall.change(now, change, true);
        if clocks == ClockSelection::Both {
            self.monotonic.change(now, change, false);
        }
    }

    pub(crate) fn wall(&self, now: Timestamp) -> Timestamp {
        self.wall.read(now)
    }

    /// Takes the readings for a process starting now.
    pub(crate) fn at_start(&self, now: Timestamp) -> StartClocks {
        StartClocks {
            wall: self.wall.read(now),
            monotonic: self.monotonic.read(now),
        }
    }

    /// Returns the current time as seen by a process that started at `at_start`.
    pub(crate) fn process_time(&self, at_start: StartClocks, now: Timestamp) -> Timestamp {
        at_start.wall
            + self
                .monotonic
                .read(now)
                .saturating_since(at_start.monotonic)
    }

    /// Converts a process's `time` to network time. Returns `None` if the clock will never reach
    /// that time at its current speed.
    pub(crate) fn network_time_at(
        &self,
        at_start: StartClocks,
        time: Timestamp,
    ) -> Option<Timestamp> {
        let reading = at_start.monotonic + time.saturating_since(at_start.wall);
        self.monotonic.network_time_at(reading)
    }
}

impl DriftingClock {
    /// Applies a change. Only wall clocks can go backwards or be stepped to network time.
    fn change(&mut self, now: Timestamp, change: ClockChange, is_wall: bool) {
        let reading = self.read(now);
        self.reading = match change {
            ClockChange::Ahead(by) => reading + by,
            ClockChange::Back(by) if is_wall => reading - by,
            ClockChange::Synchronize if is_wall => now,
            _ => reading,
        };
        self.rate = match change {
            ClockChange::Ahead(_) | ClockChange::Back(_) => self.rate,
            ClockChange::Drift(ppm) => MILLION.saturating_add_signed(ppm),
            ClockChange::Freeze => 0,
            ClockChange::Synchronize => MILLION,
        };
        self.at = now;
    }

    fn read(&self, now: Timestamp) -> Timestamp {
        let passed = now.as_micros().saturating_sub(self.at.as_micros());
        let shown = match self.rate {
            MILLION => passed,
            rate => (u128::from(passed) * u128::from(rate) / u128::from(MILLION)) as u64,
        };
        Timestamp::from_micros(self.reading.as_micros().saturating_add(shown))
    }

    /// Returns the earliest network time at which the clock reaches `reading`.
    fn network_time_at(&self, reading: Timestamp) -> Option<Timestamp> {
        let micros = reading.saturating_since(self.reading).as_micros() * u128::from(MILLION);
        match self.rate {
            0 => (micros == 0).then_some(self.at),
            rate => Some(self.at + duration(micros.div_ceil(u128::from(rate)))),
        }
    }
}

impl fmt::Display for ClockSelection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Both => "clock",
            Self::Wall => "wall clock",
        })
    }
}

impl fmt::Display for ClockChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ahead(by) => write!(f, "jumps ahead by {by:?}"),
            Self::Back(by) => write!(f, "jumps back by {by:?}"),
            Self::Drift(ppm) => write!(f, "drifts by {ppm} ppm"),
            Self::Freeze => f.write_str("freezes"),
            Self::Synchronize => f.write_str("is synchronized"),
        }
    }
}

const MILLION: u32 = 1_000_000;

fn duration(micros: u128) -> Duration {
    Duration::from_micros(u64::try_from(micros).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Timestamp = Timestamp::from_secs(1_000);

    fn secs(secs: u64) -> Duration {
        Duration::from_secs(secs)
    }

    /// Applies each change at 10 s and reads both clocks 100 s later. Expected values are in
    /// seconds since the start.
    #[test]
    fn clock_changes_never_rewind_monotonic_clock() {
        use ClockSelection::{Both, Wall};
        for (clocks, change, wall, monotonic) in [
            (Both, ClockChange::Ahead(secs(60)), 170, 170),
            (Wall, ClockChange::Ahead(secs(60)), 170, 110),
            (Both, ClockChange::Back(secs(60)), 50, 110),
            (Wall, ClockChange::Back(secs(60)), 50, 110),
            (Both, ClockChange::Drift(100_000), 120, 120),
            (Wall, ClockChange::Drift(-100_000), 100, 110),
            (Both, ClockChange::Drift(i32::MIN), 10, 10),
            (Both, ClockChange::Freeze, 10, 10),
            (Wall, ClockChange::Freeze, 10, 110),
            (Both, ClockChange::Synchronize, 110, 110),
        ] {
            let mut node = NodeClocks::new(START);
            node.change(START + secs(10), clocks, change);
            let now = START + secs(110);
            let shown = [node.wall.read(now), node.monotonic.read(now)];
            assert_eq!(
                shown.map(|time| time.saturating_since(START)),
                [secs(wall), secs(monotonic)],
                "{clocks:?} {change}"
            );
        }
    }

    #[test]
    fn clock_synchronization_clears_skew_and_drift() {
        let mut node = NodeClocks::new(START);
        node.change(START, ClockSelection::Both, ClockChange::Back(secs(5)));
        node.change(START, ClockSelection::Both, ClockChange::Drift(500));
        node.change(
            START + secs(10),
            ClockSelection::Both,
            ClockChange::Synchronize,
        );
        let now = START + secs(20);
        assert_eq!(node.wall(now), now);
    }

    #[test]
    fn process_sees_wall_clock_jump_after_restart() {
        let mut node = NodeClocks::new(START);
        let first = node.at_start(START);
        node.change(
            START + secs(10),
            ClockSelection::Wall,
            ClockChange::Ahead(secs(3_600)),
        );
        let now = START + secs(20);
        assert_eq!(node.process_time(first, now), now);
        let second = node.at_start(now);
        assert_eq!(node.process_time(second, now), now + secs(3_600));
    }

    #[test]
    fn deadline_is_exact_under_clock_drift() {
        for ppm in [0, 1, -1, 200, -200, 333_333, -999_999] {
            let mut node = NodeClocks::new(START);
            let at_start = node.at_start(START);
            node.change(
                START + secs(1),
                ClockSelection::Both,
                ClockChange::Drift(ppm),
            );
            for micros in [0, 1, 7, 999_999, 1_000_000, 1_000_001, 12_345_678] {
                let deadline = START + Duration::from_micros(micros);
                let when = node.network_time_at(at_start, deadline).unwrap();
                assert!(
                    node.process_time(at_start, when) >= deadline,
                    "{ppm} ppm, {micros} µs: the timer should not fire early"
                );
                let before = when - Duration::from_micros(1);
                let is_past = deadline <= START + secs(1);
                assert!(
                    is_past || node.process_time(at_start, before) < deadline,
                    "{ppm} ppm, {micros} µs: the timer should not fire late"
                );
            }
        }
    }

    #[test]
    fn frozen_clock_never_reaches_future_deadline() {
        let mut node = NodeClocks::new(START);
        let at_start = node.at_start(START);
        node.change(START, ClockSelection::Both, ClockChange::Freeze);
        assert_eq!(node.network_time_at(at_start, START + secs(1)), None);
        assert!(node.network_time_at(at_start, START).is_some());
        node.change(START + secs(9), ClockSelection::Both, ClockChange::Drift(0));
        assert_eq!(
            node.network_time_at(at_start, START + secs(1)),
            Some(START + secs(10))
        );
    }
}
