//! The graceful leave. It has the same steps whether the program calls `leave` or drops its node,
//! and whether or not the node has work.
//!
//! | step | the node waits until | new work |
//! |---|---|---|
//! | 1. drain | the members that reply have confirmed it | is accepted |
//! | 2. close | its handlers and its own calls have ended | only while a handler runs |
//! | 3. metadata | all live members have any recent change | is refused |
//! | 4. shutdown | its streams have ended, and its replies have arrived | is refused |
//! | 5. announce | enough members have acked its `left` record | is refused |
//!
//! The metadata follows the work because handlers may change it, and precedes the announcement
//! because nobody fetches the metadata of a member that has left. The pool has the deadline, at
//! which it skips to the announcement.
//!
//! A silent member may only be paused, so steps 3 and 4 wait for it if it could still be missing
//! something recent. Older metadata and replies are assumed to have arrived, which lets an idle
//! node leave promptly.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Driver;
use crate::error::StopReason;
use crate::messenger::OpenWork;
use crate::state::barrier::{SilentMembers, poll_members};
use crate::state::shared::NodeState;
use phalanx_messages::ConnectionPool;
use phalanx_protocol::membership::{Membership, PropagationBarrier};
use phalanx_time::Timestamp;

/// The facts about a leave that decide its result.
#[derive(Default)]
pub(super) struct LeaveProgress {
    has_begun: bool,
    /// The newest version of this node's metadata that the leave doesn't have to wait for.
    propagated_version: Arc<AtomicU64>,
    has_timed_out: bool,
}

impl Driver {
    /// Begins to leave. A further call can only shorten the timeout.
    pub(super) fn leave(&mut self, timeout: Duration) {
        // The deadline comes first, because the task may finish the leave at once.
        let pool = &self.shared.messaging.pool;
        pool.feed(|pool, now| pool.leave(now + timeout));
        if !std::mem::replace(&mut self.leave.has_begun, true) {
            self.feed(Membership::drain);
            let propagated = Arc::clone(&self.leave.propagated_version);
            let shared = Arc::clone(&self.shared);
            if shared.core().is_metadata_settled(self.clock.now()) {
                propagated.store(shared.metadata_version(), Ordering::Relaxed);
            }
            self.background.spawn(prepare(shared, timeout, propagated));
        }
    }

    /// Tells the members that this node leaves, because it has finished or its time is over.
    pub(super) fn announce_leave(&mut self, deadline: Timestamp) {
        let shared = &self.shared;
        shared.messaging.close();
        let work = shared.messaging.open_work();
        let progress = &mut self.leave;
        let is_alone = PropagationBarrier::members(&shared.core()).next().is_none();
        let propagated = progress.propagated_version.load(Ordering::Relaxed);
        let unconfirmed_metadata = !is_alone && shared.metadata_version() > propagated;
        if (work != OpenWork::default() || unconfirmed_metadata) && !progress.has_timed_out {
            progress.has_timed_out = true;
            tracing::warn!(
                handlers = work.handlers,
                calls = work.calls,
                streams = work.streams,
                unconfirmed_metadata,
                "the leave timed out, so this node gives up its unfinished work"
            );
            // Work that went on during the announcement would make the warning inaccurate.
            shared.messaging.cancel_work();
        }
        self.feed(|core, now| core.leave(now, deadline));
    }

    /// Returns the result of a leave that this many members have acknowledged.
    pub(super) fn leave_result(&self, acknowledged: usize) -> StopReason {
        if self.leave.has_timed_out {
            StopReason::LeaveTimedOut { acknowledged }
        } else {
            StopReason::Left { acknowledged }
        }
    }
}

/// Runs the steps before the announcement.
async fn prepare(shared: Arc<NodeState>, timeout: Duration, propagated_version: Arc<AtomicU64>) {
    let messaging = &shared.messaging;
    let began = Instant::now();
    let settled_version = propagated_version.load(Ordering::Relaxed);
    // A silent member sends no work, and at worst gets a refusal that it can retry. Half of the
    // time is kept for the work that the node accepts in this step.
    let draining = PropagationBarrier::Draining(settled_version);
    let expiry = pin!(sleep(timeout / 2));
    let drained = poll_members(&shared, draining, SilentMembers::Skip, expiry).await;

    messaging.close();
    messaging.finish_work().await;

    // A silent member may only be paused, and could never fetch the metadata later.
    let version = shared.metadata_version();
    if version > settled_version {
        let metadata = PropagationBarrier::Metadata(version);
        let never = pin!(sleep(Duration::MAX));
        poll_members(&shared, metadata, SilentMembers::Wait, never).await;
    }
    propagated_version.store(version, Ordering::Relaxed);

    messaging.shutdown(&drained.unconfirmed, began).await;
    messaging.pool.feed(ConnectionPool::finish_leave);
}
