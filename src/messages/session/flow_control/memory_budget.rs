//! [`MemoryBudget`]: limits the memory that all connections of one key use together.
//!
//! Each connection may send a few bytes eagerly. Of any other message, the sender sends only the
//! head and one byte. The budget grants whole messages in the order of their heads, and `Continue`
//! then asks for the rest. Therefore connections are always read, and nothing is refused. Only a
//! peer that does not wait for its grant is paused.
//!
//! Each [`BudgetResource`] has its own limit and queue, because a request may wait for a reply.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;

use parking_lot::{Mutex, MutexGuard};

use super::byte_gauge::{ByteGauge, GaugeGuard};

/// The length of the first segment of a message that waits for `Continue`.
pub(crate) const ANNOUNCED_LEN: usize = 1;
/// The approximate memory of a message, without its payload.
const OVERHEAD_LEN: usize = 1024;
/// The number of connections that get [`EAGER_LEN_MAX`]. One member has two, if both ends dial at
/// once.
const EAGER_CONNECTIONS_MAX: usize = 2;
const EAGER_LEN_MAX: u32 = 2 << 20;
const EAGER_LEN_MIN: u32 = 32 << 10;
/// The number of connections that get all slots for calls and streams.
const FULL_SLOTS_CONNECTIONS_MAX: usize = 4;
/// Each further connection gets this many slots, divided by the number of connections.
const SHARED_SLOTS: usize = 4_096;
const SLOTS_MIN: usize = 32;
/// The part of the backlog that is reserved while a handler begins, because it may reply at once.
const RESERVED_REPLY_LEN: usize = 4 << 20;

/// A part of a budget that has its own limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BudgetResource {
    /// Bytes of the peer's requests, from their head until their response is sent.
    Requests,
    /// Bytes of the peer's replies that have arrived in part.
    Replies,
    /// The number of streams that the peer has opened.
    Streams,
    /// Bytes of replies that wait to be sent.
    Backlog,
}

impl BudgetResource {
    const fn limit(self) -> usize {
        match self {
            Self::Requests => 24 << 20,
            Self::Replies => 9 << 20,
            Self::Streams => 3_072,
            Self::Backlog => 16 << 20,
        }
    }
}

/// The memory of all connections with one key.
#[derive(Debug, Default)]
pub struct MemoryBudget {
    pools: [Mutex<BudgetPool>; 4],
    /// The windows and send buffers of streams, as far as they exceed the minimum.
    pub(crate) stream_buffers: ByteGauge,
    connections: ByteGauge,
}

impl MemoryBudget {
    /// Returns the number of connections that share the budget.
    #[must_use]
    pub fn connections(&self) -> usize {
        self.connections.get()
    }

    /// Returns whether no message or stream has a grant or waits for one.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.pools.iter().all(|pool| pool.lock().used == 0)
    }

    fn pool(&self, resource: BudgetResource) -> MutexGuard<'_, BudgetPool> {
        self.pools[resource as usize].lock()
    }
}

#[derive(Debug, Default)]
struct BudgetPool {
    used: usize,
    next_ticket_id: u64,
    queue: BTreeMap<u64, BudgetWaiter>,
}

#[derive(Debug)]
struct BudgetWaiter {
    id: u64,
    amount: usize,
    inbox: Arc<Mutex<BudgetGrantQueue>>,
}

/// The grants that a session has not handled yet, with the ids of their calls or streams.
#[derive(Debug, Default)]
struct BudgetGrantQueue {
    granted: Vec<(BudgetResource, u64)>,
    waker: Option<Waker>,
}

impl BudgetPool {
    /// An amount above the limit fits into an empty pool. Otherwise it would wait for ever.
    const fn fits(&self, resource: BudgetResource, amount: usize) -> bool {
        self.used == 0 || self.used + amount <= resource.limit()
    }

    fn grant_waiting(&mut self, resource: BudgetResource) {
        while let Some((_, first)) = self.queue.first_key_value()
            && self.fits(resource, first.amount)
            && let Some((_, waiter)) = self.queue.pop_first()
        {
            self.used += waiter.amount;
            let mut inbox = waiter.inbox.lock();
            inbox.granted.push((resource, waiter.id));
            if let Some(waker) = &inbox.waker {
                waker.wake_by_ref();
            }
        }
    }
}

/// An amount of a resource, or a position in its queue. It ends when it is dropped.
#[derive(Debug)]
struct BudgetReservation {
    budget: Arc<MemoryBudget>,
    resource: BudgetResource,
    ticket_id: u64,
    amount: usize,
}

