//! Adapts a [`NodeRuntime`]'s socket and wall clock for quinn, and keeps track of quinn's tasks.
//!
//! Like the rest of the node, quinn gets its timers and monotonic time from tokio.

use std::cell::Cell;
use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncTimer, Runtime, TimeSource, TokioRuntime, UdpPoller};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::task::{AbortHandle, JoinSet};

use super::DATAGRAM_LEN_MAX;
use crate::runtime::socket_options::set_dual_stack;
use crate::runtime::traits::{AsyncUdpSocket, NodeRuntime};
use phalanx_common::Timestamp;

/// Binds a UDP socket. On a real system this is quinn's own socket, which supports segmentation
/// offload and ECN.
pub(super) fn bind(
    addr: SocketAddr,
    runtime: &dyn NodeRuntime,
) -> io::Result<Arc<dyn quinn::AsyncUdpSocket>> {
    let Some(options) = runtime.system_sockets() else {
        return Ok(Arc::new(RuntimeSocket(runtime.bind(addr)?)));
    };
    let socket = Socket::new(Domain::for_address(addr), Type::DGRAM, Some(Protocol::UDP))?;
    set_dual_stack(&socket, addr)?;
    options.apply(&socket)?;
    socket.bind(&addr.into())?;
    let socket = TokioRuntime.wrap_udp_socket(socket.into())?;
    Ok(Arc::new(SizeLimitedSocket(socket)))
}

/// Drops datagrams larger than [`DATAGRAM_LEN_MAX`], each of which could stall the node.
///
/// quinn only enforces the limit through the size of its receive buffers. That suffices for a
/// [`RuntimeSocket`], but with receive offload, a buffer has room for dozens of datagrams.
#[derive(Debug)]
struct SizeLimitedSocket(Arc<dyn quinn::AsyncUdpSocket>);

impl quinn::AsyncUdpSocket for SizeLimitedSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Arc::clone(&self.0).create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        self.0.try_send(transmit)
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let count = ready!(self.0.poll_recv(context, buffers, meta))?;
        for received in &mut meta[..count] {
            // A buffer may hold several datagrams of `stride` bytes each.
            if received.stride > DATAGRAM_LEN_MAX.into() {
                received.len = 0;
            }
        }
        Poll::Ready(Ok(count))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.0.max_transmit_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.0.max_receive_segments()
    }

    fn may_fragment(&self) -> bool {
        self.0.may_fragment()
    }
}

/// Like quinn's tokio runtime, but able to abort the tasks it spawns.
#[derive(Debug, Default)]
pub(super) struct QuicTasks(Mutex<JoinSet<()>>);

impl QuicTasks {
    /// Aborts all tasks and waits for them to exit.
    pub(super) async fn shutdown(&self) {
        let mut tasks = std::mem::take(&mut *self.0.lock());
        tasks.shutdown().await;
    }
}

impl Runtime for QuicTasks {
    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        TokioRuntime.new_timer(at)
    }

    fn spawn(&self, future: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let mut tasks = self.0.lock();
        while tasks.try_join_next().is_some() {}
        let task = tasks.spawn(future);
        let _ = SPAWNED.try_with(|spawned| spawned.set(Some(task)));
    }

    fn wrap_udp_socket(
        &self,
        socket: std::net::UdpSocket,
    ) -> io::Result<Arc<dyn quinn::AsyncUdpSocket>> {
        TokioRuntime.wrap_udp_socket(socket)
    }

    fn now(&self) -> Instant {
        TokioRuntime.now()
    }
}

tokio::task_local! {
    /// Passes a new task from [`QuicTasks`] to [`AbortOnDrop::capture`], since quinn doesn't return
    /// the tasks it spawns.
    static SPAWNED: Cell<Option<AbortHandle>>;
}

/// Aborts a connection's task when dropped, which frees the connection immediately.
///
/// quinn itself would keep a closed connection for as long as the peer chooses, possibly forever.
pub(super) struct AbortOnDrop(Option<AbortHandle>);

impl AbortOnDrop {
    /// Runs `start` and guards the task that it spawns on [`QuicTasks`].
    pub(super) fn capture<T>(start: impl FnOnce() -> T) -> (T, Self) {
        SPAWNED.sync_scope(Cell::default(), || {
            let started = start();
            (started, Self(SPAWNED.with(Cell::take)))
        })
    }

    /// Lets the task keep running.
    pub(super) fn detach(mut self) {
        self.0 = None;
    }
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }
}

/// The clock used to expire address validation tokens.
pub(super) struct WallClock(pub(super) Arc<dyn NodeRuntime>);

impl TimeSource for WallClock {
    fn now(&self) -> SystemTime {
        UNIX_EPOCH + self.0.wall_clock().saturating_since(Timestamp::ZERO)
    }
}

/// Adapts a socket from a custom runtime, such as a simulation.
#[derive(Debug)]
struct RuntimeSocket(Box<dyn AsyncUdpSocket>);

impl quinn::AsyncUdpSocket for RuntimeSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        // Treat a failed send as a lost datagram, since returning the error would kill the
        // connection's task.
        let _ = self.0.send(transmit.destination, transmit.contents);
        Ok(())
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let (len, addr) = ready!(self.0.poll_receive(context, &mut buffers[0]))?;
        meta[0] = RecvMeta {
            addr,
            len,
            stride: len,
            ..RecvMeta::default()
        };
        Poll::Ready(Ok(1))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    /// Simulated links drop datagrams that exceed their MTU, so quinn can use MTU discovery.
    fn may_fragment(&self) -> bool {
        false
    }
}

/// A poller that is always ready, since [`AsyncUdpSocket::send`] never waits.
#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
