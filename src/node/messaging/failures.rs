//! Reports handler failures for one-way messages, since their senders never find out.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::runtime::clock::NodeClock;
use crate::telemetry::log_limiter::LogLimiter;
use phalanx_gossip::member::MemberId;

/// Counts and logs one handler's failures.
pub(super) struct FailureLog {
    subject: String,
    clock: NodeClock,
    /// Shared by all of the node's handlers.
    count: Arc<AtomicU64>,
    warnings: Mutex<LogLimiter<()>>,
}

impl FailureLog {
    pub(super) fn new(subject: &str, clock: NodeClock, count: Arc<AtomicU64>) -> Self {
        Self {
            subject: subject.to_owned(),
            clock,
            count,
            warnings: Mutex::new(LogLimiter::new()),
        }
    }

    pub(super) fn record(&self, sender: &MemberId, error: &str) {
        self.count.fetch_add(1, Ordering::Relaxed);
        let is_first = self.warnings.lock().is_first(self.clock.now(), ());
        if is_first {
            tracing::warn!(
                member = %sender,
                subject = self.subject,
                error,
                "handler failed on a one-way message; further failures on this subject will be \
                 counted but not logged for a minute"
            );
        }
    }
}
