//! Pacing for operations that dial many members.

use std::time::Duration;

use tokio::sync::Semaphore;

/// How many dials a single operation may start at once. A thousand simultaneous handshakes would
/// delay probe acks.
const CONCURRENT_DIALS_MAX: usize = 64;
/// How long a dial may hold its permit. By then it is just waiting for the network, so the next one
/// can start.
const DIAL_PERMIT_TIMEOUT: Duration = Duration::from_millis(250);

/// Paces the dials for one operation that contacts many members.
pub(crate) struct DialLimit {
    permits: Semaphore,
    permit_timeout: Duration,
}

impl DialLimit {
    /// Creates a limit that lets every dial start within the first half of `timeout`, even if no
    /// member responds.
    pub(crate) fn new(members: usize, timeout: Duration) -> Self {
        let rounds = members.div_ceil(CONCURRENT_DIALS_MAX).max(1);
        let rounds = u32::try_from(rounds).unwrap_or(u32::MAX);
        Self {
            permits: Semaphore::new(CONCURRENT_DIALS_MAX),
            permit_timeout: DIAL_PERMIT_TIMEOUT.min(timeout / 2 / rounds),
        }
    }

    /// Runs `dial` once a permit is available. A slow dial gives up its permit but keeps running.
    pub(crate) async fn run<T>(&self, dial: impl Future<Output = T>) -> T {
        let permit = self.permits.acquire().await;
        let mut dial = std::pin::pin!(dial);
        if let Ok(result) = tokio::time::timeout(self.permit_timeout, &mut dial).await {
            return result;
        }
        drop(permit);
        dial.await
    }
}
