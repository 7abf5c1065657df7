//! The application's handle for sending messages and registering handlers.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::blocking::warn_if_blocking;
use super::connection::{ByteStream, CallKind};
use super::handler_queue::HandlerFuture;
use super::registry::{StreamHandlerFuture, is_valid_subject};
#[cfg(doc)]
use super::{HandlerError, MessagingConfig};
use super::{
    HandlerGuard, IncomingStream, IntoReply, MemberResults, MessageError, MessagingState,
    MessagingStats, Request,
};
use phalanx_gossip::member::MemberId;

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
pub struct Messenger(pub(crate) Arc<MessagingState>);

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
            Box::pin(future) as HandlerFuture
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
            Box::pin(handling) as StreamHandlerFuture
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
            .call_one(to, timeout, subject, payload.into(), CallKind::Request)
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
    #[must_use = "dropping this cancels the requests"]
    pub fn request_each(
        &self,
        to: impl IntoIterator<Item = impl AsRef<MemberId>>,
        subject: &str,
        payload: impl Into<Bytes>,
    ) -> MemberResults<Bytes> {
        let to = to.into_iter().map(|member| member.as_ref().clone());
        let payload = payload.into();
        self.0.call_each(
            to.collect(),
            subject,
            &payload,
            CallKind::Request,
            |reply| reply,
        )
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
            .call_each(to.collect(), subject, &payload, CallKind::OneWay, drop)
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
        let accepted = self
            .0
            .call_one(to, timeout, subject, payload.into(), CallKind::OneWay);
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
