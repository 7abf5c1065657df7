//! [`Node::quorum`]: reports whether the node is in contact with a majority of the voters.

use tokio::sync::{oneshot, watch};

use super::node::Node;
use super::traced_wait;
use crate::error::NodeStopped;
use crate::state::command::DriverCommand;
use crate::state::shared::{NodeStatus, wait_stopped};
use phalanx_protocol::membership::{EnvironmentChange, Membership, QuorumStatus};

impl Node {
    /// Returns whether this node has quorum, which is contact with a majority of the voters. Call
    /// it before each step that only the majority may take. The result is correct even directly
    /// after a process pause.
    ///
    /// Set the voters with [`NodeBuilder::voters`](crate::NodeBuilder::voters). Without them, the
    /// result is always [`QuorumStatus::Unknown`]. After the node has stopped, it is
    /// [`QuorumStatus::Minority`].
    ///
    /// A node that is not a voter starts to poll the voters at the first call. Its first result is
    /// therefore [`QuorumStatus::Unknown`].
    ///
    /// # Examples
    ///
    /// ```
    /// # mod phalanx { pub use phalanx_node::*; pub use phalanx_protocol::membership::QuorumStatus; }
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

    /// Returns a receiver for the current quorum status and all later ones, for programs that start
    /// and stop work with it.
    ///
    /// ```no_run
    /// # mod phalanx { pub use phalanx_node::*; pub use phalanx_protocol::membership::QuorumStatus; }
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

    /// Starts to poll the voters. Logs a warning if none are configured.
    fn start_quorum_tracking(&self) {
        let mut core = self.shared.core();
        let is_tracking = |core: &Membership| core.quorum().next_probe().is_some();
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
            self.shared.quorum.warn_without_voters();
        }
    }
}

/// Receives the quorum status of a node. See [`Node::watch_quorum`].
///
/// All methods return copies, so a program cannot block the node by keeping a result. A slow reader
/// may miss a status, but never the newest one. The receiver does not keep the node running.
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
    /// Waits until there is a status that was not read yet. The first call returns at once. This
    /// method is cancel-safe.
    ///
    /// # Errors
    ///
    /// [`NodeStopped`] has the reason why the node has stopped. Before that error, the reader gets
    /// the last status, which is [`QuorumStatus::Minority`].
    pub async fn changed(&mut self) -> Result<(), NodeStopped> {
        tokio::select! {
            biased;
            Ok(()) = self.latest.changed() => Ok(()),
            reason = wait_stopped(&mut self.progress) => {
                // The driver may have published its last value since the first branch was polled.
                let is_unread = self.latest.borrow_and_update().has_changed();
                is_unread.then_some(()).ok_or(NodeStopped(reason))
            }
        }
    }

    /// Waits until the condition holds for the newest status, and returns that status. This method
    /// is cancel-safe.
    ///
    /// # Errors
    ///
    /// [`NodeStopped`] if the node has stopped, and the condition does not hold for
    /// [`QuorumStatus::Minority`].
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

    /// Returns the newest status.
    #[must_use]
    pub fn borrow(&self) -> QuorumStatus {
        *self.latest.borrow()
    }

    /// Returns the newest status, and marks it as read.
    #[must_use]
    pub fn borrow_and_update(&mut self) -> QuorumStatus {
        *self.latest.borrow_and_update()
    }
}
