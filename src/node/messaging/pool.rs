//! Manages the node's open message connections.
//!
//! The decisions are made by the sans-I/O [`ConnectionPool`], while [`ChannelPool`] holds the
//! actual channels, the clock and the waiting callers. A request only consults the
//! [`ConnectionPool`] if no open channel to the member is cached, so the common case is a single
//! map lookup.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::stats::RequestStats;
use crate::messaging::connection::MessageChannel;
use crate::runtime::clock::NodeClock;
use crate::transport::dial_limit::DialLimit;
use phalanx_common::Timestamp;
use phalanx_gossip::member::MemberId;
use phalanx_messages::{
    CertFingerprint, ConnectionPool, DeliveryStatus, MessageError, PoolConnectionId, PoolNodeTask,
    PoolOutput, PoolWaiter,
};

/// How long we assume it takes for a reply, or the end of a stream, to reach the peer.
const DELIVERY_TIME: Duration = Duration::from_secs(1);

pub(super) struct ChannelPool {
    pub(super) clock: NodeClock,
    /// Asks the messaging layer's task to open connections.
    tasks: mpsc::UnboundedSender<PoolNodeTask>,
    state: Mutex<PoolState>,
    /// Wakes [`ChannelPool::run_timers`] when the next deadline moves earlier.
    deadline_moved: Notify,
    /// Wakes [`ChannelPool::flush`] when a connection opens.
    channel_opened: Notify,
    /// Wakes [`ChannelPool::shutdown`] when a connection closes.
    channel_closed: Notify,
}

struct PoolState {
    pool: ConnectionPool,
    channels: BTreeMap<PoolConnectionId, MessageChannel>,
    /// The channel to use for new calls to each member, cached until it closes or is replaced.
    routes: BTreeMap<MemberId, ChannelRoute>,
    callers: BTreeMap<PoolWaiter, ChannelWaiter>,
    /// How many callers have ever had to wait, used to assign waiter ids.
    waiter_count: u64,
    /// When [`ChannelPool::run_timers`] will next wake up.
    wakes_at: Timestamp,
    /// Byte totals carried over from closed connections.
    bytes_in: u64,
    bytes_out: u64,
}

#[derive(Clone)]
struct ChannelRoute {
    id: PoolConnectionId,
    channel: MessageChannel,
}

struct ChannelWaiter {
    to: MemberId,
    reply: oneshot::Sender<Result<ChannelRoute, MessageError>>,
}

/// Statistics for a node's messages and streams.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MessagingStats {
    /// The number of message connections to other members.
    pub connections: usize,
    /// The number of requests and one-way messages in flight, in both directions.
    pub calls: usize,
    /// The number of open streams, in both directions.
    pub streams: usize,
    /// The number of callers waiting for a connection.
    pub waiting: usize,
    /// Total bytes received, including framing overhead.
    pub bytes_in: u64,
    /// Total bytes sent, including framing overhead.
    pub bytes_out: u64,
    /// The number of subjects that have a handler on this node.
    pub subjects: usize,
    /// The number of one-way messages whose handler on this node returned an error or panicked.
    pub one_way_failures: u64,
    /// Outcomes of the requests and one-way messages that this node has sent.
    #[doc(hidden)]
    pub requests: RequestStats,
}

// Methods used by outgoing calls.
impl ChannelPool {
    pub(super) fn new(
        pool: ConnectionPool,
        clock: NodeClock,
        tasks: mpsc::UnboundedSender<PoolNodeTask>,
    ) -> Self {
        let state = PoolState {
            pool,
            channels: BTreeMap::new(),
            routes: BTreeMap::new(),
            callers: BTreeMap::new(),
            waiter_count: 0,
            wakes_at: Timestamp::MAX,
            bytes_in: 0,
            bytes_out: 0,
        };
        Self {
            clock,
            tasks,
            state: Mutex::new(state),
            deadline_moved: Notify::new(),
            channel_opened: Notify::new(),
            channel_closed: Notify::new(),
        }
    }

