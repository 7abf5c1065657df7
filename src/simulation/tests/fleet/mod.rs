//! The fleet swarm, which checks reachability against random histories of 2 to 100 workers.
//!
//! A history is a cold start followed by a few `episodes`, each of which leaves the fleet whole and
//! checks what it promises. Meanwhile, `workers` checks two promises at every step:
//!
//! * Workers whose views have matched for 30 s agree on whether they are connected.
//! * A worker that no fault has singled out never stops for 30 s.
//!
//! Histories stay within what the rule can tell apart. The fleet guide lists the rest.

mod episodes;
mod workers;

use phalanx_test_support::seeds;
use workers::{Fleet, Verdict};

fn run_history(seed: u64) -> Verdict {
    let mut fleet = Fleet::new(seed);
    fleet.cold_start()?;
    for _ in 0..3 {
        fleet.run_random_episode()?;
    }
    Ok(())
}

#[track_caller]
fn check_histories(seeds: impl Iterator<Item = u64>) {
    let run = |seed| {
        run_history(seed)
            .err()
            .map(|it| format!("seed {seed}: {it}"))
    };
    let failures: Vec<_> = seeds.filter_map(run).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn fleets_keep_their_promises() {
    check_histories(seeds(1..=200));
}

/// One of 44 survivors was slower than the rest to gather witnesses, and stopped at the next loss.
#[test]
#[ignore = "slow without --release"]
fn survivors_of_large_loss_agree() {
    check_histories([5090].into_iter());
}
