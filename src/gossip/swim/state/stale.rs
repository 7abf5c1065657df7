//! Tracks members that may have gone while this node was suspended or cut off.
//!
//! When a node returns after an absence, its view still lists members that have since left. If the
//! rest of the cluster has restarted in the meantime, the other nodes have no tombstones for those
//! members and would add them back. To prevent this, a stale member's record is left out of both
//! gossip and sync pages, until the member acks or a connected member turns out to list it too.
//!
//! Updates that were sitting in the node's socket buffers are just as old as its view, so members
//! discovered right after resuming are also considered stale.

use std::collections::BTreeSet;

use crate::swim::index::MemberIndex;
use phalanx_common::Timestamp;

/// Live members whose records this node is withholding.
#[derive(Debug, Default)]
pub(crate) struct StaleMembers {
    members: BTreeSet<MemberIndex>,
    /// When this node resumed. Acks to earlier pings could be minutes old.
    resumed_at: Timestamp,
    /// Records received before this time may have been buffered while the node was suspended.
    backlog_until: Timestamp,
    is_ping_due: bool,
}

impl StaleMembers {
    /// Marks members as stale until they ack a ping sent at or after `resumed_at`.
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

    /// Marks a member as stale until it next acks.
    pub(crate) fn insert(&mut self, index: MemberIndex) {
        self.members.insert(index);
    }

    /// Handles a connected member that lists the same live members as this node.
    pub(crate) fn handle_confirmed_view(&mut self, now: Timestamp) {
        if now >= self.backlog_until {
            self.members.clear();
        }
    }

    /// Returns the members to ping. They are only returned once after each suspension.
    pub(crate) fn poll_ping(&mut self) -> Option<Vec<MemberIndex>> {
        let is_due = std::mem::take(&mut self.is_ping_due);
        is_due.then(|| self.members.iter().copied().collect())
    }

    /// Handles the record of a member that has just joined, restarted or come back.
    pub(crate) fn handle_join(&mut self, now: Timestamp, index: MemberIndex) {
        if now < self.backlog_until {
            self.members.insert(index);
        }
        self.handle_update(now, index);
    }

    /// Handles a newer record of a live member.
    pub(crate) fn handle_update(&mut self, now: Timestamp, index: MemberIndex) {
        if now >= self.backlog_until {
            self.remove(index);
        }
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
