//! The key-value data, built by applying committed log entries.
//!
//! The data is kept in memory. On startup, openraft rebuilds it by installing the latest snapshot
//! and replaying the committed entries that follow.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{SnapshotMetaOf, StoredMembershipOf};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder, SnapshotMeta, StoredMembership};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::store::LogStore;
use crate::{RaftLogEntry, RaftLogId, RaftSnapshot, TypeConfig};

/// A handle to the key-value data. Clones share the same state.
#[derive(Clone)]
pub(crate) struct StateMachine {
    store: LogStore,
    state: Arc<RwLock<KvState>>,
    /// Snapshots are built in a separate task. This keeps a slow build from overwriting a newer
    /// snapshot that has just been installed.
    saving: Arc<Mutex<()>>,
}

/// The replicated state. A snapshot is this struct serialized as JSON.
#[derive(Clone, Default, Deserialize, Serialize)]
struct KvState {
    applied: Option<RaftLogId>,
    membership: StoredMembershipOf<TypeConfig>,
    values: BTreeMap<String, String>,
}

impl StateMachine {
    pub(crate) fn new(store: LogStore) -> Self {
        Self {
            store,
            state: Arc::default(),
            saving: Arc::default(),
        }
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

    fn into_snapshot(self) -> io::Result<RaftSnapshot> {
        let meta = SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.membership.clone(),
        };
        let snapshot = serde_json::to_vec(&self)?;
        Ok(RaftSnapshot { meta, snapshot })
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<RaftLogId>, StoredMembershipOf<TypeConfig>)> {
        let state = self.read();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.write().apply(entry);
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMetaOf<TypeConfig>,
        snapshot: Vec<u8>,
    ) -> io::Result<()> {
        let state: KvState = serde_json::from_slice(&snapshot)?;
        let _saving = self.saving.lock().await;
        self.store.save_snapshot(&state)?;
        *self.write() = state;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        self.store
            .snapshot()?
            .map(KvState::into_snapshot)
            .transpose()
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        let _saving = self.saving.lock().await;
        let state = self.read().clone();
        self.store.save_snapshot(&state)?;
        state.into_snapshot()
    }
}
