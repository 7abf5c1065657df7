//! Tells the application whether this node is cut off from the rest of the cluster.

use super::node::Node;
use super::status_receiver::StatusReceiver;
use phalanx_protocol::Reachability;

impl Node {
    /// Returns whether this node is cut off, meaning that most of the members it expects are
    /// silent.
    ///
    /// A node stops expecting a member that leaves or exits, and a dead one once most of the rest
    /// have dropped that member too. A member that has only just joined counts only if it answers,
    /// and an even split goes to the side with the lowest id. With the default timings and healthy
    /// links, the smaller side of a partition knows within 15 seconds. A node with three or more
    /// [voters](crate::NodeBuilder::voters) counts only them, unless most are known not to be running.
    ///
    /// This needs no settings, so it suits fleets whose members come and go. It is only a local
    /// observation, though. If two sides must never act at once, use [`Node::quorum`].
    ///
    /// The result is [`Reachability::Unknown`] just after a pause, and until a new node has heard
    /// from a connected member, unless it is the oldest. A stopped node reports
    /// [`Reachability::CutOff`]. To let DNS end a wrong status, see
    /// [`contact_points_complete`](crate::NodeBuilder::contact_points_complete).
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
        if shared.is_stopped() {
            return Reachability::CutOff;
        }
        let was_suspended = shared.suspension.is_unnoticed(&shared.clock);
        let status = shared.core().reachability(shared.clock.now());
        if was_suspended {
            after_suspension(status)
        } else {
            status
        }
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
        StatusReceiver::new(
            &self.shared,
            self.shared.reachability.subscribe(),
            after_suspension,
        )
    }
}

/// Watches whether a node is cut off. Created by [`Node::watch_reachability`].
pub type ReachabilityReceiver = StatusReceiver<Reachability>;

const fn after_suspension(status: Reachability) -> Reachability {
    match status {
        Reachability::Connected => Reachability::Unknown,
        _ => status,
    }
}
