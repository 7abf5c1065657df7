//! Tests of failure detection on slow, broken and filtered links.

mod blocked_udp;
mod broken_links;
mod detection_time;
mod pauses;
mod slow_links;
mod suspension;

use std::path::Path;

use crate::scenario::{LoadedScenario, SimRunner, run};

fn assert_passes(scenario: &str, seed: u64) {
    let loaded = LoadedScenario::parse(scenario, Path::new("detection.yaml")).unwrap();
    let case = loaded.case(seed);
    if let Some(failure) = run(&case, &mut SimRunner::new(&case)).failure {
        panic!("seed {seed}: {failure}\n{scenario}");
    }
}
