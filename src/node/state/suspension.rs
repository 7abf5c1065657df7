//! Notices that the machine was suspended.
//!
//! The monotonic clock stops during a suspension, so old acks would still look fresh afterwards.
//! Only the wall clock shows the gap. The driver checks it on every wakeup, but an application's
//! thread may run first, so handles check it too.

use std::sync::atomic::{AtomicI64, Ordering};

use crate::runtime::clock::NodeClock;
use phalanx_common::Timestamp;

/// The shortest gap that counts. Anything less could be the time between reading the two clocks.
const GAP_MILLIS_MIN: i64 = 250;

#[derive(Debug, Default)]
pub(crate) struct SuspensionDetector {
    /// How far the wall clock was ahead at the driver's last wakeup.
    offset_millis: AtomicI64,
}

impl SuspensionDetector {
    /// Returns whether there has been a suspension that the state machine hasn't been told about.
    pub(crate) fn is_unnoticed(&self, clock: &NodeClock) -> bool {
        let wall_time = clock.wall();
        self.shows_gap(clock.now(), wall_time)
    }

    /// Returns whether these simultaneous readings show a gap since the last [`Self::record`].
    pub(crate) fn shows_gap(&self, now: Timestamp, wall_time: Timestamp) -> bool {
        offset_millis(now, wall_time) - self.offset_millis.load(Ordering::Acquire) >= GAP_MILLIS_MIN
    }

    /// Records simultaneous readings, once the state machine knows about any gap that they show.
    pub(crate) fn record(&self, now: Timestamp, wall_time: Timestamp) {
        let offset = offset_millis(now, wall_time);
        self.offset_millis.store(offset, Ordering::Release);
    }
}

fn offset_millis(now: Timestamp, wall_time: Timestamp) -> i64 {
    wall_time.as_millis().cast_signed() - now.as_millis().cast_signed()
}
