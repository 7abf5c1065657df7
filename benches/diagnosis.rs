//! Measures the cost of `Node::diagnosis` in a TLS cluster of 100 members, relative to copying the
//! member list with `Node::members`.
//!
//! ```sh
//! cargo bench --bench diagnosis
//! ```

use std::hint::black_box;
use std::time::{Duration, Instant};

use phalanx::Node;
use phalanx::simulation::for_each_seed;

const MEMBERS: usize = 100;
const CALLS: usize = 1_001;

fn main() {
    for_each_seed([1], async |network| {
        let mut nodes = Vec::new();
        for id in 0..MEMBERS {
            nodes.push(network.node(id).start().await?);
        }
        let node = &nodes[0];
        node.wait_until(|live| live.len() == MEMBERS).await?;
        report("healthy", node);

        network.partition(&[&[0], &Vec::from_iter(1..MEMBERS)]);
        node.wait_until(|live| live.len() < MEMBERS / 2).await?;
        report("cut off", node);
        Ok(())
    });
}

fn report(state: &str, node: &Node) {
    let diagnosis = median_time(|| node.diagnosis());
    let ratio = diagnosis.div_duration_f64(median_time(|| node.members()));
    println!("{state}: {diagnosis:.0?} per call, {ratio:.1} times as long as `members`");
}

#[expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]
fn median_time<T>(call: impl Fn() -> T) -> Duration {
    let time = |_| {
        let started = Instant::now();
        black_box(call());
        started.elapsed()
    };
    let mut times: Vec<_> = (0..CALLS).map(time).collect();
    times.sort_unstable();
    times[CALLS / 2]
}
