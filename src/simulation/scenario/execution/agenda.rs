//! Tracks which of many time spans contain the present.
//!
//! The number of faults and expectations tends to grow with a run's length, so visiting all of them
//! at every sample would make long runs quadratic.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// Numbered time spans, which include both their start and their end.
#[derive(Debug)]
pub(super) struct Agenda {
    /// The spans that haven't begun, latest first.
    upcoming: Vec<(usize, (Duration, Duration))>,
    /// The end of each current span.
    current: BTreeMap<usize, Duration>,
}

impl Agenda {
    /// Numbers the spans from zero.
    pub(super) fn new(spans: impl Iterator<Item = (Duration, Duration)>) -> Self {
        let mut upcoming: Vec<_> = spans.enumerate().collect();
        upcoming.sort_by_key(|(_, (start, _))| Reverse(*start));
        Self {
            upcoming,
            current: BTreeMap::new(),
        }
    }

    /// Moves on to `now`, which must not be earlier than in the previous call.
    pub(super) fn advance(&mut self, now: Duration) {
        while let Some((index, (_, end))) = self.upcoming.pop_if(|(_, (start, _))| *start <= now) {
            self.current.insert(index, end);
        }
        self.current.retain(|_, end| now <= *end);
    }

    /// Returns the numbers of the current spans in ascending order.
    pub(super) fn current(&self) -> Vec<usize> {
        self.current.keys().copied().collect()
    }

    /// Ends a current span early.
    pub(super) fn close(&mut self, index: usize) {
        self.current.remove(&index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_include_both_ends() {
        let secs = Duration::from_secs;
        let spans = [(2, 4), (0, 2), (3, 1), (4, 9)];
        let mut agenda = Agenda::new(spans.into_iter().map(|(from, to)| (secs(from), secs(to))));
        for (now, expected) in [(0, &[1][..]), (2, &[0, 1]), (3, &[0]), (5, &[3]), (10, &[])] {
            agenda.advance(secs(now));
            assert_eq!(agenda.current(), expected, "after {now} s");
        }
    }
}
