//! The live view: the members that an application can give work to. Draining removes a node from
//! the live views of all members.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use super::node::Node;
use super::traced_wait;
use crate::error::NodeStopped;
use crate::state::barrier::{DrainResult, SilentMembers, poll_members};
use crate::state::shared::{LatestView, NodeStatus, wait_stopped};
use phalanx_gossip::member::MemberId;
use phalanx_protocol::membership::{LiveView, Membership, PropagationBarrier};

/// The error of [`Node::wait_metadata_propagated`].
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "timed out waiting for these members to confirm the metadata: {}",
    unconfirmed.iter().map(MemberId::as_str).collect::<Vec<_>>().join(", ")
)]
#[non_exhaustive]
pub struct PropagationError {
    /// The live members that did not confirm it, or the node itself, as in
    /// [`DrainResult::unconfirmed`].
    pub unconfirmed: Vec<MemberId>,
}

phalanx_time::debug_as_text! { PropagationError; }

impl Node {
    /// Returns the members that can be given work now, including this node. This is cheap, because
    /// the view is computed only once for each change. After the node has stopped, the view is
    /// empty.
    ///
    /// After an event, the view has the effect of that event. A member with metadata enters the
    /// view only at its first `MetadataChanged`, which follows `MemberJoined`. So follow the views
    /// with [`Node::watch`] and [`LiveView::changes_since`], and not with events.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// for member in node.live().iter() {
    ///     println!("member {} is at {}", member.id(), member.addr());
    /// }
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    #[doc(alias = "discover")]
    #[doc(alias = "online")]
    #[must_use]
    pub fn live(&self) -> Arc<LiveView> {
        self.shared.live.view()
    }

    /// Returns a receiver for the current view and all later ones. It does not keep the node
    /// running.
    ///
    /// ```no_run
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), phalanx::NodeStopped> {
    /// let mut views = node.watch();
    /// loop {
    ///     views.changed().await?;
    ///     println!("{} members", views.borrow_and_update().len());
    /// }
    /// # }
    /// ```
    #[doc(alias = "subscribe")]
    #[must_use]
    pub fn watch(&self) -> LiveViewReceiver {
        let mut latest = self.shared.live.subscribe();
        latest.mark_changed();
        let progress = self.shared.status.subscribe();
        LiveViewReceiver { latest, progress }
    }

    /// Waits until the condition holds for the live members. Returns the view for which it holds.
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), phalanx::NodeStopped> {
    /// let view = node.wait_until(|view| view.with("role", "api").count() >= 1).await?;
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    ///
    /// # Errors
    ///
    /// [`NodeStopped`] if the node has stopped, or stops first.
    #[track_caller]
    pub fn wait_until(
        &self,
        mut condition: impl FnMut(&LiveView) -> bool,
    ) -> impl Future<Output = Result<Arc<LiveView>, NodeStopped>> {
        traced_wait("wait_until", async move {
            let mut views = self.watch();
            loop {
                views.changed().await?;
                let view = views.borrow_and_update();
                if self.shared.live.is_stopped() {
                    return Err(NodeStopped(self.stopped().await));
                }
                if condition(&view) {
                    return Ok(view);
                }
            }
        })
    }

    /// Removes this node from the [`LiveView`] of all members and of itself, and waits until each
    /// live member has confirmed that, and has this node's current metadata. Then transfer the
    /// node's data to other members, and call [`Node::leave`]. Only a restart can undo this.
    ///
    /// A draining node still sends and handles messages. For the time of a request, a
    /// member may still use an old view. Therefore forward requests for a key to its new owner.
    /// `live().owner` returns it, because this node is in no view any more.
    ///
    /// Members that die or leave meanwhile do not count. If some members do not confirm within
    /// `timeout`, they are in [`DrainResult::unconfirmed`]. You can then call this again to keep
    /// waiting. If you drop the future, the node drains all the same.
    ///
    /// If the node has not joined yet, it joins first. See [`Node::joined`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let timeout = std::time::Duration::from_secs(10);
    /// node.drain(timeout).await;
    /// // Move the data to its new owners here.
    /// node.leave(timeout).await;
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    #[doc(alias = "decommission")]
    pub async fn drain(&self, timeout: Duration) -> DrainResult {
        // There is nothing to do if the node has stopped.
        let _ = self.run_on_driver(Membership::drain).await;
        let barrier = PropagationBarrier::Draining(self.shared.metadata_version());
        self.wait_propagated(barrier, timeout).await
    }

    /// Waits until all live members have this version of this node's metadata, or a later one.
    /// [`Node::set_metadata`] returns the version. If the node has not joined yet, it joins first.
    /// See [`Node::joined`].
    ///
    /// # Errors
    ///
    /// [`PropagationError`] if a live member has not confirmed it within `timeout`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let version = node.set_metadata("role", "store").await?;
    /// let timeout = std::time::Duration::from_secs(10);
    /// node.wait_metadata_propagated(version, timeout).await?;
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    pub async fn wait_metadata_propagated(
        &self,
        version: u64,
        timeout: Duration,
    ) -> Result<(), PropagationError> {
        let DrainResult { unconfirmed, .. } = self
            .wait_propagated(PropagationBarrier::Metadata(version), timeout)
            .await;
        if unconfirmed.is_empty() {
            Ok(())
        } else {
            Err(PropagationError { unconfirmed })
        }
    }

    /// Waits until the node has joined, and all live members have passed the barrier.
    async fn wait_propagated(&self, barrier: PropagationBarrier, timeout: Duration) -> DrainResult {
        let mut expiry = pin!(sleep(timeout));
        // Before it has joined, the node has no member to ask.
        let has_joined = tokio::select! {
            biased;
            joined = self.joined() => joined.is_ok(),
            () = &mut expiry => false,
        };
        if has_joined {
            return poll_members(&self.shared, barrier, SilentMembers::Wait, expiry).await;
        }
        let core = self.shared.core();
        let members = PropagationBarrier::members(&core).map(|(id, _)| id);
        DrainResult {
            acknowledged: 0,
            unconfirmed: members.chain([core.local().id().clone()]).collect(),
        }
    }
}

