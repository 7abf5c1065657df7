//! [`StoredRecord`] is a record in memory. [`RecordInternPool`] lets all nodes of a process share them.
//!
//! A record has the same bytes, signature and hashes on every node, and so has an accusation.
//! Without a store, a simulation of a thousand nodes would have a million copies. A process with
//! one node needs no store.

use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::HashSet;
use foldhash::fast::RandomState;
use hashbrown::HashTable;
use parking_lot::{Mutex, MutexGuard};

use crate::member::MemberRecord;
use crate::wire::hash::{id_hash, view_hash_term};
use crate::wire::update::RecordRef;

/// A record, its bytes and its hashes. The fields keep their order in memory, because most updates
/// need only the first one, and it then lies close to the bytes.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct StoredRecord {
    /// The bytes from its owner.
    pub(crate) encoded: Arc<[u8]>,
    pub(crate) record: MemberRecord,
    /// The [`id_hash`] of the member.
    pub(crate) id_hash: u64,
    /// Its term in the view hash.
    pub(crate) hash_term: u64,
}

impl StoredRecord {
    pub(crate) fn new(record: MemberRecord, encoded: Arc<[u8]>) -> Self {
        let id_hash = id_hash(record.id.as_str());
        Self::with_id_hash(id_hash, record, encoded)
    }

    /// Creates a stored record from a received one. It shares the memory of the id with the
    /// `previous` record of the same member.
    pub(crate) fn received(record: &RecordRef<'_>, previous: Option<&Self>) -> Self {
        let encoded = record.encoded.into();
        match previous {
            Some(previous) => {
                let record = record.to_record_with_id(previous.record.id.clone());
                Self::with_id_hash(previous.id_hash, record, encoded)
            }
            None => Self::new(record.to_record(), encoded),
        }
    }

    fn with_id_hash(id_hash: u64, record: MemberRecord, encoded: Arc<[u8]>) -> Self {
        Self {
            id_hash,
            hash_term: view_hash_term(&record),
            record,
            encoded,
        }
    }
}

/// Stores the records and accusations of all nodes of one process, each only once. Clones refer to
/// the same store.
#[derive(Clone, Debug, Default)]
pub struct RecordInternPool(Arc<Mutex<RecordInterner>>);

#[derive(Debug, Default)]
struct RecordInterner {
    /// The records by their bytes. It is iterated only to remove unused ones, so its order has no
    /// effect on outputs.
    records: HashTable<Arc<StoredRecord>>,
    hasher: RandomState,
    accusations: HashSet<Arc<[u8]>>,
    /// When there are this many records and accusations, those that no node uses are removed.
    sweep_at: usize,
}

/// The smallest value of [`RecordInterner::sweep_at`] after the first removal.
const SWEEP_MIN: usize = 1_024;

impl RecordInternPool {
    /// Returns the record with these bytes.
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

    /// Returns the accusation with these bytes.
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
    /// Removes the records and accusations that no node uses, if there are enough in total.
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
