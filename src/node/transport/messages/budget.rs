//! [`Budget`]: limits the memory that all connections of one foreign key use together.
//!
//! Each connection has an [`Account`], and reports how many bytes it buffers. Below
//! [`SOFT_LIMIT`], this costs one atomic addition. From there on, the connections take turns. Only
//! the one with the turn handles input, and the others are paused. The transport's flow control
//! then stops their peers. Nothing is refused.
//!
//! The connection with the turn is never paused, so it can finish messages of any permitted length.
//! Its session limits its memory. It passes the turn on only if that cannot raise the total without
//! limit. Therefore the total stays below [`HANDOVER_LIMIT`] plus the limits of one session.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::Waker;

use phalanx_messages::{Charge, Gauge};

/// The total from which connections take turns, in bytes.
const SOFT_LIMIT: usize = 24 << 20;
/// Above this total, a connection keeps the turn until it has freed what it added.
const HANDOVER_LIMIT: usize = 32 << 20;
/// A connection that buffers no more than this always passes the turn on. Otherwise, one slow
/// request could delay all connections.
const SMALL_LEN_MAX: usize = 64 << 10;

/// The budgets of a node, by foreign key.
#[derive(Debug, Default)]
pub struct Budgets(BTreeMap<[u8; 32], Weak<Budget>>);

impl Budgets {
    /// Returns the budget of a key. It exists as long as a connection uses it.
    pub fn of(&mut self, key: [u8; 32]) -> Arc<Budget> {
        if let Some(budget) = self.0.get(&key).and_then(Weak::upgrade) {
            return budget;
        }
        self.0.retain(|_, budget| budget.strong_count() > 0);
        let budget = Arc::default();
        self.0.insert(key, Arc::downgrade(&budget));
        budget
    }
}

/// The memory of all connections with one key.
#[derive(Debug, Default)]
pub struct Budget {
    buffered: Gauge,
    /// The windows and send buffers of streams, as far as they exceed the minimum.
    pub(super) streams: Gauge,
    connections: AtomicUsize,
    next_id: AtomicUsize,
    /// The connections that wait, by the id of their account. The first one has the turn.
    queue: Mutex<VecDeque<(usize, Waker)>>,
}

impl Budget {
    /// Returns the number of bytes that the connections buffer.
    #[cfg(test)]
    pub(super) fn buffered(&self) -> usize {
        self.buffered.get()
    }

    fn is_exhausted(&self) -> bool {
        self.buffered.get() >= SOFT_LIMIT
    }

    fn queue(&self) -> MutexGuard<'_, VecDeque<(usize, Waker)>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One connection's part of a [`Budget`]. It wakes only the tasks of connections, so it may be used
/// under the lock of a session.
#[derive(Debug)]
pub(super) struct Account {
    budget: Arc<Budget>,
    id: usize,
    buffered: Charge,
    is_queued: bool,
    /// The number of buffered bytes at the start of the turn, while this connection uses one.
    turn: Option<usize>,
}

impl Account {
    pub(super) fn new(budget: Arc<Budget>) -> Self {
        budget.connections.fetch_add(1, Ordering::Relaxed);
        Self {
            id: budget.next_id.fetch_add(1, Ordering::Relaxed),
            buffered: budget.buffered.charge(0),
            budget,
            is_queued: false,
            turn: None,
        }
    }

    /// Returns the number of connections that share the budget.
    pub(super) fn connections(&self) -> usize {
        self.budget.connections.load(Ordering::Relaxed)
    }

    /// Returns whether the connection may handle input now. If not, `task` is woken when it may.
    pub(super) fn acquire(&mut self, task: &Waker) -> bool {
        if !self.budget.is_exhausted() {
            self.leave();
            return true;
        }
        let mut queue = self.budget.queue();
        if !self.is_queued {
            self.is_queued = true;
            queue.push_back((self.id, task.clone()));
        }
        let has_turn = queue.front().is_some_and(|(id, _)| *id == self.id);
        if has_turn {
            self.turn.get_or_insert(self.buffered.get());
        }
        has_turn
    }

    /// Records how many bytes the connection buffers, and passes the turn on if that is safe.
    pub(super) fn update(&mut self, buffered: usize, has_partial_message: bool) {
        self.set_buffered(buffered);
        let Some(at_start) = self.turn else {
            return;
        };
        let is_low = self.budget.buffered.get() <= HANDOVER_LIMIT;
        let has_grown = buffered > at_start.max(SMALL_LEN_MAX);
        if !has_grown || (is_low && !has_partial_message) || !self.budget.is_exhausted() {
            self.leave();
        }
    }

    /// Wakes the connection with the turn if freed bytes may let it pass the turn on.
    fn set_buffered(&mut self, buffered: usize) {
        let freed = self.buffered.get().saturating_sub(buffered);
        self.buffered.set(buffered);
        let total = self.budget.buffered.get();
        if freed > 0
            && total <= HANDOVER_LIMIT
            && total + freed >= SOFT_LIMIT
            && let Some((_, first)) = self.budget.queue().front()
        {
            first.wake_by_ref();
        }
    }

    /// Returns whether the connection waits for its turn.
    pub(super) const fn is_paused(&self) -> bool {
        self.is_queued && self.turn.is_none()
    }

    /// Returns whether other connections wait for this one.
    pub(super) fn delays_others(&self) -> bool {
        self.turn.is_some() && self.budget.queue().len() > 1
    }

    /// Leaves the queue. The next connection does the same if the budget is no longer exhausted, so
    /// all of them resume.
    pub(super) fn leave(&mut self) {
        if !std::mem::take(&mut self.is_queued) {
            return;
        }
        self.turn = None;
        let mut queue = self.budget.queue();
        queue.retain(|(id, _)| *id != self.id);
        if let Some((_, next)) = queue.front() {
            next.wake_by_ref();
        }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.leave();
        self.set_buffered(0);
        self.budget.connections.fetch_sub(1, Ordering::Relaxed);
    }
}