    /// Returns an open channel to a member.
    ///
    /// If there isn't one, this takes a permit from `dials` and waits until `deadline` for a
    /// connection.
    pub(super) async fn channel(
        &self,
        to: &MemberId,
        deadline: Timestamp,
        dials: Option<&DialLimit>,
    ) -> Result<MessageChannel, MessageError> {
        loop {
            let known = self.lock().routes.get(to).cloned();
            let route = match (known, dials) {
                (Some(route), _) => route,
                // Boxing this branch keeps the future small for ordinary requests.
                (None, Some(dials)) => Box::pin(dials.run(self.route(to, deadline))).await?,
                (None, None) => self.route(to, deadline).await?,
            };
            if route.channel.is_open() {
                return Ok(route.channel);
            }
            self.with(|state, _| {
                state.remove_route(to, route.id);
                state.pool.handle_unusable(to, route.id);
            });
        }
    }

    async fn route(
        &self,
        to: &MemberId,
        deadline: Timestamp,
    ) -> Result<ChannelRoute, MessageError> {
        let (sender, reply) = oneshot::channel();
        let caller = self.with(|state, _| {
            state.waiter_count += 1;
            let caller = PoolWaiter {
                deadline,
                id: state.waiter_count,
            };
            let waiting = ChannelWaiter {
                to: to.clone(),
                reply: sender,
            };
            state.callers.insert(caller, waiting);
            state.pool.connect(to, caller);
            caller
        });
        let _guard = WaiterGuard { pool: self, caller };
        reply.await.unwrap_or(Err(STOPPED))
    }

    /// Returns `Ok` if a failed call can be retried on another channel, or else the error to
    /// report.
    pub(super) fn check_retry(
        &self,
        error: MessageError,
        retries: &mut u32,
    ) -> Result<(), MessageError> {
        self.lock().pool.check_retry(error, retries)
    }

    pub(super) fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Returns the latest round-trip time on the connection currently used for a member.
    pub(super) fn round_trip(&self, to: &MemberId) -> Option<Duration> {
        self.lock().routes.get(to)?.channel.usage().rtt
    }

    /// Returns how many incoming calls haven't been answered yet.
    pub(super) fn inbound_calls(&self) -> usize {
        let state = self.lock();
        let channels = state.channels.values();
        channels.map(|channel| channel.usage().inbound_calls).sum()
    }

    pub(super) fn stats(&self) -> MessagingStats {
        let state = self.lock();
        let mut stats = MessagingStats {
            waiting: state.pool.waiter_count(),
            bytes_in: state.bytes_in,
            bytes_out: state.bytes_out,
            ..MessagingStats::default()
        };
        for (id, channel) in &state.channels {
            let usage = channel.usage();
            stats.connections += usize::from(matches!(id, PoolConnectionId::Remote(_)));
            stats.calls += usage.calls;
            stats.streams += usage.streams;
            stats.bytes_in += usage.bytes_in;
            stats.bytes_out += usage.bytes_out;
        }
        stats
    }
}

// Methods used by the node.
impl ChannelPool {
    /// Feeds one input to the [`ConnectionPool`] and handles its outputs.
    pub(super) fn feed<T>(&self, input: impl FnOnce(&mut ConnectionPool, Timestamp) -> T) -> T {
        self.with(|state, now| input(&mut state.pool, now))
    }

    /// Adds a newly opened connection. `leaf` identifies the certificate that this node presented
    /// on it.
    pub(super) fn add(
        &self,
        to: &MemberId,
        id: PoolConnectionId,
        leaf: CertFingerprint,
        channel: MessageChannel,
    ) {
        self.with(|state, _| {
            state.channels.insert(id, channel);
            // Clear the cached route, since the new channel may be a better choice.
            state.routes.remove(to);
            state.pool.handle_opened(to, id, leaf);
        });
        self.channel_opened.notify_waiters();
    }

    /// Waits for the calls that a member has already started. If there is no connection yet, this
    /// assumes that the member is dialing and waits for a connection. The caller must set a
    /// timeout.
    pub(super) async fn flush(&self, member: &MemberId) {
        let channels = loop {
            let opened = self.channel_opened.notified();
            let channels = self.lock().channels_to(member);
            if !channels.is_empty() {
                break channels;
            }
            opened.await;
        };
        for channel in channels {
            channel.flush().await;
        }
    }

    pub(super) fn set_stalled(&self, to: &MemberId, id: PoolConnectionId, is_stalled: bool) {
        tracing::debug!(
            member = %to, connection = ?id, is_stalled,
            "message connection stalled or resumed"
        );
        self.with(|state, _| {
            state.remove_route(to, id);
            state.pool.set_stalled(to, id, is_stalled);
        });
    }

