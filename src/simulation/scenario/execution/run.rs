//! [`run`]: executes the plan of a case step by step, and evaluates its expectations in between.

use std::time::Duration;

use super::evaluate::{ExpectationEvaluator, RunOutcome};
use super::sim_runner::SimRunner;
use crate::scenario::{ScenarioCase, ScenarioFailure};

/// Returns the interval in virtual time at which expectations are evaluated. Results of `within`
/// are no more exact than that. The work grows with the square of the number of nodes, so the
/// interval is longer for large clusters.
const fn check_interval(nodes: usize) -> Duration {
    Duration::from_millis(if nodes <= 200 { 100 } else { 500 })
}

/// Runs a case to its end, or to the first failure.
pub fn run(case: &ScenarioCase, runner: &mut SimRunner) -> RunOutcome {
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
    runner: &mut SimRunner,
    evaluator: &mut ExpectationEvaluator<'_>,
) -> Result<(), ScenarioFailure> {
    let duration = case.scenario.duration.0;
    let mut now = Duration::ZERO;
    let mut steps = case.plan.steps.iter().peekable();
    loop {
        while let Some(step) = steps.next_if(|step| step.at <= now) {
            evaluator.before_step(step);
            let before = runner.trace_hash();
            runner.apply(&step.action, &case.plan);
            evaluator.after_step(step, runner.trace_hash() != before);
        }
        evaluator.evaluate(now, runner)?;
        if now >= duration {
            if case.scenario.expect.expects_convergence() {
                runner.heal()?;
            }
            return evaluator.check_ineffective_parts();
        }
        let next_step = steps.peek().map_or(Duration::MAX, |step| step.at);
        now = (now + check_interval(case.nodes_len()))
            .min(next_step)
            .min(duration);
        runner.run_to(now)?;
    }
}
