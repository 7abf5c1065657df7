//! [`Messenger`]: messages and streams between members.
//!
//! | module | owns |
//! |---|---|
//! | `blocking` | the warning about handlers that block their thread |
//! | `calls` | requests of this node: their connections, and their retries |
//! | `failures` | the warning about handlers that fail on one-way messages |
//! | `fanout` | calls to many members: their dials, their backlog and their outcomes |
//! | `http` | servers and clients of HTTP and gRPC over streams |
//! | `pool` | the open connections, and the callers that wait for one |
//! | `registry` | the handler of each subject |
//! | `handler_queue` | one handler, its work, and the messages that wait for it |
//! | `request` | the data that a handler receives, and the possible replies |
//! | `config` | the options of messages |
//! | `stats` | the results of this node's requests |
//!
//! ```text
//! request ── ChannelPool ──┬── an open channel ─────────────────┬── transport::messages
//!                          └── dial, authenticate, `HandOver` ──┘
//! a member's call ── transport::messages ── HandlerRegistry ── handler ── reply
//! ```
//!
//! The state machine authenticates both ends of a connection before the pool uses it. It closes the
//! connection when the member dies, leaves or is no longer trusted. A node reaches itself over an
//! in-memory connection, with the same code and the same limits.

mod blocking;
mod calls;
mod config;
mod failures;
mod fanout;
mod handler_queue;
#[cfg(feature = "http")]
pub mod http;
mod pool;
mod registry;
mod request;
mod stats;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

pub use config::{MESSAGE_LEN_MAX, MessagingConfig};
pub use fanout::MemberResults;
pub use pool::MessagingStats;
pub use registry::HandlerGuard;
pub use request::{HandlerError, IncomingStream, IntoReply, Request};
pub use stats::RequestStats;

use crate::error::StopReason;
use crate::runtime::clock::NodeClock;
use crate::telemetry::log_limiter::LogLimiter;
use crate::transport::messages::{
    self, ByteStream, IncomingCall, IncomingHandler, MessageChannel, RemoteFailure,
};
use blocking::warn_if_blocking;
use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::refusal::RefusalCode;
pub use phalanx_messages::MessageError;
use phalanx_messages::{
    CertFingerprint, ConnectionPool, DeliveryStatus, PoolConnectionId, PoolNodeTask,
};
use pool::ChannelPool;
use registry::{HandlerRegistry, is_valid_subject};
pub(crate) use request::VerifiedSender;
use stats::RequestRecorder;

/// The text of the panic if a handler is registered for a subject that cannot have one.
const NOT_A_SUBJECT: &str = "subject must be 1 to 255 bytes";

/// Sends messages to members, opens streams to them, and registers handlers for their messages and
/// streams. Clones are cheap. A messenger does not keep the node running. After the node has
/// stopped, all calls fail with [`MessageError::NodeStopped`].
///
/// Messages are independent of each other. They may be handled at the same time, and in another
/// order than they were sent. Use a stream if the order matters. A message that may have arrived is
/// never sent again.
///
/// # Examples
///
/// ```
/// # use phalanx_node as phalanx;
/// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
/// let messenger = node.messenger();
/// let _echo = messenger.handle("echo", async |request: phalanx::Request| request.into_payload());
/// let reply = messenger.request(node.id(), "echo", "hello").await?;
/// assert_eq!(reply, "hello");
/// # Ok(())
/// # }
/// # phalanx_node::doctest::with_node(example);
/// ```
#[derive(Clone)]
pub struct Messenger(Arc<MessagingState>);

