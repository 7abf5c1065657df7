//! Runs a test once per seed, then shrinks and reports any failure.

use std::env;
use std::error::Error;
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::runtime::{Handle, Runtime};
use tokio::time::{Instant, advance, timeout, timeout_at};
use tracing::Dispatch;
use tracing::subscriber::NoSubscriber;

use super::Testbed;
use super::chaos::fault_list;
use super::failure::{Failure, FirstFailure, TestError};
use super::logs::RunSubscriber;
use super::processes::TestbedProcesses;
use super::sockets::{SharedNet, seed_tls};
use super::summary::FailedRun;
use crate::scenario::{TimelineEntry, drop_ranges, parse_timeline};
use phalanx_common::ErrorChain;

/// A type-erased test, so that the runner isn't compiled again for every caller.
type Test<'a> = &'a dyn Fn(Testbed) -> LocalBoxFuture<'a, Result<(), TestError>>;

/// Selects the seeds to run, as a count or a range.
const SEEDS_VAR: &str = "PHALANX_SEEDS";
/// Supplies faults for a chaos test to replay.
const FAULTS_VAR: &str = "PHALANX_FAULTS";
/// How far virtual time runs ahead of the system clock. A new process's clock starts at system time
/// and can only be moved forward.
const VIRTUAL_CLOCK_LEAD: Duration = Duration::from_secs(7 * 86_400);

/// Runs a test once per seed, each time on a fresh [`Testbed`] in virtual time.
///
/// All randomness is derived from the seed, so running the same seed again reproduces the run.
/// Environment variables can override what is run:
///
/// | variable | effect |
/// |---|---|
/// | `PHALANX_SEEDS=1000` | runs seeds 1 to 1000 instead of `seeds` |
/// | `PHALANX_SEEDS=7..9` | runs an inclusive range, so `7..7` is a single seed |
/// | `PHALANX_SEEDS=all` | runs all of `seeds` (the default) |
/// | `PHALANX_FAULTS='[…]'` | replays the given faults in a [`Chaos`](super::Chaos) test |
///
/// The testbed captures the run's `tracing` events and forwards them to the test's own subscriber,
/// prefixed with the virtual time and member id. Spans are not forwarded.
///
/// # Panics
///
/// Panics if called from within a tokio runtime, if `seeds` is empty, if one of these variables is
/// invalid, or if a run fails.
///
/// A run fails when the test returns an error or reaches its [time limit](Testbed::set_time_limit).
/// It also fails when any task, handler or blocking work panics, even if the program catches the
/// panic. Tasks that are still running when the test returns are cancelled, so be sure to await any
/// that make assertions.
///
/// The panic message includes the faults, each member's view, the path to an HTML report and a
/// command that reproduces the run. For chaos tests, the faults are first shrunk until none can be
/// removed. A failing seed is also run a second time, and if the two runs differ, the message shows
/// where they diverged.
///
/// # Examples
///
/// ```
/// # mod phalanx { pub(crate) use phalanx_simulation as simulation; }
/// phalanx::simulation::for_each_seed(1..=10, async |network| {
///     let one = network.node("1").start().await?;
///     let _two = network.node("2").start().await?;
///     one.wait_until(|live| live.len() == 2).await?;
///     network.partition(&[&["1"], &["2"]]);
///     one.wait_until(|live| live.len() == 1).await?;
///     Ok(())
/// });
/// ```
pub fn for_each_seed(
    seeds: impl IntoIterator<Item = u64>,
    test: impl AsyncFn(Testbed) -> Result<(), Box<dyn Error + Send + Sync>>,
) {
    run_seeds(&mut seeds.into_iter(), &|testbed| Box::pin(test(testbed)));
}

