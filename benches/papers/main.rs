//! Published experiments, repeated with our state machine: `cargo bench --bench papers -- WHAT`.
//!
//! | WHAT | |
//! |---|---|
//! | `cost [MEMBERS…] [--tls]` | the traffic, connections and memory of one node, by default with 10, 64, 100 and 1,000 members |
//! | `scale [MEMBERS] [--tls] [--uncut]` | about a thousand members join, are divided by a partition, and heal: time and memory. With `--uncut`, they lose a process and a rack instead |
//! | `swim` | the SWIM paper's table: load, detection, dissemination, false detections |
//! | `verdicts [ROW…] [--seeds N] [--from SEED] [--short]` | how soon and how correctly members are declared dead, compared with limits |
//!
//! Runs use all processors. `PAPERS_JOBS` can set another number of runs at a time. Seeds are
//! fixed, so every run gives the same figures, except for real times.

mod detection_time;
mod parallel;
mod scale;
mod swim;
mod swim_table;

use std::process::ExitCode;

use cap::Cap;
use mimalloc::MiMalloc;

/// The allocator of the program, which counts allocated bytes.
#[global_allocator]
static ALLOCATOR: Cap<MiMalloc> = Cap::new(MiMalloc, usize::MAX);

fn main() -> ExitCode {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let has = |flag: &str| args.iter().any(|arg| arg == flag);
    let sizes: Vec<u32> = args.iter().filter_map(|arg| arg.parse().ok()).collect();
    let size = sizes.first().copied().unwrap_or(1_000);
    match args.first().map(String::as_str) {
        Some("cost") => scale::print_costs(&sizes, has("--tls")),
        Some("scale") => scale::run(size, has("--tls"), has("--uncut")),
        Some("swim") => swim_table::run(),
        Some("verdicts") => return run_verdicts(&args[1..]),
        _ => println!("choose one: cost, scale, swim or verdicts"),
    }
    ExitCode::SUCCESS
}

/// Reads the names of rows and the number of runs from the arguments, and runs the rows.
fn run_verdicts(args: &[String]) -> ExitCode {
    let mut rows = Vec::new();
    let mut first_seed = 0;
    let mut runs = None;
    let mut is_short = false;
    let mut args = args.iter().map(String::as_str);
    while let Some(arg) = args.next() {
        match arg {
            // Cargo adds this argument.
            "--bench" => {}
            "--from" => {
                let seed = args.next().and_then(|seed| seed.parse().ok());
                first_seed = seed.expect("`--from` needs a number");
            }
            "--seeds" => runs = args.next().and_then(|runs| runs.parse().ok()),
            "--short" => is_short = true,
            row => rows.push(row),
        }
    }
    detection_time::run(&rows, first_seed, runs, is_short)
}
