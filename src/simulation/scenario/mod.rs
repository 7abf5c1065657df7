//! Scenarios. A scenario is a YAML file that describes a simulated cluster, its faults and what
//! must hold.
//!
//! [`LoadedScenario::load`] reads a file and checks it. A [`ScenarioCase`] is a scenario with a
//! seed. Its [`RunPlan`] has steps at fixed times. [`run`] executes the plan on a [`SimRunner`],
//! and evaluates the expectations. `docs/reference/scenarios.md` describes the files, and
//! `schema.json` is their JSON Schema.
//!
//! | module | owns |
//! |---|---|
//! | `spec::units`, `spec::selector`, `spec::timed` | the syntax of numbers with units, sets of nodes, and mappings with a time |
//! | `spec::scenario`, `spec::link`, `spec::certificate`, `spec::fault`, `spec::chaos`, `spec::timeline`, `spec::expectations` | the keys of a file |
//! | `spec::describe` | the expectations in words |
//! | `spec::validate`, `spec::settings` | checks of a whole file, and the settings of each node |
//! | `execution::plan`, `execution::expand`, `execution::action`, `execution::planned_fault` | the timeline at fixed times, for one seed |
//! | `execution::run`, `execution::evaluate` | the run, and the evaluation |
//! | `execution::sim_runner` | the runner on the virtual network |
//! | `execution::shrink` | the search for a smaller scenario that fails in the same way |

#[cfg(test)]
mod cost_tests;
#[cfg(test)]
mod docs_tests;
mod execution;
#[cfg(test)]
mod mutation_tests;
mod spec;

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, io};

use serde_json::{Value as Json, json};
use serde_saphyr::{Error as YamlError, UserMessageFormatter};

pub use execution::action::FaultAction;
pub use execution::evaluate::RunOutcome;
pub use execution::plan::{FaultSpan, PlanStep, RunPlan, TimelineSpan};
pub use execution::run::run;
pub use execution::shrink::{ShrinkResult, shrink};
pub use execution::sim_runner::SimRunner;
pub use spec::certificate::{CertificateChange, CertificateSpec};
pub use spec::chaos::ChaosSpec;
pub use spec::describe::ExpectationLine;
pub use spec::expectations::{
    AlwaysExpectation, EventPredicate, EventuallyExpectation, Expectations, ExpectedMetadata,
    ExpectedQuorum, ExpectedRefusal, ExpectedState, ExpectedViews, FinallyExpectation,
    ObservedState, SettleTime, StatePredicate, TimeLimit, TimeWindow, TrafficLimit,
};
pub use spec::fault::{
    ClockFault, CutSpec, FaultSpec, InjectSpec, LateStartSpec, LinkDirection, ReaddressSpec,
    RestartSpec, RollingRestartSpec, SetMetadata, SlowdownSpec,
};
pub use spec::link::{DistributionSpec, LatencyRange, LatencySpec, LinkSpec, LossSpec};
pub use spec::scenario::{
    GroupSpec, NetworkSpec, NodesSpec, Scenario, ScenarioCost, StartSchedule,
};
pub use spec::selector::{NodeSelector, NodeSpec};
pub use spec::settings::ConfigOverrides;
pub use spec::timed::TimedEntry;
pub use spec::timeline::{FaultSchedule, TimeRef, TimelineEntry};
pub use spec::units::{BitRate, ByteSize, DurationSpec, Percentage, Ppm};

pub(crate) use execution::planned_fault::PlannedFault;
pub(crate) use execution::shrink::drop_ranges;
#[cfg(test)]
pub(crate) use spec::chaos::FaultKind;
pub(crate) use spec::chaos::FaultMix;

use crate::NodeId;
use phalanx_config::ConfigError;
use phalanx_config::source::read_text;
use spec::selector::NodeTable;

/// The reason why a scenario cannot run.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ScenarioError {
    /// The file could not be read.
    #[error("cannot read scenario {}", file.display())]
    Read {
        /// The path of the file.
        file: PathBuf,
        /// The error of the system.
        #[source]
        cause: io::Error,
    },
    /// A setting of a node is wrong.
    #[error(transparent)]
    Settings(#[from] ConfigError),
    /// Anything else in the file is wrong.
    #[error("{}:{line}: {message}", file.display())]
    Invalid {
        /// The path of the file.
        file: PathBuf,
        /// The number of the line with the mistake.
        line: u64,
        /// The mistake, and the correction.
        message: String,
    },
}

