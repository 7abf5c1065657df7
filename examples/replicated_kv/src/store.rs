//! Durable storage for Raft.
//!
//! A single file holds the log, the vote, the last committed log id and the latest snapshot. Writes
//! are only acknowledged once they have reached the disk, and each one is a single transaction, so
//! a crash can't leave it half done.

#[cfg(test)]
mod tests;

use std::error::Error;
use std::fmt::Debug;
use std::fs::{self, File};
use std::io;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::Arc;

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::alias::VoteOf;
use openraft::{LogIdOptionExt, LogState, OptionalSend, RaftLogReader};
use redb::{Database, ReadableDatabase, ReadableTable, Table, TableDefinition};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::block_in_place;

use crate::{RaftLogEntry, RaftLogId, TypeConfig};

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
        if !path.try_exists()? {
            create_database(path)?;
        }
        Self::new(Database::create(path)?)
    }

    fn new(database: Database) -> StoreResult<Self> {
        let transaction = database.begin_write()?;
        transaction.open_table(LOG)?;
        transaction.open_table(META)?;
        transaction.commit()?;
        let store = Self(Arc::new(database));
        // openraft refuses a log that ends before the purge point, which older files may contain.
        if let Some(purged) = store.read_meta(PURGED)? {
            store.purge_log(purged)?;
        }
        Ok(store)
    }

    pub(crate) fn snapshot<T: DeserializeOwned>(&self) -> io::Result<Option<T>> {
        run_blocking(|| self.read_meta(SNAPSHOT))
    }

    pub(crate) fn save_snapshot(&self, snapshot: &impl Serialize) -> io::Result<()> {
        run_blocking(|| self.write_meta(SNAPSHOT, snapshot))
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

    fn purge_log(&self, up_to: RaftLogId) -> StoreResult<()> {
        let transaction = self.0.begin_write()?;
        let bytes = serde_json::to_vec(&up_to)?;
        transaction
            .open_table(META)?
            .insert(PURGED, bytes.as_slice())?;
        transaction
            .open_table(LOG)?
            .retain_in(..=up_to.index, |_, _| false)?;
        transaction.commit()?;
        Ok(())
    }
}

/// Creates an empty database under another name and then moves it into place, since redb can't open
/// a file whose creation was interrupted.
fn create_database(path: &Path) -> StoreResult<()> {
    let staged = path.with_extension("new");
    File::create(&staged)?;
    Database::create(&staged)?;
    fs::rename(&staged, path)?;
    // The rename has to survive a power failure, or the node would forget how it voted.
    #[cfg(unix)]
    if let Some(directory) = fs::canonicalize(path)?.parent() {
        File::open(directory)?.sync_all()?;
    }
    Ok(())
}

/// Runs blocking disk I/O, letting tokio move this thread's other tasks elsewhere in the meantime.
fn run_blocking<T>(operation: impl FnOnce() -> StoreResult<T>) -> io::Result<T> {
    block_in_place(operation).map_err(io::Error::other)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<RaftLogEntry>> {
        run_blocking(|| {
            let log = self.0.begin_read()?.open_table(LOG)?;
            let mut entries = Vec::new();
            for row in log.range((range.start_bound(), range.end_bound()))? {
                entries.push(serde_json::from_slice(row?.1.value())?);
            }
            Ok(entries)
        })
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<TypeConfig>>> {
        run_blocking(|| self.read_meta(VOTE))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        run_blocking(|| {
            let purged: Option<RaftLogId> = self.read_meta(PURGED)?;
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

    async fn save_vote(&mut self, vote: &VoteOf<TypeConfig>) -> io::Result<()> {
        run_blocking(|| self.write_meta(VOTE, vote))
    }

    // openraft makes this method optional, but the state machine lives in memory. Without this id,
    // a restarted node would fall back to its last snapshot instead of replaying the entries that
    // it had already applied.
    async fn save_committed(&mut self, up_to: Option<RaftLogId>) -> io::Result<()> {
        run_blocking(|| self.write_meta(COMMITTED, &up_to))
    }

    async fn read_committed(&mut self) -> io::Result<Option<RaftLogId>> {
        let committed = run_blocking(|| self.read_meta(COMMITTED))?;
        Ok(committed.flatten())
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftLogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        run_blocking(|| {
            self.change_log(|log| {
                for entry in entries {
                    let bytes = serde_json::to_vec(&entry)?;
                    log.insert(entry.log_id.index, bytes.as_slice())?;
                }
                Ok(())
            })
        })?;
        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<RaftLogId>) -> io::Result<()> {
        run_blocking(|| {
            self.change_log(|log| Ok(log.retain_in(last.next_index().., |_, _| false)?))
        })
    }

    async fn purge(&mut self, up_to: RaftLogId) -> io::Result<()> {
        run_blocking(|| self.purge_log(up_to))
    }
}
