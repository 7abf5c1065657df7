//! Measures the cost of `Node::tenure` relative to `node.live().owner(key)`, and fails if it is
//! more than twice as high.
//!
//! ```sh
//! cargo bench --bench tenure
//! ```
//!
//! The node owns every measured key, which is the slowest case since no member can be skipped.

mod cluster;

use std::hint::black_box;
use std::sync::Barrier;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use phalanx_node::Node;

use cluster::Cluster;

const KEYS: usize = 64;
/// Calls per measurement, shared among the threads.
const CALLS: usize = 1 << 17;
const ROUNDS: usize = 9;
const RATIO_MAX: f64 = 2.0;

#[tokio::main]
async fn main() -> Result<()> {
    let mut cluster = Cluster::start().await?;
    cluster.contact.ready().await?;
    let mut worst = 0.0_f64;
    println!("members  threads     owner    tenure  ratio");
    for members in [5, 100, 1_000] {
        while cluster.size + 1 < members {
            cluster.add_member().await?;
        }
        let node = &cluster.contact;
        ensure!(node.live().len() == members as usize, "members are missing");
        let candidates = (0..1_000_000).map(|number| format!("user/{number}"));
        let owned = candidates.filter(|key| node.tenure(key).is_some());
        let keys: Vec<_> = owned.take(KEYS).collect();
        ensure!(keys.len() == KEYS, "the node should be serving");
        for threads in [1, 4, 32] {
            let (owner, tenure) = compare(node, &keys, threads);
            let ratio = tenure.div_duration_f64(owner);
            println!("{members:7}  {threads:7}  {owner:8.0?}  {tenure:8.0?}  {ratio:5.2}");
            worst = worst.max(ratio);
        }
    }
    ensure!(worst <= RATIO_MAX, "`tenure` took {worst:.2} times as long");
    Ok(())
}

/// Returns the best time per call of `owner` and `tenure`, alternating so that noise affects both.
fn compare(node: &Node, keys: &[String], threads: usize) -> (Duration, Duration) {
    let (mut owner, mut tenure) = (Duration::MAX, Duration::MAX);
    for _ in 0..ROUNDS {
        owner = owner.min(time(keys, threads, |key| node.live().owner(key).is_some()));
        tenure = tenure.min(time(keys, threads, |key| node.tenure(key).is_some()));
    }
    (owner, tenure)
}

#[expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]
fn time(keys: &[String], threads: usize, call: impl Fn(&str) -> bool + Sync) -> Duration {
    let start = Barrier::new(threads);
    let started = Instant::now();
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                start.wait();
                for key in keys.iter().cycle().take(CALLS / threads) {
                    assert!(call(black_box(key)));
                }
            });
        }
    });
    started.elapsed() / CALLS as u32
}
