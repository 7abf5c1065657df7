//! YAML scenarios that describe a simulated cluster, its faults and the expected outcome.
//!
//! Use [`LoadedScenario::load`] to read and validate a file. Combining it with a seed gives a
//! [`ScenarioCase`], whose [`RunPlan`] lists steps at fixed times. [`run`] then executes the plan
//! on a [`SimRunner`] and checks the expectations.
//!
//! The file format is documented in `docs/reference/scenarios.md`, and `schema.json` contains its
//! JSON Schema.
//!
//! | module | owns |
//! |---|---|
//! | `spec::units`, `spec::selector`, `spec::timed` | syntax for values with units, node sets and timed entries |
//! | `spec::scenario`, `spec::link`, `spec::certificate`, `spec::fault`, `spec::chaos`, `spec::timeline`, `spec::expectations` | the file's keys |
//! | `spec::describe`, `spec::shape` | human-readable descriptions of expectations and expected keys |
//! | `spec::validate`, `spec::settings` | whole-file validation and per-node settings |
//! | `execution::plan`, `execution::expand`, `execution::action`, `execution::planned_fault` | resolving the timeline for a given seed |
//! | `execution::run`, `execution::evaluate`, `execution::false_deaths` | running a plan and checking expectations |
//! | `execution::sim_runner` | driving the simulated network |
//! | `execution::shrink` | finding a smaller scenario that fails the same way |

#[cfg(test)]
mod cost_tests;
#[cfg(test)]
mod docs_tests;
mod execution;
#[cfg(test)]
mod expectation_tests;
#[cfg(test)]
mod mutation_tests;
#[cfg(test)]
mod reference_tests;
mod spec;

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, io};

use serde::Serialize;
use serde::de::DeserializeOwned;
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
    AlwaysExpectation, EventPredicate, EventuallyExpectation, ExpectationId, Expectations,
    ExpectedMetadata, ExpectedQuorum, ExpectedRefusal, ExpectedState, ExpectedViews,
    FinallyExpectation, ObservedState, SettleTime, StatePredicate, TimeLimit, TimeWindow,
    TrafficLimit,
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
pub use spec::settings::{ConfigOverrides, setting_advice};
pub use spec::timed::TimedEntry;
pub use spec::timeline::{FaultSchedule, TimeRef, TimelineEntry};
pub use spec::units::{BitRate, ByteSize, DurationSpec, Percentage, Ppm};

pub(crate) use execution::planned_fault::PlannedFault;
pub(crate) use execution::shrink::drop_ranges;
#[cfg(test)]
pub(crate) use spec::chaos::FaultKind;
pub(crate) use spec::chaos::FaultMix;

use crate::{Invariant, NodeId};
use phalanx_config::source::read_text;
use phalanx_config::{ConfigError, MembershipSetting};
use phalanx_gossip::swim::SwimConfig;
use spec::selector::NodeTable;
use spec::shape;

/// Error returned when a scenario can't be loaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ScenarioError {
    /// The file could not be read.
    #[error("cannot read scenario {}", file.display())]
    Read {
        /// The path to the scenario file.
        file: PathBuf,
        /// The underlying I/O error.
        #[source]
        cause: io::Error,
    },
    /// A node's settings are invalid.
    #[error(transparent)]
    Settings(#[from] ConfigError),
    /// Some other part of the file is invalid.
    #[error("{}:{line}: {message}", file.display())]
    Invalid {
        /// The path to the scenario file.
        file: PathBuf,
        /// The line containing the error.
        line: u64,
        /// What is wrong and how to fix it.
        message: String,
    },
}

/// A parsed and validated scenario.
#[derive(Clone, Debug)]
pub struct LoadedScenario {
    /// The path to the scenario file.
    pub file: PathBuf,
    /// The file's parsed contents.
    pub scenario: Scenario,
    /// Whether the nodes use TLS, once all their settings are applied.
    pub tls: TlsUsage,
    node_table: NodeTable,
    recovery_time: Duration,
}

