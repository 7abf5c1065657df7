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
use crate::swim::state::suspicion::Suspicion;
use crate::swim::{MASS_FAILURE_MIN, SMALL_CLUSTER_MAX, SwimConfig};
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

/// Returns when the batch should start, or `None` if the due suspicions shouldn't be held back.
///
/// A batch contains the suspicions that are due, plus any later ones that all of it can afford to
/// wait for. `waiting` must be ordered by deadline.
pub(crate) fn hold_until<'a>(
    now: Timestamp,
    mut waiting: impl Iterator<Item = &'a Suspicion>,
) -> Option<Timestamp> {
    let first = waiting.next()?;
    let mut last_at = first.deadline();
    let mut limit = latest_start(first);
    let mut len = 1;
    for suspicion in waiting {
        let deadline = suspicion.deadline();
        if deadline > now.max(limit) {
            break;
        }
        last_at = deadline;
        limit = limit.min(latest_start(suspicion));
        len += 1;
    }
    (last_at > now && len >= MASS_FAILURE_MIN).then_some(last_at)
}

/// Chooses a suspicion's final check, given how many suspicions in its batch are fully confirmed.
pub(crate) fn check_length(suspicion: &Suspicion, confirmed: usize) -> CheckLength {
    if confirmed > FULL_CHECKS_MAX && suspicion.is_fully_confirmed() {
        CheckLength::Short
    } else {
        CheckLength::Full
    }
}

/// Returns the latest time at which a batch containing `suspicion` can begin.
fn latest_start(suspicion: &Suspicion) -> Timestamp {
    let timeout = &suspicion.timeout;
    let longest = match timeout.confirmations_max {
        // Plain SWIM uses a single fixed timeout.
        0 => timeout.ceiling,
        _ => timeout.ceiling.max(timeout.floor + timeout.floor / 4),
    };
    (suspicion.deadline() + timeout.batch_window).min(suspicion.check_start(longest))
}
