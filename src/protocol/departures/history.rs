//! Remembers the metadata that a member used to have, since a filter may have judged it differently.
//!
//! The filter is only known when the application asks, so the entries themselves must be kept. A
//! member that publishes its load would soon exceed any limit, and forgetting an entry costs the
//! application its cache. A key that has had many values is therefore taken for a *gauge*, and
//! entries that only differ in their gauges' values count as one.

use std::collections::{BTreeMap, BTreeSet};

use crate::live_view::LiveMember;

/// A metadata key becomes a gauge once it has had more values than this.
const VALUES_MAX: usize = 16;
/// How many entries are remembered. Beyond that, the older half is dropped, and is assumed to match
/// every filter.
const ENTRIES_MAX: usize = 64;

/// A member's earlier entries in the live view.
#[derive(Clone, Debug, Default)]
pub(super) struct MetadataHistory {
    /// The distinct entries, oldest first, each with the number of the change that last replaced it.
    entries: Vec<(u64, LiveMember)>,
    gauges: BTreeSet<String>,
    /// The number of the last change whose entry was dropped.
    dropped: Option<u64>,
}

impl MetadataHistory {
    pub(super) fn push(&mut self, number: u64, entry: LiveMember) {
        self.entries
            .retain(|(_, it)| !is_equivalent(&self.gauges, it, &entry));
        self.entries.push((number, entry));
        if self.entries.len() > VALUES_MAX {
            self.find_gauges();
        }
        if self.entries.len() > ENTRIES_MAX {
            let dropped = self.entries.drain(..ENTRIES_MAX / 2).next_back();
            self.dropped = dropped.map(|(number, _)| number);
        }
    }

    /// Updates the gauges, and keeps only the latest of the entries that they make equivalent.
    fn find_gauges(&mut self) {
        let mut values = BTreeMap::<_, BTreeSet<_>>::new();
        for (key, value) in self.entries.iter().flat_map(|(_, it)| it.metadata().iter()) {
            values.entry(key).or_default().insert(value);
        }
        values.retain(|key, values| values.len() > VALUES_MAX || self.gauges.contains(*key));
        let gauges = values.into_keys().map(str::to_owned).collect();
        if gauges == self.gauges {
            return;
        }
        self.gauges = gauges;
        for (number, entry) in std::mem::take(&mut self.entries) {
            self.entries
                .retain(|(_, it)| !is_equivalent(&self.gauges, it, &entry));
            self.entries.push((number, entry));
        }
    }

    /// Returns the number of the last change that may have replaced a matching entry.
    pub(super) fn last_match(&self, mut matches: impl FnMut(&LiveMember) -> bool) -> Option<u64> {
        let last = self.entries.iter().rfind(|(_, entry)| matches(entry));
        last.map(|(number, _)| *number).or(self.dropped)
    }
}

/// Returns whether two entries have the same metadata, apart from the values of the gauges.
fn is_equivalent(gauges: &BTreeSet<String>, one: &LiveMember, other: &LiveMember) -> bool {
    let (one, other) = (one.metadata().iter(), other.metadata().iter());
    one.len() == other.len()
        && one
            .zip(other)
            .all(|(one, other)| one.0 == other.0 && (one.1 == other.1 || gauges.contains(one.0)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LiveView;
    use crate::tests::{NOW, node};

    /// Returns the history of a member that sets each key in turn.
    fn history(changes: impl Iterator<Item = (String, u64)>) -> MetadataHistory {
        let (mut node, mut history) = (node(None), MetadataHistory::default());
        for (number, (key, value)) in (1..).zip(changes) {
            let value = Some(value.to_string().into_bytes());
            node.set_metadata(NOW, &key, value).unwrap();
            history.push(number, LiveView::new(&node).into_iter().next().unwrap());
        }
        history
    }

    #[test]
    fn gauge_displaces_no_other_entry() {
        let states = (0..VALUES_MAX as u64).map(|state| ("state".to_owned(), state));
        let history = history(states.chain((0..1_000).map(|load| ("load".to_owned(), load))));
        assert!(history.entries.len() <= VALUES_MAX + 1);
        assert_eq!(
            history.last_match(|it| it.get("state") == Some("0")),
            Some(1)
        );
        assert_eq!(history.last_match(|it| it.get("load").is_none()), Some(16));
        assert_eq!(history.last_match(|_| false), None);
    }

    #[test]
    fn dropped_entry_still_matches() {
        let history = history((0..200).map(|key| (key.to_string(), 0)));
        assert!(history.entries.len() <= ENTRIES_MAX);
        assert!(history.last_match(|it| it.get("5").is_none()) >= Some(5));
    }
}