/// Whether a scenario's nodes use TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum TlsUsage {
    /// Every node uses TLS throughout.
    On,
    /// No node ever uses TLS.
    Off,
    /// The mode differs between nodes, or changes with a restart.
    Mixed,
}

impl fmt::Display for TlsUsage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::On => "TLS",
            Self::Off => "plaintext",
            Self::Mixed => "TLS and plaintext",
        })
    }
}

/// A scenario paired with a seed, which together fully determine a run.
#[derive(Clone, Debug)]
pub struct ScenarioCase {
    /// The path to the scenario file.
    pub file: PathBuf,
    /// The cluster, its faults and the expectations.
    pub scenario: Scenario,
    /// The seed for all of the run's random choices.
    pub seed: u64,
    /// The steps to perform.
    pub plan: RunPlan,
    node_table: NodeTable,
    recovery_time: Duration,
}

impl ScenarioCase {
    /// Returns the number of nodes.
    #[must_use]
    pub fn nodes_len(&self) -> usize {
        self.node_table.len() as usize
    }

    /// Returns the node faults to show in a report. Network faults aren't included, since the
    /// report reads them from the transcript.
    #[must_use]
    pub fn fault_spans(&self) -> Vec<FaultSpan> {
        self.plan.fault_spans.clone()
    }
}

/// A violated invariant or an unmet expectation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScenarioFailure {
    /// The check that failed. Runs that fail the same way report the same rule.
    pub rule: FailedRule,
    /// When the failure occurred, relative to the start of the run.
    pub at: Duration,
    /// The node where the failure was observed, if any.
    pub node: Option<NodeId>,
    /// A description of what went wrong.
    pub message: String,
    /// The seed that reproduces the failure.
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

/// The check that a run failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailedRule {
    /// A protocol invariant was violated.
    Invariant(Invariant),
    /// An expectation was not met.
    Expectation(ExpectationId),
    /// An expectation had no node or moment to apply to.
    IdleExpectation(ExpectationId),
    /// A timeline entry had no effect.
    IdleEntry,
    /// A [`Testbed`](crate::Testbed) test failed.
    Test {
        /// The source location, if the test panicked.
        location: Option<String>,
    },
}

impl FailedRule {
    /// Returns `true` if the scenario itself is at fault, rather than the cluster.
    #[must_use]
    pub const fn is_scenario_mistake(&self) -> bool {
        matches!(self, Self::IdleExpectation(_) | Self::IdleEntry)
    }

    pub(crate) const fn expectation(&self) -> Option<ExpectationId> {
        match self {
            Self::Expectation(id) | Self::IdleExpectation(id) => Some(*id),
            _ => None,
        }
    }
}

impl fmt::Display for FailedRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invariant(invariant) => invariant.fmt(f),
            Self::Expectation(id) | Self::IdleExpectation(id) => id.fmt(f),
            Self::IdleEntry => f.write_str("idle entry"),
            Self::Test { location } => f.write_str(location.as_deref().unwrap_or("the test")),
        }
    }
}

impl Scenario {
    /// Serializes the scenario as YAML, omitting keys that have their default values.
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
    /// Formats the entry as a single line of YAML.
    pub(crate) fn to_line(&self) -> String {
        let mut written = json!(self);
        if let Some(Json::Object(link)) = written.get_mut("link") {
            link.retain(|_, value| *value != false);
        }
        prune(&mut written);
        flow_style(&written)
    }
}

