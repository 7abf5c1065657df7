//! Step functions over time, and how they are thinned out when a page would be too large.

use serde::Serialize;

/// Ranks a series' values, so that the worst are kept when there is no room for all of them.
pub(super) trait Severity: Copy + PartialEq {
    fn severity(self) -> impl Ord;
}

/// A value over time, stored as its changes. Times are microseconds since the run began.
///
/// Several steps can have the same time. All but the last of them are peaks that took no time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct TimeSeries<T>(Vec<(u64, T)>);

impl<T: Severity> TimeSeries<T> {
    pub(super) fn starting_with(value: T) -> Self {
        Self(vec![(0, value)])
    }

    /// Sets the value from `at` onwards.
    ///
    /// This replaces any value set for the same time, unless that value is worse than those on both
    /// sides of it. A restarted member, for example, is dead and alive again in the same instant.
    pub(super) fn set(&mut self, at: u64, value: T) {
        let is_peak = self.0.last_chunk().is_some_and(|[(_, before), (_, last)]| {
            last.severity() > before.severity().max(value.severity())
        });
        self.0.pop_if(|(last, _)| *last == at && !is_peak);
        if self.0.last().is_none_or(|(_, last)| *last != value) {
            self.0.push((at, value));
        }
    }

    /// Reduces each burst of changes to two steps: its most severe value, lasting from the first
    /// change to the last, and then the value that the burst settled on.
    ///
    /// `window` returns the maximum length of a burst that begins at the given time.
    pub(super) fn merged(&self, window: impl Fn(u64) -> u64) -> Self {
        let mut merged = Self(Vec::new());
        let mut rest = &self.0[..];
        while let Some(&(start, _)) = rest.first() {
            let limit = start.saturating_add(window(start));
            let last = rest.partition_point(|(at, _)| *at <= limit) - 1;
            let passing = rest[..last].iter().map(|(_, value)| *value);
            if let Some(worst) = passing.max_by_key(|value| value.severity()) {
                merged.set(start, worst);
            }
            let (settled_at, settled) = rest[last];
            merged.set(settled_at, settled);
            rest = &rest[last + 1..];
        }
        merged
    }

    pub(super) fn steps(&self) -> &[(u64, T)] {
        &self.0
    }
}