impl Messenger {
    /// Registers a handler for the requests and one-way messages of a subject, until the guard is
    /// dropped. Keep it, or call [`HandlerGuard::forever`]. It replaces a handler of the same
    /// subject.
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # use phalanx::{HandlerError, Messenger, Request};
    /// # fn example(messenger: &Messenger) {
    /// let _double = messenger.handle("double", async |request: Request| {
    ///     let number: u64 = str::from_utf8(request.payload())?.parse()?;
    ///     Ok(format!("{}", number * 2))
    /// });
    ///
    /// async fn double(request: Request) -> Result<String, HandlerError> {
    ///     let number: u64 = str::from_utf8(request.payload())?.parse()?;
    ///     Ok(format!("{}", number * 2))
    /// }
    /// let _double = messenger.handle("double", double);
    /// # }
    /// # phalanx_node::doctest::with_node(async |node| example(&node.messenger()));
    /// ```
    ///
    /// [`IntoReply`] lists the types that a handler may return, and [`HandlerError`] the errors
    /// that `?` converts. A handler that captures variables needs [`Messenger::handle_with`].
    ///
    /// The handler runs on the task of the connection, so it may await but must not block. If it
    /// blocks for more than a second, the node logs a warning with the subject. It is dropped when
    /// its caller has gone. A panic counts as a failure. A handler with a [`Node`](crate::Node)
    /// keeps the node running.
    ///
    /// The sender of a one-way message never learns that its handler failed, so this node counts
    /// the failure in [`MessagingStats::one_way_failures`] and logs a warning, at most once a minute
    /// per subject.
    ///
    /// # Panics
    ///
    /// If the subject is empty or longer than 255 bytes.
    #[doc(alias = "rpc")]
    #[doc(alias = "serve")]
    pub fn handle<H, F>(&self, subject: &str, handler: H) -> HandlerGuard
    where
        // The compiler shows the next line if a handler captures a variable.
        H: Fn(Request) -> F + Send + Sync + 'static, // `handle_with` takes state
        F: Future<Output: IntoReply> + Send + 'static,
    {
        assert!(is_valid_subject(subject), "{NOT_A_SUBJECT}");
        let shared = Arc::new((subject.to_owned(), handler));
        let boxed = Box::new(move |request| {
            let shared = Arc::clone(&shared);
            let future = async move {
                let (subject, handler) = &*shared;
                warn_if_blocking(subject, async { handler(request).await.into_reply() }).await
            };
            Box::pin(future) as handler_queue::HandlerFuture
        });
        self.0.registry.handle(subject, boxed)
    }

    /// Registers a handler with state, such as an [`Arc`] or a pool of database connections. Each
    /// call of the handler gets a clone of the state. Everything else is as in
    /// [`Messenger::handle`].
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # use std::sync::{Arc, atomic::{AtomicU64, Ordering}};
    /// # fn example(messenger: &phalanx::Messenger) {
    /// let hits = Arc::new(AtomicU64::new(0));
    /// let _hits = messenger.handle_with("hits", hits, async |hits, _request| {
    ///     hits.fetch_add(1, Ordering::Relaxed).to_string()
    /// });
    /// # }
    /// # phalanx_node::doctest::with_node(async |node| example(&node.messenger()));
    /// ```
    ///
    /// # Panics
    ///
    /// If the subject is empty or longer than 255 bytes.
    pub fn handle_with<S, H, F>(&self, subject: &str, state: S, handler: H) -> HandlerGuard
    where
        S: Clone + Send + Sync + 'static,
        H: Fn(S, Request) -> F + Send + Sync + 'static,
        F: Future<Output: IntoReply> + Send + 'static,
    {
        self.handle(subject, move |request| handler(state.clone(), request))
    }

