//! [`for_each_seed`]: runs a test with each seed, and reports a run that fails.

use std::any::Any;
use std::env;
use std::error::Error;
use std::fmt::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use tokio::runtime::{Handle, Runtime};
use tokio::time::{Instant, advance, timeout, timeout_at};

use super::Testbed;
use super::processes::runtime;
use super::sockets::{SharedNet, seed_tls};
use crate::transcript::{Transcript, TranscriptEntry};

/// The error of a test.
type TestError = Box<dyn Error + Send + Sync>;

/// The environment variable with the only seed to run.
const SEED_VAR: &str = "PHALANX_SEED";
/// The longest run, in virtual time. A test that waits for an impossible event ends here.
const RUN_MAX: Duration = Duration::from_secs(86_400);
/// The difference between the virtual time and the system's time. The clock of a new process starts
/// with the system's time, and can only be set forward.
const VIRTUAL_CLOCK_LEAD: Duration = Duration::from_secs(7 * 86_400);

/// Runs a test once for each seed, each time on a new [`Testbed`] in virtual time. The seed decides
/// everything that is random, so the same seed gives the same run.
///
/// If the environment variable `PHALANX_SEED` is set, only that seed runs.
///
/// # Panics
///
/// Within a tokio runtime, and if the test panics or returns an error. The text tells how to repeat
/// the run, and which faults the test has caused. A seed that fails is run twice. If the two runs
/// differ, the text shows the first difference.
///
/// # Examples
///
/// ```
/// # mod phalanx { pub use phalanx_simulation as simulation; }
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
    assert!(
        Handle::try_current().is_err(),
        "`for_each_seed` has a runtime of its own: use `#[test]`, not `#[tokio::test]`"
    );
    let seeds: Vec<u64> = match env::var(SEED_VAR) {
        Ok(seed) => vec![seed.parse().expect("PHALANX_SEED is a number")],
        Err(_) => seeds.into_iter().collect(),
    };
    for seed in seeds {
        let Err((failure, transcript)) = run(seed, &test) else {
            continue;
        };
        eprintln!("seed {seed} fails, and is run once more");
        let again = run(seed, &test).map_err(|(_, transcript)| transcript);
        let name = thread::current().name().unwrap_or_default().to_owned();
        let difference = difference(&transcript, again.err().as_ref());
        panic!(
            "seed {seed}: {failure}\n{}{difference}repeat it with {SEED_VAR}={seed} cargo test {name}",
            faults(&transcript)
        );
    }
}

/// Runs a test with one seed.
fn run(
    seed: u64,
    test: &impl AsyncFn(Testbed) -> Result<(), TestError>,
) -> Result<(), (String, Transcript)> {
    seed_tls(seed);
    let runtime = runtime();
    let testbed = runtime.block_on(async {
        advance(VIRTUAL_CLOCK_LEAD).await;
        Testbed::new(seed)
    });
    let ended = catch_unwind(AssertUnwindSafe(|| drive(&runtime, &testbed, test)));
    let transcript = testbed.network.lock().transcript.clone();
    testbed.processes.shutdown();
    let failure = match ended {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(failure)) => failure.to_string(),
        Err(panic) => panic_message(&*panic),
    };
    Err((failure, transcript))
}

/// Lets the test and all processes take turns, until the test ends.
fn drive(
    runtime: &Runtime,
    testbed: &Testbed,
    test: &impl AsyncFn(Testbed) -> Result<(), TestError>,
) -> Result<(), TestError> {
    let _context = runtime.enter();
    let mut test = pin!(timeout(RUN_MAX, test(testbed.clone())));
    runtime.spawn(deliver(testbed.network.clone()));
    loop {
        let ended = runtime.block_on(async {
            tokio::select! {
                biased;
                ended = &mut test => Some(ended),
                () = testbed.processes.wait_runnable() => None,
            }
        });
        match ended {
            Some(ended) => {
                let waits = "the test still waits for something after a day of virtual time";
                return ended.unwrap_or_else(|_| Err(waits.into()));
            }
            None => testbed.processes.run_until(Instant::now()),
        }
    }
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

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic
        .downcast_ref::<String>()
        .cloned()
        .or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string));
    text.unwrap_or_else(|| "the test has panicked".to_owned())
}

/// Returns the faults that the test has caused.
fn faults(transcript: &Transcript) -> String {
    let mut text = String::new();
    let entries = transcript.entries().iter();
    for entry in entries.filter(|entry| !matches!(entry, TranscriptEntry::Sent(_))) {
        let _ = writeln!(text, "{}", transcript.format_entry(entry));
    }
    text
}

/// Returns the first difference between two runs of a seed.
fn difference(first: &Transcript, second: Option<&Transcript>) -> String {
    let entries = second.map_or(&[][..], Transcript::entries);
    if first.entries() == entries {
        return String::new();
    }
    let same = first
        .entries()
        .iter()
        .zip(entries)
        .take_while(|(one, other)| one == other)
        .count();
    let at = first
        .entries()
        .get(same)
        .map(|entry| first.format_entry(entry));
    format!(
        "a second run differs from here on: {}\n\
         so something in the program does not follow the seed, such as `select!` without `biased`, \
         a `HashMap`, a thread, or the clock of `std`\n",
        at.unwrap_or_else(|| "the end".to_owned())
    )
}
