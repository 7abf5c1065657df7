//! Measures our state machine in the simulator. Run the experiments with
//! `cargo bench --bench papers -- WHAT`.
//!
//! | WHAT | measures |
//! |---|---|
//! | `cost [MEMBERS…] [--tls]` | traffic, connections and memory per node, by default for 10, 64, 100 and 1,000 members |
//! | `scale [MEMBERS] [--tls] [--uncut]` | time and memory for about a thousand members to join and then recover from a partition (with `--uncut`, they lose a process and a rack instead) |
//! | `verdicts [ROW…] [--seeds N] [--from SEED] [--short]` | how quickly and accurately members are declared dead, checked against limits |
//!
//! Runs are spread across all CPUs unless `PAPERS_JOBS` sets a different number of threads. Seeds
//! are fixed, so all results except wall-clock times are reproducible.

mod detection_time;
mod parallel;
mod scale;

use std::process::ExitCode;

use cap::Cap;
use mimalloc::MiMalloc;

/// The same allocator as the binary, wrapped to count allocated bytes.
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
        Some("verdicts") => return run_verdicts(&args[1..]),
        _ => println!("choose one: cost, scale or verdicts"),
    }
    ExitCode::SUCCESS
}

/// Parses the arguments to `verdicts` and runs the selected rows.
fn run_verdicts(args: &[String]) -> ExitCode {
    let mut rows = Vec::new();
    let mut first_seed = 0;
    let mut runs = None;
    let mut is_short = false;
    let mut args = args.iter().map(String::as_str);
    while let Some(arg) = args.next() {
        match arg {
            // Added by Cargo.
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