/// Formats a value on a single line, in YAML flow style.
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
    /// Reads and validates a scenario file.
    ///
    /// # Errors
    ///
    /// Returns a [`ScenarioError`] describing the first problem found.
    pub fn load(file: &Path) -> Result<Self, ScenarioError> {
        Self::load_with(file, &[])
    }

    /// Like [`LoadedScenario::load`], but `settings` override the scenario's on every node.
    #[doc(hidden)]
    pub fn load_with(file: &Path, settings: &[MembershipSetting]) -> Result<Self, ScenarioError> {
        let text = read_text(file).map_err(|cause| ScenarioError::Read {
            file: file.to_owned(),
            cause,
        })?;
        let mut scenario = parse_scenario(&text, file)?;
        for setting in settings {
            scenario.override_setting(setting);
        }
        Self::validate(scenario, &text, file)
    }

    /// Parses and validates a scenario from a string. `file` supplies the scenario's name and
    /// appears in error messages.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`LoadedScenario::load`].
    pub fn parse(text: &str, file: &Path) -> Result<Self, ScenarioError> {
        Self::validate(parse_scenario(text, file)?, text, file)
    }

    /// Builds a scenario that injects faults into `count` nodes and only checks the invariants.
    pub(crate) fn from_timeline(
        timeline: Vec<TimelineEntry>,
        count: u32,
        duration: Duration,
    ) -> Result<Self, ScenarioError> {
        let scenario = Scenario {
            version: 1,
            name: String::new(),
            about: String::new(),
            cost: ScenarioCost::Quick,
            duration: DurationSpec(duration),
            nodes: NodesSpec {
                count: Some(count),
                ..NodesSpec::default()
            },
            network: NetworkSpec::default(),
            timeline,
            expect: Expectations {
                only_invariants: true,
                ..Expectations::default()
            },
        };
        Self::validate(scenario, "", TIMELINE_NAME.as_ref())
    }

    /// Fills in the defaults and validates the result. `text` is only used to find line numbers.
    fn validate(mut scenario: Scenario, text: &str, file: &Path) -> Result<Self, ScenarioError> {
        if scenario.name.is_empty() {
            let stem = file.file_stem().unwrap_or_default();
            scenario.name = stem.to_string_lossy().into_owned();
        }
        if scenario.duration.is_zero() {
            scenario.duration = Scenario::UNLIMITED;
        }
        let node_table =
            spec::validate::check(&scenario, text, file).map_err(|error| invalid(file, error))?;
        let restarts = scenario
            .timeline
            .iter()
            .filter_map(|entry| match &entry.what {
                FaultSpec::Restart(restart) => restart.config.as_ref(),
                _ => None,
            });
        let mut recovery_time = Duration::ZERO;
        let mut failed_probe_time = Duration::ZERO;
        let mut uses_tls = Vec::new();
        for overrides in restarts.map(Some).chain([None]) {
            for (_, member) in node_table.groups() {
                let settings = member.settings(overrides, file)?;
                if let Some(message) = node_table.find_unknown_voter(&settings) {
                    let config = overrides.or_else(|| member.config.last());
                    let line = config.map_or(1, |config| config.0.referenced.line());
                    return Err(invalid(file, (line, message)));
                }
                let timers = &settings.node.membership;
                recovery_time = recovery_time.max(time_to_recover(timers));
                failed_probe_time = failed_probe_time.max(time_to_fail_probe(timers));
                uses_tls.push(settings.node.credentials.is_some());
            }
        }
        if scenario.duration == Scenario::UNLIMITED {
            scenario.duration = DurationSpec(RunPlan::default_duration(
                &scenario,
                &node_table,
                recovery_time,
                failed_probe_time,
            ));
        }
        let tls = match (uses_tls.contains(&true), uses_tls.contains(&false)) {
            (true, true) => TlsUsage::Mixed,
            (true, false) => TlsUsage::On,
            (false, _) => TlsUsage::Off,
        };
        Ok(Self {
            file: file.to_owned(),
            scenario,
            tls,
            node_table,
            recovery_time,
        })
    }

    /// Pairs the scenario with a seed and plans the run.
    #[must_use]
    pub fn case(&self, seed: u64) -> ScenarioCase {
        let Self {
            file,
            scenario,
            node_table,
            recovery_time,
            ..
        } = self.clone();
        let plan = RunPlan::new(&scenario, &node_table, seed);
        ScenarioCase {
            file,
            scenario,
            seed,
            plan,
            node_table,
            recovery_time,
        }
    }
}

