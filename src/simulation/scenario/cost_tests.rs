//! Checks that scenarios marked `cost: quick` really are quick.
//!
//! Cost is measured as the number of events the simulator schedules. This is only a rough proxy for
//! CPU time, since events are more expensive with TLS and in large clusters, but it doesn't depend
//! on the machine or its load.

use super::docs_tests::scenarios;
use super::{LoadedScenario, ScenarioCost, SimRunner, run};

/// The event budget for a quick scenario, averaged over its seeds.
const QUICK_MAX_EVENTS: u64 = 140_000;
const SEEDS: u64 = 3;

fn count_events(loaded: &LoadedScenario, seed: u64) -> u64 {
    let case = loaded.case(seed);
    let mut runner = SimRunner::new(&case);
    assert_eq!(run(&case, &mut runner).failure, None);
    runner.network().world.queue.pushed()
}

#[test]
#[ignore = "takes a minute without --release"]
fn quick_scenarios_stay_within_event_budget() {
    let mut large = Vec::new();
    for file in scenarios() {
        let loaded = LoadedScenario::load(&file).unwrap();
        if loaded.scenario.cost != ScenarioCost::Quick {
            continue;
        }
        let total: u64 = (1..=SEEDS).map(|seed| count_events(&loaded, seed)).sum();
        let mean = total / SEEDS;
        if mean > QUICK_MAX_EVENTS {
            large.push((loaded.scenario.name.clone(), mean));
        }
    }
    assert!(
        large.is_empty(),
        "more than {QUICK_MAX_EVENTS} events with seeds 1 to {SEEDS}: {large:?}; \
         make these scenarios smaller, or give them `cost: large`"
    );
}
