//! Parses YAML into a scenario or a timeline, without validating it as a whole.

use std::path::Path;

use serde::de::DeserializeOwned;
use serde_json::Value as Json;
use serde_saphyr::Error as YamlError;

use super::error::{ScenarioError, invalid};
use super::explain::explain;
use super::fault::FaultSpec;
use super::scenario::Scenario;
use super::settings::ConfigOverrides;
use super::shape;
use super::timeline::TimelineEntry;
use phalanx_config::source::lookalike;
use phalanx_config::source::yaml::{self, YamlContent, YamlNode, YamlSyntaxError};

const YAML_NODES_MAX: usize = 250_000;

/// Parses YAML, leaving values such as `off` and `007` as written, like a configuration file.
fn from_yaml<T: DeserializeOwned>(text: &str) -> Result<T, YamlError> {
    let options = serde_saphyr::options! {
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        underscored_numbers_as_strings: true,
        // The other budgets already bound aliases, and reusing one anchor often is ordinary.
        budget: serde_saphyr::budget! { max_nodes: YAML_NODES_MAX, enforce_alias_anchor_ratio: false },
    };
    serde_saphyr::from_str_with_options(text, options)
}

pub(crate) fn parse_scenario(text: &str, file: &Path) -> Result<Scenario, ScenarioError> {
    let syntax = |error: YamlSyntaxError| invalid(file, (error.at.line as u64, error.message));
    let document = yaml::document(text);
    let scenario: Option<Scenario> = from_yaml(&document).map_err(|error| {
        let (line, message) = explain(&error, &document, shape::SCENARIO);
        invalid(file, (line, lookalike::explain(text, message)))
    })?;
    let empty = || "the scenario is empty; start with `nodes: {count: 3}`".to_owned();
    let mut scenario = scenario.ok_or_else(|| invalid(file, (1, empty())))?;
    let configs = configs_by_path(&mut scenario);
    if !configs.is_empty() {
        // Serde would turn a name like 1.10 into the number 1.1, so settings are taken from the
        // reader for configuration files.
        let tree = yaml::parse(text).map_err(syntax)?;
        for (path, config) in configs {
            if let Some(written) = path.split('.').try_fold(&tree, child) {
                config.0.value = as_json(written);
            }
        }
    }
    Ok(scenario)
}

/// Returns each `config` with its place in the file, as in `nodes.groups.0.config`.
fn configs_by_path(scenario: &mut Scenario) -> Vec<(String, &mut ConfigOverrides)> {
    let shared = scenario.nodes.config.as_mut();
    let shared = shared.map(|config| ("nodes.config".to_owned(), config));
    let groups = scenario.nodes.groups.iter_mut().enumerate();
    let groups = groups.filter_map(|(index, group)| {
        Some((
            format!("nodes.groups.{index}.config"),
            group.config.as_mut()?,
        ))
    });
    let entries = scenario.timeline.iter_mut().enumerate();
    let restarts = entries.filter_map(|(index, entry)| match &mut entry.what {
        FaultSpec::Restart(restart) => Some((
            format!("timeline.{index}.restart.config"),
            restart.config.as_mut()?,
        )),
        _ => None,
    });
    shared.into_iter().chain(groups).chain(restarts).collect()
}

fn child<'t>(node: &'t YamlNode, name: &str) -> Option<&'t YamlNode> {
    match &node.content {
        YamlContent::Mapping(entries) => {
            let (_, value) = entries.iter().find(|(key, _)| key.text == name)?;
            Some(value)
        }
        YamlContent::Sequence(items) => items.get(name.parse::<usize>().ok()?),
        YamlContent::Null | YamlContent::Scalar(_) => None,
    }
}

fn as_json(node: &YamlNode) -> Json {
    match &node.content {
        YamlContent::Mapping(entries) => {
            let entries = entries.iter();
            entries
                .map(|(key, value)| (key.text.clone(), as_json(value)))
                .collect()
        }
        YamlContent::Null => Json::Null,
        YamlContent::Scalar(text) => text.as_str().into(),
        YamlContent::Sequence(items) => items.iter().map(as_json).collect(),
    }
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
