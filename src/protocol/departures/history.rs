//! Remembers the metadata that a member used to have, since a filter may have judged it differently.
//!
//! The filter is only known when the application asks, so the entries themselves must be kept.

use crate::live_view::LiveMember;

/// How many entries are remembered. Beyond that, the older half is dropped, and is assumed to match
/// every filter that reads metadata.
const ENTRIES_MAX: usize = 64;

/// A member's earlier entries in the live view.
#[derive(Clone, Debug, Default)]
pub(super) struct MetadataHistory {
    /// The distinct entries, oldest first, each with the number of the change that last replaced it.
    entries: Vec<(u64, LiveMember)>,
    /// The number of the last change whose entry was dropped.
    dropped: Option<u64>,
}

impl MetadataHistory {
    pub(super) fn push(&mut self, number: u64, entry: LiveMember) {
        self.entries.retain(|(_, it)| *it != entry);
        self.entries.push((number, entry));
        if self.entries.len() > ENTRIES_MAX {
            let dropped = self.entries.drain(..ENTRIES_MAX / 2).next_back();
            self.dropped = dropped.map(|(number, _)| number);
        }
    }

    /// Returns the number of the last change that may have replaced a matching entry.
    pub(super) fn last_match(&self, mut matches: impl FnMut(&LiveMember) -> bool) -> Option<u64> {
        for (number, entry) in self.entries.iter().rev() {
            let reads = LiveMember::metadata_reads();
            if matches(entry) {
                return Some(*number);
            }
            // A verdict on the id or role holds for every entry, including the dropped ones. Members
            // that keep publishing their load would otherwise empty the application's cache.
            if LiveMember::metadata_reads() == reads {
                return None;
            }
        }
        self.dropped
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LiveView;
    use crate::tests::{NOW, node};

    #[test]
    fn dropped_entries_only_match_filters_on_metadata() {
        let (mut node, mut history) = (node(None), MetadataHistory::default());
        let mut latest = Some(1);
        for number in 1..200_u64 {
            let load = Some(number.to_string().into_bytes());
            node.set_metadata(NOW, "load", load).unwrap();
            history.push(number, LiveView::new(&node).into_iter().next().unwrap());
            let found = history.last_match(|it| it.get("load") == Some("1"));
            assert!(found >= latest, "a match must never be forgotten");
            latest = found;
            assert_eq!(history.last_match(|it| it.id().as_str() == "other"), None);
        }
        assert!(history.entries.len() <= ENTRIES_MAX);
    }
}
