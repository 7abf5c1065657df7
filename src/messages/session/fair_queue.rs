//! Shares the peer's credit fairly between subjects.
//!
//! Calls normally start in FIFO order, but a subject with stuck handlers must not starve the
//! others. Two limits prevent this. A subject can start a call only while it has fewer calls in
//! flight than there are free slots. In addition, one subject's pending requests may take up at
//! most half of the window.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

use super::event::CallId;

#[derive(Debug, Default)]
pub(crate) struct FairQueue {
    by_subject: BTreeMap<Bytes, SubjectQueue>,
    /// The oldest queued call for each subject.
    heads: BTreeSet<CallId>,
}

#[derive(Debug, Default)]
struct SubjectQueue {
    waiting: BTreeSet<CallId>,
    in_flight: u32,
    /// Total size of the calls in flight. Only the peer knows how much of this its handlers have
    /// consumed.
    len: u64,
}

/// The credit that the peer has granted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerCredit {
    /// How many more calls may start.
    pub(crate) slots: u32,
    /// How many more bytes the peer will accept.
    pub(crate) window: u32,
    /// The size of the window when the peer has nothing buffered.
    pub(crate) window_max: u32,
}

impl FairQueue {
    pub(crate) fn push(&mut self, id: CallId, subject: &Bytes) {
        let queue = self.by_subject.entry(subject.clone()).or_default();
        if queue.waiting.is_empty() {
            self.heads.insert(id);
        }
        queue.waiting.insert(id);
    }

    /// Removes a call from the queue.
    pub(crate) fn remove(&mut self, id: CallId, subject: &Bytes) {
        if let Some(queue) = self.by_subject.get_mut(subject) {
            queue.waiting.remove(&id);
            if self.heads.remove(&id)
                && let Some(next) = queue.waiting.first()
            {
                self.heads.insert(*next);
            }
            self.remove_if_empty(subject);
        }
    }

    /// Counts a call against its subject's share until it finishes.
    pub(crate) fn start(&mut self, subject: &Bytes, len: u32) {
        let queue = self.by_subject.entry(subject.clone()).or_default();
        queue.in_flight += 1;
        queue.len += u64::from(len);
    }

    /// Returns whether the queue is empty, ignoring calls in flight.
    pub(crate) fn is_empty(&self) -> bool {
        self.heads.is_empty()
    }

    /// Records that an in-flight call has completed.
    pub(crate) fn finish(&mut self, subject: &Bytes, len: u32) {
        if let Some(queue) = self.by_subject.get_mut(subject) {
            queue.in_flight -= 1;
            queue.len -= u64::from(len);
            self.remove_if_empty(subject);
        }
    }

    /// Returns the oldest call after `previous` that is at the head of its subject's queue.
    pub(crate) fn head_after(&self, previous: Option<CallId>) -> Option<CallId> {
        let start = previous.map_or(Bound::Unbounded, Bound::Excluded);
        self.heads.range((start, Bound::Unbounded)).next().copied()
    }

    /// Returns whether starting a call of `len` bytes would leave enough credit for other subjects.
    pub(crate) fn is_fair(&self, subject: &Bytes, len: u32, credit: PeerCredit) -> bool {
        let Some(queue) = self.by_subject.get(subject) else {
            return true;
        };
        let half = credit.window_max / 2;
        // If half the window would still be free, no subject can be using more than half.
        let leaves_half = credit.window.saturating_sub(len) >= half;
        let exceeds_half = queue.len + u64::from(len) > u64::from(half);
        queue.in_flight < credit.slots && (leaves_half || !exceeds_half)
    }

    fn remove_if_empty(&mut self, subject: &Bytes) {
        let queue = self.by_subject.get(subject);
        if queue.is_some_and(|queue| queue.waiting.is_empty() && queue.in_flight == 0) {
            self.by_subject.remove(subject);
        }
    }
}
