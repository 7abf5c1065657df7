//! Binds, accepts and dials TCP sockets.
//!
//! TCP and UDP share one port number, so that a member has only one address. Segments are short, so
//! that connections work even if the network does not report the maximum length of a packet.

use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};

use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::pending_handshakes::{HandshakePermit, PendingHandshakes};
pub use super::socket_options::SocketOptions;
use super::socket_options::set_dual_stack;
use super::udp::GossipSocket;
use crate::runtime::traits::{AsyncTcpListener, BoxedTcpStream, NodeRuntime};

/// The maximum number of accepted connections whose peers are not authenticated yet. A further one
/// evicts another.
pub const PENDING_HANDSHAKES_MAX: usize = 256;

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
/// The number of attempts to find a port that is free for both TCP and UDP.
const PORT_TRIES_MAX: usize = 64;

/// The error of a port that could not be opened.
#[derive(thiserror::Error)]
#[error("cannot bind {protocol} {addr}")]
#[non_exhaustive]
pub struct BindError {
    /// `TCP`, `UDP` or `UDP (QUIC)`.
    pub protocol: &'static str,
    /// The requested address.
    pub addr: SocketAddr,
    /// The I/O error.
    pub source: io::Error,
}

phalanx_time::debug_as_text! { BindError; }

/// Binds TCP, and UDP if requested, to `addr`, with the same port number. Port 0 means any port
/// that is free for both.
///
/// # Errors
///
/// [`BindError`] names the protocol that failed. Nothing stays bound.
pub fn bind(
    addr: SocketAddr,
    with_udp: bool,
    runtime: &dyn NodeRuntime,
) -> Result<(ClusterListener, Option<GossipSocket>), BindError> {
    let mut tries = 0;
    loop {
        let listener = ClusterListener::bind(addr, runtime).map_err(failed("TCP", addr))?;
        if !with_udp {
            return Ok((listener, None));
        }
        let udp_addr = listener.local_addr().map_err(failed("TCP", addr))?;
        tries += 1;
        match GossipSocket::bind(udp_addr, runtime) {
            Ok(udp) => return Ok((listener, Some(udp))),
            Err(source)
                if addr.port() == 0
                    && source.kind() == io::ErrorKind::AddrInUse
                    && tries < PORT_TRIES_MAX => {}
            Err(source) => return Err(failed("UDP", udp_addr)(source)),
        }
    }
}

fn failed(protocol: &'static str, addr: SocketAddr) -> impl FnOnce(io::Error) -> BindError {
    move |source| BindError {
        protocol,
        addr,
        source,
    }
}

/// The listening socket, with its limit on pending handshakes.
#[derive(Debug)]
pub struct ClusterListener {
    socket: Box<dyn AsyncTcpListener>,
    pending: PendingHandshakes,
}

/// One accepted connection.
#[derive(Debug)]
pub struct AcceptedTcp {
    /// The stream, before any handshake.
    pub stream: BoxedTcpStream,
    /// The address of the client.
    pub peer: SocketAddr,
    /// Its handshake permit.
    pub permit: HandshakePermit,
}

impl ClusterListener {
    fn bind(addr: SocketAddr, runtime: &dyn NodeRuntime) -> io::Result<Self> {
        Ok(Self {
            socket: runtime.listen(addr)?,
            pending: PendingHandshakes::new(PENDING_HANDSHAKES_MAX),
        })
    }

    /// Waits for the next connection.
    ///
    /// # Errors
    ///
    /// The I/O error if it accepts no connection at all. In most cases, there is no free file
    /// descriptor. Errors of a single connection are skipped.
    pub async fn accept(&self) -> io::Result<AcceptedTcp> {
        loop {
            match poll_fn(|context| self.socket.poll_accept(context)).await {
                Ok((stream, peer)) => {
                    let permit = self.pending.acquire(peer.ip());
                    return Ok(AcceptedTcp {
                        stream,
                        peer,
                        permit,
                    });
                }
                Err(error) if is_connection_error(&error) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the bound address.
    ///
    /// # Errors
    /// The I/O error.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}

/// Accepts connections of the system at `addr`.
pub(crate) fn listen(addr: SocketAddr, options: &SocketOptions) -> io::Result<TcpListener> {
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
///
/// # Errors
/// The I/O error. [`super::handshake::dial`] adds a deadline.
pub async fn connect(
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
pub(crate) fn keep_queues_short(stream: &TcpStream) -> io::Result<()> {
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
        tracing::debug!(%error, "segments stay as long as the interface allows");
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

/// Returns the remedy if `error` reports that a system resource is exhausted.
pub fn resource_limit_remedy(error: &io::Error) -> Option<&'static str> {
    // `EMFILE` and `ENFILE` have these numbers on all Unix systems, and Rust has no error kind for
    // them.
    match error.raw_os_error() {
        Some(24) if cfg!(unix) => Some(
            "this process may not open more files. Increase the limit (LimitNOFILE of systemd, nofile \
             of Docker, ulimit -n)",
        ),
        Some(23) if cfg!(unix) => {
            Some("this machine may not open more files. Increase the limit (sysctl fs.file-max)")
        }
        _ if error.kind() == io::ErrorKind::OutOfMemory => Some("this machine has no free memory"),
        _ => None,
    }
}

fn is_connection_error(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted};
    matches!(
        error.kind(),
        ConnectionAborted | ConnectionRefused | ConnectionReset | Interrupted
    )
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
