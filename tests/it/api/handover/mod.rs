//! Tests that the book's handover recipe loses no write while members join and leave under load.

mod cache;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use phalanx::simulation::{self, Testbed};
use phalanx_test_support::seeds;
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use cache::Cache;

const KEYS: usize = 200;
const ROUNDS: usize = 10;
const WRITERS: usize = 2;
/// The default message size limit.
const MESSAGE_LEN_MAX: usize = 4 << 20;
/// Turns an endless retry loop into a failure.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The members currently available to clients.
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

    /// Makes the `count` oldest members leave simultaneously.
    async fn leave(&self, count: usize) {
        let leaving: JoinSet<_> = {
            let mut caches = self.caches.lock().unwrap();
            caches.drain(..count).map(Cache::leave).collect()
        };
        leaving.join_all().await;
    }

    /// Reads or writes `key` through a random member, retrying until it succeeds.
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

/// Cycles through one writer's keys, reading back a random key after each write.
///
/// Stops once `has_ended` is set and every key has an acknowledged value, and returns those values.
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

#[ignore = "takes seconds without --release"]
#[test]
fn cache_keeps_writes_during_membership_churn() {
    simulation::for_each_seed(seeds(1..=2), async |network| {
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
            // Alternate between two kinds of step: two members join and one leaves, or one joins
            // and two leave.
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
fn cache_hands_over_more_than_one_message() {
    simulation::for_each_seed(seeds(1..=2), async |network| {
        let first = Cache::join(network.node("1").start().await?).await?;
        // JSON escapes each of these bytes as six, so ten values overflow a message.
        let value = "\u{1}".repeat(MESSAGE_LEN_MAX / 60);
        let keys: Vec<_> = (0..30).map(|key| key.to_string()).collect();
        for key in &keys {
            first.access(key, Some(&value)).await?;
        }

        let node = network.node("2").start().await?;
        let second = timeout(TIMEOUT, Cache::join(node.clone())).await??;
        let live = node.live();
        let has_moved = |key: &&String| live.owner(key).unwrap().id() == node.id();
        let moved = keys.iter().filter(has_moved).count();
        assert!((10..=20).contains(&moved), "both shares should overflow");
        timeout(TIMEOUT, first.leave()).await?;

        for key in &keys {
            assert!(second.access(key, None).await? == value, "{key} was lost");
        }
        Ok(())
    });
}

#[test]
fn cache_rejects_oversized_value() {
    simulation::for_each_seed(seeds(1..=2), async |network| {
        let cache = Cache::join(network.node("1").start().await?).await?;
        let value = "x".repeat(MESSAGE_LEN_MAX);
        let result = timeout(TIMEOUT, cache.access("key", Some(&value))).await?;
        let error = result.unwrap_err().to_string();
        assert!(error.contains("message must be at most"), "{error}");
        Ok(())
    });
}

#[test]
fn cache_hands_over_whatever_fits_a_lower_limit() {
    simulation::for_each_seed(seeds(1..=2), async |network| {
        let first = Cache::join(network.node("1").start().await?).await?;
        for (key, len) in [("a", 900), ("b", 2_000), ("c", 900), ("d", 900)] {
            first.access(key, Some(&"x".repeat(len))).await?;
        }

        let builder = network.node("2");
        let builder = builder.configure(|config| config.messaging.message_len_max = 1_024);
        let second = timeout(TIMEOUT, Cache::join(builder.start().await?)).await??;
        timeout(TIMEOUT, first.leave()).await?;

        for (key, len) in [("a", 900), ("b", 0), ("c", 900), ("d", 900)] {
            assert_eq!(second.access(key, None).await?.len(), len, "{key}");
        }
        Ok(())
    });
}
