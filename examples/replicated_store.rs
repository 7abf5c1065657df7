//! A store that keeps three replicas of each key, one per zone, and survives the loss of a zone.
//!
//! A key holds a set of values, like a time series holds samples. Writes and reads each need two of
//! the key's replicas, so every read reaches at least one replica that has each acknowledged write.
//! That only works if a key's replicas never change, which is why they are chosen from a fixed list
//! of members rather than from the live view.
//!
//! Requires the `messaging` feature. Run with `cargo run --example replicated_store`.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fs::{File, TryLockError};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use phalanx::messages::MemberResults;
use phalanx::{Bytes, HandlerError, MemberId, Node, NodeBuilder, Placement, Request, StartError};
use tokio::sync::RwLock;

pub(crate) type Failure = Box<dyn Error + Send + Sync>;
/// A key and one of its values.
pub(crate) type Entry = (String, String);

/// Each member's id and zone. A real store would read these from its settings.
pub(crate) const MEMBERS: [(&str, &str); 6] = [
    ("east-1", "east"),
    ("east-2", "east"),
    ("north-1", "north"),
    ("north-2", "north"),
    ("west-1", "west"),
    ("west-2", "west"),
];
const REPLICAS: usize = 3;
const QUORUM: usize = REPLICAS / 2 + 1;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let placement = Placement::one_per_zone(MEMBERS)?;
    println!("apple belongs on {:?}", placement.owners("apple", REPLICAS));
    let client = |node: &Node| Client {
        node: node.clone(),
        placement: placement.clone(),
        next: None,
    };
    let directory = tempfile::tempdir()?;
    for (id, _) in MEMBERS {
        LogFile::create(directory.path(), id)?;
    }

    let zones = start_zones(directory.path(), &["east", "north", "west"]).await?;
    let store = client(&zones["north"][0].node);
    store.write("apple", "red").await?;
    println!("wrote red");
    stop(&zones["east"]).await?;
    store.write("apple", "green").await?;
    println!("wrote green without east");
    stop(&zones["north"]).await?;
    stop(&zones["west"]).await?;

    // East missed a write, and these new processes have never heard of north.
    let zones = start_zones(directory.path(), &["east", "west"]).await?;
    let store = client(&zones["east"][0].node);
    let values = store.read("apple").await?;
    println!("read {values:?} after restarting without north");
    stop(&zones["west"]).await?;
    if let Err(error) = store.read("apple").await {
        println!("failed to read without north and west: {error}");
    }
    stop(&zones["east"]).await?;
    Ok(())
}

/// Stands in for a member's process.
struct Process {
    node: Node,
    log: LogFile,
}

/// Starts the members in the given zones, and waits until they all see each other.
async fn start_zones(
    directory: &Path,
    names: &[&str],
) -> Result<BTreeMap<&'static str, Vec<Process>>, Failure> {
    let mut zones = BTreeMap::<_, Vec<Process>>::new();
    for (id, zone) in MEMBERS.into_iter().filter(|(_, zone)| names.contains(zone)) {
        let mut builder = Node::builder().member_id(id).bind("127.0.0.1:0");
        if let Some(first) = zones.values().flatten().next() {
            builder = builder.contact_point(first.node.addr());
        }
        let (log, entries) = LogFile::open(directory, id)?;
        let (node, _) = Replica::start(builder, log.clone(), entries).await?;
        zones.entry(zone).or_default().push(Process { node, log });
    }
    let count = zones.values().flatten().count();
    for Process { node, .. } in zones.values().flatten() {
        node.wait_until(|live| live.len() == count).await?;
    }
    Ok(zones)
}

async fn stop(processes: &[Process]) -> io::Result<()> {
    for Process { node, log } in processes {
        node.leave(LEAVE_TIMEOUT).await;
        log.close()?;
    }
    Ok(())
}

/// Reads and writes any key. The node doesn't have to be a replica.
pub(crate) struct Client {
    pub(crate) node: Node,
    pub(crate) placement: Placement,
    /// The new placement, while the list of members is changing. Reads and writes then need a
    /// quorum in both.
    pub(crate) next: Option<Placement>,
}

