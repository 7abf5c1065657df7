//! The queue of updates waiting to be piggybacked on messages (SWIM §4.1 and §5).
//!
//! The queue holds at most one update per member, with newer updates replacing older ones.
//! Datagrams are filled with the least-transmitted updates first, breaking ties in favour of the
//! newest, and anything that doesn't fit waits for the next datagram. An update is dropped once it
//! has been sent [`transmissions_max`] times.
//!
//! When the queue is long, receiving an update that is already queued also counts as a transmission
//! (see [`UpdateQueue::discount`]). Widely known updates are then retired early, leaving more
//! room for the rest. Demers et al. (PODC 1987, §1.4) call this "counters with feedback".

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::swim::index::{MEMBERS_MAX, MemberIndex};

/// How many oversized updates to skip while looking for one that still fits.
const SKIPPED_MAX: usize = 8;
/// The lists are compacted once replaced updates outnumber current ones by more than this.
const REPLACED_EXTRA_MAX: usize = 64;

/// Initial capacity for a list. Few datagrams hold more updates than this.
const LIST_LEN: usize = 40;

/// ⌊e^k⌋ for k = 0, 1, 2 and so on, until it exceeds the maximum cluster size.
const POWERS_OF_E: [usize; 13] = [
    1, 2, 7, 20, 54, 148, 403, 1_096, 2_980, 8_103, 22_026, 59_874, 162_754,
];
const _: () = assert!(MEMBERS_MAX + 2 < POWERS_OF_E[12]);

/// Returns the retransmit limit for a cluster of `n` members.
///
/// The limit is 3 · ⌈ln(n + 1)⌉, which is the SWIM paper's λ log n with the value of λ used in its
/// figures.
pub fn transmissions_max(n: usize) -> u32 {
    // This runs for every datagram, so use a lookup table instead of computing the logarithm.
    3 * POWERS_OF_E.partition_point(|power| *power <= n) as u32
}

/// A queue of updates waiting to be gossiped.
///
/// Updates are kept in one list per transmit count, newest first. Filling a datagram takes updates
/// from the front of each list and moves them to the next list. Replaced updates are removed
/// lazily, when they reach the front or too many of them have accumulated.
#[derive(Debug, Default)]
pub struct UpdateQueue {
    lists: Vec<VecDeque<QueuedUpdate>>,
    /// The current update for each member, indexed by [`slot_of`].
    newest: Vec<PendingUpdateInfo>,
    /// The number of queued updates, not counting replaced ones.
    len: usize,
    pushed: u64,
    /// The number of replaced updates still sitting in the lists.
    replaced: usize,
}

#[derive(Debug)]
struct QueuedUpdate {
    /// A sequence number that increases with each update.
    seq: u64,
    about: MemberIndex,
    bytes: Arc<[u8]>,
}

#[derive(Clone, Copy, Debug, Default)]
struct PendingUpdateInfo {
    /// The update's sequence number, or 0 if none is queued.
    seq: u64,
    /// How many of its transmissions the update can do without.
    saved: u32,
}

impl UpdateQueue {
    /// Queues an encoded update, replacing any older update about the same member.
    pub(crate) fn push(&mut self, about: MemberIndex, bytes: Arc<[u8]>) {
        self.remove(about);
        self.pushed += 1;
        let seq = self.pushed;
        let slot = slot_of(about);
        if self.newest.len() <= slot {
            self.newest.resize(slot + 1, PendingUpdateInfo::default());
        }
        self.newest[slot] = PendingUpdateInfo { seq, saved: 0 };
        self.len += 1;
        let update = QueuedUpdate { seq, about, bytes };
        self.insert(0, update);
    }

    /// Retires the update about a member one transmission sooner, since others are sending it too.
    pub(crate) fn discount(&mut self, about: MemberIndex) {
        if let Some(newest) = self.newest.get_mut(slot_of(about)) {
            newest.saved = newest.saved.saturating_add(1);
        }
    }

    pub(crate) fn remove(&mut self, about: MemberIndex) {
        self.replaced += usize::from(self.mark_replaced(about));
        if self.replaced > self.len() + REPLACED_EXTRA_MAX {
            for list in &mut self.lists {
                list.retain(|update| update.is_newest(&self.newest));
            }
            self.replaced = 0;
        }
    }

