//! TCP sockets backed by the operating system.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll, ready};

use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::io::ReadBuf;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::{SystemTcpStream, canonical};
use crate::runtime::socket_options::{SocketOptions, set_dual_stack};
use crate::runtime::traits::{AsyncTcpListener, AsyncTcpStream, BoxedTcpStream};

/// The maximum number of connections waiting to be accepted.
const BACKLOG: i32 = 1_024;
/// The maximum TCP segment size, in bytes.
///
/// With headers, a segment fits in 1,280 bytes, which every IPv6 network and most tunnels can
/// carry. Some paths silently drop larger packets, and by default Linux doesn't detect this.
#[cfg(target_os = "linux")]
const SEGMENT_LEN_MAX: u32 = 1_220;
/// The kernel stops accepting writes once this many bytes are waiting to be sent.
#[cfg(target_os = "linux")]
const UNSENT_LEN_MAX: u32 = 64 * 1024;

pub(super) fn listen(addr: SocketAddr, options: &SocketOptions) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
    set_dual_stack(&socket, addr)?;
    options.apply(&socket)?;
    // Without `SO_REUSEADDR`, a restarted node couldn't bind its port for a minute. Skip it on
    // Windows, where it isn't needed and would let two listeners share a port.
    #[cfg(not(windows))]
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&addr.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// Connects to `addr`, binding to `source` first if it can reach the target. This way, a node that
/// listens on a specific address also dials from it.
pub(super) async fn connect(
    addr: SocketAddr,
    source: IpAddr,
    options: &SocketOptions,
) -> io::Result<SystemTcpStream> {
    let socket = match addr {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    options.apply(&SockRef::from(&socket))?;
    limit_segments(&socket, addr);
    if can_reach(source, addr.ip()) {
        socket.bind(SocketAddr::new(source, 0))?;
    }
    let stream = socket.connect(addr).await?;
    // If nothing is listening, the kernel may pick the target port as our ephemeral port and
    // connect the socket to itself.
    if stream.local_addr()? == addr {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    keep_queues_short(&stream)?;
    Ok(stream.into())
}

/// Makes the kernel send data immediately and limits how much it will queue.
///
/// Otherwise, a message could get stuck behind megabytes of stream data, which takes many seconds
/// to send on a slow network. Each peer that stopped reading would also tie up megabytes of socket
/// buffers, which count towards a container's memory limit.
///
/// # Errors
///
/// Fails if the connection is already gone.
pub fn keep_queues_short(stream: &TcpStream) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_LEN_MAX)?;
    // Frames are written whole, so Nagle's algorithm would only add delay.
    stream.set_nodelay(true)
}

/// Caps the segment size on non-loopback connections. The dialer announces the limit while
/// connecting, so it applies in both directions.
fn limit_segments(socket: &TcpSocket, addr: SocketAddr) {
    if addr.ip().is_loopback() {
        return;
    }
    // Other systems either reject this option on an unconnected socket or discover the path MTU on
    // their own.
    #[cfg(target_os = "linux")]
    if let Err(error) = SockRef::from(socket).set_tcp_mss(SEGMENT_LEN_MAX) {
        tracing::debug!(%error, "failed to limit the TCP segment size");
    }
    #[cfg(not(target_os = "linux"))]
    let _ = socket;
}

/// Returns whether `source` is a specific address that can reach `target`.
fn can_reach(source: IpAddr, target: IpAddr) -> bool {
    !source.is_unspecified()
        && source.is_ipv4() == target.is_ipv4()
        && source.is_loopback() == target.is_loopback()
}

impl AsyncTcpStream for TcpStream {
    fn poll_peek(
        &self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<usize>> {
        Self::poll_peek(self, context, buffer)
    }
}

impl AsyncTcpListener for TcpListener {
    fn poll_accept(
        &self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<(BoxedTcpStream, SocketAddr)>> {
        let (stream, peer) = ready!(Self::poll_accept(self, context))?;
        // This only fails if the connection is already gone, and the first read will report that
        // more clearly.
        let _ = keep_queues_short(&stream);
        let stream = SystemTcpStream::from(stream);
        Poll::Ready(Ok((Box::new(stream), canonical(peer))))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Self::local_addr(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn tcp_mss_is_limited_except_on_loopback() {
        for (addr, is_short) in [("10.0.0.1:1", true), ("127.0.0.1:1", false)] {
            let socket = TcpSocket::new_v4().unwrap();
            let before = SockRef::from(&socket).tcp_mss().unwrap();
            limit_segments(&socket, addr.parse().unwrap());
            let len = SockRef::from(&socket).tcp_mss().unwrap();
            let expected = if is_short { SEGMENT_LEN_MAX } else { before };
            assert_eq!(len, expected, "{addr}");
        }
    }

    #[test]
    fn source_address_is_bound_only_if_routable() {
        for (source, target, expected) in [
            ("0.0.0.0", "10.0.0.1", false),
            ("::", "::1", false),
            ("127.0.0.2", "127.0.0.1", true),
            ("127.0.0.1", "10.0.0.1", false),
            ("10.0.0.2", "10.0.0.1", true),
            ("10.0.0.2", "fd77::1", false),
            ("fd77::2", "fd77::1", true),
        ] {
            let (source, target): (IpAddr, IpAddr) =
                (source.parse().unwrap(), target.parse().unwrap());
            assert_eq!(can_reach(source, target), expected, "{source} to {target}");
        }
    }
}