impl Client {
    /// Adds a value to a key. If this fails, the value may still show up, and it's safe to retry.
    pub(crate) async fn write(&self, key: &str, value: &str) -> Result<(), Failure> {
        let entry = serde_json::to_vec(&(key, value))?;
        let (_, outstanding) = self.request_quorum(key, "write", entry).await?;
        outstanding.detach();
        Ok(())
    }

    /// Returns a key's values, including all that were acknowledged before the call.
    pub(crate) async fn read(&self, key: &str) -> Result<BTreeSet<String>, Failure> {
        let (replies, _) = self.request_quorum(key, "read", key.into()).await?;
        let mut values = BTreeSet::new();
        for reply in replies {
            values.extend(serde_json::from_slice::<Vec<String>>(&reply)?);
        }
        Ok(values)
    }

    /// Sends a request to the key's live replicas, and returns as soon as a quorum has replied.
    async fn request_quorum(
        &self,
        key: &str,
        subject: &str,
        payload: Vec<u8>,
    ) -> Result<(Vec<Bytes>, MemberResults<Bytes>), Failure> {
        let placements = [&self.placement].into_iter().chain(&self.next);
        let replica_sets: Vec<_> = placements.map(|it| it.owners(key, REPLICAS)).collect();
        let is_quorum = |members: &BTreeSet<MemberId>| {
            let count = |set: &[&MemberId]| members.iter().filter(|id| set.contains(id)).count();
            replica_sets.iter().all(|set| count(set) >= QUORUM)
        };

        let live = self.node.live();
        let replicas = replica_sets.concat().into_iter().cloned();
        let (up, down): (BTreeSet<_>, _) = replicas.partition(|id| live.get(id).is_some());
        if !is_quorum(&up) {
            return Err(format!("no quorum for {key}: {down:?} are down").into());
        }

        let messenger = self.node.messenger();
        let mut results =
            messenger.request_each_with_timeout(REQUEST_TIMEOUT, up, subject, payload);
        let (mut replied, mut replies, mut errors) = (BTreeSet::new(), Vec::new(), Vec::new());
        while !is_quorum(&replied) {
            match results.next().await {
                Some((id, Ok(reply))) => {
                    replied.insert(id);
                    replies.push(reply);
                }
                Some((id, Err(error))) => errors.push(format!("{id}: {error}")),
                None => return Err(format!("no quorum for {key}: {}", errors.join("; ")).into()),
            }
        }
        Ok((replies, results))
    }
}

/// One member's share of the data.
pub(crate) struct Replica<D> {
    disk: D,
    /// The entries that are known to be on the disk.
    entries: RwLock<BTreeSet<Entry>>,
}

impl<D: Disk> Replica<D> {
    /// Starts a node that serves `entries`, which must be everything on `disk`.
    pub(crate) async fn start(
        builder: NodeBuilder,
        disk: D,
        entries: BTreeSet<Entry>,
    ) -> Result<(Node, Arc<Self>), StartError> {
        let entries = RwLock::new(entries);
        let replica = Arc::new(Self { disk, entries });
        let register = |node: &Node| {
            let messenger = node.messenger();
            let read = messenger.handle_with("read", Arc::clone(&replica), Self::read);
            let write = messenger.handle_with("write", Arc::clone(&replica), Self::write);
            read.forever();
            write.forever();
        };
        let (node, ()) = builder.start_with(register).await?;
        Ok((node, replica))
    }

    /// Writes every entry again, which stores it on a quorum in each of the client's placements. If
    /// this fails, run it again.
    #[allow(dead_code, reason = "only the tests change the list of members")]
    pub(crate) async fn copy_entries(&self, client: &Client) -> Result<(), Failure> {
        let entries = self.entries.read().await.clone();
        for (key, value) in &entries {
            client.write(key, value).await?;
        }
        Ok(())
    }

