//! Makes suspicions that started close together expire together.
//!
//! Hosts that fail simultaneously become suspect one at a time, which would make an application
//! rebalance after each death. To avoid that, if at least three suspicions are due within three
//! probe intervals, they all expire when the last of them does. Batching only applies to clusters
//! of more than seven members. It never shortens a suspicion. An extended suspicion lasts at most
//! the timeout's ceiling or 1.25 times its floor, whichever is longer.
//!
//! ```text
//! a  |-----------------|· · · · ·|
//! b       |-----------------|· · |
//! c            |-----------------|  a, b and c are declared dead
//! ```
//!
//! If a batch contains more than eight fully confirmed suspicions, their final checks are cut short
//! after the first ping, to keep each node from sending thousands of datagrams into a partition.
//! Healthy members refute, so only a real mass failure fills such a batch.
//!
//! Tested by `lost_rack_changes_view_at_most_twice`.

use std::time::Duration;

use super::final_check::CheckLength;
use super::{MASS_FAILURE_MIN, SMALL_CLUSTER_MAX};
use crate::swim::config::SwimConfig;
use phalanx_common::Timestamp;

/// How many probe intervals a suspicion may be held back. This gives a burst time to find the
/// remaining victims.
const WINDOW_INTERVALS: u32 = 3;
/// Batches with more fully confirmed suspicions than this get shortened final checks.
const FULL_CHECKS_MAX: usize = 8;

/// Returns how long a suspicion may be held back for its batch, given `n` live members.
pub(crate) fn window(config: &SwimConfig, n: usize) -> Duration {
    if n > SMALL_CLUSTER_MAX {
        config.effective_probe_interval() * WINDOW_INTERVALS
    } else {
        Duration::ZERO
    }
}

/// Returns the maximum length of a suspicion that is held back, given its timeout's bounds.
pub(crate) fn duration_max(floor: Duration, ceiling: Duration) -> Duration {
    ceiling.max(floor + floor / 4)
}

/// Chooses the final check for a batch's fully confirmed suspicions, given how many there are.
pub(crate) const fn check_length(confirmed: usize) -> CheckLength {
    if confirmed > FULL_CHECKS_MAX {
        CheckLength::Short
    } else {
        CheckLength::Full
    }
}

/// The period in which a suspicion's final check may start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckWindow {
    pub(crate) earliest: Timestamp,
    pub(crate) latest: Timestamp,
}

/// Holds back due suspicions until the last one in their batch is due too.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Batch {
    held_until: Option<Timestamp>,
}

impl Batch {
    /// Decides whether to hold back the due suspicions, and returns `true` if they must wait.
    ///
    /// A batch contains the suspicions that are due, plus any later ones that all of it can afford
    /// to wait for. `waiting` must be ordered by `earliest`.
    pub(crate) fn hold(
        &mut self,
        now: Timestamp,
        mut waiting: impl Iterator<Item = CheckWindow>,
    ) -> bool {
        self.held_until = waiting.next().and_then(|mut shared| {
            let mut len = 1;
            for window in waiting {
                if window.earliest > now.max(shared.latest) {
                    break;
                }
                shared.earliest = window.earliest;
                shared.latest = shared.latest.min(window.latest);
                len += 1;
            }
            (shared.earliest > now && len >= MASS_FAILURE_MIN).then_some(shared.earliest)
        });
        self.held_until.is_some()
    }

    /// Handles the removal of a suspicion that was due at `deadline`. If it was part of the batch,
    /// the rest might start sooner, so the decision has to be made again.
    pub(crate) fn handle_removal(&mut self, deadline: Timestamp) {
        self.held_until.take_if(|at| deadline <= *at);
    }

    pub(crate) fn postponed(self, by: Duration) -> Self {
        Self {
            held_until: self.held_until.map(|at| at + by),
        }
    }

    pub(crate) const fn held_until(self) -> Option<Timestamp> {
        self.held_until
    }
}