    /// Registers a handler for the streams of a subject, until the guard is dropped. Each stream
    /// has its own task. The handler replaces an earlier one of the same subject.
    ///
    /// The handler returns `()` or a `Result`, and only the error counts. If it fails before it has
    /// accepted the stream, the member that opens the stream reads the error. Later errors are
    /// logged at the level `debug`.
    ///
    /// # Panics
    ///
    /// If the subject is empty or longer than 255 bytes.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(messenger: phalanx::Messenger) -> Result<(), Box<dyn std::error::Error>> {
    /// let _uploads = messenger.handle_streams("upload", async |incoming: phalanx::IncomingStream| {
    ///     let mut stream = incoming.accept();
    ///     let len = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
    ///     println!("received {len} bytes");
    ///     Ok::<_, phalanx::HandlerError>(())
    /// });
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(async |node| example(node.messenger()).await);
    /// ```
    pub fn handle_streams<H, F>(&self, subject: &str, handler: H) -> HandlerGuard
    where
        H: Fn(IncomingStream) -> F + Send + Sync + 'static, // `handle_streams_with` takes state
        F: Future<Output: IntoReply> + Send + 'static,
    {
        assert!(is_valid_subject(subject), "{NOT_A_SUBJECT}");
        let shared = Arc::new((subject.to_owned(), handler));
        let boxed = Box::new(move |stream| {
            let shared = Arc::clone(&shared);
            let handling = async move {
                let (subject, handler) = &*shared;
                let handled = async { handler(stream).await.into_reply().map(drop) };
                warn_if_blocking(subject, handled).await
            };
            Box::pin(handling) as registry::StreamHandlerFuture
        });
        self.0.registry.handle_streams(subject, boxed)
    }

    /// Registers a handler of streams with state. Each call of the handler gets a clone of the
    /// state. Everything else is as in [`Messenger::handle_streams`].
    ///
    /// # Panics
    ///
    /// If the subject is empty or longer than 255 bytes.
    pub fn handle_streams_with<S, H, F>(&self, subject: &str, state: S, handler: H) -> HandlerGuard
    where
        S: Clone + Send + Sync + 'static,
        H: Fn(S, IncomingStream) -> F + Send + Sync + 'static,
        F: Future<Output: IntoReply> + Send + 'static,
    {
        self.handle_streams(subject, move |stream| handler(state.clone(), stream))
    }

    /// Sends a request to a member, and waits for the reply, for
    /// [`MessagingConfig::request_timeout`] at most. Dropping the future cancels the request and
    /// its handler.
    ///
    /// # Errors
    ///
    /// [`MessageError`]. [`MessageError::delivery`] says whether a handler may have seen it.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(messenger: phalanx::Messenger) -> Result<(), Box<dyn std::error::Error>> {
    /// let reply = messenger.request(&"2".parse()?, "double", "21").await?;
    /// assert_eq!(reply, "42");
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(async |node| example(node.messenger()).await);
    /// ```
    #[doc(alias = "rpc")]
    #[doc(alias = "call")]
    pub async fn request(
        &self,
        to: &MemberId,
        subject: &str,
        payload: impl Into<Bytes>,
    ) -> Result<Bytes, MessageError> {
        let timeout = self.0.options.request_timeout;
        self.request_with_timeout(timeout, to, subject, payload)
            .await
    }

    /// Like [`Messenger::request`], but with another timeout.
    ///
    /// # Errors
    ///
    /// As [`Messenger::request`].
    pub async fn request_with_timeout(
        &self,
        timeout: Duration,
        to: &MemberId,
        subject: &str,
        payload: impl Into<Bytes>,
    ) -> Result<Bytes, MessageError> {
        self.0
            .call_one(to, timeout, subject, payload.into(), true)
            .await
    }

