//! Counts stale shards and needlessly emptied caches in a fleet that relies on `Node::tenure`.
//!
//! Every tick, each worker reads and writes all the shards that it may serve, and nothing expires.
//! A shard is stale if another worker has written it since its owner last discarded it.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use phalanx::members::Role;
use phalanx::simulation::{FaultEffect, FaultRule, LossModel, Testbed, for_each_seed};
use phalanx::{Node, NodeBuilder};
use phalanx_test_support::{quick_or_full, seeds};
use tokio::time::sleep;

type Failure = Box<dyn Error + Send + Sync>;

const SHARDS: u8 = 30;
const TICK: Duration = Duration::from_millis(50);
const SETTLE: Duration = Duration::from_secs(15);
const WORKERS: [&str; 5] = ["a", "b", "c", "d", "e"];

#[derive(Clone)]
struct Fleet {
    network: Testbed,
    /// How often each shard has been written.
    store: Arc<Mutex<BTreeMap<u8, u64>>>,
    publishes_load: bool,
}

struct Worker {
    node: Node,
    cache: Arc<Mutex<Cache>>,
}

#[derive(Default)]
struct Cache {
    entries: BTreeMap<u8, Entry>,
    /// How often every served shard was discarded, although none was stale.
    needlessly_emptied: usize,
}

struct Entry {
    tenure: u64,
    version: u64,
    is_stale: bool,
}

impl Cache {
    fn serve(&mut self, node: &Node, store: &mut BTreeMap<u8, u64>) {
        let (mut kept, mut needless, mut needed) = (0, 0, 0);
        for (shard, tenure) in tenures(node) {
            let version = store.entry(shard).or_default();
            let mut is_stale = false;
            if let Some(entry) = self.entries.get(&shard) {
                let was_written = entry.is_stale || entry.version != *version;
                match (entry.tenure == tenure, was_written) {
                    (true, _) => (kept, is_stale) = (kept + 1, was_written),
                    (false, true) => needed += 1,
                    (false, false) => needless += 1,
                }
            }
            *version += 1;
            let entry = Entry {
                tenure,
                version: *version,
                is_stale,
            };
            self.entries.insert(shard, entry);
        }
        self.needlessly_emptied += usize::from(needless > 0 && kept + needed == 0);
    }
}

fn tenures(node: &Node) -> impl Iterator<Item = (u8, u64)> {
    (0..SHARDS).filter_map(|shard| Some((shard, node.tenure([shard])?)))
}

impl Fleet {
    fn new(network: &Testbed) -> Self {
        network.set_time_limit(Duration::from_secs(1_000));
        Self {
            network: network.clone(),
            store: Arc::default(),
            publishes_load: false,
        }
    }

    async fn run_worker(self, builder: NodeBuilder) -> Result<Worker, Failure> {
        let builder = builder.configure(|config| config.cluster_size = 0);
        let node = builder.role(Role::Gateway).start().await?;
        let cache = Arc::<Mutex<Cache>>::default();
        let worker = Worker {
            node: node.clone(),
            cache: Arc::clone(&cache),
        };
        tokio::spawn(async move {
            for tick in 0..u64::MAX {
                let store = &self.store;
                cache
                    .lock()
                    .unwrap()
                    .serve(&node, &mut store.lock().unwrap());
                if self.publishes_load && tick % 40 == 0 {
                    // This fails once the node is leaving.
                    let _ = node.set_metadata("load", tick.to_string()).await;
                }
                sleep(TICK).await;
            }
        });
        Ok(worker)
    }

    async fn start(&self, ids: &[&str]) -> Result<Vec<Worker>, Failure> {
        let mut workers = Vec::new();
        for id in ids {
            let worker = self.clone().run_worker(self.network.node(id));
            workers.push(self.network.spawn(id, worker).await??);
        }
        Ok(workers)
    }

    async fn start_settled(&self) -> Result<Vec<Worker>, Failure> {
        let workers = self.start(&WORKERS).await?;
        sleep(SETTLE).await;
        for worker in &workers {
            worker.cache.lock().unwrap().needlessly_emptied = 0;
        }
        Ok(workers)
    }
}

async fn assert_fresh_once_settled(workers: &[Worker]) {
    sleep(SETTLE).await;
    let (mut served, mut stale) = (0, 0);
    for Worker { node, cache } in workers {
        for (shard, _) in tenures(node) {
            served += 1;
            stale += usize::from(cache.lock().unwrap().entries[&shard].is_stale);
        }
    }
    assert_eq!(served, SHARDS, "each shard should have one owner");
    assert_eq!(stale, 0, "no shard should be stale");
}