fn run_seeds(seeds: &mut dyn Iterator<Item = u64>, test: Test<'_>) {
    assert!(
        Handle::try_current().is_err(),
        "`for_each_seed` starts its own runtime; use `#[test]`, not `#[tokio::test]`"
    );
    let seeds: Vec<u64> = match env::var(SEEDS_VAR) {
        Ok(chosen) if chosen != "all" => parse_seeds(&chosen)
            .expect("PHALANX_SEEDS must be `all`, a count like 1000 or a range like 501..1000")
            .collect(),
        _ => seeds.collect(),
    };
    assert!(
        !seeds.is_empty(),
        "`for_each_seed` needs at least one seed; pass a range such as `1..=10`"
    );
    let faults = env::var(FAULTS_VAR).ok().map(|text| {
        parse_timeline(&text).unwrap_or_else(|error| panic!("{FAULTS_VAR} is invalid: {error}"))
    });
    for seed in seeds {
        if let Some(failed) = run(seed, faults.clone(), false, test) {
            eprintln!("seed {seed} failed; rerunning it to diagnose the failure");
            let rerun = |other: Option<Vec<TimelineEntry>>| {
                run(seed, other.or_else(|| faults.clone()), true, test)
            };
            panic!("seed {seed}: {}", explain(failed, rerun));
        }
    }
}

fn parse_seeds(text: &str) -> Option<RangeInclusive<u64>> {
    let (first, last) = text.split_once("..").unwrap_or(("1", text));
    Some(first.parse().ok()?..=last.parse().ok()?).filter(|seeds| !seeds.is_empty())
}

/// Reruns and shrinks a failed run, writes its report and returns the failure message.
///
/// `rerun` runs the same seed again, optionally with different faults.
fn explain(
    mut failed: FailedRun,
    rerun: impl Fn(Option<Vec<TimelineEntry>>) -> Option<FailedRun>,
) -> String {
    let difference = failed.difference(rerun(None).as_ref());
    let drawn = failed.chaos_faults().unwrap_or_default();
    failed = shrink(failed, |faults| rerun(Some(faults.to_vec())));

    let test = thread::current().name().unwrap_or_default().to_owned();
    let seed = failed.transcript.seed();
    let faults = failed.chaos_faults();
    let faults = faults.map(|faults| format!(" {FAULTS_VAR}='{}'", fault_list(&faults)));
    let faults = faults.unwrap_or_default();
    let command = format!("{SEEDS_VAR}={seed}..{seed}{faults} cargo test {test}");
    let mut lines = vec![failed.describe(&drawn)];
    lines.extend(difference);
    lines.push(match failed.write_report(&test, &command) {
        Ok(file) => format!("report: {}", file.display()),
        Err(error) => format!("failed to write the report: {error}"),
    });
    lines.push(format!("reproduce with {command}"));
    lines.join("\n")
}

/// Removes faults until no more can be removed without changing how the run fails.
fn shrink(
    mut failed: FailedRun,
    rerun: impl Fn(&[TimelineEntry]) -> Option<FailedRun>,
) -> FailedRun {
    let kind = failed.failure.kind();
    let mut faults = failed.chaos_faults().unwrap_or_default();
    loop {
        let count = faults.len();
        drop_ranges(count, |part| {
            let mut fewer = faults.clone();
            fewer.drain(part);
            let Some(smaller) = rerun(&fewer).filter(|run| run.failure.kind() == kind) else {
                return false;
            };
            (failed, faults) = (smaller, fewer);
            true
        });
        if faults.len() == count {
            return failed;
        }
    }
}

