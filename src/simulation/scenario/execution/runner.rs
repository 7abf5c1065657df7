//! [`Runner`]: the interface that executes a [`RunPlan`](crate::scenario::RunPlan). [`run`] uses
//! it, and evaluates the result.

use std::time::Duration;

use super::evaluate::{ExpectationEvaluator, RunOutcome};
use super::plan::FaultAction;
use crate::scenario::{ScenarioCase, ScenarioFailure};
use crate::{NodeId, StateChange, TrafficCount};
use phalanx_gossip::member::MemberState;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_protocol::membership::QuorumStatus;

/// Executes a plan. Times are since the start of the run.
pub trait Runner {
    /// Applies an action now.
    fn apply(&mut self, action: &FaultAction);

    /// Advances time.
    ///
    /// # Errors
    ///
    /// An invariant was violated in this time.
    fn run_to(&mut self, at: Duration) -> Result<(), ScenarioFailure>;

    /// Ends every fault at the end of a run, and checks that the cluster recovers and stays
    /// healthy. A runner that cannot check this does nothing.
    ///
    /// # Errors
    ///
    /// The first condition that the cluster does not meet in time.
    fn heal(&mut self) -> Result<(), ScenarioFailure> {
        Ok(())
    }

    /// Returns whether a node is running. A paused node counts as running.
    fn is_running(&self, node: NodeId) -> bool;

    /// Returns whether nothing passes from one node to another.
    fn is_cut(&self, from: NodeId, to: NodeId) -> bool;

    /// Returns the state of a member in the view of a running node.
    fn state(&self, observer: NodeId, subject: NodeId) -> Option<MemberState>;

    /// Returns whether a running node marks another node as flapping. If a runner does not know
    /// that, this is never called.
    fn is_flapping(&self, _observer: NodeId, _subject: NodeId) -> bool {
        false
    }

    /// Returns whether the view of a running node has the current generation of another one.
    fn knows_current_generation(&self, observer: NodeId, subject: NodeId) -> bool;

    /// Returns the gossip keys of a running node with TLS.
    fn gossip_keys(&self, node: NodeId) -> Option<GossipKeyState>;

    /// Returns a value in the metadata of another node, as a running node knows it.
    fn metadata(&self, observer: NodeId, subject: NodeId, key: &str) -> Option<Vec<u8>>;

    /// Returns whether a running node is with the majority.
    fn quorum(&self, node: NodeId) -> Option<QuorumStatus>;

    /// Returns how many members a node sees as alive or suspect, itself included, or 0 if it does
    /// not run.
    fn live_members(&self, observer: NodeId) -> usize;

    /// Returns the observations since the last call.
    fn observe(&mut self) -> Vec<Observation>;

    /// Returns the traffic that a node has sent so far.
    fn sent(&self, node: NodeId) -> TrafficCount;

    /// Returns a hash of all events so far. Equal runs have equal hashes. It is 0 if the runner has
    /// none.
    fn trace_hash(&self) -> u64;
}

/// The gossip keys of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GossipKeyState {
    /// The epoch of the key that it uses for datagrams.
    pub active_epoch: u64,
    /// The ids of its keys, in ascending order.
    pub ids: Vec<u64>,
}

/// A report of a node, with its time since the start of the run.
#[derive(Clone, Copy, Debug)]
pub enum Observation {
    /// A member has another state in the node's view.
    Change(Duration, StateChange),
    /// The node was refused, or refused another one.
    Refusal(Duration, NodeId, RefusalCode),
}

/// Returns the interval in virtual time at which expectations are evaluated. Results of `within`
/// are no more exact than that. The work grows with the square of the number of nodes, so the
/// interval is longer for large clusters.
const fn check_interval(nodes: usize) -> Duration {
    Duration::from_millis(if nodes <= 200 { 100 } else { 500 })
}

/// Runs a case to its end, or to the first failure.
pub fn run(case: &ScenarioCase, runner: &mut dyn Runner) -> RunOutcome {
    let mut evaluator = ExpectationEvaluator::new(case);
    let failure = execute_plan(case, runner, &mut evaluator).err();
    let trace_hash = runner.trace_hash();
    RunOutcome {
        failure,
        trace_hash,
    }
}

fn execute_plan(
    case: &ScenarioCase,
    runner: &mut dyn Runner,
    evaluator: &mut ExpectationEvaluator<'_>,
) -> Result<(), ScenarioFailure> {
    let duration = case.scenario.duration.0;
    let mut now = Duration::ZERO;
    let mut steps = case.plan.steps.iter().peekable();
    loop {
        while let Some(step) = steps.next_if(|step| step.at <= now) {
            evaluator.before_step(step);
            let before = runner.trace_hash();
            runner.apply(&step.action);
            evaluator.after_step(step, runner.trace_hash() != before);
        }
        evaluator.evaluate(now, runner)?;
        if now >= duration {
            if case.scenario.expect.expects_convergence() {
                runner.heal()?;
            }
            // Without a trace hash, it is unknown whether a step changed anything.
            return match runner.trace_hash() {
                0 => Ok(()),
                _ => evaluator.check_ineffective_parts(),
            };
        }
        let next_step = steps.peek().map_or(Duration::MAX, |step| step.at);
        now = (now + check_interval(case.nodes_len()))
            .min(next_step)
            .min(duration);
        runner.run_to(now)?;
    }
}
