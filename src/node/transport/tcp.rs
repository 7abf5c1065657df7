//! Binds a node's sockets and accepts TCP connections.
//!
//! TCP and UDP share a port number, so that each member has a single address.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;

use super::pending_handshakes::{HandshakePermit, PendingHandshakes};
use super::udp::GossipSocket;
use crate::runtime::traits::{AsyncTcpListener, BoxedTcpStream, NodeRuntime};

/// The maximum number of accepted connections that haven't authenticated yet. Beyond this, each new
/// connection evicts an existing one.
pub const PENDING_HANDSHAKES_MAX: usize = 256;

/// How many times to try finding a port that is free for both TCP and UDP. Windows hands out ports
/// in sequence, and may have reserved over a thousand consecutive UDP ports.
const PORT_TRIES_MAX: usize = 2_000;

/// Error returned when a port can't be bound.
#[derive(thiserror::Error)]
#[error("cannot bind {protocol} {addr}")]
#[non_exhaustive]
pub struct BindError {
    /// The protocol that failed: `TCP`, `UDP` or `UDP (QUIC)`.
    pub protocol: &'static str,
    /// The requested address.
    pub addr: SocketAddr,
    /// The underlying I/O error.
    pub source: io::Error,
}

phalanx_common::debug_as_text! { BindError; }

/// Binds a TCP listener to `addr`, without a UDP socket.
///
/// # Errors
///
/// Returns [`BindError`] if the port can't be bound.
pub fn bind(addr: SocketAddr, runtime: &dyn NodeRuntime) -> Result<ClusterListener, BindError> {
    ClusterListener::bind(addr, runtime).map_err(failed("TCP", addr))
}

/// Binds a TCP listener and a UDP socket to the same address and port.
///
/// Port 0 picks any port that is free for both.
///
/// # Errors
///
/// Returns a [`BindError`] naming the protocol that failed. Neither socket is left bound.
pub fn bind_with_udp(
    addr: SocketAddr,
    runtime: &dyn NodeRuntime,
) -> Result<(ClusterListener, GossipSocket), BindError> {
    let mut tries = 0;
    loop {
        let listener = bind(addr, runtime)?;
        let udp_addr = listener.local_addr().map_err(failed("TCP", addr))?;
        tries += 1;
        match GossipSocket::bind(udp_addr, runtime) {
            Ok(udp) => return Ok((listener, udp)),
            Err(source) if addr.port() == 0 && should_try_another_port(&source, tries) => {}
            Err(source) => return Err(failed("UDP", udp_addr)(source)),
        }
    }
}

/// Returns whether to keep searching after `tries` free TCP ports couldn't be bound for UDP, most
/// recently with `error`.
#[must_use]
pub fn should_try_another_port(error: &io::Error, tries: usize) -> bool {
    // Windows reserves different ranges for each protocol, and denies access to them.
    use io::ErrorKind::{AddrInUse, PermissionDenied};
    matches!(error.kind(), AddrInUse | PermissionDenied) && tries < PORT_TRIES_MAX
}

fn failed(protocol: &'static str, addr: SocketAddr) -> impl FnOnce(io::Error) -> BindError {
    move |source| BindError {
        protocol,
        addr,
        source,
    }
}

/// A TCP listener that limits the number of pending handshakes.
#[derive(Debug)]
pub struct ClusterListener {
    socket: Box<dyn AsyncTcpListener>,
    pending: PendingHandshakes,
}

/// A newly accepted connection.
#[derive(Debug)]
pub struct AcceptedTcp {
    /// The raw stream, before any handshake.
    pub stream: BoxedTcpStream,
    /// The client's address.
    pub peer: SocketAddr,
    /// The permit that the connection holds until its peer authenticates.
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
    /// Returns an error if connections can't be accepted at all, usually because the process is out
    /// of file descriptors. Errors that only affect one connection are skipped.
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

    /// Returns the address the listener is bound to.
    ///
    /// # Errors
    ///
    /// Returns an error if the address can't be retrieved.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}

fn is_connection_error(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted};
    matches!(
        error.kind(),
        ConnectionAborted | ConnectionRefused | ConnectionReset | Interrupted
    )
}
