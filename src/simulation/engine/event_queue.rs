//! The queue of scheduled events, which also drives virtual time.
//!
//! Time jumps from one event to the next. Events scheduled for the same microsecond are delivered
//! in the order they were queued.
//!
//! The queue is a timer wheel. Events due within the next second go into unsorted 4 ms buckets,
//! and later ones go into an overflow heap. When a bucket comes up, it is turned into a small heap,
//! which also receives any new events for that bucket. Nearly all events go through the buckets, so
//! the cost per event doesn't grow with the queue length. Entries are moved around often, so
//! buckets and heaps hold only times and slot indices rather than the events themselves.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use phalanx_common::Timestamp;

const BUCKETS: u64 = 256;
/// Each bucket spans `2^BUCKET_BITS` microseconds.
const BUCKET_BITS: u32 = 12;

/// An event's time, sequence number and slot in [`EventQueue::events`].
type HeapEntry = Reverse<(Timestamp, u64, u32)>;

#[derive(Debug)]
pub(crate) struct EventQueue<T> {
    now: Timestamp,
    /// The current bucket number, counted from time zero.
    current_bucket: u64,
    /// Events due by the end of the current bucket.
    current: BinaryHeap<HeapEntry>,
    /// The wheel of upcoming buckets.
    near: Vec<Vec<HeapEntry>>,
    /// Events too far ahead for the wheel.
    far: BinaryHeap<HeapEntry>,
    events: Vec<Option<T>>,
    /// The free slots in `events`.
    free: Vec<u32>,
    pushed: u64,
}

impl<T> EventQueue<T> {
    pub(crate) fn new(start: Timestamp) -> Self {
        Self {
            now: start,
            current_bucket: 0,
            current: BinaryHeap::new(),
            near: vec![Vec::new(); wheel_index(BUCKETS - 1) + 1],
            far: BinaryHeap::new(),
            events: Vec::new(),
            free: Vec::new(),
            pushed: 0,
        }
    }

    pub(crate) const fn now(&self) -> Timestamp {
        self.now
    }

    /// Returns the total number of events ever queued.
    #[cfg(test)]
    pub(crate) const fn pushed(&self) -> u64 {
        self.pushed
    }

    pub(crate) fn push(&mut self, at: Timestamp, event: T) {
        let free = self.free.pop().unwrap_or_else(|| {
            self.events.push(None);
            u32::try_from(self.events.len() - 1).expect("too many queued events")
        });
        self.events[free as usize] = Some(event);
        self.pushed += 1;
        let bucket = bucket(at);
        let entry = Reverse((at, self.pushed, free));
        if bucket <= self.current_bucket {
            self.current.push(entry);
        } else if bucket < self.current_bucket + BUCKETS {
            self.near[wheel_index(bucket)].push(entry);
        } else {
            self.far.push(entry);
        }
    }

    /// Removes the next event and advances time to it. Returns `None` if nothing is due by `limit`.
    pub(crate) fn pop(&mut self, limit: Timestamp) -> Option<(Timestamp, T)> {
        if self.current.is_empty() {
            self.advance_bucket();
        }
        let Reverse((at, _, slot)) = *self.current.peek()?;
        if at > limit {
            return None;
        }
        self.current.pop();
        self.now = at;
        self.free.push(slot);
        Some((at, self.events[slot as usize].take()?))
    }

    /// Advances time to `end`. No events may be due before then.
    pub(crate) const fn skip_to(&mut self, end: Timestamp) {
        self.now = end;
    }

    /// Advances to the next bucket that contains an event.
    fn advance_bucket(&mut self) {
        let far = self.far.peek().map(|Reverse((at, ..))| bucket(*at));
        let mut near = self.current_bucket + 1..self.current_bucket + BUCKETS;
        let near = near.find(|bucket| !self.near[wheel_index(*bucket)].is_empty());
        let Some(next) = far.into_iter().chain(near).min() else {
            return;
        };
        self.current_bucket = next;
        self.current = std::mem::take(&mut self.near[wheel_index(next)]).into();
        while let Some(Reverse((at, ..))) = self.far.peek()
            && bucket(*at) == next
        {
            self.current.extend(self.far.pop());
        }
    }
}

const fn bucket(at: Timestamp) -> u64 {
    at.as_micros() >> BUCKET_BITS
}

fn wheel_index(bucket: u64) -> usize {
    usize::try_from(bucket % BUCKETS).expect("BUCKETS is small")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::{RngExt, SeedableRng};
    use rand_pcg::Pcg64;

    use super::*;

    #[test]
    fn event_queue_pops_in_time_order() {
        let mut rng = Pcg64::seed_from_u64(1);
        let mut queue = EventQueue::new(Timestamp::ZERO);
        let mut expected = BTreeSet::new();
        let mut now = Timestamp::from_secs(1_800_000_000).as_micros();
        for number in 0..20_000u64 {
            let span = [1, 300, 100_000, 3_000_000, 60_000_000][rng.random_range(0..5)];
            let at = Timestamp::from_micros(now + rng.random_range(0..span));
            queue.push(at, number);
            expected.insert((at, number));
            now += rng.random_range(0..200);
            while let Some(popped) = queue.pop(Timestamp::from_micros(now)) {
                assert_eq!(Some(popped), expected.pop_first());
            }
            let is_later = |first: &(Timestamp, u64)| first.0.as_micros() > now;
            assert!(expected.first().is_none_or(is_later));
        }
        while let Some(popped) = queue.pop(Timestamp::MAX) {
            assert_eq!(Some(popped), expected.pop_first());
        }
        assert!(expected.is_empty());
    }
}
