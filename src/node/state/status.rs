//! Publishes the quorum status and the reachability to a node's handles.

use tokio::sync::watch;

use phalanx_protocol::{QuorumStatus, Reachability};

/// Holds the latest value that the state machine reported for one status.
#[derive(Debug)]
pub(crate) struct StatusPublisher<T> {
    latest: watch::Sender<T>,
    /// The status of a node that has stopped.
    pub(super) stopped: T,
    /// What remains of a status that was worked out before the machine was suspended.
    pub(crate) after_suspension: fn(T) -> T,
}

impl StatusPublisher<QuorumStatus> {
    pub(super) fn quorum() -> Self {
        Self {
            latest: watch::Sender::default(),
            stopped: QuorumStatus::Minority,
            after_suspension: |_| QuorumStatus::Unknown,
        }
    }
}

impl StatusPublisher<Reachability> {
    pub(super) fn reachability() -> Self {
        Self {
            latest: watch::Sender::default(),
            stopped: Reachability::CutOff,
            after_suspension: |status| match status {
                Reachability::Connected => Reachability::Unknown,
                _ => status,
            },
        }
    }
}

impl<T: Copy> StatusPublisher<T> {
    pub(crate) fn publish(&self, status: T) {
        self.latest.send_replace(status);
    }

    /// Makes readers look again, even if the status hasn't changed.
    pub(crate) fn notify(&self) {
        self.latest.send_modify(|_| ());
    }

    pub(super) fn stop(&self) {
        self.publish(self.stopped);
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<T> {
        self.latest.subscribe()
    }
}