    /// Sends a request to many members at the same time, and waits for all replies, for
    /// [`MessagingConfig::request_timeout`] at most. Returns them in the order of the members. A
    /// member that is in the list twice gets two requests.
    ///
    /// `to` may have ids, references to ids, or members of a [live view](crate::Node::live).
    /// Dropping the future cancels the requests.
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) {
    /// let live = node.live();
    /// let apis = live.with("role", "api");
    /// for (member, reply) in node.messenger().request_all(apis, "status", "").await {
    ///     println!("{member}: {reply:?}");
    /// }
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    #[doc(alias = "query")]
    pub async fn request_all(
        &self,
        to: impl IntoIterator<Item = impl AsRef<MemberId>>,
        subject: &str,
        payload: impl Into<Bytes>,
    ) -> Vec<(MemberId, Result<Bytes, MessageError>)> {
        let replies = self.request_each(to, subject, payload);
        replies.join_all().await
    }

    /// Like [`Messenger::request_all`], but yields each reply as soon as it arrives. The requests
    /// start immediately. Dropping the result cancels those that are still open.
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) {
    /// let mut replies = node.messenger().request_each(&*node.live(), "lookup", "apple");
    /// while let Some((member, reply)) = replies.next().await {
    ///     if let Ok(value) = reply {
    ///         println!("member {member} was first: {value:?}");
    ///         break;
    ///     }
    /// }
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    ///
    /// # Panics
    ///
    /// If it is called outside of a tokio runtime.
    #[must_use = "dropping it cancels the requests"]
    pub fn request_each(
        &self,
        to: impl IntoIterator<Item = impl AsRef<MemberId>>,
        subject: &str,
        payload: impl Into<Bytes>,
    ) -> MemberResults<Bytes> {
        let to = to.into_iter().map(|member| member.as_ref().clone());
        let payload = payload.into();
        self.0
            .call_each(to.collect(), subject, &payload, true, |reply| reply)
    }

    /// Sends a one-way message to many members, and returns immediately. `to` is usually a
    /// [live view](crate::Node::live), which includes this node, or a part of one.
    ///
    /// Each member gets the message as with [`Messenger::send`], on the connection that other
    /// messages use too. A slow member delays no other. The result yields the outcome for each
    /// member. If you drop it, the messages are still sent, and
    /// [`Node::leave`](crate::Node::leave) waits for them.
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) {
    /// let (live, messenger) = (node.live(), node.messenger());
    /// messenger.broadcast(&*live, "invalidate", "apple");
    ///
    /// let outcomes = messenger.broadcast(live.with("role", "api"), "invalidate", "pear");
    /// for (member, outcome) in outcomes.join_all().await {
    ///     println!("{member}: {outcome:?}");
    /// }
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    ///
    /// A broadcast is not atomic, not ordered and not repeated. Some members may get it and others
    /// not, two broadcasts may arrive in either order, and a member that joins later never gets it.
    ///
    /// At most 1,024 broadcasts of a subject, with 16 MiB in total, wait for one member, each for
    /// [`MessagingConfig::request_timeout`] at most. Above that, the outcome for this member is
    /// [`MessageError::Refused`] with the code `Busy`, and it does not get the message. So a
    /// sender of large bursts must wait for outcomes in between.
    ///
    /// [`Messenger::stats`] counts each failed message. The node also logs a warning, once a minute
    /// for each kind of error.
    ///
    /// # Panics
    ///
    /// If it is called outside of a tokio runtime.
    #[doc(alias = "publish")]
    #[doc(alias = "multicast")]
    pub fn broadcast(
        &self,
        to: impl IntoIterator<Item = impl AsRef<MemberId>>,
        subject: &str,
        payload: impl Into<Bytes>,
    ) -> MemberResults<()> {
        let to = to.into_iter().map(|member| member.as_ref().clone());
        let payload = payload.into();
        self.0
            .call_each(to.collect(), subject, &payload, false, drop)
    }

    /// Sends a one-way message to a member, and waits until it is accepted. The message is then
    /// running or queued at its handler.
    ///
    /// # Errors
    ///
    /// [`MessageError`]. [`MessageError::delivery`] says whether a handler may have seen it.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(messenger: phalanx::Messenger) -> Result<(), Box<dyn std::error::Error>> {
    /// messenger.send(&"2".parse()?, "invalidate", "user/17").await?;
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(async |node| example(node.messenger()).await);
    /// ```
    #[doc(alias = "notify")]
    pub async fn send(
        &self,
        to: &MemberId,
        subject: &str,
        payload: impl Into<Bytes>,
    ) -> Result<(), MessageError> {
        let timeout = self.0.options.request_timeout;
        self.send_with_timeout(timeout, to, subject, payload).await
    }

    /// Like [`Messenger::send`], but with another timeout.
    ///
    /// # Errors
    ///
    /// As [`Messenger::send`].
    pub async fn send_with_timeout(
        &self,
        timeout: Duration,
        to: &MemberId,
        subject: &str,
        payload: impl Into<Bytes>,
    ) -> Result<(), MessageError> {
        let accepted = self.0.call_one(to, timeout, subject, payload.into(), false);
        accepted.await.map(drop)
    }

    /// Opens a stream to a member. It carries bytes in order and in both directions, until the ends
    /// close it. Many streams share a connection. A stream whose reader stops does not delay the
    /// others.
    ///
    /// # Errors
    ///
    /// [`MessageError`]. [`MessageError::delivery`] says whether a handler may have seen it.
    ///
    /// # Examples
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(messenger: phalanx::Messenger) -> Result<(), Box<dyn std::error::Error>> {
    /// use tokio::io::AsyncWriteExt;
    ///
    /// let mut stream = messenger.open_stream(&"2".parse()?, "upload").await?;
    /// stream.write_all(b"a snapshot").await?;
    /// stream.shutdown().await?;
    /// # Ok(())
    /// # }
    /// # phalanx_node::doctest::with_node(async |node| example(node.messenger()).await);
    /// ```
    pub async fn open_stream(
        &self,
        to: &MemberId,
        subject: &str,
    ) -> Result<ByteStream, MessageError> {
        let timeout = self.0.options.request_timeout;
        self.open_stream_with_timeout(timeout, to, subject).await
    }

    /// Like [`Messenger::open_stream`], but with another timeout. The timeout does not affect an
    /// open stream.
    ///
    /// # Errors
    ///
    /// As [`Messenger::open_stream`].
    pub async fn open_stream_with_timeout(
        &self,
        timeout: Duration,
        to: &MemberId,
        subject: &str,
    ) -> Result<ByteStream, MessageError> {
        let _work = self.0.begin_work()?;
        let mut attempts = self.0.attempts(to, timeout);
        loop {
            let (channel, remaining) = attempts.next().await?;
            let opened = channel.open_stream(subject, remaining).await;
            if let Some(opened) = attempts.final_result(opened) {
                return opened;
            }
        }
    }

    /// Returns the statistics of the node's messages and streams.
    #[must_use]
    pub fn stats(&self) -> MessagingStats {
        self.0.stats()
    }
}

impl fmt::Debug for Messenger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Messenger").finish_non_exhaustive()
    }
}

