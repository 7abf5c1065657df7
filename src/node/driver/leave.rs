//! The graceful leave. It has the same steps whether the program calls `leave` or drops its node,
//! and whether or not the node has work.
//!
//! | step | the node waits until | new work |
//! |---|---|---|
//! | 1. drain | the members that reply have confirmed it | is accepted |
//! | 2. close | its handlers and its own calls have ended | only while a handler runs |
//! | 3. metadata | all live members have its last change | is refused |
//! | 4. shutdown | its streams have ended, and its replies have arrived | is refused |
//! | 5. announce | enough members have acked its `left` record | is refused |
//!
//! The metadata follows the work because handlers may change it, and precedes the announcement
//! because nobody fetches the metadata of a member that has left. The pool has the deadline, at
//! which it skips to the announcement.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::sleep;

use super::Driver;
use crate::api::live_view::{SilentMembers, poll_members};
use crate::error::StopReason;
use crate::messenger::OpenWork;
use crate::state::shared::NodeState;
use phalanx_messages::ConnectionPool;
use phalanx_protocol::membership::{Membership, PropagationBarrier};
use phalanx_time::Timestamp;

/// The facts about a leave that decide its result.
pub(super) struct LeaveProgress {
    has_begun: bool,
    /// The version of this node's metadata that no live member can miss. At first, it is the one
    /// with which the node has started, because no live view has the node without that.
    propagated_version: Arc<AtomicU64>,
    has_timed_out: bool,
}

impl LeaveProgress {
    /// Creates the state of a node that starts with this version of its metadata.
    pub(super) fn new(metadata_version: u64) -> Self {
        Self {
            has_begun: false,
            propagated_version: Arc::new(metadata_version.into()),
            has_timed_out: false,
        }
    }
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
    let first_version = propagated_version.load(Ordering::Relaxed);
    // A silent member sends no work, and at worst gets a refusal that it can retry. Half of the
    // time is kept for the work that the node accepts in this step.
    let draining = PropagationBarrier::Draining(first_version);
    let expiry = pin!(sleep(timeout / 2));
    poll_members(&shared, draining, SilentMembers::Skip, expiry).await;

    messaging.close();
    messaging.finish_work().await;

    // A silent member may only be paused, and could never fetch the metadata later.
    let version = shared.metadata_version();
    if version > first_version {
        let metadata = PropagationBarrier::Metadata(version);
        let never = pin!(sleep(Duration::MAX));
        poll_members(&shared, metadata, SilentMembers::Wait, never).await;
    }
    propagated_version.store(version, Ordering::Relaxed);

    messaging.shutdown().await;
    messaging.pool.feed(ConnectionPool::finish_leave);
}
