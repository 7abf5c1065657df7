//! Parses YAML into a scenario or a timeline, without validating it as a whole.

use std::path::Path;

use serde::de::DeserializeOwned;
use serde_saphyr::Error as YamlError;

use super::error::{ScenarioError, invalid};
use super::explain::explain;
use super::scenario::Scenario;
use super::shape;
use super::timeline::TimelineEntry;

/// Parses YAML, leaving values such as `off` and `007` as written, like a configuration file.
fn from_yaml<T: DeserializeOwned>(text: &str) -> Result<T, YamlError> {
    let options = serde_saphyr::options! {
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        underscored_numbers_as_strings: true,
    };
    serde_saphyr::from_str_with_options(text, options)
}

pub(crate) fn parse_scenario(text: &str, file: &Path) -> Result<Scenario, ScenarioError> {
    from_yaml(text).map_err(|error| invalid(file, explain(&error, text, shape::SCENARIO)))
}

/// Stands in for the file name in errors about a timeline that didn't come from a file.
pub(crate) const TIMELINE_NAME: &str = "faults";

/// Parses a list of timeline entries, ignoring indentation.
pub(crate) fn parse_timeline(text: &str) -> Result<Vec<TimelineEntry>, ScenarioError> {
    let lines: Vec<_> = text.lines().map(str::trim).collect();
    let text = lines.join("\n");
    from_yaml(&text)
        .map(Option::unwrap_or_default)
        .map_err(|error| {
            invalid(
                TIMELINE_NAME.as_ref(),
                explain(&error, &text, shape::TIMELINE),
            )
        })
}
