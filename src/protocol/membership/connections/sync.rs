//! Push-pull syncs (anti-entropy). Two members compare their views over a connection, and each
//! sends the entries that the other lacks. The initiator keeps a [`SyncRound`]. The responder keeps
//! no state.
//!
//! ```text
//! initiator                              responder
//!    |---- Sync{key ids, view hash} ------->|
//!    |<--- Keys ----------------------------|   if the keys differ; the initiator sends its own
//!    |<--- Same ----------------------------|   the end, or
//!    |<--- Digest ... Digest(last) ---------|
//!    |---- Want{id hashes}, Page(last) ---->|   what the initiator lacks; what the responder lacks
//!    |<--- Page ... Page(last) -------------|
//! ```
//!
//! Each end merges every page when it arrives, also without a sync. If its own view supersedes an
//! entry, it replies with its own entry as a correction. Versions only increase, so the exchange of
//! corrections ends.

use super::jobs::{ConnectionWork, JoinStage, SyncCorrections};
use super::sync_round::{DIGEST_ENTRIES_MAX, SyncDigestStep, SyncRound};
use super::{MembershipContext, PeerConnections};
use crate::admission::LinkId;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::swim::SyncOutcome;
use phalanx_gossip::wire::frame::{DigestEntry, Frame, PAGE_LEN_MAX, SyncPageEntry};
use phalanx_time::Timestamp;

/// The maximum number of entries of incomplete digests, in all syncs together. A digest that fits
/// into one frame is never stored, so this limit concerns only clusters with more than 10,000
/// members.
const DIGEST_BUDGET: usize = 8 * DIGEST_ENTRIES_MAX;

/// Counters of the syncs that this node has started, since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SyncStats {
    /// Syncs that were completed.
    pub completed: u64,
    /// Syncs that ended early, made no progress or found no connection.
    pub failed: u64,
}

// Syncs.
impl PeerConnections {
    /// Starts a sync on a connection. Returns false if one with this member already runs on a
    /// connection that is not stalled.
    pub(in crate::membership) fn start_sync(&mut self, link: LinkId, deadline: Timestamp) -> bool {
        let Some(open) = self.open.get(&link) else {
            return false;
        };
        let is_sync = |work: &ConnectionWork| matches!(work, ConnectionWork::Sync(_));
        let mut peers = self
            .work
            .iter()
            .filter(|(link, work)| work.iter().any(is_sync) && !self.is_stalled(**link))
            .map(|(link, _)| &self.open[link].peer);
        if peers.any(|peer| *peer == open.peer) {
            return false;
        }
        self.begin(link, ConnectionWork::Sync(SyncRound::new(deadline)));
        true
    }

    /// Handles a part of the digest from the other end.
    pub(in crate::membership) fn receive_digest(
        &mut self,
        link: LinkId,
        entries: Vec<DigestEntry>,
        last: bool,
        deadline: Timestamp,
    ) -> SyncDigestStep {
        if !last && self.stored_digest_entries() + entries.len() > DIGEST_BUDGET {
            return SyncDigestStep::Unexpected;
        }
        match self.sync_round(link) {
            Some(round) => round.receive_digest(entries, last, deadline),
            None => SyncDigestStep::Unexpected,
        }
    }

    fn stored_digest_entries(&self) -> usize {
        let stored = |work: &ConnectionWork| match work {
            ConnectionWork::Sync(round) => round.stored_entries(),
            _ => 0,
        };
        self.work.values().flatten().map(stored).sum()
    }

    /// Records that a page of a join or a sync has arrived and is merged. Returns whether it ends a
    /// sync.
    pub(in crate::membership) fn receive_page(
        &mut self,
        link: LinkId,
        last: bool,
        deadline: Timestamp,
    ) -> bool {
        if let Some(join) = self.join(link) {
            if last && join.stage == JoinStage::Receiving {
                join.stage = JoinStage::Received;
            }
            return false;
        }
        let round = self.sync_round(link);
        round.is_some_and(|round| round.receive_page(last, deadline))
    }

    /// Ends the sync on a connection, if there is one.
    pub(in crate::membership) fn finish_sync(
        &mut self,
        context: &mut MembershipContext<'_>,
        link: LinkId,
        outcome: SyncOutcome,
    ) {
        let is_sync = |work: &ConnectionWork| matches!(work, ConnectionWork::Sync(_));
        if self.finish(link, is_sync).is_some()
            && let Some(with) = self.open.get(&link).map(|open| open.peer.clone())
        {
            self.record_sync(context, &with, outcome);
        }
    }

    /// Counts a sync that has ended or could not begin, and reports it to failure detection.
    pub(in crate::membership) fn record_sync(
        &mut self,
        context: &mut MembershipContext<'_>,
        with: &MemberId,
        outcome: SyncOutcome,
    ) {
        match outcome {
            SyncOutcome::Done => self.sync_stats.completed += 1,
            SyncOutcome::Failed => self.sync_stats.failed += 1,
        }
        context.swim.handle_sync_end(context.now, with, outcome);
    }

