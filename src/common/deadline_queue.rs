//! A queue holding at most one deadline per key.

use std::collections::{BTreeMap, BTreeSet};

use crate::Timestamp;

/// Keyed deadlines, ordered by time.
#[derive(Debug)]
pub struct DeadlineQueue<K> {
    by_time: BTreeSet<(Timestamp, K)>,
    by_key: BTreeMap<K, Timestamp>,
}

impl<K> Default for DeadlineQueue<K> {
    fn default() -> Self {
        Self {
            by_time: BTreeSet::new(),
            by_key: BTreeMap::new(),
        }
    }
}

impl<K: Copy + Ord> DeadlineQueue<K> {
    /// Sets the deadline for `key`, replacing any existing one.
    pub fn set(&mut self, key: K, at: Timestamp) {
        if let Some(previous) = self.by_key.insert(key, at) {
            self.by_time.remove(&(previous, key));
        }
        self.by_time.insert((at, key));
    }

    /// Removes the deadline for `key`, if there is one.
    pub fn clear(&mut self, key: K) {
        if let Some(at) = self.by_key.remove(&key) {
            self.by_time.remove(&(at, key));
        }
    }

    /// Returns whether `key` has a deadline that is no later than `now`.
    #[must_use]
    pub fn has_expired(&self, key: K, now: Timestamp) -> bool {
        self.by_key.get(&key).is_some_and(|at| *at <= now)
    }

    /// Removes the earliest deadline if it has expired, returning its key.
    pub fn pop(&mut self, now: Timestamp) -> Option<K> {
        let &(_, key) = self.by_time.first().filter(|(at, _)| *at <= now)?;
        self.clear(key);
        Some(key)
    }

    /// Returns the earliest deadline.
    #[must_use]
    pub fn next(&self) -> Option<Timestamp> {
        self.by_time.first().map(|(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadlines_expire_in_time_order() {
        let mut deadlines = DeadlineQueue::default();
        for (key, secs) in [("a", 3), ("b", 2), ("c", 1), ("a", 1), ("c", 9)] {
            deadlines.set(key, Timestamp::from_secs(secs));
        }
        deadlines.clear("c");
        assert_eq!(deadlines.next(), Some(Timestamp::from_secs(1)));
        assert_eq!(deadlines.pop(Timestamp::ZERO), None);
        assert_eq!(deadlines.pop(Timestamp::from_secs(2)), Some("a"));
        assert_eq!(deadlines.pop(Timestamp::from_secs(2)), Some("b"));
        assert_eq!(deadlines.pop(Timestamp::MAX), None);
    }
}
