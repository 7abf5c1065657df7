//! [`GossipSocket`]: the datagram socket. Its errors never stop the node.
//!
//! `sendto` fails with `EPERM` because of a firewall rule, with `ENOBUFS` if a queue is full, and
//! with `EHOSTUNREACH` if a route is missing. After an ICMP message, the next call fails with
//! `ECONNREFUSED`. All these errors are temporary, and gossip tolerates lost datagrams. Therefore
//! they are only counted.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::runtime::traits::{AsyncUdpSocket, NodeRuntime};

/// The longest payload of UDP over IPv4. A buffer for received datagrams has this length.
pub const DATAGRAM_LEN_MAX: usize = 65_507;

/// The delay after a failed receive. Without it, a lasting error would keep the processor busy.
const RECEIVE_RETRY_DELAY: Duration = Duration::from_millis(5);

/// A datagram socket.
#[derive(Debug)]
pub struct GossipSocket {
    socket: Box<dyn AsyncUdpSocket>,
    errors: Arc<AtomicU64>,
}

impl GossipSocket {
    /// Binds to `addr`. `SO_REUSEADDR` is not set, because it would let two UDP sockets share a
    /// port.
    ///
    /// # Errors
    ///
    /// The I/O error. Most often, the port is in use.
    pub fn bind(addr: SocketAddr, runtime: &dyn NodeRuntime) -> io::Result<Self> {
        Ok(Self {
            socket: runtime.bind(addr)?,
            errors: Arc::default(),
        })
    }

    /// Waits for a datagram, and reads it into `buffer`. Returns its sender and its length. This
    /// method is cancel-safe.
    pub async fn receive(&self, buffer: &mut [u8]) -> (SocketAddr, usize) {
        loop {
            match poll_fn(|context| self.socket.poll_receive(context, buffer)).await {
                Ok((len, from)) => return (from, len),
                Err(error) if is_port_unreachable(&error) => self.count(&error),
                Err(error) => {
                    self.count(&error);
                    tokio::time::sleep(RECEIVE_RETRY_DELAY).await;
                }
            }
        }
    }

    /// Returns the next datagram if it has already arrived.
    pub fn try_receive(&self, buffer: &mut [u8]) -> Option<(SocketAddr, usize)> {
        loop {
            match self.socket.try_receive(buffer) {
                Ok((len, from)) => return Some((from, len)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return None,
                Err(error) if is_port_unreachable(&error) => self.count(&error),
                Err(error) => {
                    self.count(&error);
                    return None;
                }
            }
        }
    }

    /// Sends a datagram. It is lost if the socket's buffer is full, or if the system refuses it.
    pub fn send(&self, to: SocketAddr, payload: &[u8]) {
        if let Err(error) = self.socket.send(to, payload) {
            self.count(&error);
        }
    }

    /// Returns the bound address.
    ///
    /// # Errors
    ///
    /// The I/O error.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// Returns the number of failed calls so far. A datagram whose send failed is lost.
    #[must_use]
    pub fn errors(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.errors)
    }

    fn count(&self, error: &io::Error) {
        self.errors.fetch_add(1, Ordering::Relaxed);
        tracing::debug!(%error, "datagram lost");
    }
}

/// Returns whether Windows reports that an earlier datagram went to a closed port. It does so once
/// for each such datagram, so the error does not last, and other datagrams may wait behind it.
fn is_port_unreachable(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::ConnectionReset
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};
    use std::task::{Context, Poll};

    use tokio::time::Instant;

    use super::*;

    const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1);

    /// Fails three times with this error before each datagram.
    #[derive(Debug)]
    struct FailingSocket(io::ErrorKind, AtomicU64);

    impl AsyncUdpSocket for FailingSocket {
        fn poll_receive(
            &self,
            _: &mut Context<'_>,
            buffer: &mut [u8],
        ) -> Poll<io::Result<(usize, SocketAddr)>> {
            Poll::Ready(self.try_receive(buffer))
        }

        fn try_receive(&self, _: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
            match self.1.fetch_add(1, Ordering::Relaxed) % 4 {
                3 => Ok((0, PEER)),
                _ => Err(self.0.into()),
            }
        }

        fn send(&self, _: SocketAddr, _: &[u8]) -> io::Result<()> {
            Ok(())
        }

        fn local_addr(&self) -> io::Result<SocketAddr> {
            Ok(PEER)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn closed_peer_port_does_not_delay_receive() {
        for (kind, is_delayed) in [
            (io::ErrorKind::ConnectionReset, false),
            (io::ErrorKind::OutOfMemory, true),
        ] {
            let socket = GossipSocket {
                socket: Box::new(FailingSocket(kind, AtomicU64::new(0))),
                errors: Arc::default(),
            };
            let start = Instant::now();
            assert_eq!(socket.receive(&mut []).await, (PEER, 0));
            assert_eq!(!start.elapsed().is_zero(), is_delayed, "{kind}");
            assert_eq!(socket.try_receive(&mut []).is_none(), is_delayed, "{kind}");
        }
    }
}
