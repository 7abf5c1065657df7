//! [`NodeRuntime`]: the interface between a node and its operating system.
//!
//! The default is the real system. It has sockets with the buffers of [`SocketOptions`], and its
//! interfaces, routes, resolver, clock, randomness and threads. A simulated network can replace it,
//! and the node does not notice. The node gets its monotonic time and its timers from tokio.

use std::any::Any;
use std::fmt;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use rustls::crypto::SecureRandom;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

use super::SocketOptions;
use phalanx_protocol::membership::{Event, QuorumStatus};
use phalanx_time::Timestamp;

/// The interface between a node and its operating system.
pub trait NodeRuntime: fmt::Debug + Send + Sync {
    /// Returns the wall clock. It decides whether certificates are valid.
    fn wall_clock(&self) -> Timestamp;

    /// Returns random bytes. All randomness in a node comes from them, except that of TLS and
    /// some of quinn's.
    ///
    /// # Errors
    ///
    /// The I/O error.
    fn random_bytes(&self) -> io::Result<[u8; 32]>;

    /// Returns the source of the random bytes that TLS sends in the clear. `None` means the
    /// cryptography library. Secrets never come from this source.
    fn tls_random(&self) -> Option<&'static dyn SecureRandom> {
        None
    }

    /// Runs blocking or CPU-heavy work. In production, it must not delay other tasks.
    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>);

    /// Returns all addresses of a host, with this port. The list is never empty.
    ///
    /// Callers set no timeout, so the resolver must eventually give up by itself.
    ///
    /// # Errors
    ///
    /// The error of the resolver.
    fn resolve<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>>;

    /// Returns the name of this host, if it has one.
    fn host_name(&self) -> Option<String>;

    /// Returns the addresses of all network interfaces that are up.
    fn interface_ips(&self) -> Vec<IpAddr>;

    /// Returns whether an address belongs to this host. Unlike [`NodeRuntime::interface_ips`], this
    /// works in a sandbox that hides the interfaces.
    ///
    /// # Errors
    ///
    /// The I/O error if the system cannot tell, for example without a free file descriptor.
    fn is_local_ip(&self, ip: IpAddr) -> io::Result<bool>;

    /// Returns the address from which packets to `target` leave, or `None` if there is no route.
    fn source_ip(&self, target: IpAddr) -> Option<IpAddr>;

    /// Accepts connections at an address. Port 0 means any free port.
    ///
    /// # Errors
    ///
    /// The I/O error. In most cases, the port is in use.
    fn listen(&self, addr: SocketAddr) -> io::Result<Box<dyn AsyncTcpListener>>;

    /// Dials an address, from `source` if the target is reachable from there. There is no timeout.
    ///
    /// # Errors
    ///
    /// The I/O error.
    fn connect(
        &self,
        addr: SocketAddr,
        source: IpAddr,
    ) -> BoxFuture<'_, io::Result<BoxedTcpStream>>;

    /// Receives datagrams at an address.
    ///
    /// # Errors
    ///
    /// The I/O error. In most cases, the port is in use.
    fn bind(&self, addr: SocketAddr) -> io::Result<Box<dyn AsyncUdpSocket>>;

    /// Returns the options of sockets if this runtime is the operating system. QUIC then uses
    /// quinn's faster socket instead of one from [`NodeRuntime::bind`].
    fn system_sockets(&self) -> Option<&SocketOptions> {
        None
    }

    /// Receives each change of the node, so that a simulation can report it. The node may hold its
    /// locks during the call.
    fn observe(&self, _change: NodeChange<'_>) {}
}

/// A change of a node, for [`NodeRuntime::observe`].
#[derive(Clone, Copy, Debug)]
pub enum NodeChange<'a> {
    /// The node starts in the current tokio runtime.
    Started(&'a Arc<dyn NodeControl>),
    /// The node has an event. This includes the events that it suppresses for applications.
    Event(&'a Event),
    /// The node has a new quorum status.
    Quorum(QuorumStatus),
    /// The node has stopped.
    Stopped,
}

/// Lets a simulation shut a node down without keeping it alive.
pub trait NodeControl: fmt::Debug + Send + Sync {
    /// Leaves the cluster gracefully, unless the application has already dropped the node.
    fn leave(&self, timeout: Duration) -> BoxFuture<'static, ()>;
}

impl dyn NodeRuntime + '_ {
    /// Runs blocking work and returns its result. Returns `None` if the work panics or the tokio
    /// runtime shuts down.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, result) = oneshot::channel();
        self.spawn_blocking(Box::new(move || drop(sender.send(work()))));
        result.await.ok()
    }
}

/// A stream that a separate task can read and write.
pub trait AsyncStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> AsyncStream for S {}

/// A TCP connection.
pub type BoxedTcpStream = Box<dyn AsyncTcpStream>;

/// A TCP connection.
pub trait AsyncTcpStream: AsyncStream + Any + fmt::Debug + Sync {
    /// Reads the bytes that have arrived, but does not remove them. Returns 0 bytes at the end of
    /// the stream.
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
    /// Waits until bytes have arrived, and reads them without removing them. Returns 0 at the end
    /// of the stream.
    pub(crate) async fn peek(&self, buffer: &mut [u8]) -> io::Result<usize> {
        poll_fn(|context| self.poll_peek(context, &mut ReadBuf::new(buffer))).await
    }
}

/// A port that accepts connections.
pub trait AsyncTcpListener: fmt::Debug + Send + Sync {
    /// Returns the next connection, and the address that has dialed.
    fn poll_accept(
        &self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<(BoxedTcpStream, SocketAddr)>>;

    /// Returns the bound address.
    ///
    /// # Errors
    ///
    /// The I/O error.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// A datagram socket.
pub trait AsyncUdpSocket: fmt::Debug + Send + Sync {
    /// Reads the next datagram. Returns its length and its sender.
    fn poll_receive(
        &self,
        context: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>>;

    /// Reads the next datagram if it has already arrived.
    ///
    /// # Errors
    ///
    /// `WouldBlock` if there is no datagram, or the error of the system.
    fn try_receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)>;

    /// Sends a datagram, which may get lost.
    ///
    /// # Errors
    ///
    /// The I/O error. The datagram is lost.
    fn send(&self, to: SocketAddr, payload: &[u8]) -> io::Result<()>;

    /// Returns the bound address.
    ///
    /// # Errors
    ///
    /// The I/O error.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}
