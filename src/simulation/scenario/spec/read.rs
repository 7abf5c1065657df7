//! Parses YAML into a scenario or a timeline, without validating it as a whole.

use std::path::Path;

use serde::de::DeserializeOwned;

use super::deserialize::{TreeError, from_tree};
use super::error::{ScenarioError, invalid};
use super::scenario::Scenario;
use super::timeline::TimelineEntry;
use phalanx_config::source::lookalike;
use phalanx_config::source::yaml::{self, YamlContent, YamlNode};

/// The maximum size of a scenario's YAML tree, in bytes. A long timeline has far more values than
/// any configuration file.
const TREE_SIZE_MAX: usize = 64 << 20;

/// Stands in for the file name in errors about a timeline that didn't come from a file.
pub(crate) const TIMELINE_NAME: &str = "faults";

/// The line of each top-level key, for errors that concern a whole section.
#[derive(Debug, Default)]
pub(crate) struct SectionLines(Vec<(String, u64)>);

impl SectionLines {
    fn new(root: YamlNode) -> Self {
        let YamlContent::Mapping(entries) = root.content else {
            return Self::default();
        };
        let keys = entries
            .into_iter()
            .map(|(key, _)| (key.text, key.at.line as u64));
        Self(keys.collect())
    }

    /// Returns the line on which `key` is written, or the first line if it was left out.
    pub(crate) fn of(&self, key: &str) -> u64 {
        let found = self.0.iter().find(|(name, _)| name == key);
        found.map_or(1, |(_, line)| *line)
    }
}

pub(crate) fn parse_scenario(
    text: &str,
    file: &Path,
) -> Result<(Scenario, SectionLines), ScenarioError> {
    let (scenario, root) = parse("the scenario", text, file)?;
    let empty = || "the scenario is empty; start with `nodes: {count: 3}`".to_owned();
    let scenario = scenario.ok_or_else(|| invalid(file, (1, empty())))?;
    Ok((scenario, SectionLines::new(root)))
}

/// Parses a list of timeline entries, ignoring indentation.
pub(crate) fn parse_timeline(text: &str) -> Result<Vec<TimelineEntry>, ScenarioError> {
    let lines: Vec<_> = text.lines().map(str::trim).collect();
    let (timeline, _) = parse("the timeline", &lines.join("\n"), TIMELINE_NAME.as_ref())?;
    Ok(timeline.unwrap_or_default())
}

/// Returns the value in `text`, unless the text is empty, and the tree that it was read from.
fn parse<T: DeserializeOwned>(
    name: &str,
    text: &str,
    file: &Path,
) -> Result<(Option<T>, YamlNode), ScenarioError> {
    let root = yaml::parse_scenario(text, TREE_SIZE_MAX)
        .map_err(|error| invalid(file, (error.at.line as u64, error.message)))?;
    let value = from_tree(name, &root).map_err(|TreeError { line, message }| {
        let line = line.unwrap_or(root.at.line) as u64;
        invalid(file, (line, lookalike::explain(text, message)))
    })?;
    Ok((value, root))
}
