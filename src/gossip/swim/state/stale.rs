//! [`StaleMembers`] has the members that have not acked since this node was suspended.
//!
//! A node that resumes after minutes still sees members as alive that have left in the meantime.
//! The others may have no tombstones of them, because they have restarted. They would add these
//! members again. So the node neither gossips the record of a stale member nor puts it in pages.
//!
//! The updates that have waited in the sockets of the node are as old as its view. So members that
//! it learns of directly after the suspension are stale too.

use std::collections::BTreeSet;

use super::index::MemberIndex;
use phalanx_time::Timestamp;

/// The live members whose records this node does not pass on.
#[derive(Debug, Default)]
pub(crate) struct StaleMembers {
    members: BTreeSet<MemberIndex>,
    /// The end of the suspension. Acks to earlier pings may be minutes old.
    resumed_at: Timestamp,
    /// Records that arrive before this time may have waited during the suspension.
    backlog_until: Timestamp,
    is_ping_due: bool,
}

impl StaleMembers {
    /// Marks members as stale until they ack a ping that was sent at `resumed_at` or later.
    pub(crate) fn mark(
        &mut self,
        members: impl Iterator<Item = MemberIndex>,
        resumed_at: Timestamp,
        backlog_until: Timestamp,
    ) {
        *self = Self {
            members: members.collect(),
            resumed_at,
            backlog_until,
            is_ping_due: true,
        };
    }

    /// Returns the members to ping, once after each suspension.
    pub(crate) fn poll_ping(&mut self) -> Option<Vec<MemberIndex>> {
        let is_due = std::mem::take(&mut self.is_ping_due);
        is_due.then(|| self.members.iter().copied().collect())
    }

    /// Handles the first record of a member that wasn't live in this generation before. Returns
    /// whether the member is stale.
    pub(crate) fn handle_join(&mut self, now: Timestamp, index: MemberIndex) -> bool {
        if now < self.backlog_until {
            self.members.insert(index);
        }
        self.handle_update(now, index)
    }

    /// Handles a newer record of a live member. Returns whether the member is stale.
    pub(crate) fn handle_update(&mut self, now: Timestamp, index: MemberIndex) -> bool {
        if now >= self.backlog_until {
            self.remove(index);
        }
        self.contains(index)
    }

    pub(crate) fn handle_ack(&mut self, from: MemberIndex, sent_at: Timestamp) {
        if sent_at >= self.resumed_at {
            self.remove(from);
        }
    }

    pub(crate) fn remove(&mut self, index: MemberIndex) {
        self.members.remove(&index);
    }

    pub(crate) fn contains(&self, index: MemberIndex) -> bool {
        self.members.contains(&index)
    }
}
