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
//! | `layer` | the methods that the driver calls, stubbed out by `disabled.rs` without the feature |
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

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::runtime::Handle;

pub use config::{MESSAGE_LEN_MAX, MessagingConfig};
pub use fanout::MemberResults;
pub use messenger::Messenger;
pub use phalanx_messages::MessageError;
pub use registry::HandlerGuard;
pub use request::{HandlerError, IncomingStream, IntoReply, Request};
pub use stats::{MessagingStats, RequestStats};

use crate::runtime::clock::NodeClock;
use crate::telemetry::log_limiter::LogLimiter;
use crate::transport::LeafHash;
use crate::work::{WorkGuard, WorkTracker};
use phalanx_gossip::member::MemberId;
use pool::Pool;
use registry::HandlerRegistry;
use stats::RequestRecorder;

/// A node's connections and handlers, shared between its driver and all of its messengers.
pub(crate) struct MessageLayer {
    options: MessagingConfig,
    pool: Pool,
    registry: Arc<HandlerRegistry>,
    recorder: RequestRecorder,
    backlog: fanout::BroadcastBacklog,
    /// Rate-limits warnings about failed broadcasts, keyed by error name.
    warnings: Mutex<LogLimiter<&'static str>>,
    local: MemberId,
    clock: NodeClock,
    /// The tokio runtime that the node was started on.
    runtime: Handle,
    work: WorkTracker,
    /// Lets a test take over authenticated connections instead of running sessions on them.
    #[cfg(test)]
    pub(crate) raw_connections:
        std::sync::OnceLock<tokio::sync::mpsc::UnboundedSender<connection::MessageIo>>,
}

impl MessageLayer {
    /// Creates the layer, which will call `dial` whenever it needs a connection to a member.
    pub(crate) fn new(
        local: MemberId,
        certificate: Option<LeafHash>,
        options: MessagingConfig,
        clock: NodeClock,
        work: WorkTracker,
        dial: impl Fn(MemberId) + Send + Sync + 'static,
    ) -> Arc<Self> {
        let registry = HandlerRegistry::new(options.clone(), clock.clone(), work.handlers.clone());
        Arc::new(Self {
            options,
            pool: Pool::new(local.clone(), certificate, clock.clone(), Arc::new(dial)),
            registry: Arc::new(registry),
            recorder: RequestRecorder::default(),
            backlog: fanout::BroadcastBacklog::default(),
            warnings: Mutex::new(LogLimiter::new()),
            local,
            clock,
            runtime: Handle::current(),
            work,
            #[cfg(test)]
            raw_connections: std::sync::OnceLock::new(),
        })
    }

    fn begin_work(&self) -> Result<WorkGuard, MessageError> {
        self.work.begin().ok_or_else(|| self.pool.stopped_error())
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

impl fmt::Debug for MessageLayer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MessageLayer").finish_non_exhaustive()
    }
}
