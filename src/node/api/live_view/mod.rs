//! The live view: the members that an application can give work to. Draining removes a node from
//! the live views of all members.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, Sleep, sleep, timeout};

use super::node::Node;
use super::traced_wait;
use crate::error::NodeStopped;
use crate::messenger::DialLimit;
use crate::state::command::BarrierPoll;
use crate::state::shared::{LatestView, NodeState, NodeStatus, wait_stopped};
use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_protocol::membership::{BarrierOutcome, LiveView, Membership, PropagationBarrier};

/// How long to wait for one reply, or for the last calls of a member that has confirmed.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
/// The time without a reply after which a nearby member counts as silent.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(250);
/// A distant member gets this many round trips more, which cover a dial and the request.
const SILENCE_ROUND_TRIPS: u32 = 8;
/// The first delay before a member that has not seen the update is polled again. It doubles each
/// time.
const RETRY_DELAY: Duration = Duration::from_millis(10);
/// The maximum retry delay.
const RETRY_DELAY_MAX: Duration = Duration::from_millis(200);

/// The result of [`Node::drain`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DrainResult {
    /// The number of live members that know that the node is draining.
    pub acknowledged: usize,
    /// The live members that did not confirm it in time. They may still see this node as the owner
    /// of a key. If the list has the node itself, the node could not ask all members. It did not
    /// join in time, has stopped, or is the contact point of a join that has not ended.
    pub unconfirmed: Vec<MemberId>,
}

/// The error of [`Node::wait_metadata_propagated`].
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "these members did not confirm the metadata in time: {}",
    unconfirmed.iter().map(MemberId::as_str).collect::<Vec<_>>().join(", ")
)]
#[non_exhaustive]
pub struct PropagationError {
    /// The live members that did not confirm it, or the node itself, as in
    /// [`DrainResult::unconfirmed`].
    pub unconfirmed: Vec<MemberId>,
}

phalanx_time::debug_as_text! { PropagationError; }

/// How a propagation barrier treats a live member that does not reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SilentMembers {
    /// It is reported as unconfirmed without being polled again.
    Skip,
    /// It is polled until it replies or is declared dead.
    Wait,
}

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

/// Waits until all live members have passed the barrier, including members that join meanwhile.
pub(crate) async fn poll_members(
    shared: &Arc<NodeState>,
    barrier: PropagationBarrier,
    silent: SilentMembers,
    mut expiry: Pin<&mut Sleep>,
) -> DrainResult {
    let members = PropagationBarrier::members(&shared.core()).count();
    let dials = Arc::new(DialLimit::new(members, expiry.deadline() - Instant::now()));
    let mut requests = JoinSet::new();
    let mut requested = BTreeSet::new();
    // Whether each finished request ended in a confirmation.
    let mut finished = BTreeMap::new();
    // Only a joiner that got this node's view before the update can lack it.
    let mut has_early_joiner = true;
    loop {
        has_early_joiner &= PropagationBarrier::has_pending_join(&shared.core());
        let live: Vec<_> = PropagationBarrier::members(&shared.core()).collect();
        for member in &live {
            if requested.insert(member.clone()) {
                let (shared, dials) = (Arc::clone(shared), Arc::clone(&dials));
                let member = member.clone();
                requests.spawn(async move {
                    let request = confirm(&shared, barrier, silent, &member.0);
                    let is_confirmed = dials.run(request).await;
                    (member, is_confirmed)
                });
            }
        }
        let is_stopped = shared.live.is_stopped();
        let is_done = live.iter().all(|it| finished.contains_key(it)) && !has_early_joiner;
        if is_done || expiry.is_elapsed() || is_stopped {
            let unconfirmed = live.iter().filter(|it| finished.get(*it) != Some(&true));
            let mut unconfirmed: Vec<_> = unconfirmed.map(|(id, _)| id.clone()).collect();
            let acknowledged = live.len() - unconfirmed.len();
            if is_stopped || has_early_joiner {
                unconfirmed.push(shared.core().local().id().clone());
            }
            return DrainResult {
                acknowledged,
                unconfirmed,
            };
        }
        tokio::select! {
            biased;
            Some(Ok((member, is_confirmed))) = requests.join_next() => {
                finished.insert(member, is_confirmed);
            }
            () = &mut expiry => {}
            // Members may have died or joined meanwhile.
            () = sleep(RETRY_DELAY_MAX) => {}
        }
    }
}

/// Polls a member until it confirms the barrier. Returns `false` if it was skipped as silent.
async fn confirm(
    shared: &NodeState,
    barrier: PropagationBarrier,
    silent: SilentMembers,
    member: &MemberId,
) -> bool {
    let distance = shared.round_trip(member).unwrap_or_default() * SILENCE_ROUND_TRIPS;
    let reply_timeout = match silent {
        SilentMembers::Skip => SILENCE_TIMEOUT + distance,
        SilentMembers::Wait => CONFIRM_TIMEOUT + distance,
    };
    let mut delay = RETRY_DELAY;
    loop {
        match poll_member(shared, barrier, member, reply_timeout).await {
            BarrierOutcome::Confirmed { has_messages } => {
                // Calls use a different connection, so the confirmation can overtake those that
                // the member started while this node was still in its view.
                if has_messages && matches!(barrier, PropagationBarrier::Draining(_)) {
                    let flush = shared.messaging.pool.flush(member);
                    let is_flushed = timeout(CONFIRM_TIMEOUT + distance, flush).await.is_ok();
                    return is_flushed || silent == SilentMembers::Wait;
                }
                return true;
            }
            // A leaving member starts no new work, so it doesn't need the update.
            BarrierOutcome::Failed(RefusalCode::Leaving) => return true,
            BarrierOutcome::Failed(_) if silent == SilentMembers::Skip => return false,
            BarrierOutcome::Failed(_) | BarrierOutcome::Pending => {}
        }
        sleep(delay).await;
        delay = RETRY_DELAY_MAX.min(delay * 2);
    }
}

/// Asks a member once whether it has passed the barrier.
async fn poll_member(
    shared: &NodeState,
    barrier: PropagationBarrier,
    member: &MemberId,
    timeout: Duration,
) -> BarrierOutcome {
    let (reply, outcome) = oneshot::channel();
    // If the driver has stopped, this drops `reply`.
    let _ = shared.barrier_polls.send(BarrierPoll {
        member: member.clone(),
        barrier,
        timeout,
        reply,
    });
    let stopped = BarrierOutcome::Failed(RefusalCode::Unreachable);
    outcome.await.unwrap_or(stopped)
}
