//! The UDP socket used for gossip. Socket errors are counted but never stop the node.
//!
//! `sendto` can fail with `EPERM` because of a firewall rule, with `ENOBUFS` when a queue is full,
//! or with `EHOSTUNREACH` when a route is missing, and an ICMP error makes the next call fail with
//! `ECONNREFUSED`. All of these are transient, and gossip tolerates lost datagrams anyway.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::runtime::traits::{AsyncUdpSocket, NodeRuntime};

/// The largest possible UDP payload over IPv4, and so the size of the receive buffer.
pub const DATAGRAM_LEN_MAX: usize = 65_507;

/// How long to pause after a failed receive, so that a persistent error doesn't cause a busy loop.
const RECEIVE_RETRY_DELAY: Duration = Duration::from_millis(5);

/// A UDP socket that counts errors instead of returning them.
#[derive(Debug)]
pub struct GossipSocket {
    socket: Box<dyn AsyncUdpSocket>,
    errors: Arc<AtomicU64>,
}

impl GossipSocket {
    /// Binds to `addr`. `SO_REUSEADDR` is left unset, since it would allow two UDP sockets to share
    /// a port.
    ///
    /// # Errors
    ///
    /// Returns an error if binding fails, usually because the port is in use.
    pub fn bind(addr: SocketAddr, runtime: &dyn NodeRuntime) -> io::Result<Self> {
        Ok(Self {
            socket: runtime.bind(addr)?,
            errors: Arc::default(),
        })
    }

    /// Receives a datagram into `buffer`, returning its sender and length.
    ///
    /// This method is cancel-safe.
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

    /// Receives a datagram if one is already waiting.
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

    /// Sends a datagram, dropping it if the socket buffer is full or the operating system rejects
    /// it.
    pub fn send(&self, to: SocketAddr, payload: &[u8]) {
        if let Err(error) = self.socket.send(to, payload) {
            self.count(&error);
        }
    }

    /// Returns the address the socket is bound to.
    ///
    /// # Errors
    ///
    /// Returns an error if the address can't be retrieved.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// Returns a shared counter of failed socket calls. Each failed send is a lost datagram.
    #[must_use]
    pub fn errors(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.errors)
    }

    fn count(&self, error: &io::Error) {
        self.errors.fetch_add(1, Ordering::Relaxed);
        tracing::debug!(%error, "datagram lost");
    }
}

/// Returns whether this is Windows reporting that an earlier datagram hit a closed port.
///
/// Windows reports this once per datagram, so the error is transient and other datagrams may be
/// queued behind it.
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

    /// A socket that fails three times with the given error before each datagram.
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