/// Caps the waits that are derived from a scenario's timers.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(86_400);

/// Returns how long a node gets to recover from the last fault. This is a minute with the default
/// timers, and proportionally more with slower ones.
fn time_to_recover(config: &SwimConfig) -> Duration {
    let timeouts = config.failure_timeout.saturating_mul(6);
    let probes = config.effective_probe_interval().saturating_mul(60);
    timeouts
        .max(probes)
        .clamp(Duration::from_secs(60), SETTLE_TIME_MAX)
}

/// Returns how long an isolated node may spend on each lost member, which is two probe intervals at
/// the worst local health score.
fn time_to_fail_probe(config: &SwimConfig) -> Duration {
    let probe = config.effective_probe_interval().saturating_mul(2);
    probe.saturating_mul(config.awareness_max.saturating_add(1))
}

/// Parses YAML, leaving values such as `off` and `007` as written, like a configuration file.
fn from_yaml<T: DeserializeOwned>(text: &str) -> Result<T, YamlError> {
    let options = serde_saphyr::options! {
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        underscored_numbers_as_strings: true,
    };
    serde_saphyr::from_str_with_options(text, options)
}

fn parse_scenario(text: &str, file: &Path) -> Result<Scenario, ScenarioError> {
    from_yaml(text).map_err(|error| invalid(file, explain(&error, text, shape::SCENARIO)))
}

/// Stands in for the file name in errors about a timeline that didn't come from a file.
const TIMELINE_NAME: &str = "faults";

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

fn invalid(file: &Path, (line, message): spec::validate::ScenarioLineError) -> ScenarioError {
    ScenarioError::Invalid {
        file: file.to_owned(),
        line,
        message,
    }
}

/// Turns a YAML error into a line number and a readable message. `root` points to the schema that
/// `text` should have matched.
fn explain(error: &YamlError, text: &str, root: &str) -> spec::validate::ScenarioLineError {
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
            word if may_mean_for(word, expected) => {
                format!(
                    "unknown name {word}{} ({FOR_HINT})",
                    suggest(word, expected)
                )
            }
            word => format!("unknown name {word}{}", suggest(word, expected)),
        },
        YamlError::Unexpected {
            expected: "mapping start",
            ..
        } => error
            .location()
            .and_then(|at| shape::expected_mapping(text, root, at))
            .unwrap_or_else(|| "expected a mapping".to_owned()),
        error => {
            let text = error.render_with_formatter(&UserMessageFormatter);
            let end = text.rfind(" at line ").unwrap_or(text.len());
            text[..end].to_owned()
        }
    };
    (line, message)
}

const FOR_HINT: &str = "to end a fault, add `for` to its entry";

/// Returns whether an unknown key could be an attempt to say how long a fault lasts.
fn may_mean_for(word: &str, choices: &[&str]) -> bool {
    let expects_fault = choices.contains(&"partition");
    (expects_fault || matches!(word, "duration" | "heal")) && close_match(word, choices).is_none()
}

/// Returns `; did you mean x?` if there is a close match, and otherwise lists the choices.
fn suggest(word: &str, choices: &[&str]) -> String {
    match close_match(word, choices) {
        Some(near) => format!("; did you mean {near}?"),
        None if choices.is_empty() => String::new(),
        None => format!("; expected one of {}", choices.join(", ")),
    }
}

fn close_match<'a>(word: &str, choices: &[&'a str]) -> Option<&'a str> {
    let distance = |choice: &&str| strsim::osa_distance(word, choice);
    let nearest = choices.iter().copied().min_by_key(distance);
    nearest.filter(|near| distance(near) <= 1 + near.len() / 4)
}

/// The JSON Schema for scenario files, generated from the types by a test.
pub const SCHEMA: &str = include_str!("schema.json");

#[cfg(test)]
mod tests;
