//! The traits through which a node uses its environment.
//!
//! By default, [`NodeRuntime`] is backed by the operating system, with socket buffers sized
//! according to [`SocketOptions`]. A simulation can substitute its own network, resolver, clock,
//! randomness and threads without the node noticing. Monotonic time and timers always come from
//! tokio.

use std::any::Any;
use std::fmt;
use std::future::{pending, poll_fn};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use rustls::crypto::SecureRandom;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

use super::SocketOptions;
use phalanx_common::Timestamp;
use phalanx_protocol::{Event, QuorumStatus, Reachability};

/// Everything a node needs from the operating system.
pub trait NodeRuntime: fmt::Debug + Send + Sync {
    /// Returns the wall-clock time, which is used to check certificate validity.
    fn wall_clock(&self) -> Timestamp;

    /// Returns fresh random bytes.
    ///
    /// These bytes seed all of a node's randomness, except for the randomness used by TLS and some
    /// of that used by quinn.
    ///
    /// # Errors
    ///
    /// Returns an error if no randomness is available.
    fn random_bytes(&self) -> io::Result<[u8; 32]>;

    /// Returns a source for the random values that TLS sends in the clear, or `None` to use the
    /// crypto library's.
    ///
    /// It is never used to generate secrets.
    fn tls_random(&self) -> Option<&'static dyn SecureRandom> {
        None
    }

    /// Starts a thread for work that blocks on a file or a DNS lookup.
    ///
    /// The work may outlive the tokio runtime, so it must not ask AWS-LC for randomness, as signing
    /// does. AWS-LC aborts if a new thread does that while the process is exiting.
    ///
    /// # Errors
    ///
    /// Returns an error if the thread can't be started, in which case `work` is dropped.
    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) -> io::Result<()>;

    /// Resolves `host` to a non-empty list of addresses with the given port.
    ///
    /// Callers don't apply a timeout, so the resolver must eventually give up on its own.
    ///
    /// # Errors
    ///
    /// Returns the resolver's error if the lookup fails.
    fn resolve<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>>;

    /// Returns the machine's host name, if it has one.
    fn host_name(&self) -> Option<String>;

    /// Returns the addresses of all network interfaces that are up.
    fn interface_ips(&self) -> Vec<IpAddr>;

    /// Returns whether `ip` belongs to this host.
    ///
    /// Unlike [`NodeRuntime::interface_ips`], this also works in sandboxes that hide the network
    /// interfaces.
    ///
    /// # Errors
    ///
    /// Returns an error if the system can't tell, for example because it is out of file
    /// descriptors.
    fn is_local_ip(&self, ip: IpAddr) -> io::Result<bool>;

    /// Returns the source address for packets sent to `target`, or `None` if there is no route.
    fn source_ip(&self, target: IpAddr) -> Option<IpAddr>;

    /// Listens for TCP connections on `addr`. Port 0 picks any free port.
    ///
    /// # Errors
    ///
    /// Returns an error if binding fails, usually because the port is in use.
    fn listen(&self, addr: SocketAddr) -> io::Result<Box<dyn AsyncTcpListener>>;

    /// Opens a TCP connection to `addr`, using `source` as the local address if it can reach the
    /// target.
    ///
    /// No timeout is applied.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection can't be established.
    fn connect(
        &self,
        addr: SocketAddr,
        source: IpAddr,
    ) -> BoxFuture<'_, io::Result<BoxedTcpStream>>;

    /// Binds a UDP socket to `addr`.
    ///
    /// # Errors
    ///
    /// Returns an error if binding fails, usually because the port is in use.
    fn bind(&self, addr: SocketAddr) -> io::Result<Box<dyn AsyncUdpSocket>>;

    /// Returns the socket options if this runtime uses real sockets. QUIC then uses quinn's faster
    /// socket instead of calling [`NodeRuntime::bind`].
    fn system_sockets(&self) -> Option<&SocketOptions> {
        None
    }

    /// Called whenever the node's state changes, so that a simulation can include it in reports.
    ///
    /// The node may be holding its locks during this call.
    fn observe(&self, _change: NodeChange<'_>) {}
}

