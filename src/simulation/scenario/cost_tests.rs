//! Checks that scenarios of `cost: quick` are quick. This needs a release build: `cargo test
//! --release -p phalanx-simulation --lib scenario::cost -- --ignored`.

use std::fs;
use std::time::Duration;

use super::docs_tests::scenarios;
use super::{LoadedScenario, ScenarioCost, SimRunner, run};

/// The most CPU time that a seed of a quick scenario takes.
const QUICK_MAX: Duration = Duration::from_millis(250);
const SEEDS: u32 = 3;

/// Returns the CPU time of this thread, or `None` if the system does not report it.
fn cpu_time() -> Option<Duration> {
    let times = fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    let nanos = times.split_whitespace().next()?.parse().ok()?;
    Some(Duration::from_nanos(nanos))
}

#[test]
#[ignore = "means nothing without --release"]
fn quick_scenarios_stay_within_cpu_budget() {
    let mut slow = Vec::new();
    for file in scenarios() {
        let loaded = LoadedScenario::load(&file).unwrap();
        let name = &loaded.scenario.name;
        let Some(before) = cpu_time().filter(|_| loaded.scenario.cost == ScenarioCost::Quick)
        else {
            continue;
        };
        for seed in 1..=SEEDS {
            let case = loaded.case(seed.into());
            assert_eq!(run(&case, &mut SimRunner::new(&case)).failure, None);
        }
        let each = (cpu_time().unwrap() - before) / SEEDS;
        println!("{name}: {each:?}");
        if each > QUICK_MAX {
            slow.push(format!("{name} takes {each:?} a seed"));
        }
    }
    assert_eq!(slow, Vec::<String>::new());
}
