//! Tests of the cache in `examples/cache.rs`. Members join and leave while clients write and read,
//! and no write may be lost.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use phalanx::simulation::{self, Testbed};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

#[path = "../../../examples/cache.rs"]
mod example;
use example::Cache;

const KEYS: usize = 200;
const ROUNDS: usize = 10;
const WRITERS: usize = 2;

/// The members that clients can use.
struct CacheCluster {
    network: Testbed,
    caches: Mutex<Vec<Arc<Cache>>>,
}

impl CacheCluster {
    async fn join(self: Arc<Self>, id: String) {
        let node = self.network.node(id).start().await.unwrap();
        let cache = Cache::join(node).await.unwrap();
        self.caches.lock().unwrap().push(cache);
    }

    /// Lets the oldest members leave, all at the same time.
    async fn leave(&self, count: usize) {
        let leaving: JoinSet<_> = {
            let mut caches = self.caches.lock().unwrap();
            caches.drain(..count).map(Cache::leave).collect()
        };
        leaving.join_all().await;
    }

    /// Sends the request to a random member.
    async fn access(&self, rng: &mut Pcg64, key: &str, new: Option<&str>) -> String {
        loop {
            let cache = {
                let caches = self.caches.lock().unwrap();
                Arc::clone(&caches[rng.random_range(..caches.len())])
            };
            if let Ok(value) = cache.access(key, new).await {
                return value;
            }
            // The member has left in the meantime.
            sleep(Duration::from_millis(1)).await;
        }
    }
}

/// Writes to the keys of one writer in turn, and reads any key after each write. It stops when each
/// key has an acknowledged value and `has_ended` is true. Returns these values.
async fn write(
    cluster: Arc<CacheCluster>,
    writer: usize,
    has_ended: watch::Receiver<bool>,
) -> BTreeMap<String, String> {
    let mut rng = Pcg64::seed_from_u64(writer as u64);
    let mut acknowledged = BTreeMap::new();
    for number in 0.. {
        let key = format!("key {}", (number * WRITERS + writer) % KEYS);
        let value = format!("value {number}");
        assert_eq!(cluster.access(&mut rng, &key, Some(&value)).await, value);
        acknowledged.insert(key, value);
        let nth = rng.random_range(..acknowledged.len());
        let (key, value) = acknowledged.iter().nth(nth).unwrap();
        assert_eq!(cluster.access(&mut rng, key, None).await, *value, "{key}");
        if acknowledged.len() == KEYS / WRITERS && *has_ended.borrow() {
            break;
        }
    }
    acknowledged
}

#[test]
fn cache_keeps_writes_during_membership_churn() {
    simulation::for_each_seed(1..=2, async |network| {
        let cluster = Arc::new(CacheCluster {
            network,
            caches: Mutex::default(),
        });
        for id in ["first", "second", "third"] {
            Arc::clone(&cluster).join(id.to_owned()).await;
        }
        let (end, has_ended) = watch::channel(false);
        let write = |writer| tokio::spawn(write(Arc::clone(&cluster), writer, has_ended.clone()));
        let writers: Vec<_> = (0..WRITERS).map(write).collect();
        for round in 0..ROUNDS {
            // First two members join while one leaves, then one joins while two leave.
            let (joining, leaving) = [(2, 1), (1, 2)][round % 2];
            let join = |number| Arc::clone(&cluster).join(format!("{round}.{number}"));
            let joining: JoinSet<_> = (0..joining).map(join).collect();
            cluster.leave(leaving).await;
            joining.join_all().await;
        }
        end.send_replace(true);
        let mut rng = Pcg64::seed_from_u64(WRITERS as u64);
        let mut count = 0;
        for writer in writers {
            for (key, value) in writer.await? {
                assert_eq!(cluster.access(&mut rng, &key, None).await, value, "{key}");
                count += 1;
            }
        }
        assert_eq!(count, KEYS);
        Ok(())
    });
}

#[test]
fn example_cache_keeps_writes_across_partition() {
    simulation::for_each_seed(1..=5, async |network| {
        let mut caches = Vec::new();
        for id in ["1", "2", "3"] {
            let node = network.node(id).start().await?;
            node.joined().await?;
            caches.push(Cache::join(node).await?);
        }
        caches[0].access("apple", Some("red")).await?;

        let cut = network.partition(&[&["1", "2"], &["3"]]);
        sleep(Duration::from_secs(30)).await;
        network.remove_rule(cut);
        sleep(Duration::from_secs(30)).await;

        for cache in &caches {
            assert_eq!(cache.access("apple", None).await?, "red");
        }
        Ok(())
    });
}