    /// Marks a member's queued update as replaced, returning whether there was one.
    fn mark_replaced(&mut self, about: MemberIndex) -> bool {
        let is_queued = self.contains(about);
        if is_queued {
            self.newest[slot_of(about)].seq = 0;
            self.len -= 1;
        }
        is_queued
    }

    /// Appends updates to the last of `bodies`, adding new bodies prefixed with `start` as far as
    /// `budget` allows. Returns `true` if some updates didn't fit.
    ///
    /// This makes a single pass, so no update is written twice. The cost is proportional to the
    /// number of updates written rather than the length of the queue.
    pub(crate) fn fill(
        &mut self,
        bodies: &mut Vec<Vec<u8>>,
        start: &[u8],
        budget: UpdateBudget,
    ) -> bool {
        if self.is_empty() {
            return false;
        }
        let mut skipped = 0;
        let mut written = VecDeque::new();
        let transmissions_max = budget.transmissions_max as usize;
        let lists = self.lists.len().min(budget.sent_max as usize);
        for transmissions in 0..lists {
            let list = &mut self.lists[transmissions];
            let mut sent = VecDeque::new();
            let mut too_long = Vec::new();
            while skipped <= SKIPPED_MAX
                && let Some(update) = list.pop_front()
            {
                let newest = &mut self.newest[slot_of(update.about)];
                if newest.seq != update.seq {
                    self.replaced -= 1;
                } else if !budget.try_append(bodies, start, &update.bytes) {
                    too_long.push(update);
                    skipped += 1;
                } else if transmissions + 1 + (newest.saved as usize) < transmissions_max {
                    if sent.is_empty() {
                        sent.reserve(LIST_LEN.min(list.len() + 1));
                    }
                    sent.push_back(update);
                } else {
                    newest.seq = 0;
                    self.len -= 1;
                }
            }
            for update in too_long.into_iter().rev() {
                list.push_front(update);
            }
            // Add the updates that were just sent from the previous list. If we had added them
            // before reading this list, they would have been sent twice.
            self.requeue(transmissions, std::mem::replace(&mut written, sent));
        }
        self.requeue(lists, written);
        if self.is_empty() {
            self.clear();
        }
        skipped > 0
    }

    /// Moves `updates`, which must be sorted newest first, into the list for the given transmit
    /// count.
    fn requeue(&mut self, transmissions: usize, updates: VecDeque<QueuedUpdate>) {
        match self.lists.get_mut(transmissions) {
            Some(list) if list.is_empty() && !updates.is_empty() => *list = updates,
            _ => {
                // Insert the oldest first, so that each update lands at or near the front.
                for update in updates.into_iter().rev() {
                    self.insert(transmissions, update);
                }
            }
        }
    }

    /// Inserts an update into the list for the given transmit count, keeping it sorted newest
    /// first.
    fn insert(&mut self, transmissions: usize, update: QueuedUpdate) {
        if self.lists.len() <= transmissions {
            self.lists.resize_with(transmissions + 1, VecDeque::new);
        }
        let list = &mut self.lists[transmissions];
        match list.front() {
            Some(newest) if newest.seq > update.seq => {
                let slot = list.partition_point(|other| other.seq > update.seq);
                list.insert(slot, update);
            }
            _ => list.push_front(update),
        }
    }

    /// Keeps only the updates about the given members, and resets their transmit counts.
    pub(crate) fn retain_about(&mut self, kept: &[MemberIndex]) {
        let mut newest: BTreeMap<_, _> = self
            .lists
            .iter_mut()
            .flat_map(|list| list.drain(..))
            .filter(|update| update.is_newest(&self.newest))
            .map(|update| (update.about, update.bytes))
            .collect();
        self.clear();
        for about in kept {
            if let Some(bytes) = newest.remove(about) {
                self.push(*about, bytes);
            }
        }
    }

    /// Empties the queue and releases its memory.
    pub(crate) fn clear(&mut self) {
        self.lists.fill_with(VecDeque::new);
        self.newest = Vec::new();
        (self.len, self.replaced) = (0, 0);
    }