/// The state that all messengers of a node share with its driver.
pub(super) struct MessagingState {
    options: MessagingConfig,
    pub(super) pool: ChannelPool,
    registry: Arc<HandlerRegistry>,
    recorder: RequestRecorder,
    backlog: Arc<fanout::BroadcastBacklog>,
    /// Limits the warnings about failed broadcasts, by the name of the error.
    warnings: Mutex<LogLimiter<&'static str>>,
    local: MemberId,
    /// True once the node refuses new work, because it leaves or has stopped.
    is_closed: watch::Sender<bool>,
    /// Each [`WorkGuard`] has a receiver.
    own_work: watch::Sender<()>,
    /// If this is set, a test receives each authenticated connection, and no session runs on it.
    #[cfg(test)]
    pub(super) raw_connections: std::sync::OnceLock<mpsc::UnboundedSender<messages::MessageIo>>,
}

impl MessagingState {
    /// Creates the state, and the receiver of the pool's requests to the driver. `certificate` is
    /// the SHA-256 of the node's own certificate.
    pub(super) fn new(
        local: MemberId,
        certificate: Option<[u8; 32]>,
        options: MessagingConfig,
        clock: NodeClock,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<PoolNodeTask>) {
        let (sender, tasks) = mpsc::unbounded_channel();
        let messaging = Self {
            local: local.clone(),
            options,
            registry: Arc::new(HandlerRegistry::new(options, clock.clone())),
            pool: ChannelPool::new(ConnectionPool::new(local, certificate), clock, sender),
            recorder: RequestRecorder::default(),
            backlog: Arc::default(),
            warnings: Mutex::new(LogLimiter::new()),
            is_closed: watch::Sender::default(),
            own_work: watch::Sender::default(),
            #[cfg(test)]
            raw_connections: std::sync::OnceLock::new(),
        };
        (Arc::new(messaging), tasks)
    }

