//! Binds, accepts and dials TCP sockets.
//!
//! TCP and UDP share one port number, so that a member has only one address.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;

use super::pending_handshakes::{HandshakePermit, PendingHandshakes};
use super::udp::GossipSocket;
use crate::runtime::traits::{AsyncTcpListener, BoxedTcpStream, NodeRuntime};

/// The maximum number of accepted connections whose peers are not authenticated yet. A further one
/// evicts another.
pub const PENDING_HANDSHAKES_MAX: usize = 256;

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

/// Binds only TCP to `addr`.
///
/// # Errors
///
/// [`BindError`] if the port cannot be opened.
pub fn bind(addr: SocketAddr, runtime: &dyn NodeRuntime) -> Result<ClusterListener, BindError> {
    ClusterListener::bind(addr, runtime).map_err(failed("TCP", addr))
}

/// Binds TCP and UDP to `addr`, with the same port number. Port 0 means any port that is free for
/// both.
///
/// # Errors
///
/// [`BindError`] names the protocol that failed. Nothing stays bound.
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

fn is_connection_error(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted};
    matches!(
        error.kind(),
        ConnectionAborted | ConnectionRefused | ConnectionReset | Interrupted
    )
}
