//! Works out when a key last came back to this node.
//!
//! With rendezvous hashing, a key only comes back when a member that outranks this node leaves the
//! live view. Remembering those departures therefore covers every key, without storing any.

use std::sync::Arc;

use crate::live_view::{LiveMember, LiveView, weight};
use phalanx_gossip::member::{Generation, Lifecycle};
use phalanx_gossip::swim::Member;
use phalanx_gossip::wire::hash::short_hash;

/// How many departures are remembered. Beyond that, the older half is dropped, and any key that the
/// newer half doesn't affect is treated as having just come back.
const DEPARTURES_MAX: usize = 1_024;

/// The members that have recently stopped owning keys, oldest first.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct Departures {
    dropped: u64,
    recent: Vec<Departure>,
}

#[derive(Clone, Debug)]
struct Departure {
    id_hash: u64,
    generation: Generation,
    /// Whether the member had drained or left, after which it never serves again.
    is_final: bool,
    /// The member's last entry in the live view, unless it served without appearing there.
    entry: Option<Arc<LiveMember>>,
}

impl Departures {
    /// Records that a member has died, drained or left. `view` is the live view before it did.
    pub fn record(&mut self, member: &Member, view: &LiveView) {
        let (id_hash, generation) = (member.id_hash(), member.generation());
        let is_same = |it: &Departure| (it.id_hash, it.generation) == (id_hash, generation);
        if self.recent.iter().any(|it| is_same(it) && it.is_final) {
            return;
        }
        if self.recent.len() == DEPARTURES_MAX {
            self.dropped += self.recent.drain(..DEPARTURES_MAX / 2).len() as u64;
        }
        self.recent.push(Departure {
            id_hash,
            generation,
            is_final: member.record().lifecycle != Lifecycle::Active,
            entry: view.get(member.id()).cloned().map(Arc::new),
        });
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
        let last = self.recent.iter().rposition(|it| {
            weight(it.id_hash, key) >= rank.0 && it.entry.as_deref().is_none_or(&mut keep)
        });
        Some(self.dropped + last.map_or(0, |at| at as u64 + 1))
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
