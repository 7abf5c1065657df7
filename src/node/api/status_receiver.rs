//! Lets the application follow the quorum status or the node's reachability.

use std::sync::{Arc, Weak};

use tokio::sync::watch;

#[cfg(doc)]
use super::node::Node;
use super::traced_wait;
use crate::error::NodeStopped;
use crate::state::shared::{NodeState, NodeStatus, wait_stopped};
use crate::state::status::StatusPublisher;

/// Watches one of a node's statuses for changes. Created by [`Node::watch_quorum`] and
/// [`Node::watch_reachability`].
///
/// A slow reader may skip intermediate values but will always see the latest. Every method returns
/// a copy, so holding on to a result can't block the node. The receiver doesn't keep the node
/// running. A node's final status is `Minority` for the quorum and `CutOff` for reachability.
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
pub struct StatusReceiver<T> {
    latest: watch::Receiver<T>,
    progress: watch::Receiver<NodeStatus>,
    shared: Weak<NodeState>,
    after_suspension: fn(T) -> T,
}

impl<T: Copy> StatusReceiver<T> {
    pub(super) fn new(shared: &Arc<NodeState>, publisher: &StatusPublisher<T>) -> Self {
        let mut latest = publisher.subscribe();
        latest.mark_changed();
        Self {
            latest,
            progress: shared.status.subscribe(),
            shared: Arc::downgrade(shared),
            after_suspension: publisher.after_suspension,
        }
    }

    /// Waits for a status that hasn't been seen yet.
    ///
    /// The first call returns immediately. This method is cancel-safe.
    ///
    /// # Errors
    ///
    /// Returns [`NodeStopped`] once the node has stopped and its final status has been seen.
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
    /// Returns [`NodeStopped`] if the node stops and its final status doesn't satisfy the
    /// condition.
    #[track_caller]
    pub fn wait_for(
        &mut self,
        mut condition: impl FnMut(&T) -> bool,
    ) -> impl Future<Output = Result<T, NodeStopped>> {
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
    ///
    /// Straight after the process has been paused, this can still be the status from before. The
    /// methods on [`Node`](crate::Node) allow for a pause.
    #[must_use]
    pub fn borrow(&self) -> T {
        let correct = self.correction();
        correct(*self.latest.borrow())
    }

    /// Returns the latest status and marks it as seen.
    #[must_use]
    pub fn borrow_and_update(&mut self) -> T {
        let correct = self.correction();
        correct(*self.latest.borrow_and_update())
    }

    /// Must be called before reading the status, since the driver may catch up in between.
    fn correction(&self) -> fn(T) -> T {
        let running = self.shared.upgrade().filter(|it| !it.is_stopped());
        if running.is_some_and(|it| it.suspension.is_unnoticed(&it.clock)) {
            self.after_suspension
        } else {
            |status| status
        }
    }
}
