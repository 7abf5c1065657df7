//! Tells the application whether this node can reach a majority of the voters.

use tokio::sync::oneshot;

use super::node::Node;
use super::status_receiver::StatusReceiver;
use crate::state::command::DriverCommand;
use phalanx_protocol::{EnvironmentChange, Membership, QuorumStatus};

impl Node {
    /// Returns whether this node has quorum, meaning that it is in contact with a majority of the
    /// voters.
    ///
    /// Check this before each action that only the majority side of a partition may take. The
    /// result is accurate even immediately after the process has been paused or the machine
    /// suspended, unless the machine's wall clock stopped too.
    ///
    /// Voters are configured with [`NodeBuilder::voters`](crate::NodeBuilder::voters), and without
    /// them the status is always [`QuorumStatus::Unknown`]. A node that isn't a voter doesn't poll
    /// the voters until you first ask for its quorum status, so its first result is
    /// [`QuorumStatus::Unknown`] too. A stopped node reports [`QuorumStatus::Minority`].
    ///
    /// If your members have no fixed ids, use [`Node::reachability`] instead.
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
        if self.shared.is_stopped() {
            QuorumStatus::Minority
        } else if self.shared.suspension.is_unnoticed(&self.shared.clock) {
            QuorumStatus::Unknown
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
        StatusReceiver::new(&self.shared, self.shared.quorum.subscribe(), |_| {
            QuorumStatus::Unknown
        })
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
pub type QuorumReceiver = StatusReceiver<QuorumStatus>;
