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
        // Templates often quote every value, including numbers.
        coerce_quoted_scalars: true,
        // Configuration files ignore tags on keys too.
        reject_tagged_field_names: false,
        // The other budgets already bound aliases, and reusing one anchor often is ordinary.
        budget: serde_saphyr::budget! { max_nodes: YAML_NODES_MAX, enforce_alias_anchor_ratio: false },
    };
    serde_saphyr::from_str_with_options(text, options)
}

pub(crate) fn parse_scenario(text: &str, file: &Path) -> Result<Scenario, ScenarioError> {
    let document = yaml::document(text);
    let scenario: Option<Scenario> = from_yaml(&document).map_err(|error| {
        let (line, message) = explain(&error, &document, shape::SCENARIO);
        invalid(file, (line, lookalike::explain(text, message)))
    })?;
    let empty = || "the scenario is empty; start with `nodes: {count: 3}`".to_owned();
    let mut scenario = scenario.ok_or_else(|| invalid(file, (1, empty())))?;
    read_settings(text, file, configs_by_path(&mut scenario))?;
    Ok(scenario)
}

/// Fills in each `config` using the reader for configuration files, since Serde would turn a name
/// like 1.10 into the number 1.1.
fn read_settings(
    text: &str,
    file: &Path,
    configs: Vec<(String, &mut ConfigOverrides)>,
) -> Result<(), ScenarioError> {
    if configs.is_empty() {
        return Ok(());
    }
    let syntax = |error: YamlSyntaxError| invalid(file, (error.at.line as u64, error.message));
    let tree = yaml::parse(text).map_err(syntax)?;
    for (path, config) in configs {
        let written = path.split('.').try_fold(&tree, child).ok_or_else(|| {
            let message = format!("cannot find {path}; write its keys without YAML tags");
            invalid(file, (config.0.referenced.line(), message))
        })?;
        config.0.value = as_json(written);
    }
    Ok(())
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
    let restarts = restart_configs(&mut scenario.timeline);
    let restarts = restarts.map(|(path, config)| (format!("timeline.{path}"), config));
    shared.into_iter().chain(groups).chain(restarts).collect()
}

/// Returns each restart's `config` with its place in the timeline, as in `0.restart.config`.
fn restart_configs(
    timeline: &mut [TimelineEntry],
) -> impl Iterator<Item = (String, &mut ConfigOverrides)> {
    let entries = timeline.iter_mut().enumerate();
    entries.filter_map(|(index, entry)| match &mut entry.what {
        FaultSpec::Restart(restart) => {
            Some((format!("{index}.restart.config"), restart.config.as_mut()?))
        }
        _ => None,
    })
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
    let file = TIMELINE_NAME.as_ref();
    let mut timeline: Vec<_> = from_yaml(&text)
        .map(Option::unwrap_or_default)
        .map_err(|error| invalid(file, explain(&error, &text, shape::TIMELINE)))?;
    read_settings(&text, file, restart_configs(&mut timeline).collect())?;
    Ok(timeline)
}
