//! Runs every combination of scenario and seed on a pool of threads.
//!
//! The threads share nothing but the job list, so the results don't depend on how many there are.

use std::collections::BTreeMap;
use std::io;
use std::num::NonZero;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;

use super::args::SimulateArgs;
use super::overrides::Overrides;
use super::pages::{PageNames, extend_index, write_page};
use phalanx_simulation::TranscriptDetail;
use phalanx_simulation::report::{FaultImpact, RefusedJoins, fault_impacts, refused_joins};
use phalanx_simulation::scenario::{
    LoadedScenario, RunOutcome, ScenarioCase, ScenarioCost, SimRunner, run,
};

/// The largest cluster for which the HTML report shows individual messages.
const NODES_WITH_MESSAGES_MAX: usize = 64;

/// Applies to all scenarios and seeds together.
const RUNS_MAX: u128 = 1_000_000;

/// A job that runs one scenario with one seed.
#[derive(Debug)]
pub(super) struct SeedRun {
    pub(super) loaded: Arc<LoadedScenario>,
    /// How the names of the scenario's output files begin.
    pub(super) stem: Arc<str>,
    pub(super) seed: u64,
    pub(super) replay_command: String,
    /// Whether this is the scenario's last seed.
    pub(super) is_last: bool,
    pub(super) is_run_twice: bool,
    /// Where to write the HTML report, if one was requested.
    pub(super) page: Option<PathBuf>,
    /// Whether an index will list the report.
    pub(super) has_index: bool,
}

#[derive(Debug)]
pub(super) struct SeedRunResult {
    pub(super) outcome: RunOutcome,
    /// The cluster's reaction to each fault.
    pub(super) impacts: Vec<FaultImpact>,
    pub(super) refusals: Vec<RefusedJoins>,
    /// The second run's trace hash, if it differs from the first.
    pub(super) other_hash: Option<u64>,
    /// The result of writing the HTML report, if one was requested.
    pub(super) page: Option<io::Result<()>>,
}

/// Refuses a sweep whose jobs and results wouldn't fit in memory.
pub(super) fn check_run_count(
    scenarios: &[Arc<LoadedScenario>],
    args: &SimulateArgs,
) -> Result<(), String> {
    let seeds = |loaded| u128::from(last_seed(loaded, args) - args.seeds.first) + 1;
    let runs: u128 = scenarios.iter().map(Arc::as_ref).map(seeds).sum();
    if runs > RUNS_MAX {
        return Err(format!(
            "--seeds asks for {runs} runs, but the limit is {RUNS_MAX}; use a smaller range"
        ));
    }
    Ok(())
}

fn last_seed(loaded: &LoadedScenario, args: &SimulateArgs) -> u64 {
    if args.large || loaded.scenario.cost == ScenarioCost::Quick {
        args.seeds.last
    } else {
        args.seeds.first
    }
}

/// Lists all jobs in the order they will be reported.
pub(super) fn plan_jobs(
    scenarios: &[Arc<LoadedScenario>],
    overrides: &Overrides,
    args: &SimulateArgs,
) -> Vec<SeedRun> {
    let mut jobs = Vec::new();
    let mut page_names = args
        .report
        .as_deref()
        .map(PageNames::in_directory)
        .unwrap_or_default();
    for loaded in scenarios {
        let stem: Arc<str> = page_names.claim(&loaded.scenario.name, &loaded.file).into();
        let last = last_seed(loaded, args);
        jobs.extend((args.seeds.first..=last).map(|seed| {
            SeedRun {
                loaded: Arc::clone(loaded),
                stem: Arc::clone(&stem),
                seed,
                replay_command: overrides.replay_command(&loaded.file, seed),
                is_last: seed == last,
                is_run_twice: args.twice,
                page: args
                    .report
                    .as_ref()
                    .map(|dir| dir.join(format!("{stem}-{seed}.html"))),
                has_index: false,
            }
        }));
    }
    jobs
}

/// Runs the jobs in parallel, calling `on_result` in job order.
pub(super) fn run_all(
    jobs: &[SeedRun],
    args: &SimulateArgs,
    mut on_result: impl FnMut(&SeedRun, SeedRunResult),
) {
    let processors = thread::available_parallelism().map_or(1, NonZero::get);
    let threads = args
        .jobs
        .map_or(processors, |jobs| processors.min(jobs.into()));
    let next_index = AtomicUsize::new(0);
    let (sender, results) = mpsc::channel();
    thread::scope(|scope| {
        for _ in 0..threads.min(jobs.len()) {
            let sender = sender.clone();
            let next_index = &next_index;
            scope.spawn(move || {
                loop {
                    let index = next_index.fetch_add(1, Ordering::Relaxed);
                    let Some(job) = jobs.get(index) else { break };
                    let result = run_job(job);
                    extend_index(job, &result);
                    if sender.send((index, result)).is_err() {
                        break;
                    }
                }
            });
        }
        drop(sender);
        let mut waiting = BTreeMap::new();
        let mut due = 0;
        for (index, result) in results {
            waiting.insert(index, result);
            while let Some(result) = waiting.remove(&due) {
                on_result(&jobs[due], result);
                due += 1;
            }
        }
    });
}

fn run_job(job: &SeedRun) -> SeedRunResult {
    let case = job.loaded.case(job.seed);
    let detail = match case.nodes_len() {
        _ if job.page.is_none() => TranscriptDetail::default(),
        0..=NODES_WITH_MESSAGES_MAX => TranscriptDetail::Packets,
        _ => TranscriptDetail::Views,
    };
    let mut runner = SimRunner::with_detail(&case, detail);
    let outcome = run(&case, &mut runner);
    let stopped_at = outcome
        .failure
        .as_ref()
        .map_or_else(|| runner.elapsed(), |it| it.at);
    let impacts = fault_impacts(&case, runner.network().transcript(), stopped_at);
    let page = job
        .page
        .as_ref()
        .map(|file| write_page(file, job, &case, &runner, &outcome, &impacts));
    let again = job.is_run_twice.then(|| run_in_simulator(&case).trace_hash);
    SeedRunResult {
        other_hash: again.filter(|hash| *hash != outcome.trace_hash),
        outcome,
        impacts,
        refusals: refused_joins(runner.network().transcript()),
        page,
    }
}

pub(super) fn run_in_simulator(case: &ScenarioCase) -> RunOutcome {
    run(case, &mut SimRunner::new(case))
}
