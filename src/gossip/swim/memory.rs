//! [`StoredRecord`] is a record in memory. [`RecordStore`] lets all nodes of a process share them.
//!
//! A record has the same bytes, signature and hashes on every node, and so has an accusation.
//! Without a store, a simulation of a thousand nodes would have a million copies. A process with
//! one node needs no store.

use std::hash::BuildHasher;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use foldhash::HashSet;
use foldhash::fast::RandomState;
use hashbrown::HashTable;

use crate::member::MemberRecord;
use crate::wire::hash::{id_hash, view_term};
use crate::wire::update::RecordRef;

/// A record, its bytes and its hashes. The fields keep their order in memory, because most updates
/// need only the first one, and it then lies close to the bytes.
#[derive(Debug)]
#[repr(C)]
pub(super) struct StoredRecord {
    /// The bytes from its owner.
    pub(super) encoded: Arc<[u8]>,
    pub(super) record: MemberRecord,
    /// The [`id_hash`] of the member.
    pub(super) id_hash: u64,
    /// Its term in the view hash.
    pub(super) term: u64,
}

impl StoredRecord {
    pub(super) fn new(record: MemberRecord, encoded: Arc<[u8]>) -> Self {
        let id_hash = id_hash(record.id.as_str());
        Self::with_id_hash(id_hash, record, encoded)
    }

    /// Creates a stored record from a received one. It shares the memory of the id with the
    /// `former` record of the same member.
    pub(super) fn received(record: &RecordRef<'_>, former: Option<&Self>) -> Self {
        let encoded = record.encoded.into();
        match former {
            Some(former) => {
                let record = record.to_record_of(former.record.id.clone());
                Self::with_id_hash(former.id_hash, record, encoded)
            }
            None => Self::new(record.to_record(), encoded),
        }
    }

    fn with_id_hash(id_hash: u64, record: MemberRecord, encoded: Arc<[u8]>) -> Self {
        Self {
            id_hash,
            term: view_term(&record),
            record,
            encoded,
        }
    }
}

/// Stores the records and accusations of all nodes of one process, each only once. Clones refer to
/// the same store.
#[derive(Clone, Debug, Default)]
pub struct RecordStore(Arc<Mutex<Shelf>>);

#[derive(Debug, Default)]
struct Shelf {
    /// The records by their bytes. It is iterated only to remove unused ones, so its order has no
    /// effect on outputs.
    records: HashTable<Arc<StoredRecord>>,
    hasher: RandomState,
    accusations: HashSet<Arc<[u8]>>,
    /// When there are this many records and accusations, those that no node uses are removed.
    sweep_at: usize,
}

/// The smallest value of [`Shelf::sweep_at`] after the first removal.
const SWEEP_MIN: usize = 1_024;

impl RecordStore {
    /// Returns the record with these bytes.
    pub(super) fn record(
        &self,
        record: &RecordRef<'_>,
        former: Option<&StoredRecord>,
    ) -> Arc<StoredRecord> {
        let shelf = &mut *self.shelf();
        let hash = shelf.hasher.hash_one(record.encoded);
        let is_it = |held: &Arc<StoredRecord>| *held.encoded == *record.encoded;
        if let Some(held) = shelf.records.find(hash, is_it) {
            return Arc::clone(held);
        }
        let stored = Arc::new(StoredRecord::received(record, former));
        shelf.sweep();
        let hasher = hash_bytes(&shelf.hasher);
        let entry = shelf.records.insert_unique(hash, stored, hasher);
        Arc::clone(entry.get())
    }

    /// Returns the accusation with these bytes.
    pub(super) fn accusation(&self, encoded: &[u8]) -> Arc<[u8]> {
        let mut shelf = self.shelf();
        if let Some(held) = shelf.accusations.get(encoded) {
            return Arc::clone(held);
        }
        let held: Arc<[u8]> = encoded.into();
        shelf.sweep();
        shelf.accusations.insert(Arc::clone(&held));
        held
    }

    fn shelf(&self) -> MutexGuard<'_, Shelf> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Shelf {
    /// Removes the records and accusations that no node uses, if there are enough in total.
    fn sweep(&mut self) {
        if self.len() < self.sweep_at {
            return;
        }
        self.records.retain(|held| Arc::strong_count(held) > 1);
        self.accusations.retain(|held| Arc::strong_count(held) > 1);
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
    |held| hasher.hash_one(&*held.encoded)
}
