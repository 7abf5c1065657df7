//! Tracks the in-flight work that a graceful leave has to wait for.

use tokio::sync::watch;

/// Counts the operations that the application has started and the handlers that are running.
///
/// Each unit of work holds a `watch` receiver, so it is released on drop, even if its future is
/// cancelled. Clones share the same counts.
#[derive(Clone, Debug, Default)]
pub(crate) struct WorkTracker {
    /// Set once the node refuses new work, because it is leaving or has stopped.
    pub(crate) is_closed: watch::Sender<bool>,
    /// Set to cancel the handlers. Every running handler and queued message holds a receiver.
    pub(crate) handlers: watch::Sender<bool>,
    operations: watch::Sender<()>,
}

/// Delays a graceful leave until it is dropped.
pub(crate) struct WorkGuard {
    _receiver: watch::Receiver<()>,
}

impl WorkTracker {
    /// Admits an operation, such as a call or a metadata update, unless the node is closed.
    ///
    /// A closed node still admits work while a handler is running, since the handler may need that
    /// work in order to finish. Admitting work at other times would let a busy application put off
    /// the leave forever.
    pub(crate) fn begin(&self) -> Option<WorkGuard> {
        let is_admitted = || !*self.is_closed.borrow() || self.running_handlers() > 0;
        let guard = is_admitted().then(|| WorkGuard {
            _receiver: self.operations.subscribe(),
        });
        // A leave on another thread may have checked for work just before the guard existed.
        guard.filter(|_| is_admitted())
    }

    /// Refuses new work from now on, with the exception described in [`WorkTracker::begin`].
    pub(crate) fn close(&self) {
        self.is_closed.send_replace(true);
    }

    /// Waits until all handlers and admitted operations have finished.
    pub(crate) async fn finish(&self) {
        // Loop, because a handler can start calls, and calls to this node can start handlers.
        while self.running_handlers() + self.operations() > 0 {
            self.handlers.closed().await;
            self.operations.closed().await;
        }
    }

    pub(crate) fn running_handlers(&self) -> usize {
        self.handlers.receiver_count()
    }

    pub(crate) fn operations(&self) -> usize {
        self.operations.receiver_count()
    }
}
