//! Runs experiments in parallel.

use std::num::NonZeroUsize;
use std::sync::Mutex;
use std::thread;

/// Calls `run` on every input and returns the results in input order. Uses one thread per CPU
/// unless `PAPERS_JOBS` is set.
pub(crate) fn map<I: Sync, O: Send>(inputs: &[I], run: impl Fn(&I) -> O + Sync) -> Vec<O> {
    let next = Mutex::new(inputs.iter().enumerate());
    let done = Mutex::new(Vec::new());
    let work = || {
        loop {
            let Some((index, input)) = next.lock().expect("the lock should not be poisoned").next()
            else {
                return;
            };
            let output = run(input);
            done.lock()
                .expect("the lock should not be poisoned")
                .push((index, output));
        }
    };
    thread::scope(|scope| {
        for _ in 0..jobs() {
            scope.spawn(work);
        }
    });
    let mut done = done.into_inner().expect("the lock should not be poisoned");
    done.sort_unstable_by_key(|(index, _)| *index);
    done.into_iter().map(|(_, output)| output).collect()
}

fn jobs() -> usize {
    let configured = std::env::var("PAPERS_JOBS")
        .ok()
        .and_then(|jobs| jobs.parse().ok());
    configured.unwrap_or_else(|| thread::available_parallelism().map_or(1, NonZeroUsize::get))
}
