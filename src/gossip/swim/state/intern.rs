//! In-memory records, and an optional pool for sharing them between nodes in one process.
//!
//! A given record or accusation is identical on every node, down to its signature and hashes.
//! Without a [`RecordInternPool`], simulating a thousand nodes would mean storing a million copies.
//! A process that runs a single node doesn't need a pool.

use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::HashSet;
use foldhash::fast::RandomState;
use hashbrown::HashTable;
use parking_lot::{Mutex, MutexGuard};

use crate::entry::StoredRecord;
use crate::wire::update::RecordRef;

/// Deduplicates records and accusations across the nodes in a process.
///
/// Clones share the same underlying pool.
#[derive(Clone, Debug, Default)]
pub struct RecordInternPool(Arc<Mutex<RecordInterner>>);

#[derive(Debug, Default)]
struct RecordInterner {
    /// Records, keyed by their encoding. This is only iterated when sweeping, so its order can't
    /// affect any output.
    records: HashTable<Arc<StoredRecord>>,
    hasher: RandomState,
    accusations: HashSet<Arc<[u8]>>,
    /// Unused entries are swept once the pool reaches this size.
    sweep_at: usize,
}

/// Lower bound for [`RecordInterner::sweep_at`] after the first sweep.
const SWEEP_MIN: usize = 1_024;

impl RecordInternPool {
    /// Returns the shared copy of a record, adding it to the pool if necessary.
    pub(crate) fn intern_record(
        &self,
        record: &RecordRef<'_>,
        previous: Option<&StoredRecord>,
    ) -> Arc<StoredRecord> {
        let interner = &mut *self.lock();
        let hash = interner.hasher.hash_one(record.encoded);
        let is_match = |existing: &Arc<StoredRecord>| *existing.encoded == *record.encoded;
        if let Some(existing) = interner.records.find(hash, is_match) {
            return Arc::clone(existing);
        }
        let stored = Arc::new(StoredRecord::received(record, previous));
        interner.sweep();
        let hasher = hash_bytes(&interner.hasher);
        let entry = interner.records.insert_unique(hash, stored, hasher);
        Arc::clone(entry.get())
    }

    /// Returns the shared copy of an accusation, adding it to the pool if necessary.
    pub(crate) fn intern_accusation(&self, encoded: &[u8]) -> Arc<[u8]> {
        let mut interner = self.lock();
        if let Some(entry) = interner.accusations.get(encoded) {
            return Arc::clone(entry);
        }
        let entry: Arc<[u8]> = encoded.into();
        interner.sweep();
        interner.accusations.insert(Arc::clone(&entry));
        entry
    }

    fn lock(&self) -> MutexGuard<'_, RecordInterner> {
        self.0.lock()
    }
}

impl RecordInterner {
    /// Drops entries that no node is using, if the pool has grown large enough.
    fn sweep(&mut self) {
        if self.len() < self.sweep_at {
            return;
        }
        self.records.retain(|entry| Arc::strong_count(entry) > 1);
        self.accusations
            .retain(|entry| Arc::strong_count(entry) > 1);
        self.sweep_at = SWEEP_MIN.max(2 * self.len());
        self.records
            .shrink_to(self.sweep_at, hash_bytes(&self.hasher));
        self.accusations.shrink_to(self.sweep_at);
    }

    fn len(&self) -> usize {
        self.records.len() + self.accusations.len()
    }
}

fn hash_bytes(hasher: &RandomState) -> impl Fn(&Arc<StoredRecord>) -> u64 {
    |entry| hasher.hash_one(&*entry.encoded)
}
