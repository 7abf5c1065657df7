//! Leaving the cluster gracefully.
//!
//! A leave goes through the same steps whether the application calls `leave` or drops its node, and
//! whether or not any work is in flight.
//!
//! | step | waits until | new work |
//! |---|---|---|
//! | 1. drain | all responsive members have confirmed the drain | accepted |
//! | 2. close | handlers and outgoing calls have finished | only while a handler is running |
//! | 3. metadata | all live members have received any recent change | refused |
//! | 4. shutdown | streams have closed and replies are confirmed | refused |
//! | 5. announce | enough members have acked the `left` record | refused |
//!
//! The metadata step comes after the work because handlers may change metadata, and before the
//! announcement because nobody fetches metadata from a departed member. The driver owns the
//! deadline, and skips straight to the announcement when it expires.
//!
//! A silent member may only be paused, so steps 3 and 4 wait for the member if it could still be
//! missing recent metadata or a reply. Older metadata is assumed to have arrived, and sessions
//! confirm their replies as they go, which lets an idle node leave promptly.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::Driver;
use super::tasks::TaskResult;
use crate::error::StopReason;
use crate::state::barrier::{SilentMembers, poll_members};
use crate::state::shared::NodeState;
use phalanx_gossip::member::MemberId;
use phalanx_protocol::{Membership, PropagationBarrier};

const DEATH_POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Driver {
    /// Starts leaving the cluster. Calling this again can only bring the deadline forward.
    pub(super) fn leave(&mut self, timeout: Duration) {
        self.leave.limit_deadline(self.clock.now() + timeout);
        self.announce_after(sleep(timeout));
        if !std::mem::replace(&mut self.leave.has_begun, true) {
            self.shared.messaging.handle_leave_started();
            self.feed(Membership::drain);
            let propagated = Arc::clone(&self.leave.propagated_version);
            let shared = Arc::clone(&self.shared);
            if shared.core().is_metadata_settled(self.clock.now()) {
                propagated.store(shared.metadata_version(), Ordering::Relaxed);
            }
            self.announce_after(prepare(shared, timeout, propagated));
        }
    }

    fn announce_after(&mut self, wait: impl Future<Output = ()> + Send + 'static) {
        let results = self.result_sender.clone();
        self.background.spawn(async move {
            wait.await;
            let _ = results.send(TaskResult::LeaveDue).await;
        });
    }

    /// Announces the leave, once the work is finished or the deadline has passed.
    pub(super) fn announce_leave(&mut self) {
        let Some(deadline) = self.leave.take_announcement(self.clock.now()) else {
            return;
        };
        let shared = &self.shared;
        shared.work.close();
        let streams = shared.messaging.streams();
        let handlers = shared.work.running_handlers();
        let calls = shared.work.operations() + shared.messaging.inbound_calls();
        let recipients = live_unconfirmed_recipients(shared);
        let has_work = handlers + calls + streams + recipients.len() > 0;
        let progress = &mut self.leave;
        let is_alone = shared.core().barrier_members().next().is_none();
        let propagated = progress.propagated_version.load(Ordering::Relaxed);
        let unconfirmed_metadata = !is_alone && shared.metadata_version() > propagated;
        if (has_work || unconfirmed_metadata) && !progress.has_timed_out {
            progress.has_timed_out = true;
            let recipients: Vec<_> = recipients.iter().map(MemberId::as_str).collect();
            let unconfirmed_replies_to = (!recipients.is_empty()).then(|| recipients.join(","));
            tracing::warn!(
                handlers,
                calls,
                streams,
                unconfirmed_metadata,
                unconfirmed_replies_to,
                "leave timed out; abandoning unfinished work"
            );
            // Cancel the work now, or it could finish during the announcement and contradict the
            // warning.
            shared.messaging.cancel_work();
        }
        self.feed(|core, now| core.leave(now, deadline));
    }

    pub(super) fn leave_result(&self, acknowledged: usize) -> StopReason {
        if self.leave.has_timed_out {
            StopReason::LeaveTimedOut { acknowledged }
        } else {
            StopReason::Left { acknowledged }
        }
    }
}

/// Runs steps 1 to 4, up to the announcement.
async fn prepare(shared: Arc<NodeState>, timeout: Duration, propagated_version: Arc<AtomicU64>) {
    let settled_version = propagated_version.load(Ordering::Relaxed);
    // Silent members can be skipped: they aren't sending work, and at worst get a retryable
    // refusal. Save half the timeout for finishing the work accepted during this step.
    let draining = PropagationBarrier::Draining(settled_version);
    let expiry = pin!(sleep(timeout / 2));
    let drained = poll_members(&shared, draining, SilentMembers::Skip, expiry).await;

    shared.work.close();
    shared.work.finish().await;

    // Do wait for silent members here, since a paused member couldn't fetch the metadata after
    // we've left.
    let version = shared.metadata_version();
    if version > settled_version {
        let metadata = PropagationBarrier::Metadata(version);
        let never = pin!(sleep(Duration::MAX));
        poll_members(&shared, metadata, SilentMembers::Wait, never).await;
    }
    propagated_version.store(version, Ordering::Relaxed);

    shared.messaging.shutdown(&drained.unconfirmed).await;
    wait_for_lost_recipients(&shared).await;
    // Another thread may have started a handler just as the node closed.
    shared.work.finish().await;
}

/// Gives the cluster time to explain a lost connection, since a crashed member's connections close
/// before it is declared dead. If the member lives, no amount of waiting will deliver its replies.
async fn wait_for_lost_recipients(shared: &NodeState) {
    let all_dead = async {
        while !live_unconfirmed_recipients(shared).is_empty() {
            sleep(DEATH_POLL_INTERVAL).await;
        }
    };
    let limit = shared.core().failure_timeout();
    let _ = timeout(limit, all_dead).await;
}

/// Returns the other live members that may be missing a reply or the end of a stream.
fn live_unconfirmed_recipients(shared: &NodeState) -> Vec<MemberId> {
    let recipients = shared.messaging.unconfirmed_recipients();
    let core = shared.core();
    let live = core.barrier_members().map(|(id, _)| id);
    live.filter(|id| recipients.contains(id)).collect()
}
