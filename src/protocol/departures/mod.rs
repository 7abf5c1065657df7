//! Works out when a key last came back to this node.
//!
//! With rendezvous hashing, a key only comes back when a member that outranks this node leaves the
//! live view. Remembering those departures therefore covers every key, without storing any. In a
//! filtered view, members also come and go as their metadata changes, which `history` covers.

mod history;

use std::sync::Arc;

use crate::live_view::{LiveMember, LiveView};
use crate::ranking::weight;
use history::MetadataHistory;
use phalanx_gossip::member::{Generation, Lifecycle};
use phalanx_gossip::swim::Member;
use phalanx_gossip::wire::hash::{id_hash, short_hash};

/// How many departures are remembered. Beyond that, the older half is dropped, and any key that the
/// newer half doesn't affect is treated as having just come back.
const DEPARTURES_MAX: usize = 1_024;

/// The departures and metadata changes that may have returned keys, numbered in one sequence.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct Departures {
    count: u64,
    /// The number of the last departure that was dropped.
    dropped: u64,
    /// Oldest first. Shared between copies, since metadata changes far more often.
    recent: Arc<Vec<Departure>>,
    /// The live members whose metadata has changed, by the hash of their id.
    histories: Vec<(u64, Arc<MetadataHistory>)>,
}

#[derive(Clone, Debug)]
struct Departure {
    number: u64,
    id_hash: u64,
    generation: Generation,
    /// Whether the member had drained or left, after which it never serves again.
    is_final: bool,
    /// The member's entries in the live view, unless it served without appearing there.
    entries: Option<Arc<MetadataHistory>>,
}

impl Departures {
    /// Records that a member has died, drained or left. `view` is the live view before it did.
    pub fn record(&mut self, member: &Member, view: &LiveView) {
        let (id_hash, generation) = (member.id_hash(), member.generation());
        let is_same = |it: &Departure| (it.id_hash, it.generation) == (id_hash, generation);
        if self.recent.iter().any(|it| is_same(it) && it.is_final) {
            return;
        }
        let entry = view.get(member.id());
        self.count += 1;
        if let Some(entry) = entry {
            self.push_entry(entry);
        }
        let history = self.histories.extract_if(.., |it| it.0 == id_hash).next();
        let recent = Arc::make_mut(&mut self.recent);
        if recent.len() == DEPARTURES_MAX {
            self.dropped = recent[DEPARTURES_MAX / 2 - 1].number;
            recent.drain(..DEPARTURES_MAX / 2);
        }
        recent.push(Departure {
            number: self.count,
            id_hash,
            generation,
            is_final: member.record().lifecycle != Lifecycle::Active,
            entries: entry.and(history).map(|(_, history)| history),
        });
    }

    /// Records that a live member's metadata has changed. `entry` is its entry before the change.
    pub fn record_metadata(&mut self, entry: &LiveMember) {
        self.count += 1;
        self.push_entry(entry);
    }

    fn push_entry(&mut self, entry: &LiveMember) {
        let id_hash = id_hash(entry.id().as_str());
        let history = match self.histories.iter().position(|it| it.0 == id_hash) {
            Some(at) => &mut self.histories[at],
            None => self.histories.push_mut((id_hash, Arc::default())),
        };
        Arc::make_mut(&mut history.1).push(self.count, entry.clone());
    }

    /// Returns the number of the last departure that could have given `key` to `owner`, or `None`
    /// unless `owner` owns the key among the members that `keep` accepts.
    pub fn last_return(
        &self,
        view: &LiveView,
        owner: &LiveMember,
        key: &[u8],
        mut keep: impl FnMut(&LiveMember) -> bool,
    ) -> Option<u64> {
        let key = short_hash(key);
        let rank = keep(owner).then(|| owner.rank(key))?;
        if view.iter().any(|it| it.rank(key) > rank && keep(it)) {
            return None;
        }
        let mut was_kept = |entries: &MetadataHistory| entries.last_match(&mut keep).is_some();
        let last = self.recent.iter().rfind(|it| {
            weight(it.id_hash, key) >= rank.0 && it.entries.as_deref().is_none_or(&mut was_kept)
        });
        Some(last.map_or(self.dropped, |it| it.number))
    }

    /// Returns the number of the last metadata change that could have given `key` to `owner`, by
    /// making `keep` accept `owner` or reject a member that outranks it.
    pub fn last_return_by_metadata(
        &self,
        owner: &LiveMember,
        key: &[u8],
        mut keep: impl FnMut(&LiveMember) -> bool,
    ) -> Option<u64> {
        let key = short_hash(key);
        let own = owner.rank(key).0;
        let histories = self.histories.iter();
        let outranking = histories.filter(|(id_hash, _)| weight(*id_hash, key) >= own);
        outranking
            .filter_map(|(_, history)| {
                history.last_match(|entry| keep(entry) != (entry.id() == owner.id()))
            })
            .max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{add_member, node, record};

    #[test]
    fn dropping_old_departures_hides_none_and_spares_most_keys() {
        let mut node = node(None);
        let view = LiveView::new(&node);
        let own = view.get(node.local().id()).unwrap();
        let returns = |departures: &Departures| {
            let last_return = |key| departures.last_return(&view, own, &[key], |_| true);
            Vec::from_iter((0..64).map(|key| last_return(key).unwrap()))
        };
        let (mut departures, mut needless) = (Departures::default(), 0);
        for number in 0..=DEPARTURES_MAX {
            let record = record(&format!("m{number}"), 2, 1);
            add_member(&mut node, &record);
            let member = node.member(&record.id).unwrap();
            let before = returns(&departures);
            departures.record(member, &view);
            for ((key, before), after) in (0..).zip(before).zip(returns(&departures)) {
                let key = short_hash(&[key]);
                if weight(member.id_hash(), key) > weight(node.local().id_hash(), key) {
                    assert!(after > before);
                } else {
                    assert!(after >= before);
                    needless += usize::from(after > before);
                }
            }
        }
        assert!(departures.recent.len() < DEPARTURES_MAX);
        assert!(needless <= 1, "{needless} keys came back needlessly");
    }
}
