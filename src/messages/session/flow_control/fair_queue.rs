//! [`FairQueue`]: the calls of each subject, both those that wait for credit and those that have
//! started.
//!
//! Calls begin in the order in which they came, with one exception. A subject whose handlers are
//! stuck must not use up the credit that others need. Therefore the open calls of a subject are at
//! most as many as there are free slots, and use at most half of the window.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

#[derive(Debug, Default)]
pub(crate) struct FairQueue {
    by_subject: BTreeMap<Bytes, SubjectQueue>,
    /// The first waiting call of each subject.
    heads: BTreeSet<u64>,
}

/// The queue of one subject.
#[derive(Debug, Default)]
struct SubjectQueue {
    waiting: BTreeSet<u64>,
    in_flight: u32,
    /// Bytes of calls that have started. Only the peer knows how many of them a handler has taken.
    len: u64,
}

/// The credit that the peer has granted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerCredit {
    /// The number of calls that may start.
    pub(crate) slots: u32,
    /// The number of bytes that the peer accepts now.
    pub(crate) window: u32,
    /// The number of bytes that the peer accepts if none wait there.
    pub(crate) window_max: u32,
}

impl FairQueue {
    /// Adds a call that waits.
    pub(crate) fn push(&mut self, id: u64, subject: &Bytes) {
        let queue = self.by_subject.entry(subject.clone()).or_default();
        if queue.waiting.is_empty() {
            self.heads.insert(id);
        }
        queue.waiting.insert(id);
    }

    /// Removes a call that no longer waits.
    pub(crate) fn remove(&mut self, id: u64, subject: &Bytes) {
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

    /// Records that a waiting call starts.
    pub(crate) fn start(&mut self, id: u64, subject: &Bytes, len: u32) {
        self.start_unqueued(subject, len);
        self.remove(id, subject);
    }

    /// Records that a call starts without having waited.
    pub(crate) fn start_unqueued(&mut self, subject: &Bytes, len: u32) {
        let queue = self.by_subject.entry(subject.clone()).or_default();
        queue.in_flight += 1;
        queue.len += u64::from(len);
    }

    /// Returns whether no call waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.heads.is_empty()
    }

    /// Records the end of a call that had started.
    pub(crate) fn finish(&mut self, subject: &Bytes, len: u32) {
        if let Some(queue) = self.by_subject.get_mut(subject) {
            queue.in_flight -= 1;
            queue.len -= u64::from(len);
            self.remove_if_empty(subject);
        }
    }

    /// Returns the first waiting call of any subject, starting at this id.
    pub(crate) fn head(&self, from: u64) -> Option<u64> {
        self.heads.range(from..).next().copied()
    }

    /// Returns whether a subject may start a call of this length, because enough credit stays free
    /// for others.
    pub(crate) fn is_fair(&self, subject: &Bytes, len: u32, credit: PeerCredit) -> bool {
        let Some(queue) = self.by_subject.get(subject) else {
            return true;
        };
        let half = credit.window_max / 2;
        // While half of the window is free, no subject uses more than half.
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
