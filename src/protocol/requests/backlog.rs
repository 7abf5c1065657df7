//! Work that is waiting on a peer.

use std::collections::{BTreeMap, BTreeSet};

/// Waiting items, grouped by the peer or connection that they're waiting for.
///
/// A joiner may have an item for every member, and checks its backlogs after every input. Grouping
/// lets it skip a busy peer without visiting that peer's items.
#[derive(Debug)]
pub(crate) struct Backlog<K, T>(BTreeMap<K, BTreeSet<T>>);

impl<K, T> Default for Backlog<K, T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord, T: Ord> Backlog<K, T> {
    pub(crate) fn insert(&mut self, key: K, item: T) {
        self.0.entry(key).or_default().insert(item);
    }

    pub(crate) fn remove(&mut self, key: &K, item: &T) {
        if let Some(items) = self.0.get_mut(key) {
            items.remove(item);
            if items.is_empty() {
                self.0.remove(key);
            }
        }
    }

    /// Returns the keys that have at least one item.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.0.keys()
    }

    pub(crate) fn get(&self, key: &K) -> impl Iterator<Item = &T> {
        self.0.get(key).into_iter().flatten()
    }

    pub(crate) fn items(&self) -> impl Iterator<Item = &T> {
        self.0.values().flatten()
    }
}