/// Receives the newest view of the live members after each change. [`Node::watch`] returns it.
///
/// A slow reader may miss earlier views, but never the newest one.
///
/// # Examples
///
/// ```
/// # use phalanx_node as phalanx;
/// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
/// let mut views = node.watch();
/// while views.changed().await.is_ok() {
///     println!("{} members", views.borrow_and_update().len());
/// }
/// # Ok(())
/// # }
/// # phalanx_node::doctest::with_leaving_node(example);
/// ```
#[derive(Clone, Debug)]
pub struct LiveViewReceiver {
    latest: watch::Receiver<LatestView>,
    progress: watch::Receiver<NodeStatus>,
}

impl LiveViewReceiver {
    /// Waits until there is a view that was not read yet. The first call returns at once. This
    /// method is cancel-safe.
    ///
    /// # Errors
    ///
    /// [`NodeStopped`] has the reason why the node has stopped. Before that error, the reader gets
    /// the last view, which is empty.
    pub async fn changed(&mut self) -> Result<(), NodeStopped> {
        tokio::select! {
            biased;
            Ok(()) = self.latest.changed() => Ok(()),
            ended = wait_stopped(&mut self.progress) => {
                // The driver may have published its last value since the first branch was polled.
                let is_unread = self.latest.borrow_and_update().has_changed();
                is_unread.then_some(()).ok_or(NodeStopped(ended))
            }
        }
    }

    /// Returns the newest view.
    #[must_use]
    pub fn borrow(&self) -> Arc<LiveView> {
        Arc::clone(&self.latest.borrow().view)
    }

    /// Returns the newest view, and marks it as read.
    #[must_use]
    pub fn borrow_and_update(&mut self) -> Arc<LiveView> {
        Arc::clone(&self.latest.borrow_and_update().view)
    }
}
