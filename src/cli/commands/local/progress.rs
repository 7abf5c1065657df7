//! Tells a cluster that is forming slowly from one that has stalled.

use std::collections::BTreeMap;
use std::time::Duration;

/// How long to wait for progress. This exceeds a node's longest delay between join attempts, and
/// the five seconds that a leaving node may spend waiting for its peers.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(15);

/// Tracks how many nodes are seen as alive, in each view and in all views together.
///
/// A view makes progress by reaching a new high. So does the total, which also makes progress while
/// it recovers from its deepest setback. Flapping members only repeat earlier highs and lows, so
/// they can't prolong the wait forever. Times are measured from the start of the last node.
#[derive(Debug, Default)]
pub(super) struct Progress {
    best_by_node: BTreeMap<usize, usize>,
    /// The highest total so far.
    peak: usize,
    /// The lowest total since `peak`.
    trough: usize,
    /// The highest total since `trough`.
    rebound: usize,
    improved_at: Duration,
}

impl Progress {
    /// Records how many nodes each node currently sees as alive.
    pub(super) fn record(&mut self, now: Duration, alive_counts: impl IntoIterator<Item = usize>) {
        let mut raise = |best: &mut usize, alive| {
            if alive > *best {
                *best = alive;
                self.improved_at = now;
            }
        };
        let mut total = 0;
        for (node, alive) in alive_counts.into_iter().enumerate() {
            raise(self.best_by_node.entry(node).or_default(), alive);
            total += alive;
        }
        raise(&mut self.rebound, total);
        if total > self.peak || total < self.trough {
            self.peak = self.peak.max(total);
            self.trough = total;
            self.rebound = total;
        }
    }

    pub(super) fn has_stalled(&self, now: Duration) -> bool {
        now > self.improved_at + STALL_TIMEOUT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Polls every ten seconds, and returns the index of the first poll that finds a stall.
    fn first_stall(polls: &[[usize; 3]]) -> Option<usize> {
        let mut progress = Progress::default();
        (0..).zip(polls).position(|(n, alive_counts)| {
            let now = Duration::from_secs(10 * n);
            progress.record(now, *alive_counts);
            progress.has_stalled(now)
        })
    }

    #[test]
    fn growing_view_outweighs_unresponsive_nodes() {
        assert_eq!(
            first_stall(&[[2, 2, 0], [0, 0, 1], [0, 0, 2], [0, 0, 3]]),
            None
        );
    }

    #[test]
    fn recovery_from_suspicions_counts_as_progress() {
        let polls = [
            [3, 1, 1],
            [1, 3, 1],
            [1, 1, 3],
            [2, 2, 2],
            [3, 2, 2],
            [3, 3, 2],
        ];
        assert_eq!(first_stall(&polls), None);
    }

    #[test]
    fn recovery_below_earlier_peak_counts_as_progress() {
        let polls = [[3, 3, 2], [1, 1, 1], [2, 1, 1], [2, 2, 1], [2, 2, 2]];
        assert_eq!(first_stall(&polls), None);
    }

    #[test]
    fn silent_or_shrinking_cluster_stalls() {
        assert_eq!(first_stall(&[[0; 3]; 3]), Some(2));
        assert_eq!(first_stall(&[[3, 3, 2], [2, 2, 2], [1, 1, 1]]), Some(2));
    }

    #[test]
    fn flapping_cluster_stalls_after_first_recovery() {
        assert_eq!(first_stall(&[[3, 3, 2], [2, 2, 2]].repeat(5)), Some(4));
    }
}
