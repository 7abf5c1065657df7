//! Notices that the machine was suspended.
//!
//! The monotonic clock stops during a suspension, so old acks would still look fresh afterwards.
//! Only the wall clock shows the gap. The driver checks it on every wakeup, but an application's
//! thread may run first, so handles check it too.

use std::time::Duration;

use parking_lot::Mutex;

use crate::runtime::clock::NodeClock;
use phalanx_common::{Timestamp, WallClock};

/// The shortest gap that counts. Anything less could be the time between reading the two clocks.
const GAP_MIN: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(crate) struct SuspensionDetector {
    /// The wall clock's offset at the driver's last wakeup.
    offset: Mutex<WallClock>,
}

impl SuspensionDetector {
    /// Returns whether there has been a suspension that the state machine hasn't been told about.
    pub(crate) fn is_unnoticed(&self, clock: &NodeClock) -> bool {
        let wall_time = clock.wall();
        self.shows_gap(clock.now(), wall_time)
    }

    /// Returns whether these simultaneous readings show a gap since the last [`Self::record`].
    pub(crate) fn shows_gap(&self, now: Timestamp, wall_time: Timestamp) -> bool {
        wall_time >= self.offset.lock().to_wall_time(now) + GAP_MIN
    }

    pub(crate) fn offset(&self) -> WallClock {
        *self.offset.lock()
    }

    /// Records an offset, once the state machine knows about any gap that led to it.
    pub(crate) fn record(&self, offset: WallClock) {
        *self.offset.lock() = offset;
    }
}