/// A scenario that was read and checked.
#[derive(Clone, Debug)]
pub struct LoadedScenario {
    /// The path of its file.
    pub file: PathBuf,
    /// The content of the file.
    pub scenario: Scenario,
    node_table: NodeTable,
}

/// A scenario and a seed. A run depends on nothing else.
#[derive(Clone, Debug)]
pub struct ScenarioCase {
    /// The path of the scenario's file.
    pub file: PathBuf,
    /// The cluster, its faults and the expectations.
    pub scenario: Scenario,
    /// The seed from which all random choices of the run follow.
    pub seed: u64,
    /// The steps of the run.
    pub plan: RunPlan,
    node_table: NodeTable,
}

impl ScenarioCase {
    /// Returns the number of nodes.
    #[must_use]
    pub fn nodes_len(&self) -> usize {
        self.node_table.len() as usize
    }

    /// Returns the faults that the report of a run shows. The report finds faults of the network by
    /// itself.
    #[must_use]
    pub fn fault_spans(&self) -> Vec<FaultSpan> {
        self.plan.fault_spans.clone()
    }
}

/// An invariant or an expectation that did not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScenarioFailure {
    /// The name of the invariant or expectation. It is the same for two runs that fail in the same
    /// way.
    pub rule: String,
    /// The time since the start of the run.
    pub at: Duration,
    /// The node that shows it.
    pub node: Option<NodeId>,
    /// An explanation.
    pub message: String,
    /// The seed of the run.
    pub seed: u64,
}

impl fmt::Display for ScenarioFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}, after {:?}", self.seed, self.at)?;
        if let Some(node) = self.node {
            write!(f, ", at n{}", spec::selector::node_number(node))?;
        }
        write!(f, ": {}: {}", self.rule, self.message)
    }
}

impl std::error::Error for ScenarioFailure {}

impl Scenario {
    /// Returns the scenario as YAML, without keys that have their default values.
    #[must_use]
    pub fn to_yaml(&self) -> String {
        let mut written = serde_json::to_value(self).expect("all keys are strings");
        for (part, defaults) in [
            ("nodes", json!(NodesSpec::default())),
            ("network", json!(NetworkSpec::default())),
            ("expect", json!(Expectations::default())),
        ] {
            if let Json::Object(entries) = &mut written[part] {
                entries.retain(|key, value| defaults[key] != *value);
            }
        }
        prune(&mut written);
        serde_saphyr::to_string(&written).expect("JSON is a subset of YAML")
    }
}

impl TimelineEntry {
    /// Returns the entry as one line of YAML.
    pub(crate) fn to_line(&self) -> String {
        let mut written = json!(self);
        if let Some(Json::Object(link)) = written.get_mut("link") {
            link.retain(|_, value| *value != false);
        }
        prune(&mut written);
        flow_style(&written)
    }
}

/// Writes a value in one line, like the flow style of YAML.
fn flow_style(value: &Json) -> String {
    match value {
        Json::String(text) => text.clone(),
        Json::Array(items) => {
            let items: Vec<_> = items.iter().map(flow_style).collect();
            format!("[{}]", items.join(", "))
        }
        Json::Object(entries) => {
            let entry = |(key, value)| format!("{key}: {}", flow_style(value));
            let entries: Vec<_> = entries.iter().map(entry).collect();
            format!("{{{}}}", entries.join(", "))
        }
        other => other.to_string(),
    }
}

/// Removes keys with empty values.
fn prune(value: &mut Json) {
    match value {
        Json::Object(entries) => {
            entries.values_mut().for_each(prune);
            entries.retain(|_, value| !is_empty(value));
        }
        Json::Array(items) => items.iter_mut().for_each(prune),
        _ => {}
    }
}

fn is_empty(value: &Json) -> bool {
    match value {
        Json::Null => true,
        Json::Array(items) => items.is_empty(),
        Json::Object(entries) => entries.is_empty(),
        _ => false,
    }
}