    /// Returns the running sync that this node has started on a connection.
    pub(in crate::membership) fn sync_round(&mut self, link: LinkId) -> Option<&mut SyncRound> {
        self.work_on(link).find_map(|work| match work {
            ConnectionWork::Sync(round) => Some(round),
            _ => None,
        })
    }

    /// Sends the entries that supersede those of a page. If this node is joining through the other
    /// end, they are sent later, after this node's own view.
    pub(in crate::membership) fn reply_to_page(
        &mut self,
        context: &mut MembershipContext<'_>,
        link: LinkId,
        corrections: Vec<SyncPageEntry>,
    ) {
        if let Some(join) = self.join(link) {
            join.corrections.extend(corrections);
        } else if self.peer(link).is_some() && !corrections.is_empty() {
            let mut unique = SyncCorrections::default();
            unique.extend(corrections);
            send_pages(context, link, unique.into_entries());
        }
    }
}

/// Sends entries of this node's view in pages.
pub(in crate::membership) fn send_pages(
    context: &mut MembershipContext<'_>,
    link: LinkId,
    entries: Vec<SyncPageEntry>,
) {
    for page in pages(entries) {
        context.send(link, page);
    }
}

/// Answers the first frame of a sync. If the views differ, the reply is this node's digest.
pub(in crate::membership) fn reply_to_sync(
    context: &mut MembershipContext<'_>,
    link: LinkId,
    view: u64,
) {
    if view == context.swim.view().hash() {
        return context.send(link, Frame::Same);
    }
    for frame in digests(context.swim.view().digest()) {
        context.send(link, frame);
    }
}

/// Distributes a part of the view over pages.
pub(in crate::membership) fn pages(entries: Vec<SyncPageEntry>) -> Vec<Frame> {
    /// An upper limit for the length of an entry without its record.
    const ENTRY_OVERHEAD: usize = 12;
    let len = |entry: &SyncPageEntry| entry.record.len() + ENTRY_OVERHEAD;
    paginate(entries, len, |entries, last| Frame::Page { entries, last })
}

fn digests(entries: Vec<DigestEntry>) -> Vec<Frame> {
    const ENTRY_LEN_MAX: usize = 9 + 9 + 5;
    let frame = |entries, last| Frame::Digest { entries, last };
    paginate(entries, |_| ENTRY_LEN_MAX, frame)
}

/// Distributes entries over frames of at most [`PAGE_LEN_MAX`] bytes. There is always a last frame,
/// so that the other end knows when it has all of them.
pub(in crate::membership) fn paginate<T>(
    entries: Vec<T>,
    len_of: impl Fn(&T) -> usize,
    frame: impl Fn(Vec<T>, bool) -> Frame,
) -> Vec<Frame> {
    let mut frames = Vec::new();
    let mut page = Vec::new();
    let mut len = 0;
    for entry in entries {
        len += len_of(&entry);
        if len > PAGE_LEN_MAX {
            frames.push(frame(std::mem::take(&mut page), false));
            len = len_of(&entry);
        }
        page.push(entry);
    }
    frames.push(frame(page, true));
    frames
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partially_received_sync_digests_share_one_memory_limit() {
        let now = Timestamp::ZERO;
        let entry = DigestEntry {
            id: 0,
            generation: 0,
            incarnation: 0,
        };
        let mut connections = PeerConnections::default();
        let mut receive = |n, last| {
            let link = LinkId::accepted(n);
            let id = MemberId::new(&n.to_string()).unwrap();
            connections.open_member(now, link, &id, Default::default());
            connections.start_sync(link, now);
            connections.receive_digest(link, vec![entry; DIGEST_ENTRIES_MAX], last, now)
        };
        assert!((0..8).all(|n| receive(n, false) == SyncDigestStep::More));
        assert!(matches!(receive(8, false), SyncDigestStep::Unexpected));
        assert!(matches!(receive(9, true), SyncDigestStep::Complete(_)));
    }

    #[test]
    fn pagination_splits_entries_and_marks_last_frame() {
        let entry = SyncPageEntry {
            record: vec![7; 1_000],
            accusation: None,
        };
        let frames = pages(vec![entry; 600]);
        assert_eq!(frames.len(), 3);
        let lasts: Vec<_> = frames
            .iter()
            .map(|page| matches!(page, Frame::Page { last: true, .. }))
            .collect();
        assert_eq!(lasts, [false, false, true]);
        assert!(
            frames
                .iter()
                .all(|page| page.encode().unwrap().len() <= PAGE_LEN_MAX + 64)
        );
        assert_eq!(
            pages(Vec::new()),
            [Frame::Page {
                entries: Vec::new(),
                last: true
            }]
        );
        let entry = DigestEntry {
            id: u64::MAX,
            generation: u64::MAX,
            incarnation: u32::MAX,
        };
        let frames = digests(vec![entry; 20_000]);
        assert!(
            frames.len() == 2
                && frames
                    .iter()
                    .all(|frame| frame.encode().unwrap().len() <= PAGE_LEN_MAX + 64)
        );
        assert_eq!(
            digests(Vec::new()),
            [Frame::Digest {
                entries: Vec::new(),
                last: true
            }]
        );
    }
}