    async fn read(self: Arc<Self>, request: Request) -> Result<Vec<u8>, HandlerError> {
        let key = str::from_utf8(request.payload())?;
        let entries = self.entries.read().await;
        let from_key = entries.range((key.to_owned(), String::new())..);
        let values = from_key.map_while(|(found, value)| (found == key).then_some(value));
        Ok(serde_json::to_vec(&Vec::from_iter(values))?)
    }

    async fn write(self: Arc<Self>, request: Request) -> Result<(), HandlerError> {
        let entry: Entry = serde_json::from_slice(request.payload())?;
        if !self.entries.read().await.contains(&entry) {
            self.disk.append(&entry).await?;
            self.entries.write().await.insert(entry);
        }
        Ok(())
    }
}

/// Durable storage. Simulations replace the real file, since its threads aren't deterministic.
pub(crate) trait Disk: Send + Sync + 'static {
    /// Stores an entry, returning once it would survive a power failure.
    fn append(&self, entry: &Entry) -> impl Future<Output = io::Result<()>> + Send;
}

/// A file with one entry per line, and the length of its complete lines. `None` once closed.
#[derive(Clone)]
pub(crate) struct LogFile(Arc<Mutex<Option<(File, u64)>>>);

impl LogFile {
    /// Creates the log for a new member. Call this once for each id, not on every start.
    ///
    /// `open` never does this, because a member that had lost its disk would then count towards
    /// quorums without the entries that it had acknowledged.
    pub(crate) fn create(directory: &Path, id: &str) -> io::Result<()> {
        File::create_new(directory.join(id))?.sync_all()?;
        #[cfg(unix)]
        File::open(directory)?.sync_all()?;
        Ok(())
    }

    /// Opens and locks a member's log, and returns its entries.
    pub(crate) fn open(directory: &Path, id: &str) -> Result<(Self, BTreeSet<Entry>), Failure> {
        let path = directory.join(id);
        let unreadable = |error: io::Error| {
            format!(
                "failed to load {}: {error}; a new member needs `LogFile::create` first, and one \
                 that has lost its data must be replaced under a new id",
                path.display()
            )
        };
        let file = File::options().read(true).write(true).open(&path);
        let file = file.map_err(unreadable)?;
        // Two processes would overwrite each other's entries.
        file.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => {
                format!("{} is in use; stop the other process first", path.display())
            }
            TryLockError::Error(error) => format!("failed to lock {}: {error}", path.display()),
        })?;
        Ok(Self::load(file).map_err(unreadable)?)
    }

    /// Releases the file, as exiting the process would.
    pub(crate) fn close(&self) -> io::Result<()> {
        let mut log = self.0.lock().expect("lock should not be poisoned");
        // Closing the file wouldn't release the lock while a forked child still shares it.
        log.take().map_or(Ok(()), |(file, _)| file.unlock())
    }

    fn load(mut file: File) -> io::Result<(Self, BTreeSet<Entry>)> {
        // The previous process may have died between writing an entry and syncing it.
        file.sync_data()?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        // An incomplete last line was never acknowledged.
        let last_newline = bytes.iter().rposition(|byte| *byte == b'\n');
        let len = last_newline.map_or(0, |at| at + 1);
        let entries = serde_json::Deserializer::from_slice(&bytes[..len]).into_iter();
        let log = Self(Arc::new(Mutex::new(Some((file, len as u64)))));
        Ok((log, entries.collect::<Result<_, _>>()?))
    }
}

impl Disk for LogFile {
    async fn append(&self, entry: &Entry) -> io::Result<()> {
        let line = serde_json::to_string(entry)? + "\n";
        let log = Arc::clone(&self.0);
        let append = move || {
            let mut log = log.lock().expect("lock should not be poisoned");
            let Some((file, len)) = &mut *log else {
                return Err(io::Error::other("the log is closed"));
            };
            // Remove whatever a crash or a failed write left behind.
            file.set_len(*len)?;
            file.seek(SeekFrom::End(0))?;
            file.write_all(line.as_bytes())?;
            file.sync_data()?;
            *len += line.len() as u64;
            Ok(())
        };
        tokio::task::spawn_blocking(append).await?
    }
}