/// A change in a node's state, passed to [`NodeRuntime::observe`].
#[derive(Clone, Copy, Debug)]
pub enum NodeChange<'a> {
    /// The node is starting on the current tokio runtime.
    Started(&'a Arc<dyn NodeControl>),
    /// The node produced an event, possibly one that is hidden from applications.
    Event(&'a Event),
    /// The node's quorum status changed.
    Quorum(QuorumStatus),
    /// The node's reachability changed.
    Reachability(Reachability),
    /// The node has stopped.
    Stopped,
}

/// Lets a simulation shut a node down. Holding this handle doesn't keep the node alive.
pub trait NodeControl: fmt::Debug + Send + Sync {
    /// Leaves the cluster gracefully, unless the application has already dropped the node.
    fn leave(&self, timeout: Duration) -> BoxFuture<'static, ()>;
}

impl dyn NodeRuntime + '_ {
    /// Runs blocking work on a thread and returns its result, passing on any panic.
    ///
    /// # Errors
    ///
    /// Returns [`ThreadError`] if the thread can't be started.
    pub async fn unblock<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ThreadError> {
        let (sender, result) = oneshot::channel();
        let work = move || drop(sender.send(catch_unwind(AssertUnwindSafe(work))));
        self.spawn_blocking(Box::new(work)).map_err(ThreadError)?;
        match result.await {
            Ok(result) => Ok(result.unwrap_or_else(|panic| resume_unwind(panic))),
            // A runtime only discards work as it shuts down, and will drop the caller too.
            Err(_) => pending().await,
        }
    }
}

/// Error returned when the process can't start the thread that a file read or DNS lookup needs.
#[derive(thiserror::Error)]
#[error("failed to start a thread")]
pub struct ThreadError(#[source] io::Error);

impl ThreadError {
    /// Suggests how to fix the problem.
    #[must_use]
    pub const fn remedy(&self) -> Option<&'static str> {
        Some("raise the task limit (ulimit -u, TasksMax or pids.max)")
    }
}

phalanx_common::debug_as_text! { ThreadError, remedy; }

/// A bidirectional byte stream that can be moved to another task.
pub trait AsyncStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> AsyncStream for S {}

/// A boxed TCP connection.
pub type BoxedTcpStream = Box<dyn AsyncTcpStream>;

/// A TCP connection.
pub trait AsyncTcpStream: AsyncStream + Any + fmt::Debug + Sync {
    /// Reads any available bytes without consuming them. Returns 0 at the end of the stream.
    fn poll_peek(
        &self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<usize>>;
}

impl AsyncTcpStream for BoxedTcpStream {
    fn poll_peek(
        &self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<usize>> {
        (**self).poll_peek(context, buffer)
    }
}

impl dyn AsyncTcpStream {
    /// Waits for data and reads it without consuming it. Returns 0 at the end of the stream.
    pub(crate) async fn peek(&self, buffer: &mut [u8]) -> io::Result<usize> {
        poll_fn(|context| self.poll_peek(context, &mut ReadBuf::new(buffer))).await
    }
}

/// A listening TCP socket.
pub trait AsyncTcpListener: fmt::Debug + Send + Sync {
    /// Accepts the next connection, returning it along with the peer's address.
    fn poll_accept(
        &self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<(BoxedTcpStream, SocketAddr)>>;

    /// Returns the address the socket is bound to.
    ///
    /// # Errors
    ///
    /// Returns an error if the address can't be retrieved.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// A UDP socket.
pub trait AsyncUdpSocket: fmt::Debug + Send + Sync {
    /// Receives a datagram, returning its length and the sender's address.
    fn poll_receive(
        &self,
        context: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>>;

    /// Receives a datagram if one is already waiting.
    ///
    /// # Errors
    ///
    /// Returns `WouldBlock` if there is none, or any other error from the socket.
    fn try_receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)>;

    /// Sends a datagram, with no guarantee of delivery.
    ///
    /// # Errors
    ///
    /// Returns an error if the datagram couldn't be sent, in which case it is dropped.
    fn send(&self, to: SocketAddr, payload: &[u8]) -> io::Result<()>;

    /// Returns the address the socket is bound to.
    ///
    /// # Errors
    ///
    /// Returns an error if the address can't be retrieved.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}
