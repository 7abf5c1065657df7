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

use super::final_check::{CheckLength, FinalCheck};
use crate::swim::state::index::MemberIndex;
use crate::swim::state::suspicion::{Suspicion, Suspicions};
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

impl Suspicion {
    /// Returns the latest time at which a batch containing this suspicion can begin.
    fn batch_limit(&self) -> Timestamp {
        let timeout = &self.timeout;
        let longest = match timeout.confirmations_max {
            // Plain SWIM uses a single fixed timeout.
            0 => timeout.ceiling,
            _ => timeout.ceiling.max(timeout.floor + timeout.floor / 4),
        };
        (self.deadline() + timeout.batch_window).min(self.check_start(longest))
    }
}

impl Suspicions {
    /// Starts the final checks for the next batch if it is due.
    pub(crate) fn start_batch(&mut self, now: Timestamp) {
        if self.next_batch_at().is_none_or(|at| at > now) {
            return;
        }
        self.batch_at = None;
        let mut batch = self.next_batch(now);
        let last_at = batch.last().map(|(deadline, _)| *deadline);
        if last_at > Some(now) && batch.len() >= MASS_FAILURE_MIN {
            self.batch_at = last_at;
            return;
        }
        batch.retain(|(deadline, _)| *deadline <= now);
        let confirmed = batch
            .iter()
            .filter(|(_, index)| self.running[index].is_fully_confirmed());
        let is_large = confirmed.count() > FULL_CHECKS_MAX;
        for (_, index) in batch {
            self.change(index, |suspicion| {
                let length = if is_large && suspicion.is_fully_confirmed() {
                    CheckLength::Short
                } else {
                    CheckLength::Full
                };
                suspicion.check = Some(FinalCheck::new(now, length));
            });
        }
    }

    /// Collects the suspicions that are due, plus any later ones that the whole batch can afford to
    /// wait for.
    fn next_batch(&self, now: Timestamp) -> Vec<(Timestamp, MemberIndex)> {
        let mut batch = Vec::new();
        let mut limit = None;
        for &(deadline, index) in &self.waiting {
            if limit.is_some_and(|limit| deadline > now.max(limit)) {
                break;
            }
            let own_limit = self.running[&index].batch_limit();
            limit = Some(own_limit.min(limit.unwrap_or(own_limit)));
            batch.push((deadline, index));
        }
        batch
    }

    pub(crate) fn next_batch_at(&self) -> Option<Timestamp> {
        self.batch_at
            .or_else(|| self.waiting.first().map(|(deadline, _)| *deadline))
    }
}
