//! [`Node::quorum`]: reports whether the node is in contact with a majority of the voters.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::{oneshot, watch};

use super::node::Node;
use crate::state::command::DriverCommand;
use crate::state::shared::NodeState;
use phalanx_protocol::membership::{EnvironmentChange, Membership, QuorumStatus};

impl Node {
    /// Returns whether this node has quorum, which is contact with a majority of the voters. Call
    /// it before each step that only the majority may take. The result is correct even directly
    /// after a process pause.
    ///
    /// Set the voters with [`NodeBuilder::voters`](crate::NodeBuilder::voters). Without them, the
    /// answer is always [`QuorumStatus::Unknown`]. After the node has stopped, it is
    /// [`QuorumStatus::Minority`].
    ///
    /// A node that is not a voter starts to poll the voters at the first call. Its first result is
    /// therefore [`QuorumStatus::Unknown`].
    #[doc(alias = "split_brain")]
    #[must_use]
    pub fn quorum(&self) -> QuorumStatus {
        self.start_quorum_tracking();
        let is_stopped = self.shared.status.borrow().stop_reason.is_some();
        if is_stopped {
            QuorumStatus::Minority
        } else {
            self.shared.core().quorum().status(self.shared.clock.now())
        }
    }

    /// Returns a receiver for the current quorum status and all later ones, for programs that start
    /// and stop work with it.
    ///
    /// ```no_run
    /// # async fn example(node: phalanx_node::Node) -> Result<(), tokio::sync::watch::error::RecvError> {
    /// use phalanx_protocol::membership::QuorumStatus;
    ///
    /// let mut quorum = node.watch_quorum();
    /// quorum.wait_for(|now| *now == QuorumStatus::Majority).await?;
    /// println!("begin");
    /// quorum.wait_for(|now| *now == QuorumStatus::Minority).await?;
    /// println!("stop");
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn watch_quorum(&self) -> watch::Receiver<QuorumStatus> {
        self.start_quorum_tracking();
        self.shared.quorum.latest.subscribe()
    }

    /// Starts to poll the voters. Logs a warning if none are configured.
    fn start_quorum_tracking(&self) {
        let mut core = self.shared.core();
        let is_tracking = |core: &Membership| core.quorum().next_timeout().is_some();
        if is_tracking(&core) {
            return;
        }
        core.handle_environment_change(self.shared.clock.now(), EnvironmentChange::QuorumNeeded);
        if is_tracking(&core) {
            // Wake the loop, because its next deadline is now earlier. If the queue is full, the
            // commands in it wake the loop anyway.
            let wakeup = DriverCommand::Run(Box::new(|_, _| ()), oneshot::channel().0);
            let _ = self.commands.try_send(wakeup);
        } else {
            self.shared.quorum.warned.get_or_init(|| {
                tracing::warn!(
                    "this node cannot know whether it is with the majority, because it has no voters. Set clusterSize, or call NodeBuilder::voters"
                );
            });
        }
    }
}

/// Publishes the latest quorum status to all handles of a node.
#[derive(Debug, Default)]
pub(crate) struct QuorumPublisher {
    latest: watch::Sender<QuorumStatus>,
    /// Set after the log has reported that there are no voters.
    warned: OnceLock<()>,
    /// True from the time at which the quorum is gained until it is lost.
    has_majority: AtomicBool,
}

impl QuorumPublisher {
    /// Notifies all readers, because the node has stopped.
    pub(crate) fn stop(&self) {
        self.latest.send_replace(QuorumStatus::Minority);
    }

    /// Returns whether this status should be logged. A node that never had quorum is still waiting
    /// for the others to start, which needs no warning.
    fn should_log(&self, status: QuorumStatus) -> bool {
        match status {
            QuorumStatus::Majority => !self.has_majority.swap(true, Ordering::Relaxed),
            QuorumStatus::Minority => self.has_majority.swap(false, Ordering::Relaxed),
            _ => false,
        }
    }
}

impl NodeState {
    /// Notifies all readers if the quorum status has changed.
    pub(crate) fn update_quorum(&self, core: &Membership) {
        let voters = core.quorum();
        let now = self.clock.now();
        let status = voters.status(now);
        let latest = &self.quorum.latest;
        latest.send_if_modified(|latest| std::mem::replace(latest, status) != status);
        if !self.quorum.should_log(status) {
            return;
        }
        if let Some(count) = voters.count(now) {
            match status {
                QuorumStatus::Minority => tracing::warn!("this node is {count}"),
                _ => tracing::info!("this node is {count}"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::QuorumStatus::{Majority, Minority, Unsure};
    use super::*;

    #[test]
    fn quorum_is_logged_when_gained_or_lost() {
        let publisher = QuorumPublisher::default();
        for (status, expected) in [
            (Unsure, false),
            // The others have not started yet.
            (Minority, false),
            (Majority, true),
            (Unsure, false),
            (Majority, false),
            (Unsure, false),
            (Minority, true),
            (Minority, false),
            (Majority, true),
        ] {
            assert_eq!(publisher.should_log(status), expected, "{status}");
        }
    }
}
