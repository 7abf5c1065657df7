//! [`PeerMemoryBudgets`]: the [`MemoryBudget`] of each foreign key.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use phalanx_messages::MemoryBudget;

/// The budgets of a node, by foreign key.
#[derive(Debug, Default)]
pub struct PeerMemoryBudgets(BTreeMap<[u8; 32], Weak<MemoryBudget>>);

impl PeerMemoryBudgets {
    /// Returns the budget of a key. It exists as long as a connection uses it.
    pub fn for_key(&mut self, key: [u8; 32]) -> Arc<MemoryBudget> {
        if let Some(budget) = self.0.get(&key).and_then(Weak::upgrade) {
            return budget;
        }
        self.0.retain(|_, budget| budget.strong_count() > 0);
        let budget = Arc::default();
        self.0.insert(key, Arc::downgrade(&budget));
        budget
    }
}