impl BudgetReservation {
    /// Changes the amount of a granted reservation, even beyond the limit.
    fn resize(&mut self, amount: usize) {
        if amount != self.amount {
            let mut pool = self.budget.pool(self.resource);
            pool.used = pool.used + amount - self.amount;
            self.amount = amount;
            pool.grant_waiting(self.resource);
        }
    }
}

impl Drop for BudgetReservation {
    fn drop(&mut self) {
        let mut pool = self.budget.pool(self.resource);
        if pool.queue.remove(&self.ticket_id).is_none() {
            pool.used -= self.amount;
        }
        pool.grant_waiting(self.resource);
    }
}

/// The permission to buffer a message or to offer a stream. The default is granted, and is free.
#[derive(Debug, Default)]
pub(crate) struct BudgetPermit {
    eager: Option<GaugeGuard>,
    _reservation: Option<BudgetReservation>,
    pending: Option<PendingBudgetGrant>,
    /// True while the peer waits for `Continue`.
    is_announced: bool,
}

#[derive(Debug)]
struct PendingBudgetGrant {
    /// One, if the peer has sent data without waiting for the grant.
    premature: GaugeGuard,
}

impl BudgetPermit {
    pub(crate) const fn is_granted(&self) -> bool {
        self.pending.is_none()
    }

    /// Records the grant.
    pub(crate) fn confirm(&mut self) {
        self.pending = None;
    }

    /// Returns `true` once, when `Continue` must be sent.
    pub(crate) fn take_continue(&mut self) -> bool {
        self.is_granted() && std::mem::take(&mut self.is_announced)
    }

    /// Records that data has arrived. Without a grant, this pauses the connection.
    pub(crate) fn record_data(&mut self) {
        if let Some(pending) = &mut self.pending {
            pending.premature.set(1);
        }
    }

    /// Frees the eager bytes, because the peer will use them again.
    pub(crate) fn release_eager(&mut self) {
        self.eager = None;
    }
}

/// The bytes that one end has sent eagerly. Both ends count them. The receiver frees them first.
#[derive(Debug)]
pub(crate) struct EagerSendWindow {
    used: ByteGauge,
    limit: u32,
}

impl Default for EagerSendWindow {
    fn default() -> Self {
        Self::new(u32::MAX)
    }
}

impl EagerSendWindow {
    pub(crate) fn new(limit: u32) -> Self {
        Self {
            used: ByteGauge::default(),
            limit,
        }
    }

    /// Counts a message that this end begins to send. Returns `false` if it must be announced.
    pub(crate) fn send(&self, len: u32, wire_len: usize, charge: &mut Option<GaugeGuard>) -> bool {
        if self.limit == u32::MAX {
            return true;
        }
        // The receiver cannot see whether such a short message is announced, so it always counts.
        *charge = if wire_len <= ANNOUNCED_LEN {
            Some(self.used.charge(cost(len)))
        } else {
            self.charge(len)
        };
        charge.is_some()
    }

    fn charge(&self, len: u32) -> Option<GaugeGuard> {
        let fits = self.used.get() + cost(len) <= self.limit as usize;
        fits.then(|| self.used.charge(cost(len)))
    }
}

/// One session's access to a [`MemoryBudget`].
#[derive(Debug)]
pub(crate) struct BudgetAccount {
    budget: Arc<MemoryBudget>,
    _connection: GaugeGuard,
    inbox: Arc<Mutex<BudgetGrantQueue>>,
    eager_requests: EagerSendWindow,
    eager_replies: EagerSendWindow,
    premature: ByteGauge,
    backlog: BudgetReservation,
    /// The permission to dispatch the next call.
    next_call: Option<BudgetPermit>,
    /// The permission of the last call, until its handler has had the chance to reply.
    previous_call: Option<BudgetPermit>,
}

impl BudgetAccount {
    pub(crate) fn new(budget: Arc<MemoryBudget>) -> Self {
        let connection = budget.connections.charge(1);
        let eager_len = if budget.connections() <= EAGER_CONNECTIONS_MAX {
            EAGER_LEN_MAX
        } else {
            EAGER_LEN_MIN
        };
        Self {
            _connection: connection,
            inbox: Arc::default(),
            eager_requests: EagerSendWindow::new(eager_len),
            eager_replies: EagerSendWindow::new(eager_len),
            premature: ByteGauge::default(),
            backlog: BudgetReservation {
                budget: Arc::clone(&budget),
                resource: BudgetResource::Backlog,
                // It is never in the queue.
                ticket_id: u64::MAX,
                amount: 0,
            },
            next_call: None,
            previous_call: None,
            budget,
        }
    }