    pub(super) fn remove(&self, to: &MemberId, id: PoolConnectionId) {
        self.with(|state, _| {
            if let Some(channel) = state.channels.remove(&id) {
                let usage = channel.usage();
                state.bytes_in += usage.bytes_in;
                state.bytes_out += usage.bytes_out;
            }
            state.remove_route(to, id);
            state.pool.handle_closed(id);
        });
        self.channel_closed.notify_one();
    }

    /// Refuses new calls and waits for all calls and streams to finish.
    ///
    /// A `silent` member will never confirm the shutdown. This only waits for such a member's
    /// connection if it carried a reply or stream after `since`, or less than [`DELIVERY_TIME`]
    /// before.
    pub(super) async fn shutdown(&self, silent: &[MemberId], since: Instant) {
        self.feed(|pool, _| pool.shutdown());
        let is_recent = |at| since.saturating_duration_since(at) < DELIVERY_TIME;
        let must_wait = |state: &PoolState| {
            state.pool.connections().any(|(to, id)| {
                !silent.contains(to) || state.channels[&id].served_until().is_some_and(is_recent)
            })
        };
        while must_wait(&self.lock()) {
            self.channel_closed.notified().await;
        }
    }

    /// Fires the pool's timers until the future is dropped.
    pub(super) async fn run_timers(&self) {
        loop {
            let next = {
                let mut state = self.lock();
                let next = state.pool.next_timeout();
                state.wakes_at = next.unwrap_or(Timestamp::MAX);
                next
            };
            let moved = self.deadline_moved.notified();
            match next {
                Some(at) => drop(timeout(self.clock.until(at), moved).await),
                None => moved.await,
            }
            self.feed(ConnectionPool::handle_timeout);
        }
    }

    fn with<T>(&self, input: impl FnOnce(&mut PoolState, Timestamp) -> T) -> T {
        let mut state = self.lock();
        let result = input(&mut state, self.clock.now());
        while let Some(output) = state.pool.poll_output() {
            match output {
                PoolOutput::Checkout { waiter, result } => state.notify_waiter(waiter, result),
                PoolOutput::Close(id, code) => {
                    if let Some(channel) = state.channels.get(&id) {
                        channel.close_with(code);
                    }
                }
                PoolOutput::Shutdown(id) => {
                    if let Some(channel) = state.channels.get(&id) {
                        channel.shutdown();
                    }
                }
                // If the receiver is gone, the pool has been stopped or is about to be.
                PoolOutput::Node(task) => drop(self.tasks.send(task)),
            }
        }
        let next = state.pool.next_timeout();
        if next.is_some_and(|at| at < state.wakes_at) {
            self.deadline_moved.notify_one();
        }
        result
    }

    fn lock(&self) -> MutexGuard<'_, PoolState> {
        self.state.lock()
    }
}

impl PoolState {
    fn channels_to(&self, member: &MemberId) -> Vec<MessageChannel> {
        let connections = self.pool.connections().filter(|(to, _)| *to == member);
        connections
            .map(|(_, id)| self.channels[&id].clone())
            .collect()
    }

    fn notify_waiter(
        &mut self,
        caller: PoolWaiter,
        result: Result<PoolConnectionId, MessageError>,
    ) {
        let Some(ChannelWaiter { to, reply }) = self.callers.remove(&caller) else {
            return;
        };
        let route = result.map(|id| ChannelRoute {
            id,
            channel: self.channels[&id].clone(),
        });
        if let Ok(route) = &route {
            self.routes.insert(to, route.clone());
        }
        // The caller may have given up.
        let _ = reply.send(route);
    }

    fn remove_route(&mut self, to: &MemberId, id: PoolConnectionId) {
        if self.routes.get(to).is_some_and(|route| route.id == id) {
            self.routes.remove(to);
        }
    }
}

/// Unregisters a waiting caller when its future is dropped.
struct WaiterGuard<'a> {
    pool: &'a ChannelPool,
    caller: PoolWaiter,
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.pool.with(|state, _| {
            if let Some(waiting) = state.callers.remove(&self.caller) {
                state.pool.cancel(&waiting.to, self.caller);
            }
        });
    }
}

const STOPPED: MessageError = MessageError::node_stopped(DeliveryStatus::NotSent, String::new());
