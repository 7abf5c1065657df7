//! One worker in an autoscaled fleet. The workers divide a fixed set of shards among themselves, and
//! each one caches the keys in its shards. A worker gives up its shards while it is cut off, and
//! discards its cache whenever other workers may have held them.
//!
//! The worker prints the address at which it answers `GET /KEY` and `PUT /KEY`, where keys are
//! numbers. The `store` directory stands in for a database that all workers share.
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
use phalanx::{Credentials, LiveView, Node, NodeStopped, Reachability, StopReason};
use tokio::net::TcpListener;

const SHARDS: u32 = 12;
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
    let router = Router::new().route("/{key}", get(read).put(write));
    tokio::spawn(axum::serve(listener, router.with_state(worker.clone())).into_future());

    tokio::select! {
        _ = worker.follow_shards() => {}
        result = shutdown_signal() => result?,
    }
    match node.leave(LEAVE_TIMEOUT).await {
        StopReason::Left { .. } | StopReason::LeaveTimedOut { .. } => Ok(()),
        reason => Err(reason.into()),
    }
}

struct Worker {
    node: Node,
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    /// The ownership epoch in which the values were cached.
    epoch: u64,
    values: HashMap<u32, String>,
}

impl Worker {
    /// Keeps this worker's shards up to date until the node stops.
    async fn follow_shards(&self) -> Result<(), NodeStopped> {
        self.node.ready().await?;
        let (mut live, mut reachability) = (self.node.watch(), self.node.watch_reachability());
        let mut shards = BTreeSet::new();
        loop {
            let (view, status) = (live.borrow_and_update(), reachability.borrow_and_update());
            let is_ours = |shard: &u32| self.owns(&view, *shard);
            match status {
                Reachability::Connected => shards = (0..SHARDS).filter(is_ours).collect(),
                Reachability::CutOff => shards.clear(),
                _ => shards.retain(is_ours),
            }
            // A shard that has moved away may be modified before it comes back.
            let is_kept = |key: &u32, _: &mut String| shards.contains(&(key % SHARDS));
            self.lock_cache().values.retain(is_kept);
            println!("{status}, {} workers, shards {shards:?}", view.len());
            tokio::select! {
                changed = live.changed() => changed?,
                changed = reachability.changed() => changed?,
            }
        }
    }

    /// Locks the cache if this worker may serve `key`, first discarding anything that may be stale.
    fn cache_for(&self, key: u32) -> Result<MutexGuard<'_, Cache>, StatusCode> {
        let mut cache = self.lock_cache();
        let Some(epoch) = self.node.ownership_epoch() else {
            return Err(StatusCode::SERVICE_UNAVAILABLE);
        };
        if epoch != cache.epoch {
            cache.values.clear();
            cache.epoch = epoch;
        }
        if !self.owns(&self.node.live(), key % SHARDS) {
            return Err(StatusCode::MISDIRECTED_REQUEST);
        }
        Ok(cache)
    }

    fn owns(&self, view: &LiveView, shard: u32) -> bool {
        let owner = view.owner(shard.to_string());
        owner.is_some_and(|owner| owner.id() == self.node.id())
    }

    fn lock_cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().expect("lock should not be poisoned")
    }
}

async fn read(
    State(worker): State<Arc<Worker>>,
    Path(key): Path<u32>,
) -> Result<String, StatusCode> {
    let mut cache = worker.cache_for(key)?;
    if let Some(value) = cache.values.get(&key) {
        return Ok(value.clone());
    }
    let value = fs::read_to_string(format!("store/{key}")).or(Err(StatusCode::NOT_FOUND))?;
    cache.values.insert(key, value.clone());
    Ok(value)
}

async fn write(
    State(worker): State<Arc<Worker>>,
    Path(key): Path<u32>,
    value: String,
) -> Result<(), StatusCode> {
    let mut cache = worker.cache_for(key)?;
    fs::write(format!("store/{key}"), &value).or(Err(StatusCode::INTERNAL_SERVER_ERROR))?;
    cache.values.insert(key, value);
    Ok(())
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