    pub(crate) const fn eager_len(&self) -> u32 {
        self.eager_requests.limit
    }

    /// Returns how many calls, or streams, the peer of a new connection may have open. Their heads
    /// use memory while they wait for a grant, so only the sender can hold further ones back.
    pub(crate) fn slots(&self, wanted: u32) -> u32 {
        let connections = self.budget.connections();
        if connections <= FULL_SLOTS_CONNECTIONS_MAX {
            return wanted;
        }
        let share = (SHARED_SLOTS / connections).max(SLOTS_MIN);
        u32::try_from(share).map_or(wanted, |share| share.min(wanted))
    }

    /// Returns the permit for a message whose first segment has arrived.
    pub(crate) fn admit(
        &self,
        resource: BudgetResource,
        id: u64,
        len: u32,
        wire_len: u32,
        segment_len: usize,
    ) -> BudgetPermit {
        let is_announced = segment_len == ANNOUNCED_LEN && wire_len as usize > ANNOUNCED_LEN;
        let eager = match resource {
            BudgetResource::Replies => &self.eager_replies,
            _ => &self.eager_requests,
        };
        if !is_announced && let Some(charge) = eager.charge(len) {
            return BudgetPermit {
                eager: Some(charge),
                ..BudgetPermit::default()
            };
        }
        let mut permit = self.acquire(resource, id, cost(len));
        permit.is_announced = is_announced;
        if segment_len > ANNOUNCED_LEN {
            permit.record_data();
        }
        permit
    }

    /// Takes an amount of a resource, or joins its queue.
    pub(crate) fn acquire(&self, resource: BudgetResource, id: u64, amount: usize) -> BudgetPermit {
        let mut pool = self.budget.pool(resource);
        let ticket_id = pool.next_ticket_id;
        pool.next_ticket_id += 1;
        let pending = if pool.queue.is_empty() && pool.fits(resource, amount) {
            pool.used += amount;
            None
        } else {
            let inbox = Arc::clone(&self.inbox);
            pool.queue
                .insert(ticket_id, BudgetWaiter { id, amount, inbox });
            Some(PendingBudgetGrant {
                premature: self.premature.charge(0),
            })
        };
        drop(pool);
        let reservation = BudgetReservation {
            budget: Arc::clone(&self.budget),
            resource,
            ticket_id,
            amount,
        };
        BudgetPermit {
            _reservation: Some(reservation),
            pending,
            ..BudgetPermit::default()
        }
    }

    /// Returns the new grants. `waker` is woken when there are more.
    pub(crate) fn poll_granted(&mut self, waker: &Waker) -> Vec<(BudgetResource, u64)> {
        self.previous_call = None;
        let mut inbox = self.inbox.lock();
        if !inbox.waker.as_ref().is_some_and(|old| old.will_wake(waker)) {
            inbox.waker = Some(waker.clone());
        }
        std::mem::take(&mut inbox.granted)
    }

    pub(crate) fn set_backlog(&mut self, len: usize) {
        self.backlog.resize(len);
    }

    /// Returns whether a call may be dispatched now. If not, a grant of the backlog follows.
    pub(crate) fn begin_call(&mut self) -> bool {
        self.previous_call = None;
        if self.next_call.is_none() {
            self.next_call = Some(self.acquire(BudgetResource::Backlog, 0, RESERVED_REPLY_LEN));
        }
        self.previous_call = self.next_call.take_if(|permit| permit.is_granted());
        self.previous_call.is_some()
    }

    /// Records a grant of the backlog.
    pub(crate) fn confirm_call(&mut self) {
        if let Some(permit) = &mut self.next_call {
            permit.confirm();
        }
    }

    /// Frees a grant of the backlog that no call needs any more.
    pub(crate) fn release_call(&mut self) {
        self.next_call.take_if(|permit| permit.is_granted());
    }

    /// Returns whether calls wait, because too many replies do.
    pub(crate) fn delays_calls(&self) -> bool {
        let next = self.next_call.as_ref();
        next.is_some_and(|permit| !permit.is_granted())
    }

    /// Returns whether further frames could use memory that is not granted.
    pub(crate) fn must_pause(&self) -> bool {
        self.premature.get() > 0
    }
}

const fn cost(len: u32) -> usize {
    len as usize + OVERHEAD_LEN
}
