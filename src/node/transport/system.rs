//! The operating system as the [`NodeRuntime`] of a node, with its sockets, resolver, clock,
//! randomness and threads.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use tokio::io::ReadBuf;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::spawn_blocking;

use super::advertise;
use crate::runtime::clock;
use crate::runtime::traits::{
    AsyncTcpListener, AsyncTcpStream, AsyncUdpSocket, BoxedTcpStream, NodeRuntime,
};
use crate::transport::canonical;
use crate::transport::tcp::{self, SocketOptions};
use crate::transport::udp::SystemUdpSocket;
use phalanx_time::Timestamp;

/// The operating system. Its sockets have these buffers.
impl NodeRuntime for SocketOptions {
    fn wall_clock(&self) -> Timestamp {
        clock::wall_clock()
    }

    fn random_bytes(&self) -> io::Result<[u8; 32]> {
        clock::entropy()
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        spawn_blocking(work);
    }

    fn resolve<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(advertise::resolve(host, port))
    }

    fn listen(&self, addr: SocketAddr) -> io::Result<Box<dyn AsyncTcpListener>> {
        Ok(Box::new(tcp::listen(addr, self)?))
    }

    fn connect(
        &self,
        addr: SocketAddr,
        source: IpAddr,
    ) -> BoxFuture<'_, io::Result<BoxedTcpStream>> {
        Box::pin(
            async move { Ok(Box::new(tcp::connect(addr, source, self).await?) as BoxedTcpStream) },
        )
    }

    fn bind(&self, addr: SocketAddr) -> io::Result<Box<dyn AsyncUdpSocket>> {
        Ok(Box::new(SystemUdpSocket::bind(addr, self)?))
    }

    fn system_sockets(&self) -> Option<&SocketOptions> {
        Some(self)
    }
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
        let _ = tcp::keep_queues_short(&stream);
        Poll::Ready(Ok((Box::new(stream), canonical(peer))))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Self::local_addr(self)
    }
}

impl AsyncTcpStream for BoxedTcpStream {
    fn poll_peek(
        &self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<usize>> {
        (**self).poll_peek(context, buffer)
    }
}

/// This test uses the real clock, because it tests the threads of the operating system.
#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn panicking_blocking_task_returns_none() {
        let system: &dyn NodeRuntime = &SocketOptions::default();
        assert_eq!(system.run_blocking(|| 1).await, Some(1));
        let panics = || -> u8 { panic!("as a test wants") };
        assert_eq!(system.run_blocking(panics).await, None);
    }
}
