//! [`SocketOptions`]: the options that TCP and UDP sockets have in common.

use std::io;
use std::net::SocketAddr;

use socket2::Socket;

/// The options of every socket.
///
/// Build it with `..SocketOptions::default()`, because later versions add fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SocketOptions {
    /// `SO_SNDBUF` in bytes, or `None` for the default of the system. Linux doubles the value, and
    /// limits it to `net.core.wmem_max`.
    pub send_buffer: Option<usize>,
    /// `SO_RCVBUF` in bytes, or `None` for the default of the system. Linux doubles the value, and
    /// limits it to `net.core.rmem_max`.
    pub receive_buffer: Option<usize>,
}

impl SocketOptions {
    /// Sets the buffers. This must happen before the socket connects or listens, because the window
    /// scale is agreed at that time.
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

/// Makes a socket at `[::]` accept IPv4 too, whatever the system's default is.
pub(crate) fn set_dual_stack(socket: &Socket, addr: SocketAddr) -> io::Result<()> {
    match addr {
        SocketAddr::V6(v6) => socket.set_only_v6(!v6.ip().is_unspecified()),
        SocketAddr::V4(_) => Ok(()),
    }
}
