//! Runs openraft's storage test suite, and restarts from the disk as every crash could leave it.

use std::collections::BTreeSet;
use std::sync::Mutex;

use futures_util::stream;
use openraft::entry::RaftEntry;
use openraft::storage::{RaftLogStorageExt, RaftStateMachine, StorageHelper};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::testing::{log_id, membership_ent};
use openraft::{RaftSnapshotBuilder, StorageError, Vote};
use redb::backends::InMemoryBackend;
use redb::{BackendError, StorageBackend};
use tempfile::TempDir;

use super::*;
use crate::state_machine::StateMachine;
use crate::{PutCommand, RaftSnapshot};

struct TempStores;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for TempStores {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let directory = tempfile::tempdir().unwrap();
        let store = LogStore::open(&directory.path().join("raft.redb")).unwrap();
        Ok((directory, store.clone(), StateMachine::new(store)))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn storage_passes_openraft_suite() {
    Suite::test_all(TempStores).await.unwrap();
}

/// A disk that keeps a copy of its contents at every sync.
#[derive(Debug, Default)]
struct RecordingDisk {
    contents: InMemoryBackend,
    images: Arc<Mutex<Vec<Vec<u8>>>>,
}

impl StorageBackend for RecordingDisk {
    fn len(&self) -> Result<u64, BackendError> {
        self.contents.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.contents.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.contents.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut image = vec![0; usize::try_from(self.len()?).unwrap()];
        self.read(0, &mut image)?;
        self.images.lock().unwrap().push(image);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.contents.write(offset, data)
    }
}

fn open_on(disk: impl StorageBackend) -> LogStore {
    LogStore::new(Database::builder().create_with_backend(disk).unwrap()).unwrap()
}

fn id(index: u64) -> RaftLogId {
    log_id::<TypeConfig>(1, 0, index)
}

/// Returns the entry at `index`. All but the first set the key `last` to their index.
fn entry(index: u64) -> RaftLogEntry {
    if index == 0 {
        return membership_ent::<TypeConfig>(1, 0, 0, vec![BTreeSet::from([0])]);
    }
    let (key, value) = ("last".to_owned(), index.to_string());
    RaftLogEntry::new_normal(id(index), PutCommand { key, value })
}

async fn apply_up_to(machine: &mut StateMachine, last: u64) {
    let entries = (0..=last).map(|index| Ok((entry(index), None)));
    machine.apply(stream::iter(entries)).await.unwrap();
}

/// Starts up as openraft does, and returns the index of the last write that was applied.
async fn recover(mut store: LogStore) -> Option<u64> {
    let mut machine = StateMachine::new(store.clone());
    let mut helper = StorageHelper::new(&mut store, &mut machine).with_id(0);
    helper.get_initial_state().await.unwrap();
    machine.value("last").map(|it| it.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn node_restarts_after_crash_at_any_point() {
    let disk = RecordingDisk::default();
    let images = Arc::clone(&disk.images);
    let mut store = open_on(disk);
    let mut machine = StateMachine::new(store.clone());
    images.lock().unwrap().clear();

    store.save_vote(&Vote::new_committed(1, 0)).await.unwrap();
    store.blocking_append((0..=8).map(entry)).await.unwrap();
    store.save_committed(Some(id(5))).await.unwrap();
    apply_up_to(&mut machine, 5).await;
    machine.build_snapshot().await.unwrap();
    store.purge(id(3)).await.unwrap();
    store.truncate_after(Some(id(6))).await.unwrap();

    // The node falls behind, so the leader sends a snapshot that replaces its whole log.
    let mut leader = StateMachine::new(open_on(InMemoryBackend::new()));
    apply_up_to(&mut leader, 20).await;
    let RaftSnapshot { meta, snapshot } = leader.build_snapshot().await.unwrap();
    machine.install_snapshot(&meta, snapshot).await.unwrap();
    store.purge(id(20)).await.unwrap();
    store.blocking_append([entry(21)]).await.unwrap();
    store.save_committed(Some(id(21))).await.unwrap();

    let images = std::mem::take(&mut *images.lock().unwrap());
    let mut recovered = Vec::new();
    for image in images {
        let disk = InMemoryBackend::new();
        disk.set_len(image.len() as u64).unwrap();
        disk.write(0, &image).unwrap();
        let store = open_on(disk);
        recovered.push(recover(store).await);
    }
    recovered.dedup();
    assert_eq!(recovered, [None, Some(5), Some(20), Some(21)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_left_behind_by_a_purge_are_dropped_on_opening() {
    let (directory, mut store, mut machine) = TempStores.build().await.unwrap();
    store.blocking_append((0..=3).map(entry)).await.unwrap();
    apply_up_to(&mut machine, 20).await;
    machine.build_snapshot().await.unwrap();
    store.write_meta(PURGED, &id(20)).unwrap();
    drop((store, machine));

    let store = LogStore::open(&directory.path().join("raft.redb")).unwrap();
    assert_eq!(recover(store).await, Some(20));
}

#[test]
fn interrupted_creation_starts_over() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("raft.redb");
    fs::write(path.with_extension("new"), [0; 4096]).unwrap();
    LogStore::open(&path).unwrap();
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
}
