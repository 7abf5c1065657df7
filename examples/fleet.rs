//! One worker in an autoscaled fleet. The workers divide a fixed set of shards among themselves, and
//! each one caches the keys in its shards. A worker serves nothing while it is cut off, and reloads
//! a key if another worker may have served it.
//!
//! The worker prints the address at which it answers `GET /KEY` and `PUT /KEY`, where keys are
//! numbers, and lists its shards at `GET /`. The `store` directory stands in for a database that all
//! workers share.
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
use phalanx::{Credentials, Node, StopReason};
use tokio::net::TcpListener;
use tokio::time::Instant;

const SHARDS: u32 = 12;
/// Limits how long a value stays stale if another worker wrote it and never said so.
const LIFETIME: Duration = Duration::from_mins(5);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, id, address, dns_name] = &args[..] else {
        return Err("usage: fleet ID ADDRESS DNS_NAME:PORT".into());
    };
    fs::create_dir_all("store")?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!("keys: http://{}", listener.local_addr()?);

    // A free port lets several workers share a host. The default is 9600.
    let mut config = AdminConfig::default();
    config.port = Some(0);
    let admin = AdminServer::bind(&config).await?;
    let admin_addr = admin.addr().ok_or("the management port is disabled")?;
    println!("management port: http://{admin_addr}");

    let (node, events) = Node::builder()
        .member_id(id)
        .bind(address)
        .contact_point(dns_name)
        .contact_points_complete(true)
        .role(Role::Gateway)
        .configure(|config| config.cluster_size = 0)
        .credentials(Credentials::files("certs/dev.pem", "certs/dev.key"))
        .start_with(Node::events)
        .await?;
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
        let tenure = self.node.tenure((key % SHARDS).to_string());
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
    let (status, workers) = (worker.node.reachability(), worker.node.live().len());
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
