//! The key-value data, built by applying committed log entries.
//!
//! The data is kept in memory and rebuilt on startup from the latest snapshot and the entries that
//! follow it.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use openraft::storage::RaftStateMachine;
use openraft::{AnyError, EntryPayload, LogId, OptionalSend, RaftSnapshotBuilder, Snapshot};
use openraft::{EmptyNode, SnapshotMeta, StorageError, StorageIOError, StoredMembership};
use serde::{Deserialize, Serialize};

use crate::store::LogStore;
use crate::{RaftLogEntry, RaftNodeId, TypeConfig};

/// A handle to the key-value data. Clones share the same state.
#[derive(Clone)]
pub(crate) struct StateMachine {
    store: LogStore,
    state: Arc<RwLock<KvState>>,
}

/// The replicated state. A snapshot is this struct serialized as JSON.
#[derive(Clone, Default, Deserialize, Serialize)]
struct KvState {
    applied: Option<LogId<RaftNodeId>>,
    membership: StoredMembership<RaftNodeId, EmptyNode>,
    values: BTreeMap<String, String>,
}

impl StateMachine {
    /// Restores the state from the latest snapshot, if there is one.
    pub(crate) fn open(store: LogStore) -> Result<Self, StorageError<RaftNodeId>> {
        let state = store.snapshot()?.unwrap_or_default();
        let state = Arc::new(RwLock::new(state));
        Ok(Self { store, state })
    }

    /// Reads a value from local state, which may be stale. For an up-to-date read, first check with
    /// Raft that all committed entries have been applied.
    pub(crate) fn value(&self, key: &str) -> Option<String> {
        self.read().values.get(key).cloned()
    }

    fn read(&self) -> RwLockReadGuard<'_, KvState> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, KvState> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl KvState {
    fn apply(&mut self, entry: RaftLogEntry) {
        self.applied = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(put) => {
                self.values.insert(put.key, put.value);
            }
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
            }
        }
    }

    fn into_snapshot(self) -> Result<Snapshot<TypeConfig>, StorageError<RaftNodeId>> {
        let meta = SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.membership.clone(),
            snapshot_id: self
                .applied
                .as_ref()
                .map(LogId::to_string)
                .unwrap_or_default(),
        };
        let bytes = serde_json::to_vec(&self)
            .map_err(|error| StorageIOError::read_state_machine(AnyError::new(&error)))?;
        let snapshot = Box::new(bytes);
        Ok(Snapshot { meta, snapshot })
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> Result<
        (
            Option<LogId<RaftNodeId>>,
            StoredMembership<RaftNodeId, EmptyNode>,
        ),
        StorageError<RaftNodeId>,
    > {
        let state = self.read();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<()>, StorageError<RaftNodeId>>
    where
        I: IntoIterator<Item = RaftLogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut state = self.write();
        Ok(entries
            .into_iter()
            .map(|entry| state.apply(entry))
            .collect())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Vec<u8>>, StorageError<RaftNodeId>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<RaftNodeId, EmptyNode>,
        snapshot: Box<Vec<u8>>,
    ) -> Result<(), StorageError<RaftNodeId>> {
        let state: KvState = serde_json::from_slice(&snapshot).map_err(|error| {
            StorageIOError::read_snapshot(Some(meta.signature()), AnyError::new(&error))
        })?;
        self.store.save_snapshot(&state)?;
        *self.write() = state;
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<Snapshot<TypeConfig>>, StorageError<RaftNodeId>> {
        self.store
            .snapshot()?
            .map(KvState::into_snapshot)
            .transpose()
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>, StorageError<RaftNodeId>> {
        let state = self.read().clone();
        self.store.save_snapshot(&state)?;
        state.into_snapshot()
    }
}