    /// Returns the highest transmit count that any update has reached so far.
    #[must_use]
    pub fn highest_transmission_count(&self) -> u32 {
        u32::try_from(self.lists.len().saturating_sub(1)).unwrap_or(u32::MAX)
    }

    /// Returns `true` if no updates are queued.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns whether the queue is backed up enough to count received duplicates as transmissions,
    /// so that lesser-known updates go out sooner.
    ///
    /// With a shorter queue, every member sends each update the full number of times, as in the
    /// published protocols. It is then very unlikely that any member misses an update.
    pub(crate) fn is_long(&self) -> bool {
        const LONG_QUEUE_LEN: usize = 256;
        self.len() >= LONG_QUEUE_LEN
    }

    pub(crate) fn contains(&self, about: MemberIndex) -> bool {
        let newest = self.newest.get(slot_of(about));
        newest.is_some_and(|newest| newest.seq > 0)
    }

    /// Returns the number of queued updates.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }
}

impl QueuedUpdate {
    /// Returns `false` if the update has been replaced.
    fn is_newest(&self, newest: &[PendingUpdateInfo]) -> bool {
        newest[slot_of(self.about)].seq == self.seq
    }
}

/// Returns a member's position in [`UpdateQueue::newest`]. The local member wraps around to 0.
const fn slot_of(MemberIndex(row): MemberIndex) -> usize {
    row.wrapping_add(1) as usize
}

/// Limits for a call to [`UpdateQueue::fill`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct UpdateBudget {
    /// Maximum number of bodies, including those passed in.
    pub(crate) bodies_max: usize,
    /// Maximum body length in bytes.
    pub(crate) len_max: usize,
    /// Maximum datagram length in bytes.
    pub(crate) datagram_len_max: usize,
    /// Skip updates that have already been sent this many times.
    pub(crate) sent_max: u32,
    /// Drop updates once they have been sent this many times.
    pub(crate) transmissions_max: u32,
}

