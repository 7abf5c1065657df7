//! Helpers that wait for a condition with a timeout.

use std::thread;
use std::time::{Duration, Instant};

/// Polls `check` until it succeeds and returns its result.
///
/// # Panics
///
/// Panics with the last error from `check` if `timeout` elapses first.
#[expect(
    clippy::disallowed_methods,
    reason = "a deadline for real processes runs on the real clock"
)]
pub(crate) fn wait_until<T>(
    what: &str,
    timeout: Duration,
    mut check: impl FnMut() -> Result<T, String>,
) -> T {
    let start = Instant::now();
    loop {
        match check() {
            Ok(found) => return found,
            Err(seen) if start.elapsed() > timeout => {
                panic!("timed out after {timeout:?} waiting until {what}; last seen: {seen}")
            }
            Err(_) => thread::sleep(POLL_INTERVAL),
        }
    }
}

/// The delay between checks.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Longer than anything should take, so only a hung test will hit it.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Awaits a future, panicking if it takes longer than [`TIMEOUT`].
pub(crate) async fn with_timeout<T>(future: impl Future<Output = T>) -> T {
    let done = tokio::time::timeout(TIMEOUT, future).await;
    done.expect("the future should complete in time")
}

/// Waits until `condition` returns true.
pub(crate) async fn until(mut condition: impl FnMut() -> bool) {
    with_timeout(async {
        while !condition() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })
    .await;
}
