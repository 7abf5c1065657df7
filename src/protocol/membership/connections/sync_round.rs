//! [`SyncRound`] is the progress of a sync that this node has started.

use phalanx_gossip::swim::{MEMBERS_MAX, UNTRUSTED_MAX};
use phalanx_gossip::wire::frame::DigestEntry;
use phalanx_time::Timestamp;

/// The maximum number of digest entries in one sync. A digest has its sender, the live members, and
/// the members that its sender does not trust.
pub(in crate::membership) const DIGEST_ENTRIES_MAX: usize = 1 + MEMBERS_MAX + UNTRUSTED_MAX;

/// A sync that this node has started.
#[derive(Debug)]
pub(in crate::membership) struct SyncRound {
    deadline: Timestamp,
    stage: SyncStage,
}

#[derive(Debug)]
enum SyncStage {
    /// The digest from the other end is arriving. These are the entries so far.
    Digest(Vec<DigestEntry>),
    Pages,
}

/// The next step after a digest frame.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::membership) enum SyncDigestStep {
    /// The digest is complete. Compare it with this node's view.
    Complete(Vec<DigestEntry>),
    /// More digest frames will follow.
    More,
    /// This node has not asked for a digest, or the digest exceeds a limit.
    Unexpected,
}

impl SyncRound {
    pub(super) const fn new(deadline: Timestamp) -> Self {
        Self {
            deadline,
            stage: SyncStage::Digest(Vec::new()),
        }
    }

    pub(super) const fn deadline(&self) -> Timestamp {
        self.deadline
    }

    /// Returns the number of entries of an incomplete digest.
    pub(super) const fn stored_entries(&self) -> usize {
        match &self.stage {
            SyncStage::Digest(entries) => entries.len(),
            SyncStage::Pages => 0,
        }
    }

    /// Handles a part of the digest from the other end.
    pub(super) fn receive_digest(
        &mut self,
        entries: Vec<DigestEntry>,
        last: bool,
        deadline: Timestamp,
    ) -> SyncDigestStep {
        let SyncStage::Digest(received) = &mut self.stage else {
            return SyncDigestStep::Unexpected;
        };
        if received.len() + entries.len() > DIGEST_ENTRIES_MAX {
            return SyncDigestStep::Unexpected;
        }
        received.extend(entries);
        self.deadline = deadline;
        if !last {
            return SyncDigestStep::More;
        }
        let complete = std::mem::take(received);
        self.stage = SyncStage::Pages;
        SyncDigestStep::Complete(complete)
    }

    /// Records that a page has arrived. Returns whether it ends the sync.
    pub(super) const fn receive_page(&mut self, last: bool, deadline: Timestamp) -> bool {
        let is_expected = matches!(self.stage, SyncStage::Pages);
        if is_expected {
            self.deadline = deadline;
        }
        is_expected && last
    }
}
