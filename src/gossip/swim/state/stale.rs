//! [`StaleMembers`] has the members that have not acked since this node was suspended.
//!
//! A node that resumes after minutes still sees members as alive that have left in the meantime.
//! The others may have no tombstones of them, because they have restarted. They would add these
//! members again. So the node leaves a stale member out of its pages.

use std::collections::BTreeSet;

use super::index::MemberIndex;

/// The live members whose records this node does not pass on.
#[derive(Debug, Default)]
pub(crate) struct StaleMembers {
    members: BTreeSet<MemberIndex>,
    /// The first sequence number after the suspension. Acks to earlier pings may be minutes old.
    first_seq: u64,
    is_ping_due: bool,
}

impl StaleMembers {
    /// Marks members as stale until they ack a ping with at least this sequence number.
    pub(crate) fn mark(&mut self, members: impl Iterator<Item = MemberIndex>, first_seq: u64) {
        *self = Self {
            members: members.collect(),
            first_seq,
            is_ping_due: true,
        };
    }

    /// Returns the members to ping and the sequence number, once after each suspension.
    pub(crate) fn poll_ping(&mut self) -> Option<(Vec<MemberIndex>, u64)> {
        let is_due = std::mem::take(&mut self.is_ping_due);
        is_due.then(|| (self.members.iter().copied().collect(), self.first_seq))
    }

    pub(crate) fn handle_ack(&mut self, from: MemberIndex, seq: u64) {
        if seq >= self.first_seq {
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
