//! Executes a plan step by step, checking expectations along the way.

use std::time::Duration;

use super::evaluate::{ExpectationEvaluator, RunOutcome};
use super::sim_runner::SimRunner;
use crate::scenario::{ScenarioCase, ScenarioFailure};

/// Returns how often the cluster's state is sampled, in virtual time. It is also sampled at every
/// step, deadline and window boundary.
///
/// Checking is quadratic in the number of nodes, so large clusters are checked less often.
const fn check_interval(nodes: usize) -> Duration {
    Duration::from_millis(if nodes <= 200 { 100 } else { 500 })
}

/// Runs a case to completion, stopping at the first failure.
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
            let before = runner.trace_hash();
            runner.apply(&step.action, &case.plan);
            evaluator.after_step(step, runner.trace_hash() != before);
        }
        evaluator.evaluate(now, runner)?;
        if now >= duration {
            evaluator.check_ineffective_parts()?;
            if case.scenario.expect.expects_convergence() {
                runner.heal(case.recovery_time)?;
            }
            return Ok(());
        }
        let next_step = steps.peek().map_or(Duration::MAX, |step| step.at);
        now = (now + check_interval(case.nodes_len()))
            .min(next_step)
            .min(evaluator.next_boundary(now))
            .min(duration);
        runner.run_to(now)?;
        // Judge these events now, before the next step can stop the nodes involved.
        evaluator.check_events(runner)?;
    }
}
