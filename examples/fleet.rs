//! One worker in an autoscaled fleet. The workers divide a fixed set of shards among themselves, and
//! each one caches the keys in its shards. A worker serves nothing while it is cut off, and reloads
//! a key if another worker may have served it.
//!
//! ```text
//! fleet                                    reads the daemon's settings from the environment
//! fleet ID ADDRESS CONTACT [VOTER...]      runs on a development machine
//! ```
//!
//! The worker prints the address at which it answers `GET /KEY` and `PUT /KEY`, where keys are
//! numbers, and lists its shards at `GET /`. That is a free loopback port unless `KEYS_ADDRESS` names
//! another address. The `store` directory stands in for a database that all workers share.
//!
//! Requires the `admin` feature. To use it, also enable tokio's `signal` feature.

use std::collections::{BTreeSet, HashMap};
use std::error::Error;
use std::fs;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use phalanx::admin::{AdminConfig, AdminServer};
use phalanx::members::Role;
use phalanx::{Credentials, LiveMember, Node, NodeBuilder, StopReason, config};
use tokio::net::TcpListener;
use tokio::time::Instant;

const SHARDS: u32 = 12;
/// Limits how long a value stays stale if another worker wrote it and never said so.
const LIFETIME: Duration = Duration::from_mins(5);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let (builder, admin) = match &args[..] {
        [] => deployed_settings()?,
        [id, address, contact, voters @ ..] => local_settings(id, address, contact, voters),
        _ => return Err("usage: fleet [ID ADDRESS CONTACT [VOTER...]]".into()),
    };
    fs::create_dir_all("store")?;
    let admin = AdminServer::bind(&admin).await?;
    let (node, events) = builder.start_with(Node::events).await?;

    let keys_addr = std::env::var("KEYS_ADDRESS").unwrap_or_else(|_| "127.0.0.1:0".to_owned());
    let listener = TcpListener::bind(keys_addr).await?;
    println!("keys: http://{}", listener.local_addr()?);
    if let Some(addr) = admin.addr() {
        println!("management port: http://{addr}");
    }
    tokio::spawn(admin.serve(node.clone(), events));

    let worker = Arc::new(Worker {
        node: node.clone(),
        cache: Mutex::default(),
    });
    let router = Router::new()
        .route("/", get(describe))
        .route("/{key}", get(read).put(write));
    tokio::spawn(axum::serve(listener, router.with_state(worker)).into_future());

    tokio::select! {
        _ = node.stopped() => {}
        result = shutdown_signal() => result?,
    }
    match node.leave(LEAVE_TIMEOUT).await {
        StopReason::Left { .. } | StopReason::LeaveTimedOut { .. } => Ok(()),
        reason => Err(reason.into()),
    }
}

/// Loads the variables that `docs/deploy/kubernetes/workers.yaml` sets, including the probes' port.
fn deployed_settings() -> Result<(NodeBuilder, AdminConfig), Box<dyn Error>> {
    let builder = config::load(Role::Gateway, None)?;
    let admin = AdminConfig::load(Role::Gateway, None)?.ok_or("the management port is disabled")?;
    Ok((builder, admin))
}

fn local_settings(
    id: &str,
    address: &str,
    contact: &str,
    voters: &[String],
) -> (NodeBuilder, AdminConfig) {
    let builder = Node::builder()
        .member_id(id)
        .role(Role::Gateway)
        .bind(address)
        .contact_point(contact)
        .voters(voters)
        .configure(|config| config.cluster_size = voters.len())
        .credentials(Credentials::files("certs/dev.pem", "certs/dev.key"));
    // Without voters, the contact point must be a name that lists every worker.
    let builder = builder.contact_points_complete(voters.is_empty());
    // A free port lets several workers share a host.
    let mut admin = AdminConfig::default();
    admin.port = Some(0);
    (builder, admin)
}

/// The voters are in the live view too, but do no work.
fn is_worker(member: &LiveMember) -> bool {
    member.role() == Role::Gateway
}

struct Worker {
    node: Node,
    /// A real cache would also limit its size.
    cache: Mutex<HashMap<u32, Entry>>,
}

struct Entry {
    value: String,
    tenure: u64,
    cached_at: Instant,
}

impl Entry {
    fn new(value: String, tenure: u64) -> Self {
        Self {
            value,
            tenure,
            cached_at: Instant::now(),
        }
    }
}

impl Worker {
    /// Fails unless this worker may serve `key`.
    fn tenure(&self, key: u32) -> Result<u64, StatusCode> {
        let shard = (key % SHARDS).to_string();
        let tenure = self.node.tenure_among(shard, is_worker);
        tenure.ok_or(StatusCode::MISDIRECTED_REQUEST)
    }

    fn lock_cache(&self) -> MutexGuard<'_, HashMap<u32, Entry>> {
        self.cache.lock().expect("lock should not be poisoned")
    }
}

async fn read(
    State(worker): State<Arc<Worker>>,
    Path(key): Path<u32>,
) -> Result<String, StatusCode> {
    let mut cache = worker.lock_cache();
    let tenure = worker.tenure(key)?;
    if let Some(entry) = cache.get(&key)
        && entry.tenure == tenure
        && entry.cached_at.elapsed() < LIFETIME
    {
        return Ok(entry.value.clone());
    }
    let value = fs::read_to_string(format!("store/{key}")).or(Err(StatusCode::NOT_FOUND))?;
    cache.insert(key, Entry::new(value.clone(), tenure));
    Ok(value)
}

async fn write(
    State(worker): State<Arc<Worker>>,
    Path(key): Path<u32>,
    value: String,
) -> Result<(), StatusCode> {
    let mut cache = worker.lock_cache();
    let tenure = worker.tenure(key)?;
    // Even a write that fails may have changed the store.
    cache.remove(&key);
    fs::write(format!("store/{key}"), &value).or(Err(StatusCode::INTERNAL_SERVER_ERROR))?;
    // If the key moved during the write, its new owner may have cached the old value.
    if worker.tenure(key)? != tenure {
        return Err(StatusCode::MISDIRECTED_REQUEST);
    }
    cache.insert(key, Entry::new(value, tenure));
    Ok(())
}

async fn describe(State(worker): State<Arc<Worker>>) -> String {
    let status = worker.node.reachability();
    let workers = worker.node.live().filter(is_worker).len();
    let shards = BTreeSet::from_iter((0..SHARDS).filter(|shard| worker.tenure(*shard).is_ok()));
    format!("{status}, {workers} workers, shards {shards:?}")
}

/// Waits for Ctrl-C, or for the SIGTERM that precedes a scale-down.
async fn shutdown_signal() -> std::io::Result<()> {
    #[cfg(unix)]
    {
        use tokio::signal::unix::{SignalKind, signal};

        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            result = tokio::signal::ctrl_c() => result,
            _ = terminate.recv() => Ok(()),
        }
    }
    #[cfg(not(unix))]
    tokio::signal::ctrl_c().await
}
