//! Measures the cost of `Placement::owners` relative to `LiveView::owners` for the same ids, and
//! fails if it is higher by more than measurement noise.
//!
//! ```sh
//! cargo bench --bench placement
//! ```
//!
//! Each lookup asks for three owners, either from all ids or from three zones.

mod cluster;

use std::hint::black_box;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use phalanx_protocol::{LiveMember, Placement};

use cluster::Cluster;

const KEYS: usize = 256;
const ROUNDS: usize = 51;
const REPLICAS: usize = 3;
/// Without zones, both lookups do the same work, so their ratio varies around 1.
const RATIO_MAX: f64 = 1.1;

#[tokio::main]
async fn main() -> Result<()> {
    let mut cluster = Cluster::start().await?;
    let keys: Vec<_> = (0..KEYS).map(|number| format!("user/{number}")).collect();
    let mut worst = 0.0_f64;
    println!(" ids  live view  placement  ratio  with zones  ratio");
    for members in [3, 10, 100, 1_000] {
        while cluster.size + 1 < members {
            cluster.add_member().await?;
        }
        let live = cluster.contact.live();
        ensure!(live.len() == members as usize, "members are missing");
        let all = Placement::new(&*live)?;
        let zoned = Placement::one_per_zone(live.iter().zip(["a", "b", "c"].iter().cycle()))?;
        for key in &keys {
            let owners = live.owners(key, REPLICAS).into_iter().map(LiveMember::id);
            ensure!(owners.eq(all.owners(key, REPLICAS)), "the orders differ");
        }

        // Keep the best time of each, alternating so that noise affects all three.
        let [mut view, mut plain, mut spread] = [Duration::MAX; 3];
        for _ in 0..ROUNDS {
            view = view.min(time(&keys, |key| live.owners(key, black_box(REPLICAS))));
            plain = plain.min(time(&keys, |key| all.owners(key, black_box(REPLICAS))));
            spread = spread.min(time(&keys, |key| zoned.owners(key, black_box(REPLICAS))));
        }
        let ratios = [plain, spread].map(|it| it.div_duration_f64(view));
        println!(
            "{members:4}  {view:9.1?}  {plain:9.1?}  {:5.2}  {spread:10.1?}  {:5.2}",
            ratios[0], ratios[1]
        );
        worst = ratios.into_iter().fold(worst, f64::max);
    }
    ensure!(worst <= RATIO_MAX, "a lookup took {worst:.2} times as long");
    Ok(())
}

#[expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]
fn time<T>(keys: &[String], lookup: impl Fn(&str) -> T) -> Duration {
    let started = Instant::now();
    for key in keys {
        black_box(lookup(black_box(key)));
    }
    started.elapsed() / KEYS as u32
}