impl LoadedScenario {
    /// Reads and checks a scenario.
    ///
    /// # Errors
    ///
    /// [`ScenarioError`] names the first mistake.
    pub fn load(file: &Path) -> Result<Self, ScenarioError> {
        let text = read_text(file).map_err(|cause| ScenarioError::Read {
            file: file.to_owned(),
            cause,
        })?;
        Self::parse(&text, file)
    }

    /// Checks the text of a scenario. Errors name `file`.
    ///
    /// # Errors
    ///
    /// As [`LoadedScenario::load`].
    pub fn parse(text: &str, file: &Path) -> Result<Self, ScenarioError> {
        let file = file.to_owned();
        let scenario = serde_saphyr::from_str(text).map_err(|error| explain(&error));
        let checked = scenario.and_then(|mut scenario: Scenario| {
            if scenario.name.is_empty() {
                scenario.name = file
                    .file_stem()
                    .unwrap_or_default()
                    .to_string_lossy()
                    .into_owned();
            }
            if scenario.duration.is_zero() {
                scenario.duration = Scenario::UNLIMITED;
            }
            let node_table = spec::validate::check(&scenario, text, &file)?;
            if scenario.duration == Scenario::UNLIMITED {
                scenario.duration = DurationSpec(RunPlan::default_duration(&scenario, &node_table));
            }
            Ok((scenario, node_table))
        });
        let (scenario, node_table) = match checked {
            Ok(checked) => checked,
            Err((line, message)) => {
                return Err(ScenarioError::Invalid {
                    file,
                    line,
                    message,
                });
            }
        };
        let restarts = scenario
            .timeline
            .iter()
            .filter_map(|entry| match &entry.what {
                FaultSpec::Restart(restart) => restart.config.as_ref(),
                _ => None,
            });
        for overrides in restarts.map(Some).chain([None]) {
            for (_, member) in node_table.groups() {
                let settings = member.settings(overrides, &file)?;
                if let Some(message) = node_table.find_unknown_voter(&settings) {
                    let config = overrides.or_else(|| member.config.last());
                    let line = config.map_or(1, |config| config.0.referenced.line());
                    return Err(ScenarioError::Invalid {
                        file,
                        line,
                        message,
                    });
                }
            }
        }
        Ok(Self {
            file,
            scenario,
            node_table,
        })
    }

    /// Returns this scenario with a seed.
    #[must_use]
    pub fn case(&self, seed: u64) -> ScenarioCase {
        let Self {
            file,
            scenario,
            node_table,
        } = self.clone();
        let plan = RunPlan::new(&scenario, &node_table, seed);
        ScenarioCase {
            file,
            scenario,
            seed,
            plan,
            node_table,
        }
    }
}

/// Returns the line of an error, and an explanation.
fn explain(error: &YamlError) -> spec::validate::ScenarioLineError {
    let error = error.without_snippet();
    let line = error.location().map_or(1, |location| location.line());
    let message = match error {
        YamlError::SerdeUnknownField {
            field: word,
            expected,
            ..
        }
        | YamlError::SerdeUnknownVariant {
            variant: word,
            expected,
            ..
        } => match word.as_str() {
            "" => format!("missing key; expected one of {}", expected.join(", ")),
            word => format!("unknown name {word}{}", suggest(word, expected)),
        },
        YamlError::Unexpected {
            expected: "mapping start",
            ..
        } => "expected a mapping, as in nodes: {count: 3}".to_owned(),
        error => {
            let text = error.render_with_formatter(&UserMessageFormatter);
            let end = text.rfind(" at line ").unwrap_or(text.len());
            text[..end].to_owned()
        }
    };
    (line, message)
}

/// Returns `; did you mean x?`, or the list of all choices.
fn suggest(word: &str, choices: &[&str]) -> String {
    let distance = |choice: &&&str| strsim::osa_distance(word, choice);
    match choices.iter().min_by_key(distance) {
        Some(near) if distance(&near) <= 1 + near.len() / 4 => format!("; did you mean {near}?"),
        Some(_) => format!("; expected one of {}", choices.join(", ")),
        None => String::new(),
    }
}

/// The JSON Schema of scenarios. A test writes it from the types.
pub const SCHEMA: &str = include_str!("schema.json");

#[cfg(test)]
mod tests;
