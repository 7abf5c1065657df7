//! [`Node::quorum`]: tells a program whether it may go on, because its node is with the majority
//! of the cluster.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::{oneshot, watch};

use super::node::Node;
use crate::state::command::DriverCommand;
use crate::state::shared::NodeState;
use phalanx_protocol::membership::{EnvironmentChange, Membership, QuorumStatus};

impl Node {
    /// Returns whether this node is with the majority of the voters. Call it before each step that
    /// only the majority may do. The answer is correct even if the process has just stood still.
    ///
    /// Set the voters with [`NodeBuilder::voters`](crate::NodeBuilder::voters). Without them, the
    /// answer is always [`QuorumStatus::Unsure`]. After the node has ended, it is
    /// [`QuorumStatus::Minority`].
    ///
    /// If the node is not a voter, it begins to ask the voters at the first call. Therefore its
    /// first answer is [`QuorumStatus::Unsure`].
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

    /// Returns a receiver for the present standing and all later ones, for programs that start and
    /// stop with it.
    ///
    /// ```no_run
    /// # async fn example(node: phalanx_node::Node) -> Result<(), tokio::sync::watch::error::RecvError> {
    /// use phalanx_protocol::membership::QuorumStatus;
    ///
    /// let mut standing = node.watch_quorum();
    /// standing.wait_for(|now| *now == QuorumStatus::Majority).await?;
    /// println!("begin");
    /// standing.wait_for(|now| *now == QuorumStatus::Minority).await?;
    /// println!("stop");
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn watch_quorum(&self) -> watch::Receiver<QuorumStatus> {
        self.start_quorum_tracking();
        self.shared.quorum.latest.subscribe()
    }

    /// Makes the node ask the voters from now on. If there are none, logs the missing setting.
    fn start_quorum_tracking(&self) {
        let mut core = self.shared.core();
        let is_tracking = |core: &Membership| core.quorum().next_timeout().is_some();
        if is_tracking(&core) {
            return;
        }
        core.handle_environment_change(self.shared.clock.now(), EnvironmentChange::QuorumNeeded);
        if is_tracking(&core) {
            // The loop must notice that it has to wake earlier. If the queue has no room, the
            // commands in it already wake the loop.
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

/// The newest standing, for all handles of a node.
#[derive(Debug, Default)]
pub(crate) struct QuorumPublisher {
    latest: watch::Sender<QuorumStatus>,
    /// Set after the log has reported that there are no voters.
    warned: OnceLock<()>,
    /// True from the time at which a majority answers until none does.
    has_majority: AtomicBool,
}

impl QuorumPublisher {
    /// Notifies all readers, because the node has ended.
    pub(crate) fn stop(&self) {
        self.latest.send_replace(QuorumStatus::Minority);
    }

    /// Returns whether the log should report this standing. A node that was never with the majority
    /// still waits for the others to start. This needs no warning.
    fn should_log(&self, status: QuorumStatus) -> bool {
        match status {
            QuorumStatus::Majority => !self.has_majority.swap(true, Ordering::Relaxed),
            QuorumStatus::Minority => self.has_majority.swap(false, Ordering::Relaxed),
            _ => false,
        }
    }
}

impl NodeState {
    /// Notifies all readers if the standing has changed.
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
