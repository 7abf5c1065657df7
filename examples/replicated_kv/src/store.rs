//! Durable storage for Raft.
//!
//! A single file holds the log, the vote, the last committed log id and the latest snapshot. Writes
//! are only acknowledged once they have reached the disk.

use std::error::Error;
use std::fmt::Debug;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::Arc;

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{AnyError, ErrorSubject, ErrorVerb, LogId, LogState, OptionalSend, RaftLogReader};
use openraft::{StorageError, StorageIOError, Vote};
use redb::{Database, ReadableDatabase, ReadableTable, Table, TableDefinition};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::block_in_place;

use crate::{RaftLogEntry, RaftNodeId, TypeConfig};

/// Log entries, keyed by index.
const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");
/// Everything other than the log, stored under the keys below.
const META: TableDefinition<&str, &[u8]> = TableDefinition::new("ones");

const COMMITTED: &str = "committed";
const PURGED: &str = "purged";
const SNAPSHOT: &str = "snapshot";
const VOTE: &str = "vote";

/// A handle to the database file, which stores values as JSON. Clones share the same file.
#[derive(Clone)]
pub(crate) struct LogStore(Arc<Database>);

type StoreResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

impl LogStore {
    /// Opens the database, creating it if necessary.
    pub(crate) fn open(path: &Path) -> StoreResult<Self> {
        let database = Database::create(path)?;
        let transaction = database.begin_write()?;
        transaction.open_table(LOG)?;
        transaction.open_table(META)?;
        transaction.commit()?;
        Ok(Self(Arc::new(database)))
    }

    pub(crate) fn snapshot<T: DeserializeOwned>(
        &self,
    ) -> Result<Option<T>, StorageError<RaftNodeId>> {
        run_blocking(ErrorVerb::Read, || self.read_meta(SNAPSHOT))
    }

    pub(crate) fn save_snapshot(
        &self,
        snapshot: &impl Serialize,
    ) -> Result<(), StorageError<RaftNodeId>> {
        run_blocking(ErrorVerb::Write, || self.write_meta(SNAPSHOT, snapshot))
    }

    fn read_meta<T: DeserializeOwned>(&self, key: &str) -> StoreResult<Option<T>> {
        let meta = self.0.begin_read()?.open_table(META)?;
        let bytes = meta.get(key)?;
        Ok(match bytes {
            Some(bytes) => Some(serde_json::from_slice(bytes.value())?),
            None => None,
        })
    }

    fn write_meta(&self, key: &str, value: &impl Serialize) -> StoreResult<()> {
        let transaction = self.0.begin_write()?;
        let bytes = serde_json::to_vec(value)?;
        transaction
            .open_table(META)?
            .insert(key, bytes.as_slice())?;
        // Committing blocks until the data is on disk.
        transaction.commit()?;
        Ok(())
    }

    fn change_log(
        &self,
        change: impl FnOnce(&mut Table<u64, &[u8]>) -> StoreResult<()>,
    ) -> StoreResult<()> {
        let transaction = self.0.begin_write()?;
        change(&mut transaction.open_table(LOG)?)?;
        transaction.commit()?;
        Ok(())
    }
}

/// Runs blocking disk I/O, letting tokio move this thread's other tasks elsewhere in the meantime.
fn run_blocking<T>(
    verb: ErrorVerb,
    operation: impl FnOnce() -> StoreResult<T>,
) -> Result<T, StorageError<RaftNodeId>> {
    block_in_place(operation).map_err(|error| {
        StorageIOError::new(ErrorSubject::Store, verb, AnyError::error(error)).into()
    })
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> Result<Vec<RaftLogEntry>, StorageError<RaftNodeId>> {
        run_blocking(ErrorVerb::Read, || {
            let log = self.0.begin_read()?.open_table(LOG)?;
            let mut entries = Vec::new();
            for row in log.range(range)? {
                entries.push(serde_json::from_slice(row?.1.value())?);
            }
            Ok(entries)
        })
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError<RaftNodeId>> {
        run_blocking(ErrorVerb::Read, || {
            let purged: Option<LogId<RaftNodeId>> = self.read_meta(PURGED)?;
            let log = self.0.begin_read()?.open_table(LOG)?;
            let last = match log.last()? {
                Some((_, bytes)) => {
                    Some(serde_json::from_slice::<RaftLogEntry>(bytes.value())?.log_id)
                }
                None => purged,
            };
            Ok(LogState {
                last_purged_log_id: purged,
                last_log_id: last,
            })
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<RaftNodeId>) -> Result<(), StorageError<RaftNodeId>> {
        run_blocking(ErrorVerb::Write, || self.write_meta(VOTE, vote))
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<RaftNodeId>>, StorageError<RaftNodeId>> {
        run_blocking(ErrorVerb::Read, || self.read_meta(VOTE))
    }

    // openraft makes this method optional, but linearizable reads depend on it. A restarted leader
    // resumes leading immediately, so if it had forgotten the last committed entry, it could serve
    // reads that miss writes its clients have already seen. Raft saves this id before applying an
    // entry, and applies the entry before responding.
    async fn save_committed(
        &mut self,
        up_to: Option<LogId<RaftNodeId>>,
    ) -> Result<(), StorageError<RaftNodeId>> {
        run_blocking(ErrorVerb::Write, || self.write_meta(COMMITTED, &up_to))
    }

    async fn read_committed(
        &mut self,
    ) -> Result<Option<LogId<RaftNodeId>>, StorageError<RaftNodeId>> {
        let committed = run_blocking(ErrorVerb::Read, || self.read_meta(COMMITTED))?;
        Ok(committed.flatten())
    }

    async fn append<I>(
        &mut self,
        entries: I,
        flushed: LogFlushed<TypeConfig>,
    ) -> Result<(), StorageError<RaftNodeId>>
    where
        I: IntoIterator<Item = RaftLogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        run_blocking(ErrorVerb::Write, || {
            self.change_log(|log| {
                for entry in entries {
                    let bytes = serde_json::to_vec(&entry)?;
                    log.insert(entry.log_id.index, bytes.as_slice())?;
                }
                Ok(())
            })
        })?;
        flushed.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId<RaftNodeId>) -> Result<(), StorageError<RaftNodeId>> {
        run_blocking(ErrorVerb::Delete, || {
            self.change_log(|log| Ok(log.retain_in(from.index.., |_, _| false)?))
        })
    }

    async fn purge(&mut self, up_to: LogId<RaftNodeId>) -> Result<(), StorageError<RaftNodeId>> {
        run_blocking(ErrorVerb::Delete, || {
            // Save the purge point before deleting. After a crash, leftover entries up to that
            // point are harmless, but entries after it must not be missing.
            self.write_meta(PURGED, &up_to)?;
            let range = (Bound::Unbounded, Bound::Included(up_to.index));
            self.change_log(|log| Ok(log.retain_in::<u64, _>(range, |_, _| false)?))
        })
    }
}
