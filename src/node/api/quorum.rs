//! Tells the application whether this node can reach a majority of the voters.

use tokio::sync::{oneshot, watch};

use super::node::Node;
use super::traced_wait;
use crate::error::NodeStopped;
use crate::state::command::DriverCommand;
use crate::state::shared::{NodeStatus, wait_stopped};
use phalanx_protocol::{EnvironmentChange, Membership, QuorumStatus};

impl Node {
    /// Returns whether this node has quorum, meaning that it is in contact with a majority of the
    /// voters.
    ///
    /// Check this before each action that only the majority side of a partition may take. The
    /// result is accurate even immediately after the process has been paused.
    ///
    /// Voters are configured with [`NodeBuilder::voters`](crate::NodeBuilder::voters), and without
    /// them the status is always [`QuorumStatus::Unknown`]. A node that isn't a voter doesn't poll
    /// the voters until you first ask for its quorum status, so its first result is
    /// [`QuorumStatus::Unknown`] too. A stopped node reports [`QuorumStatus::Minority`].
    ///
    /// # Examples
    ///
    /// ```
    /// # mod phalanx { pub use phalanx_node::*; pub use phalanx_protocol::QuorumStatus; }
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// if node.quorum() == phalanx::QuorumStatus::Majority {
    ///     println!("this node may take the next step");
    /// }
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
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

    /// Returns a receiver that yields the current quorum status and is notified of every change.
    ///
    /// Use this to start and stop work as quorum is gained and lost.
    ///
    /// ```no_run
    /// # mod phalanx { pub use phalanx_node::*; pub use phalanx_protocol::QuorumStatus; }
    /// # async fn example(node: phalanx::Node) -> Result<(), phalanx::NodeStopped> {
    /// use phalanx::QuorumStatus;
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
    pub fn watch_quorum(&self) -> QuorumReceiver {
        self.start_quorum_tracking();
        let mut latest = self.shared.quorum.subscribe();
        latest.mark_changed();
        let progress = self.shared.status.subscribe();
        QuorumReceiver { latest, progress }
    }

    /// Starts polling the voters, or warns if there are none.
    fn start_quorum_tracking(&self) {
        let mut core = self.shared.core();
        let is_tracking = |core: &Membership| core.quorum().next_probe().is_some();
        if is_tracking(&core) {
            return;
        }
        core.handle_environment_change(self.shared.clock.now(), EnvironmentChange::QuorumNeeded);
        if is_tracking(&core) {
            // The loop's next deadline has moved up, so wake it. If the queue is full, it is about
            // to wake anyway.
            let wakeup = DriverCommand::Run(Box::new(|_, _| ()), oneshot::channel().0);
            let _ = self.commands.try_send(wakeup);
        } else {
            self.shared.quorum.warn_without_voters();
        }
    }
}

/// Watches a node's quorum status for changes. Created by [`Node::watch_quorum`].
///
/// A slow reader may skip intermediate values but will always see the latest. Every method returns
/// a copy, so holding on to a result can't block the node. The receiver doesn't keep the node
/// running.
///
/// # Examples
///
/// ```
/// # use phalanx_node as phalanx;
/// # async fn example(node: phalanx::Node) {
/// let mut quorum = node.watch_quorum();
/// while quorum.changed().await.is_ok() {
///     println!("{:?}", quorum.borrow_and_update());
/// }
/// # }
/// # phalanx_node::doctest::with_leaving_node(example);
/// ```
#[derive(Clone, Debug)]
pub struct QuorumReceiver {
    latest: watch::Receiver<QuorumStatus>,
    progress: watch::Receiver<NodeStatus>,
}

impl QuorumReceiver {
    /// Waits for a status that hasn't been seen yet.
    ///
    /// The first call returns immediately. This method is cancel-safe.
    ///
    /// # Errors
    ///
    /// Returns [`NodeStopped`] once the node has stopped and its final status,
    /// [`QuorumStatus::Minority`], has been seen.
    pub async fn changed(&mut self) -> Result<(), NodeStopped> {
        tokio::select! {
            biased;
            Ok(()) = self.latest.changed() => Ok(()),
            reason = wait_stopped(&mut self.progress) => {
                // The driver may have published its final status after the first branch was polled.
                let is_unread = self.latest.borrow_and_update().has_changed();
                is_unread.then_some(()).ok_or(NodeStopped(reason))
            }
        }
    }

    /// Waits until the status satisfies `condition`, and returns that status.
    ///
    /// This method is cancel-safe.
    ///
    /// # Errors
    ///
    /// Returns [`NodeStopped`] if the node stops and its final status, [`QuorumStatus::Minority`],
    /// doesn't satisfy the condition.
    #[track_caller]
    pub fn wait_for(
        &mut self,
        mut condition: impl FnMut(&QuorumStatus) -> bool,
    ) -> impl Future<Output = Result<QuorumStatus, NodeStopped>> {
        traced_wait("wait_for", async move {
            loop {
                let status = self.borrow_and_update();
                if condition(&status) {
                    return Ok(status);
                }
                self.changed().await?;
            }
        })
    }

    /// Returns the latest status without marking it as seen.
    #[must_use]
    pub fn borrow(&self) -> QuorumStatus {
        *self.latest.borrow()
    }

    /// Returns the latest status and marks it as seen.
    #[must_use]
    pub fn borrow_and_update(&mut self) -> QuorumStatus {
        *self.latest.borrow_and_update()
    }
}