/// Runs a test with a single seed, returning `Some` if it fails.
///
/// `faults` overrides a chaos test's faults, and `is_quiet` suppresses panic messages and logs.
fn run(
    seed: u64,
    faults: Option<Vec<TimelineEntry>>,
    is_quiet: bool,
    test: Test<'_>,
) -> Option<FailedRun> {
    seed_tls(seed);
    let first_failure = FirstFailure::new(is_quiet);
    FirstFailure::set_current(Some(Arc::clone(&first_failure)));
    let processes = Arc::new(TestbedProcesses::default());
    let runtime = processes.test_runtime();
    let testbed = runtime.block_on(async {
        advance(VIRTUAL_CLOCK_LEAD).await;
        Testbed::new(seed, processes, faults)
    });
    // Register a second subscriber. If there is only one, tracing lets any thread disable a
    // callsite for all threads.
    let _second_subscriber = Dispatch::new(NoSubscriber::new());
    let subscriber = Arc::new(RunSubscriber::new(testbed.network.clone(), is_quiet));
    let _logs = tracing::subscriber::set_default(Arc::clone(&subscriber));

    let context = runtime.enter();
    runtime.spawn(deliver(testbed.network.clone()));
    let test = async {
        tokio::select! {
            biased;
            () = first_failure.wait() => {}
            ended = test(testbed.clone()) => if let Err(error) = ended {
                first_failure.record(Failure::new(ErrorChain(&*error)));
            },
        }
    };
    runtime.spawn(enforce_time_limit(
        testbed.clone(),
        subscriber,
        Arc::clone(&first_failure),
    ));
    let drive = AssertUnwindSafe(|| drive(&runtime, &testbed.processes, test));
    if let Err(panic) = catch_unwind(drive) {
        first_failure.record(Failure::from_panic(&*panic));
    }
    let at = testbed.elapsed();
    let failed_run = |failure| {
        let net = testbed.network.lock();
        FailedRun {
            failure,
            at,
            transcript: net.transcript.clone(),
            views: net.running.describe(&net.transcript),
            chaos_plan: testbed.chaos_plan.lock().take(),
        }
    };
    let failed = first_failure.get().map(failed_run);
    drop(context);
    // Destructors and blocking work can still panic during shutdown.
    testbed.processes.shutdown();
    drop(runtime);
    FirstFailure::set_current(None);
    failed.or_else(|| first_failure.get().map(failed_run))
}

/// Alternates between the test and the processes until the test finishes.
fn drive(runtime: &Runtime, processes: &TestbedProcesses, test: impl Future<Output = ()>) {
    let mut test = pin!(test);
    while runtime.block_on(async {
        tokio::select! {
            biased;
            () = &mut test => false,
            () = processes.wait_runnable() => true,
        }
    }) {
        processes.run_until(Instant::now());
    }
}

/// Fails the run when it reaches its time limit, listing the calls that are still waiting.
async fn enforce_time_limit(
    testbed: Testbed,
    subscriber: Arc<RunSubscriber>,
    first_failure: Arc<FirstFailure>,
) {
    let mut limits = testbed.time_limit.subscribe();
    let limit = loop {
        let limit = *limits.borrow_and_update();
        let left = limit.saturating_sub(testbed.elapsed());
        if timeout(left, limits.changed()).await.is_err() {
            break limit;
        }
    };
    let mut lines = vec![format!(
        "test timed out after {limit:?} of virtual time; raise the limit with `set_time_limit`"
    )];
    let net = testbed.network.lock();
    lines.extend(
        subscriber
            .waits()
            .into_iter()
            .map(|(node, call)| match node {
                Some(node) => format!(
                    "  member {} is waiting in {call}",
                    net.transcript.name_of(node)
                ),
                None => format!("  the test is waiting in {call}"),
            }),
    );
    for node in testbed.starting.lock().iter() {
        let name = net.transcript.name_of(*node);
        lines.push(format!("  member {name}'s program has not returned"));
    }
    if lines.len() == 1 {
        lines.push("  it is not waiting for a view, a join or a quorum".to_owned());
    }
    first_failure.record(Failure::new(lines.join("\n")));
}

/// Delivers each datagram and segment when it is due.
async fn deliver(network: SharedNet) {
    let is_earlier = Arc::clone(&network.lock().rescheduled);
    loop {
        let next = network.lock().deliver();
        match next {
            Some(next) => drop(timeout_at(next, is_earlier.notified()).await),
            None => is_earlier.notified().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_count_or_inclusive_range() {
        assert_eq!(parse_seeds("1000"), Some(1..=1000));
        assert_eq!(parse_seeds("501..1000"), Some(501..=1000));
        for invalid in ["", "0", "9..3", "many", "1.."] {
            assert_eq!(parse_seeds(invalid), None, "{invalid}");
        }
    }
}
