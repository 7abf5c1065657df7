//! Checks that the schema matches the types, that every shipped scenario parses, and that the
//! book's tuning profiles work.

use std::fs;
use std::path::{Path, PathBuf};

use super::{LoadedScenario, Scenario, SimRunner, run};
use phalanx_test_support::{files_below, read_file, repository, seeds};

/// After changing the types, run `UPDATE_DOCS=1 cargo test docs` to regenerate the schema.
#[test]
fn schema_matches_scenario_types() {
    let schema = schemars::schema_for!(Scenario).to_value();
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenario/schema.json");
    // Strip the indentation, since the file is embedded in the binary.
    let expected = serde_json::to_string_pretty(&schema)
        .unwrap()
        .lines()
        .map(|line| line.trim_start().to_owned() + "\n")
        .collect::<String>();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        fs::write(&file, expected).unwrap();
    } else {
        let is_same = fs::read_to_string(&file).unwrap() == expected;
        assert!(
            is_same,
            "{file:?} is out of date; run `UPDATE_DOCS=1 cargo test docs`"
        );
    }
}

/// Serializing a scenario and parsing it again yields the same scenario.
#[test]
fn shipped_scenarios_round_trip_through_yaml() {
    for file in scenarios() {
        let loaded = LoadedScenario::load(&file).unwrap_or_else(|error| panic!("{error}"));
        let text = loaded.scenario.to_yaml();
        let again =
            LoadedScenario::parse(&text, &file).unwrap_or_else(|error| panic!("{error}\n{text}"));
        assert_eq!(again.scenario.to_yaml(), text, "{}", file.display());
        let spans = |loaded: &LoadedScenario| loaded.case(1).plan.spans;
        assert_eq!(spans(&again), spans(&loaded), "{}", file.display());
    }
}

#[test]
#[ignore = "slow; run by `.ci/run simulations`"]
fn tuning_profiles_survive_chaos() {
    let guide = read_file("docs/howto/tune-failure-detection.md");
    let blocks = guide.split("```").filter_map(|it| it.split_once('\n'));
    let profiles: Vec<_> = blocks
        .map(|(_, code)| code)
        .filter(|code| code.starts_with("zeebe.broker"))
        .collect();
    assert!(
        profiles.len() >= 3,
        "docs/howto/tune-failure-detection.md should have three `zeebe.broker` blocks; restore \
         them or update this test"
    );
    let defaults = "";
    for profile in profiles.into_iter().chain([defaults]) {
        let profile = profile.replace('\n', "\n    ");
        for (voters, udp) in [(3, true), (3, false), (5, true), (5, false)] {
            let text = format!(
                "\
timeline: [{{at: 60s, chaos: {{mean_gap: 5s, until: 3m}}}}]
nodes:
  count: 5
  contacts: n1..n3
  tls: true
  config:
    zeebe.broker.cluster.clusterSize: {voters}
    zeebe.broker.network.udpEnabled: {udp}
    {profile}"
            );
            let loaded = LoadedScenario::parse(&text, Path::new("chaos.yaml"))
                .expect("the profiles in docs/howto/tune-failure-detection.md should be valid");
            for seed in seeds(1..=5) {
                let case = loaded.case(seed);
                let failure = run(&case, &mut SimRunner::new(&case)).failure;
                assert_eq!(failure, None, "\n{text}");
            }
        }
    }
}

pub(crate) fn scenarios() -> Vec<PathBuf> {
    files_below(&repository().join("simulations"), "yaml")
}
