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
//! | `spec::scenario`, `spec::link`, `spec::certificate`, `spec::fault`, `spec::chaos`, `spec::timeline`, `spec::expectations`, `spec::overrides` | the file's keys |
//! | `spec::read`, `spec::deserialize`, `spec::write` | YAML input and output |
//! | `spec::error`, `spec::explain` | load errors and their wording |
//! | `spec::describe` | human-readable descriptions of expectations |
//! | `spec::validate`, `spec::limits` | whole-file validation |
//! | `spec::node_table`, `spec::settings` | resolving selectors, and each node's settings |
//! | `load` | reading a file, filling in its defaults and pairing it with a seed |
//! | `execution::plan`, `execution::expand`, `execution::action`, `execution::planned_fault`, `execution::losses` | resolving the timeline for a given seed |
//! | `execution::run`, `execution::evaluate`, `execution::agenda`, `execution::false_deaths` | running a plan and checking expectations |
//! | `execution::sim_runner` | driving the simulated network |
//! | `failure`, `symptom` | why a run failed |
//! | `execution::shrink` | finding a smaller scenario that fails the same way |

#[cfg(test)]
mod cost_tests;
#[cfg(test)]
mod docs_tests;
mod execution;
#[cfg(test)]
mod expectation_tests;
mod failure;
#[cfg(test)]
mod input_tests;
mod load;
#[cfg(test)]
mod mutation_tests;
#[cfg(test)]
mod reference_tests;
#[cfg(test)]
mod shrink_tests;
mod spec;
mod symptom;
#[cfg(test)]
mod tests;

pub use execution::action::FaultAction;
pub use execution::evaluate::RunOutcome;
pub use execution::plan::{PlanStep, RunPlan, TimelineSpan};
pub use execution::planned_fault::FaultSpan;
pub use execution::run::run;
pub use execution::shrink::{ShrinkResult, shrink};
pub use execution::sim_runner::SimRunner;
pub use failure::{FailedRule, ScenarioFailure};
pub use load::{LoadedScenario, ScenarioCase, TlsUsage};
pub use spec::certificate::{CertificateChange, CertificateSpec};
pub use spec::describe::ExpectationLine;
pub use spec::error::ScenarioError;
pub use spec::expectations::{
    AlwaysExpectation, EventPredicate, EventuallyExpectation, ExpectationId, Expectations,
    ExpectedMetadata, ExpectedQuorum, ExpectedReachability, ExpectedRefusal, ExpectedState,
    ExpectedViews, FinallyExpectation, ObservedReachability, ObservedState, SettleTime,
    StatePredicate, TimeLimit, TimeWindow, TrafficLimit,
};
pub use spec::fault::{
    ChaosSpec, ClockFault, CutSpec, FaultSpec, InjectSpec, LateStartSpec, LinkDirection,
    ReaddressSpec, RestartSpec, RollingRestartSpec, SetMetadata, SlowdownSpec,
};
pub use spec::link::{DistributionSpec, LatencyRange, LatencySpec, LinkSpec, LossSpec};
pub use spec::node_table::NodeSpec;
pub use spec::overrides::{ConfigOverrides, setting_advice};
pub use spec::scenario::{
    DnsSpec, GroupSpec, NetworkSpec, NodesSpec, Scenario, ScenarioCost, StartSchedule,
};
pub use spec::selector::NodeSelector;
pub use spec::timed::TimedEntry;
pub use spec::timeline::{FaultSchedule, TimeRef, TimelineEntry};
pub use spec::units::{BitRate, ByteSize, DurationSpec, Percentage, Ppm};

pub(crate) use execution::planned_fault::PlannedFault;
pub(crate) use execution::shrink::drop_ranges;
pub use spec::chaos::FaultKind;
pub(crate) use spec::chaos::FaultMix;
pub(crate) use spec::read::parse_timeline;

/// The JSON Schema for scenario files, generated from the types by a test.
pub const SCHEMA: &str = include_str!("schema.json");
