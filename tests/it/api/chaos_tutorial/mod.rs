//! The book's chaos and partition tests, along with the cache that they exercise.
//!
//! No write may be lost while members join and leave under load, and no value may be stale once
//! faults have healed.

mod cache;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use phalanx::NodeBuilder;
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

#[test]
fn cache_drops_value_overwritten_during_partition() {
    simulation::for_each_seed(1..=3, async |network| {
        let mut caches = Vec::new();
        for id in ["1", "2", "3"] {
            caches.push(Cache::join(network.node(id).start().await?).await?);
        }
        let fruits = [
            "apple", "cherry", "grape", "pear", "pepper", "plum", "tomato",
        ];
        for fruit in fruits {
            caches[0].access(fruit, Some("green")).await?;
        }

        let cut = network.partition(&[&["1"], &["2", "3"]]);
        for fruit in fruits {
            caches[0].access(fruit, Some("red")).await?;
        }
        network.remove_rule(cut);
        sleep(Duration::from_secs(30)).await;

        for fruit in fruits {
            let value = caches[1].access(fruit, None).await?;
            assert!(value != "green", "the {fruit} is still green");
        }
        Ok(())
    });
}

#[test]
fn cache_returns_no_stale_value_after_heal() {
    let keys = |id: &str| (0..15).map(|n| format!("{id}/{n}")).collect::<Vec<_>>();
    let program = |id: String, node: NodeBuilder| async move {
        let cache = Cache::join(node.start().await?).await?;
        let client = Arc::clone(&cache);
        let writer = tokio::spawn(async move {
            for (value, pause) in [("old", 0), ("new", 2)] {
                for key in keys(&id) {
                    client.access(&key, Some(value)).await.unwrap();
                    tracing::info!("{key} is {value}");
                    sleep(Duration::from_secs(pause)).await;
                }
            }
            keys(&id)
        });
        Ok((cache, writer))
    };
    simulation::for_each_seed(11..=14, async |network| {
        let members = network.chaos(3).run(program).await?;
        sleep(Duration::from_secs(15)).await;
        for (cache, writer) in members {
            for key in writer.await? {
                assert!(cache.access(&key, None).await? != "old", "{key} is stale");
            }
        }
        Ok(())
    });
}

/// Runs `test` with the cache's bug reintroduced and returns the failure message. The message takes
/// the test's name from the thread name.
fn failure_without_fix(name: &str, test: fn()) -> String {
    let thread = thread::Builder::new().name(format!("api::chaos_tutorial::{name}"));
    let running = thread.spawn(move || {
        cache::HAS_BUG.set(true);
        test();
    });
    let failure = running
        .unwrap()
        .join()
        .expect_err("the test should find the bug");
    *failure.downcast().unwrap()
}

#[test]
fn partition_test_finds_stale_value() {
    let text = failure_without_fix(
        "cache_drops_value_overwritten_during_partition",
        cache_drops_value_overwritten_during_partition,
    );
    assert!(text.contains(" is still green"), "{text}");
    assert!(
        text.contains(", at tests"),
        "the path should be direct: {text}"
    );
}

/// The tutorial shows this run's failure message and report.
#[test]
#[ignore = "slow: shrinks a failing chaos run and renders its report in a browser"]
fn browser_shows_stale_value_of_chaos_tutorial() {
    let text = failure_without_fix(
        "cache_returns_no_stale_value_after_heal",
        cache_returns_no_stale_value_after_heal,
    );
    let page = "docs/tutorial/chaos-test.md";
    for line in phalanx_test_support::read_between(page, "```text\n", "```").lines() {
        let is_printed = line.split('…').all(|part| text.contains(part));
        assert!(is_printed, "update {line:?} in {page} to match:\n{text}");
    }

    if let Some(browser) = crate::support::browser::HeadlessBrowser::find() {
        let file = text.lines().find_map(|line| line.strip_prefix("report: "));
        let file = std::path::Path::new(file.unwrap());
        let drawn = browser.dump(file, "");
        for expected in [
            r#"class="fail">FAIL<"#,
            "<dt>Views</dt>",
            r#"<li class="log">"#,
        ] {
            assert!(
                drawn.contains(expected),
                "the page should contain {expected}"
            );
        }
        if let Some(window) = crate::support::webdriver::BrowserPage::open() {
            crate::support::browser::save_screenshot("chaos", &window.screenshot_report(file));
        }
    }
}
