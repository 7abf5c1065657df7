//! Requests, one-way messages and byte streams between members.
//!
//! Messaging is a layer on top of membership, enabled by the `messaging` feature. The node
//! authenticates each connection before handing it over, and closes it when the member dies, leaves
//! or is no longer trusted. A node reaches itself over an in-memory connection, which goes through
//! the same code and limits.
//!
//! ```text
//! request ── pool ──┬── open connection ───────────────┬── connection
//!                   └── dial, authenticate, hand over ──┘
//! incoming call ── connection ── registry ── handler ── reply
//! ```
//!
//! | module | responsibility |
//! |---|---|
//! | `messenger` | [`Messenger`], the public handle |
//! | `layer` | the node's side of the boundary, implementing `MessageLayer` |
//! | `pool` | open connections and the callers waiting for one |
//! | [`connection`] | the task that runs a session on one connection |
//! | `calls`, `fanout` | outgoing calls to one member or many, and their retries |
//! | `registry`, `handler_queue` | the handler for each subject, and its queue |
//! | `request` | what handlers receive and return |
//! | `http` | HTTP and gRPC over streams |
//! | `config`, `stats` | settings and counters |
//! | `blocking`, `failures` | warnings about misbehaving handlers |

mod blocking;
mod calls;
mod config;
pub mod connection;
mod failures;
mod fanout;
mod handler_queue;
#[cfg(feature = "http")]
pub mod http;
mod layer;
mod messenger;
mod pool;
mod registry;
mod request;
mod stats;

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::mpsc;

pub use config::{MESSAGE_LEN_MAX, MessagingConfig};
pub use fanout::MemberResults;
pub use messenger::Messenger;
pub use phalanx_messages::MessageError;
pub use pool::MessagingStats;
pub use registry::HandlerGuard;
pub use request::{HandlerError, IncomingStream, IntoReply, Request};
pub use stats::RequestStats;

use crate::runtime::clock::NodeClock;
use crate::state::shared::NodeState;
use crate::telemetry::log_limiter::LogLimiter;
use crate::work::{WorkGuard, WorkTracker};
use phalanx_gossip::member::MemberId;
use phalanx_messages::{CertFingerprint, ConnectionPool, DeliveryStatus, PoolNodeTask};
use pool::ChannelPool;
use registry::HandlerRegistry;
use stats::RequestRecorder;

/// The layer's state, shared by all of a node's messengers.
pub(crate) struct MessagingState {
    options: MessagingConfig,
    pool: ChannelPool,
    registry: Arc<HandlerRegistry>,
    recorder: RequestRecorder,
    backlog: Arc<fanout::BroadcastBacklog>,
    /// Rate-limits warnings about failed broadcasts, keyed by error name.
    warnings: Mutex<LogLimiter<&'static str>>,
    local: MemberId,
    work: WorkTracker,
    /// Lets a test take over authenticated connections instead of running sessions on them.
    #[cfg(test)]
    pub(crate) raw_connections: std::sync::OnceLock<mpsc::UnboundedSender<connection::MessageIo>>,
}

impl MessagingState {
    /// Creates the layer, along with the queue to pass to [`MessagingState::run`].
    pub(crate) fn new(
        local: MemberId,
        certificate: CertFingerprint,
        options: MessagingConfig,
        clock: NodeClock,
        work: WorkTracker,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<PoolNodeTask>) {
        let (sender, tasks) = mpsc::unbounded_channel();
        let registry = HandlerRegistry::new(options, clock.clone(), work.handlers.clone());
        let messaging = Self {
            local: local.clone(),
            options,
            registry: Arc::new(registry),
            pool: ChannelPool::new(ConnectionPool::new(local, certificate), clock, sender),
            recorder: RequestRecorder::default(),
            backlog: Arc::default(),
            warnings: Mutex::new(LogLimiter::new()),
            work,
            #[cfg(test)]
            raw_connections: std::sync::OnceLock::new(),
        };
        (Arc::new(messaging), tasks)
    }

    /// Returns a node's layer, which the node itself only knows as a trait object.
    pub(crate) fn of(node: &NodeState) -> Arc<Self> {
        let layer: Arc<dyn Any + Send + Sync> = node.messaging.clone();
        layer
            .downcast()
            .expect("the feature always installs this layer")
    }

    fn begin_work(&self) -> Result<WorkGuard, MessageError> {
        self.work.begin().ok_or_else(|| {
            self.pool
                .feed(|pool, _| pool.stopped_error(DeliveryStatus::NotSent))
        })
    }

    pub(crate) fn stats(&self) -> MessagingStats {
        MessagingStats {
            subjects: self.registry.len(),
            one_way_failures: self.registry.one_way_failures(),
            requests: self.recorder.stats(),
            ..self.pool.stats()
        }
    }
}

impl fmt::Debug for MessagingState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MessagingState").finish_non_exhaustive()
    }
}
