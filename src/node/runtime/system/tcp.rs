//! The operating system's TCP sockets.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll, ready};

use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::io::ReadBuf;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::canonical;
use crate::runtime::socket_options::{SocketOptions, set_dual_stack};
use crate::runtime::traits::{AsyncTcpListener, AsyncTcpStream, BoxedTcpStream};

/// The maximum number of connections that wait to be accepted.
const BACKLOG: i32 = 1_024;
/// The longest TCP segment, in bytes. With its headers it fits into 1,280 bytes. Every IPv6 network
/// must carry such packets, and most tunnels do. On some paths, longer packets are lost without an
/// error, and Linux does not detect that by default.
#[cfg(target_os = "linux")]
const SEGMENT_LEN_MAX: u32 = 1_220;
/// The number of unsent bytes at which the system accepts no more.
#[cfg(target_os = "linux")]
const UNSENT_LEN_MAX: u32 = 64 * 1024;

/// Accepts connections of the system at `addr`.
pub(super) fn listen(addr: SocketAddr, options: &SocketOptions) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
    set_dual_stack(&socket, addr)?;
    options.apply(&socket)?;
    // Without this option, a restarted node could not bind its port for a minute. On Unix, the
    // option does not let two listeners share a port. On Windows it does, and a restart works
    // without it.
    #[cfg(not(windows))]
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&addr.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// Dials `addr`, from `source` if the target is reachable from there. Therefore other nodes see a
/// node with one bound address at that address.
pub(super) async fn connect(
    addr: SocketAddr,
    source: IpAddr,
    options: &SocketOptions,
) -> io::Result<TcpStream> {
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
    // If no process listens, the system may use the same port for this end. The connection then
    // leads to itself.
    if stream.local_addr()? == addr {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    keep_queues_short(&stream)?;
    Ok(stream)
}

/// Makes the system send at once, and accept no more bytes than it can send soon. Otherwise, a
/// message would wait behind megabytes of a stream, which takes many seconds on a slow network.
fn keep_queues_short(stream: &TcpStream) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_LEN_MAX)?;
    // Frames are written as a whole, so a delay for small ones gains nothing.
    stream.set_nodelay(true)
}

/// Makes both ends send short segments, unless the other end is on this machine. The dialer
/// announces the length when it connects, and also obeys it.
fn limit_segments(socket: &TcpSocket, addr: SocketAddr) {
    if addr.ip().is_loopback() {
        return;
    }
    // Other systems refuse this option before a connection exists, or find the length of a path
    // themselves.
    #[cfg(target_os = "linux")]
    if let Err(error) = SockRef::from(socket).set_tcp_mss(SEGMENT_LEN_MAX) {
        tracing::debug!(%error, "failed to limit the TCP segment size");
    }
    #[cfg(not(target_os = "linux"))]
    let _ = socket;
}

/// Returns whether `source` is a single address from which `target` can be reached.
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
        // If this fails, the connection is already gone. The first read reports that with a better
        // error.
        let _ = keep_queues_short(&stream);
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
