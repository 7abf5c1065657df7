//! Loads a scenario, fills in its defaults and pairs it with a seed.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;

use super::execution::plan::{RunPlan, SETTLE_TIME_MAX};
use super::execution::planned_fault::FaultSpan;
use super::spec::error::{ScenarioError, invalid};
use super::spec::expectations::Expectations;
use super::spec::limits::{check_pattern_count, check_run_length};
use super::spec::node_table::{NodeSpec, NodeTable};
use super::spec::read::{SectionLines, TIMELINE_NAME, parse_scenario};
use super::spec::scenario::{NetworkSpec, NodesSpec, Scenario, ScenarioCost};
use super::spec::timeline::TimelineEntry;
use super::spec::units::DurationSpec;
use super::spec::validate;
use crate::NodeId;
use crate::model::rng::SimRng;
use phalanx_config::MembershipSetting;
use phalanx_config::schema::table;
use phalanx_config::source::read_text;
use phalanx_gossip::swim::SwimConfig;

/// A parsed and validated scenario.
#[derive(Clone, Debug)]
pub struct LoadedScenario {
    /// The path to the scenario file.
    pub file: PathBuf,
    /// The file's parsed contents.
    pub scenario: Scenario,
    /// Whether the nodes use TLS, once all their settings are applied.
    pub tls: TlsUsage,
    pub(super) node_table: NodeTable,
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
    pub(super) node_table: NodeTable,
    pub(super) recovery_time: Duration,
}

impl ScenarioCase {
    /// Returns the number of nodes.
    #[must_use]
    pub fn nodes_len(&self) -> usize {
        self.node_table.len() as usize
    }

    /// Iterates over each node's spec and contact points, in node order.
    pub fn members(&self) -> impl Iterator<Item = (&NodeSpec, Vec<NodeId>)> {
        let mut rng = SimRng::new(self.seed, "contact points");
        self.node_table.members().map(move |(_, member)| {
            let contacts = match &member.contacts {
                Some(set) => self.node_table.select(set, &mut rng),
                None => vec![NodeId(0)],
            };
            (member, contacts)
        })
    }

    /// Returns the node faults to show in a report. Network faults aren't included, since the
    /// report reads them from the transcript.
    #[must_use]
    pub fn fault_spans(&self) -> Vec<FaultSpan> {
        let duration = self.scenario.duration.0;
        let faults = self.plan.planned_faults.iter();
        let stalls = faults.filter(|fault| fault.stalls);
        let stalls: BTreeSet<_> = stalls.map(|fault| (fault.from, &fault.text)).collect();
        let mut spans = self.plan.fault_spans.clone();
        for span in &mut spans {
            // The plan stops at `duration`. If a recovery check follows, it ends pauses and
            // slowdowns, but leaves the other node faults in place.
            if span.to.is_none_or(|to| to > duration) {
                let is_healed = self.scenario.expect.expects_convergence()
                    && stalls.contains(&(span.from, &span.text));
                span.to = is_healed.then_some(duration);
            }
        }
        spans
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
        let (mut scenario, lines) = parse_scenario(&text, file)?;
        for setting in settings {
            scenario.override_setting(setting);
        }
        Self::validate(scenario, &lines, file)
    }

    /// Parses and validates a scenario from a string. `file` supplies the scenario's name and
    /// appears in error messages.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`LoadedScenario::load`].
    pub fn parse(text: &str, file: &Path) -> Result<Self, ScenarioError> {
        let (scenario, lines) = parse_scenario(text, file)?;
        Self::validate(scenario, &lines, file)
    }

    /// Builds a scenario that injects faults into `nodes` and only checks the invariants.
    pub(crate) fn from_timeline(
        timeline: Vec<TimelineEntry>,
        nodes: NodesSpec,
        duration: Duration,
    ) -> Result<Self, ScenarioError> {
        let scenario = Scenario {
            version: 1,
            name: String::new(),
            about: String::new(),
            cost: ScenarioCost::Quick,
            duration: DurationSpec(duration),
            nodes,
            network: NetworkSpec::default(),
            timeline,
            expect: Expectations {
                only_invariants: true,
                ..Expectations::default()
            },
        };
        Self::validate(scenario, &SectionLines::default(), TIMELINE_NAME.as_ref())
    }

    /// Fills in the defaults and validates the result.
    fn validate(
        mut scenario: Scenario,
        lines: &SectionLines,
        file: &Path,
    ) -> Result<Self, ScenarioError> {
        if scenario.name.is_empty() {
            let stem = file.file_stem().unwrap_or_default();
            scenario.name = stem.to_string_lossy().into_owned();
        }
        if scenario.duration.is_zero() {
            scenario.duration = Scenario::UNLIMITED;
        }
        let node_table =
            validate::check(&scenario, lines, file).map_err(|error| invalid(file, error))?;
        let mut recovery_time = Duration::ZERO;
        let mut failed_probe_time = Duration::ZERO;
        let mut uses_tls = Vec::new();
        // Groups without a `config` of their own only need to be checked once per role and mode.
        let inherited_layers = usize::from(scenario.nodes.config.is_some());
        let mut modes = BTreeSet::new();
        let distinct: Vec<_> = node_table
            .groups()
            .map(|(_, member)| member)
            .filter(|member| {
                member.config.len() > inherited_layers || modes.insert((member.role, member.tls))
            })
            .collect();
        let mut seen = BTreeSet::new();
        let restarts = scenario
            .restart_configs()
            .filter(|config| seen.insert(serde_json::json!(config).to_string()));
        let mut patterns = 0;
        for overrides in restarts.map(Some).chain([None]) {
            for member in &distinct {
                let settings = member.settings(overrides, file)?;
                patterns += settings.settings.get(&table::PEER_COMMON_NAME).len();
                let problem = check_pattern_count(patterns).err();
                if let Some(message) = problem.or_else(|| node_table.find_unknown_voter(&settings))
                {
                    let config = overrides.or_else(|| member.config.last());
                    let line = config.map_or(1, |config| config.line());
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
        check_run_length(scenario.duration.0)
            .map_err(|message| invalid(file, (lines.of("duration"), message)))?;
        if uses_tls.contains(&true) {
            validate::check_certificates(&scenario, lines).map_err(|error| invalid(file, error))?;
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
