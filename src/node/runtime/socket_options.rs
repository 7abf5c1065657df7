//! Options shared by TCP and UDP sockets.

use std::io;
use std::net::SocketAddr;

use socket2::Socket;

/// Options applied to all of a node's sockets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SocketOptions {
    /// The send buffer size (`SO_SNDBUF`) in bytes, or `None` for the system default.
    ///
    /// Linux doubles the value and caps it according to `net.core.wmem_max`.
    pub send_buffer: Option<usize>,
    /// The receive buffer size (`SO_RCVBUF`) in bytes, or `None` for the system default.
    ///
    /// Linux doubles the value and caps it according to `net.core.rmem_max`.
    pub receive_buffer: Option<usize>,
}

impl SocketOptions {
    /// Sets the buffer sizes. Call this before connecting or listening, since the TCP window scale
    /// is negotiated when a connection is set up.
    pub(crate) fn apply(&self, socket: &Socket) -> io::Result<()> {
        if let Some(len) = self.send_buffer {
            socket.set_send_buffer_size(len)?;
        }
        if let Some(len) = self.receive_buffer {
            socket.set_recv_buffer_size(len)?;
        }
        Ok(())
    }
}

/// Makes a socket bound to `[::]` accept IPv4 too, regardless of the system default.
pub fn set_dual_stack(socket: &Socket, addr: SocketAddr) -> io::Result<()> {
    match addr {
        SocketAddr::V6(v6) => socket.set_only_v6(!v6.ip().is_unspecified()),
        SocketAddr::V4(_) => Ok(()),
    }
}
