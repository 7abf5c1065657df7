//! Tells the application whether this node has quorum, and whether it is cut off.

use tokio::sync::oneshot;

use super::node::Node;
use super::status_receiver::StatusReceiver;
use crate::state::command::DriverCommand;
use phalanx_protocol::{EnvironmentChange, Membership, QuorumStatus, Reachability};

impl Node {
    /// Returns whether this node has quorum, meaning that it is in contact with a majority of the
    /// voters.
    ///
    /// Check this before each action that the minority side of a partition should avoid. The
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
        let shared = &self.shared;
        shared.current_status(&shared.quorum, &shared.core(), |core, now| {
            core.quorum().status(now)
        })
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
        StatusReceiver::new(&self.shared, &self.shared.quorum)
    }

    /// Returns whether this node is on the side of the cluster that should keep working.
    ///
    /// In a cluster with three or more [voters](crate::NodeBuilder::voters), a node is connected
    /// while most of them answer it, and never otherwise. A node without a list of its own follows
    /// the voters that it has met.
    ///
    /// Without voters, a node is cut off while most of the members it expects are silent. It stops
    /// expecting a member that leaves or exits, and a dead one once most of the rest have dropped
    /// that member too. That needs no settings, but it can be wrong after restarts or rapid scaling.
    /// To let DNS help, see [`contact_points_complete`](crate::NodeBuilder::contact_points_complete).
    ///
    /// With the default timings and healthy links, a node notices a partition within 15 seconds.
    /// [`Node::quorum`] notices sooner, but neither is a lock. If two nodes must never act at the
    /// same time, use a consensus protocol and fencing tokens.
    ///
    /// The result is [`Reachability::Unknown`] just after a pause, and until a new node has heard
    /// from most voters or, without them, from a connected member. A stopped node reports
    /// [`Reachability::CutOff`].
    ///
    /// # Examples
    ///
    /// ```
    /// # mod phalanx { pub use phalanx_node::*; pub use phalanx_protocol::Reachability; }
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// if node.reachability() == phalanx::Reachability::Connected {
    ///     println!("this node may accept the write");
    /// }
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    #[doc(alias("is_cut_off", "isolated", "keep_majority"))]
    #[must_use]
    pub fn reachability(&self) -> Reachability {
        let shared = &self.shared;
        shared.current_status(
            &shared.reachability,
            &shared.core(),
            Membership::reachability,
        )
    }

    /// Returns a receiver that yields the node's [reachability](Node::reachability) and is notified
    /// of every change.
    ///
    /// ```no_run
    /// # mod phalanx { pub use phalanx_node::*; pub use phalanx_protocol::Reachability; }
    /// # async fn example(node: phalanx::Node) -> Result<(), phalanx::NodeStopped> {
    /// use phalanx::Reachability;
    ///
    /// let mut reachability = node.watch_reachability();
    /// reachability.wait_for(|now| *now == Reachability::CutOff).await?;
    /// println!("the other members are taking over this node's keys");
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn watch_reachability(&self) -> ReachabilityReceiver {
        StatusReceiver::new(&self.shared, &self.shared.reachability)
    }

    /// Starts polling the voters, or warns if there are none.
    fn start_quorum_tracking(&self) {
        let mut core = self.shared.core();
        let is_tracking = |core: &Membership| core.quorum().next_probe().is_some();
        if is_tracking(&core) {
            return;
        }
        // Feeding the state machine on every call would hide a stalled driver from it.
        if core.quorum().voters().next().is_some() {
            let now = self.shared.clock.now();
            core.handle_environment_change(now, EnvironmentChange::QuorumNeeded);
        }
        if is_tracking(&core) {
            // The loop's next deadline has moved up, so wake it. If the queue is full, it is about
            // to wake anyway.
            let wakeup = DriverCommand::Run(Box::new(|_, _| ()), oneshot::channel().0);
            let _ = self.commands.try_send(wakeup);
        } else {
            self.shared.no_voters_warning.call_once(|| {
                tracing::warn!(
                    "cannot determine quorum because no voters are configured; set voters"
                );
            });
        }
    }
}

/// Watches a node's quorum status for changes. Created by [`Node::watch_quorum`].
pub type QuorumReceiver = StatusReceiver<QuorumStatus>;

/// Watches whether a node is cut off. Created by [`Node::watch_reachability`].
pub type ReachabilityReceiver = StatusReceiver<Reachability>;
