//! Describes why a run failed.

use std::fmt;
use std::time::Duration;

use super::spec::expectations::ExpectationId;
use super::spec::selector::node_number;
use super::symptom::Symptom;
use crate::{Invariant, NodeId};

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
    /// How an expectation failed. Other rules have no symptom.
    pub(crate) symptom: Option<Box<Symptom>>,
}

impl fmt::Display for ScenarioFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}, after {:?}", self.seed, self.at)?;
        if let Some(node) = self.node {
            write!(f, ", at n{}", node_number(node))?;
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
