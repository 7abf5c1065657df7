//! Checks that the schema matches the types, and that every shipped scenario parses.

use std::fs;
use std::path::{Path, PathBuf};

use super::{LoadedScenario, Scenario};
use phalanx_test_support::{files_below, repository};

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

pub(crate) fn scenarios() -> Vec<PathBuf> {
    files_below(&repository().join("simulations"), "yaml")
}
