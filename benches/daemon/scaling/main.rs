//! Runs each command, management endpoint and library call that takes a collection at a usual size
//! and at ten times that, and fails if its CPU time or peak memory grows much faster.
//!
//! Run it with `cargo bench --bench scaling`, optionally followed by `-- WORD` to select the cases
//! whose names contain a word. It requires Linux.

#[path = "../cluster.rs"]
mod cluster;
mod files;
mod large_view;
mod meter;
#[path = "../process.rs"]
mod process;
mod running_nodes;

use std::env;

use anyhow::{Result, ensure};

use meter::Meter;

const RATIO_MAX: f64 = 15.0;

/// Cases that are allowed to exceed the ratio, and why.
const QUADRATIC: [(&str, &str); 3] = [
    ("GET /doctor: running nodes", "every pair is tested"),
    ("local --check: nodes", "every node verifies every other"),
    ("simulate: nodes", "every node verifies every other"),
];

#[tokio::main]
async fn main() -> Result<()> {
    // Cargo adds `--bench`.
    let filter = env::args().skip(1).find(|arg| !arg.starts_with('-'));
    let filter = filter.unwrap_or_default();
    let usual = measure(&filter, 1).await?;
    let large = measure(&filter, 10).await?;

    println!("| case | sizes | CPU time | ratio | peak memory | ratio | |");
    println!("|---|---|---|---|---|---|---|");
    let mut failures = [usual.failures, large.failures].concat();
    for usual in &usual.costs {
        let Some(large) = large.costs.iter().find(|it| it.case == usual.case) else {
            continue;
        };
        let cpu = large.cpu_millis / usual.cpu_millis;
        let memory = large.memory_mib / usual.memory_mib;
        let excuse = QUADRATIC.iter().find(|(case, _)| *case == usual.case);
        println!(
            "| {} | {}, {} | {:.2}, {:.2} ms | {cpu:.1} | {:.0}, {:.0} MiB | {memory:.1} | {} |",
            usual.case,
            usual.size,
            large.size,
            usual.cpu_millis,
            large.cpu_millis,
            usual.memory_mib,
            large.memory_mib,
            excuse.map_or("", |(_, reason)| reason),
        );
        if cpu.max(memory) > RATIO_MAX && excuse.is_none() {
            failures.push(format!("{} grew over {RATIO_MAX} times", usual.case));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Runs the selected cases at `scale` times their usual size.
async fn measure(filter: &str, scale: usize) -> Result<Meter> {
    let mut meter = Meter::new(filter)?;
    files::measure(&mut meter, scale).await?;
    running_nodes::measure(&mut meter, scale).await?;
    large_view::measure(&mut meter, scale).await?;
    Ok(meter)
}
