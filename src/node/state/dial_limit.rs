//! Pacing for operations that dial many members.

use std::time::Duration;

use tokio::sync::Semaphore;

/// The number of dials that one call to many members starts together. A thousand handshakes at once
/// would delay the acks of probes.
const CONCURRENT_DIALS_MAX: usize = 64;
/// The longest time for which a dial holds its permit. After that, it waits for the network.
const DIAL_PERMIT_TIMEOUT: Duration = Duration::from_millis(250);

/// Paces the dials of one call to many members.
pub(crate) struct DialLimit {
    permits: Semaphore,
    permit_timeout: Duration,
}

impl DialLimit {
    /// Creates a limit with which all dials start in the first half of `timeout`, even if no member
    /// answers.
    pub(crate) fn new(members: usize, timeout: Duration) -> Self {
        let rounds = members.div_ceil(CONCURRENT_DIALS_MAX).max(1);
        let rounds = u32::try_from(rounds).unwrap_or(u32::MAX);
        Self {
            permits: Semaphore::new(CONCURRENT_DIALS_MAX),
            permit_timeout: DIAL_PERMIT_TIMEOUT.min(timeout / 2 / rounds),
        }
    }

    /// Runs a dial as soon as there is a permit. A slow dial continues without its permit.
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