    pub(super) fn messenger(self: &Arc<Self>) -> Messenger {
        Messenger(Arc::clone(self))
    }

    /// Admits work that the application starts. A leave waits until the guard is dropped.
    ///
    /// A closed node admits work only while a handler runs, because the handler may need it.
    /// Otherwise, a program that never pauses would keep its node from leaving.
    pub(super) fn begin_work(&self) -> Result<WorkGuard, MessageError> {
        let is_admitted = || !*self.is_closed.borrow() || self.registry.running() > 0;
        let guard = is_admitted().then(|| WorkGuard {
            _receiver: self.own_work.subscribe(),
        });
        // A leave on another thread may have looked for work just before the guard existed.
        guard.filter(|_| is_admitted()).ok_or_else(|| {
            self.pool
                .feed(|pool, _| pool.stopped_error(DeliveryStatus::NotSent))
        })
    }

    pub(super) fn stats(&self) -> MessagingStats {
        MessagingStats {
            subjects: self.registry.len(),
            one_way_failures: self.registry.one_way_failures(),
            requests: self.recorder.stats(),
            ..self.pool.stats()
        }
    }
}

// Called by the driver.
impl MessagingState {
    /// Begins to use a connection on which the node has presented this certificate. The returned
    /// future runs the connection, and ends with it.
    pub(super) fn open(
        self: &Arc<Self>,
        sender: VerifiedSender,
        id: PoolConnectionId,
        leaf: CertFingerprint,
        opened: messages::MessageIo,
    ) -> impl Future<Output = messages::ChannelClosed> + Send + 'static {
        let to = sender.id.clone();
        let (channel, task) = self.connect(sender, id, opened);
        self.pool.add(&to, id, leaf, channel);
        let guard = PoolGuard {
            messaging: Arc::clone(self),
            to,
            id,
        };
        async move {
            let _guard = guard;
            task.await
        }
    }

    /// Serves the other end of a node's connection with itself.
    pub(super) fn serve_locally(
        self: &Arc<Self>,
        sender: VerifiedSender,
        id: PoolConnectionId,
        opened: messages::MessageIo,
    ) -> impl Future<Output = messages::ChannelClosed> + Send + 'static {
        self.connect(sender, id, opened).1
    }

    fn connect(
        self: &Arc<Self>,
        sender: VerifiedSender,
        id: PoolConnectionId,
        opened: messages::MessageIo,
    ) -> (
        MessageChannel,
        impl Future<Output = messages::ChannelClosed> + Send + 'static,
    ) {
        let inbox = Arc::new(MessageDispatcher {
            messaging: Arc::clone(self),
            id,
            is_closed: (sender.id != self.local).then(|| self.is_closed.subscribe()),
            sender: Arc::new(sender),
        });
        let runtime = Arc::clone(&self.pool.clock.runtime);
        messages::open(opened, (&self.options).into(), inbox, runtime)
    }

    /// Runs the timers of connections until it is dropped.
    pub(super) async fn run_timers(self: Arc<Self>) {
        self.pool.run_timers().await;
    }

    /// Refuses new work from now on. See [`MessagingState::begin_work`] for the exception.
    pub(super) fn close(&self) {
        self.is_closed.send_replace(true);
    }

    /// Waits until no handler runs, and all admitted work has ended.
    pub(super) async fn finish_work(&self) {
        // Handlers start calls, and calls to this node start handlers.
        while self.registry.running() + self.own_work.receiver_count() > 0 {
            self.registry.finished().await;
            self.own_work.closed().await;
        }
    }

    /// Waits until the streams have ended, and the other members have received all replies. See
    /// [`ChannelPool::shutdown`] for the arguments.
    pub(super) async fn shutdown(&self, silent: &[MemberId], since: Instant) {
        self.pool.shutdown(silent, since).await;
        // Another thread may have started a handler at the moment at which the node was closed.
        self.finish_work().await;
    }

    /// Returns the work that would be cancelled if the node stopped now.
    pub(super) fn open_work(&self) -> OpenWork {
        OpenWork {
            handlers: self.registry.running(),
            calls: self.own_work.receiver_count() + self.pool.inbound_calls(),
            streams: self.pool.stats().streams,
        }
    }

    /// Cancels all handlers, calls and streams, because the leave has timed out.
    pub(super) fn cancel_work(&self) {
        self.pool
            .feed(|pool, _| pool.stop(RefusalCode::Leaving, String::new()));
        self.registry.stop();
    }

    /// Tells later callers that the node stops because the program has dropped it.
    pub(super) fn report_node_dropped(&self) {
        let reason = "its last `Node` was dropped, and a `Messenger` does not keep it running";
        self.pool
            .feed(|pool, _| pool.set_stop_reason(reason.to_owned()));
    }

    /// Closes all connections and drops all handlers, because the node has stopped.
    pub(super) fn stop(&self, stop_reason: &StopReason) {
        let code = match stop_reason {
            StopReason::Refused { code, .. } => *code,
            _ => RefusalCode::Leaving,
        };
        let reason = stop_reason.to_string();
        self.pool.feed(|pool, _| pool.stop(code, reason));
        self.close();
        self.registry.stop();
    }
}