fn needlessly_emptied(workers: &[Worker]) -> usize {
    let count = |worker: &Worker| worker.cache.lock().unwrap().needlessly_emptied;
    workers.iter().map(count).sum()
}

#[test]
fn join_during_stall_leaves_nothing_stale() {
    for_each_seed(seeds(1..=2), async |network| {
        let fleet = Fleet::new(&network);
        let mut workers = fleet.start_settled().await?;
        network.pause("e");
        workers.extend(fleet.start(&["new"]).await?);
        sleep(Duration::from_millis(900)).await;
        network.resume("e");
        assert_fresh_once_settled(&workers).await;
        assert_eq!(needlessly_emptied(&workers[..5]), 0);
        Ok(())
    });
}

#[test]
fn lossy_scale_out_leaves_nothing_stale() {
    for_each_seed(seeds(1..=2), async |network| {
        let fleet = Fleet::new(&network);
        let mut workers = fleet.start_settled().await?;
        let loss = FaultEffect::Lose(LossModel::percent(20));
        let rule = network.add_rule(FaultRule::everywhere(None, loss));
        workers.extend(fleet.start(&["f", "g", "h"]).await?);
        sleep(Duration::from_secs(10)).await;
        network.remove_rule(rule);
        assert_fresh_once_settled(&workers).await;
        Ok(())
    });
}

#[test]
fn visit_during_stall_leaves_nothing_stale() {
    for_each_seed(seeds(1..=3), async |network| {
        let fleet = Fleet::new(&network);
        let workers = fleet.start_settled().await?;
        network.pause("e");
        let visitor = fleet.start(&["visitor"]).await?.remove(0);
        sleep(Duration::from_secs(1)).await;
        drop(network.spawn("visitor", async move { visitor.node.leave(TICK).await }));
        sleep(Duration::from_secs(1)).await;
        network.resume("e");
        assert_fresh_once_settled(&workers).await;
        Ok(())
    });
}

#[test]
fn merge_leaves_nothing_stale() {
    for_each_seed(seeds(1..=2), async |network| {
        let fleet = Fleet::new(&network);
        let mut workers = fleet.start_settled().await?;
        let (larger, smaller) = WORKERS.split_at(3);
        let partition = network.partition(&[larger, smaller]);
        sleep(SETTLE).await;
        smaller.iter().for_each(|id| network.crash(id));
        workers.truncate(larger.len());
        workers.extend(fleet.start(smaller).await?);
        sleep(SETTLE).await;
        let served = workers.iter().flat_map(|worker| tenures(&worker.node));
        assert_eq!(served.count(), 2 * usize::from(SHARDS));
        network.remove_rule(partition);
        assert_fresh_once_settled(&workers).await;
        Ok(())
    });
}

#[test]
fn isolated_worker_empties_no_other_cache() {
    for_each_seed(seeds(1..=3), async |network| {
        let workers = Fleet::new(&network).start_settled().await?;
        let partition = network.partition(&[&WORKERS[..4], &WORKERS[4..]]);
        sleep(Duration::from_secs(40)).await;
        network.remove_rule(partition);
        assert_fresh_once_settled(&workers).await;
        assert_eq!(needlessly_emptied(&workers), 0);
        Ok(())
    });
}

#[test]
fn brief_stall_empties_no_cache() {
    for_each_seed(seeds(1..=3), async |network| {
        let mut fleet = Fleet::new(&network);
        fleet.publishes_load = true;
        let workers = fleet.start_settled().await?;
        network.pause("e");
        sleep(Duration::from_millis(2_500)).await;
        network.resume("e");
        assert_fresh_once_settled(&workers).await;
        assert_eq!(needlessly_emptied(&workers), 0);
        Ok(())
    });
}

/// Faults come one at a time, since a worker that serves across a partition and then exits tells
/// nobody. Only a lifetime bounds that case.
#[test]
fn chaos_leaves_nothing_stale_and_empties_few_caches() {
    for_each_seed(seeds(1..=quick_or_full(3, 20)), async |network| {
        let mut fleet = Fleet::new(&network);
        fleet.publishes_load = network.random(2) == 0;
        let chaos = network
            .chaos(5)
            .replace_members()
            .max_at_once(1)
            .duration(Duration::from_secs(60))
            .max_fault_duration(Duration::from_secs(25));
        let program = |_, builder| fleet.clone().run_worker(builder);
        let workers = chaos.run(program).await?;
        assert_fresh_once_settled(&workers).await;
        let faults = network.chaos_faults().lines().count();
        let emptied = needlessly_emptied(&workers);
        assert!(
            emptied <= faults,
            "{faults} faults emptied {emptied} caches"
        );
        Ok(())
    });
}
