//! Detects handlers that block their thread.

use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

use tokio::time::Instant;

/// A single poll that takes longer than this triggers a warning.
const POLL_TIME_MAX: Duration = Duration::from_secs(1);

/// Runs a handler, warning whenever a poll takes too long.
///
/// One blocked worker can stall every timer and socket in a tokio runtime, even while other workers
/// are idle. The node then stops acking probes, and this warning is the only clue as to why.
pub(super) async fn warn_if_blocking<T>(subject: &str, handler: impl Future<Output = T>) -> T {
    let mut handler = pin!(handler);
    poll_fn(|cx| {
        let started = Instant::now();
        let poll = handler.as_mut().poll(cx);
        let elapsed = started.elapsed();
        if elapsed > POLL_TIME_MAX {
            tracing::warn!(
                subject,
                seconds = elapsed.as_secs(),
                "a handler blocked its thread, which may cause other members to declare this node \
                 dead; move blocking work to `tokio::task::spawn_blocking`"
            );
        }
        poll
    })
    .await
}