impl fmt::Debug for MessagingState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MessagingState").finish_non_exhaustive()
    }
}

/// The unfinished work of a node, in both directions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct OpenWork {
    /// Includes accepted one-way messages that are still queued.
    pub(super) handlers: usize,
    pub(super) calls: usize,
    pub(super) streams: usize,
}

/// Delays a leave until it is dropped.
pub(super) struct WorkGuard {
    _receiver: watch::Receiver<()>,
}

/// Removes a connection from the pool when its task ends.
struct PoolGuard {
    messaging: Arc<MessagingState>,
    to: MemberId,
    id: PoolConnectionId,
}

impl Drop for PoolGuard {
    fn drop(&mut self) {
        self.messaging.pool.remove(&self.to, self.id);
    }
}

/// Passes the messages of one connection to the handlers, in the name of the member at the other
/// end.
struct MessageDispatcher {
    messaging: Arc<MessagingState>,
    id: PoolConnectionId,
    sender: Arc<VerifiedSender>,
    /// See [`MessagingState::is_closed`]. This is `None` if the node itself is at the other end,
    /// because its handlers may need each other to finish.
    is_closed: Option<watch::Receiver<bool>>,
}

impl MessageDispatcher {
    /// Returns whether this node refuses new work from the sender.
    fn is_closed(&self) -> bool {
        self.is_closed.as_ref().is_some_and(|it| *it.borrow())
    }
}

impl IncomingHandler for MessageDispatcher {
    fn call(&self, call: IncomingCall) {
        if self.is_closed() {
            call.refuse(RemoteFailure::Refused(RefusalCode::Leaving))
        } else {
            self.messaging.registry.call(&self.sender, call)
        }
    }

    fn stream(&self, stream: messages::OfferedStream) {
        if self.is_closed() {
            stream.refuse(RemoteFailure::Refused(RefusalCode::Leaving))
        } else {
            self.messaging.registry.stream(&self.sender, stream)
        }
    }

    fn set_stalled(&self, is_stalled: bool) {
        // No firewall lies between a node and itself.
        if let PoolConnectionId::Remote(_) = self.id {
            let pool = &self.messaging.pool;
            pool.set_stalled(&self.sender.id, self.id, is_stalled);
        }
    }
}