impl UpdateBudget {
    /// Appends an update to the last body, or to a new one prefixed with `start`. Returns `false`
    /// if there's no room.
    fn try_append(self, bodies: &mut Vec<Vec<u8>>, start: &[u8], update: &[u8]) -> bool {
        if let Some(last) = bodies.last_mut()
            && last.len() + update.len() <= self.len_max
        {
            last.extend_from_slice(update);
            return true;
        }
        if bodies.len() >= self.bodies_max || start.len() + update.len() > self.len_max {
            return false;
        }
        let mut body = Vec::with_capacity(self.datagram_len_max);
        body.extend_from_slice(start);
        body.extend_from_slice(update);
        bodies.push(body);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::swim::state::suspicion::ln;

    fn budget(bodies_max: usize, len_max: usize) -> UpdateBudget {
        UpdateBudget {
            bodies_max,
            len_max,
            datagram_len_max: len_max,
            sent_max: u32::MAX,
            transmissions_max: 9,
        }
    }

    fn push(queue: &mut UpdateQueue, about: u32, bytes: &[u8]) {
        queue.push(MemberIndex(about), bytes.into());
    }

    fn take(queue: &mut UpdateQueue, budget: UpdateBudget) -> Vec<Vec<u8>> {
        let mut bodies = Vec::new();
        queue.fill(&mut bodies, b"", budget);
        bodies
    }

    #[test]
    fn retransmit_limit_matches_swim_paper() {
        // The limit should be 3 · ⌈ln(n + 1)⌉. The paper's figures show it stepping up at n = 20
        // and n = 54.
        for (n, expected) in [
            (1, 3),
            (2, 6),
            (6, 6),
            (7, 9),
            (8, 9),
            (19, 9),
            (20, 12),
            (53, 12),
            (54, 15),
            (56, 15),
            (147, 15),
            (148, 18),
            (1_000, 21),
            (10_000, 30),
        ] {
            assert_eq!(transmissions_max(n), expected, "n = {n}");
        }
        for n in 0..=MEMBERS_MAX {
            let logarithm = ln(n as u64 + 1).ceil() as u32;
            assert_eq!(transmissions_max(n), 3 * logarithm, "n = {n}");
        }
    }

    #[test]
    fn queue_sends_least_transmitted_then_newest_first() {
        let mut queue = UpdateQueue::default();
        for (about, bytes) in [(1, b"a"), (2, b"b"), (3, b"c")] {
            push(&mut queue, about, bytes);
        }
        assert_eq!(take(&mut queue, budget(1, 2)), [b"cb"]);
        assert_eq!(take(&mut queue, budget(1, 2)), [b"ac"]);
        push(&mut queue, 4, b"d");
        assert_eq!(take(&mut queue, budget(1, 3)), [b"dba"]);
    }

    #[test]
    fn replaced_updates_do_not_accumulate() {
        let mut queue = UpdateQueue::default();
        push(&mut queue, 1, b"old");
        take(&mut queue, budget(1, 9));
        for _ in 0..10_000 {
            push(&mut queue, 1, b"a");
            push(&mut queue, 2, b"b");
        }
        assert_eq!(queue.len(), 2);
        let stored: usize = queue.lists.iter().map(VecDeque::len).sum();
        assert!(
            stored <= 2 + 2 + REPLACED_EXTRA_MAX + 1,
            "too many entries stored: {stored}"
        );
        assert_eq!(take(&mut queue, budget(1, 9)), [b"ba"]);
    }

    #[test]
    fn update_is_dropped_at_retransmit_limit() {
        let mut queue = UpdateQueue::default();
        push(&mut queue, 1, b"a");
        for sent in 0..9 {
            assert_eq!(
                take(&mut queue, budget(1, 9)),
                [b"a"],
                "transmission {sent}"
            );
        }
        assert!(queue.is_empty());
        assert!(take(&mut queue, budget(1, 9)).is_empty());
    }

    #[test]
    fn gossip_queue_skips_updates_sent_too_often() {
        let mut queue = UpdateQueue::default();
        push(&mut queue, 1, b"a");
        let few = UpdateBudget {
            sent_max: 4,
            ..budget(1, 9)
        };
        let sent = (0..9).take_while(|_| !take(&mut queue, few).is_empty());
        assert_eq!(sent.count(), 4);
        assert_eq!(take(&mut queue, budget(1, 9)), [b"a"]);
        // Once the cluster shrinks, the update is already over the new limit.
        let shrunk = UpdateBudget {
            transmissions_max: 3,
            ..budget(1, 9)
        };
        take(&mut queue, shrunk);
        assert!(queue.is_empty());
    }

    #[test]
    fn received_duplicates_count_as_transmissions() {
        let mut queue = UpdateQueue::default();
        push(&mut queue, 1, b"old");
        queue.discount(MemberIndex(1));
        push(&mut queue, 1, b"a");
        for _ in 0..4 {
            queue.discount(MemberIndex(1));
            queue.discount(MemberIndex(2));
        }
        let sent = (0..9).take_while(|_| !take(&mut queue, budget(1, 9)).is_empty());
        assert_eq!(
            sent.count(),
            5,
            "four duplicates should leave five of nine sends"
        );
        assert!(queue.is_empty());
    }

    #[test]
    fn gossip_queue_packs_shorter_update_when_space_is_short() {
        let mut queue = UpdateQueue::default();
        push(&mut queue, 1, b"a");
        push(&mut queue, 2, b"long");
        let mut bodies = vec![b"m".to_vec()];
        assert!(queue.fill(&mut bodies, b"m", budget(1, 3)));
        assert_eq!(bodies, [b"ma"]);
        assert_eq!(take(&mut queue, budget(1, 4)), [b"long"]);
    }

    #[test]
    fn gossip_queue_fills_several_datagrams_without_duplicates() {
        let mut queue = UpdateQueue::default();
        for about in 0..6u8 {
            push(&mut queue, u32::from(about), &[about]);
        }
        let mut bodies = Vec::new();
        assert!(queue.fill(&mut bodies, b"-", budget(2, 3)));
        assert_eq!(bodies, [[b'-', 5, 4], [b'-', 3, 2]]);
    }
}
