//! The operating system as the [`NodeRuntime`] of a node, with its sockets, interfaces, routes,
//! resolver, clock, randomness and threads.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::task::{Context, Poll, ready};
use std::thread;

use futures_util::future::BoxFuture;
use tokio::io::ReadBuf;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use crate::runtime::clock;
use crate::runtime::traits::{
    AsyncTcpListener, AsyncTcpStream, AsyncUdpSocket, BoxedTcpStream, NodeRuntime,
};
use crate::transport::canonical;
use crate::transport::tcp::{self, SocketOptions};
use crate::transport::udp::SystemUdpSocket;
use phalanx_time::Timestamp;

/// The port for looking up a route. Nothing is sent to it.
const DISCARD_PORT: u16 = 9;

/// The operating system. Its sockets have these buffers.
#[doc(hidden)]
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
        Box::pin(resolve(host, port))
    }

    fn host_name(&self) -> Option<String> {
        let kernel = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
        let untrimmed = kernel.or_else(|| std::env::var("HOSTNAME").ok())?;
        let name = untrimmed.trim();
        (!name.is_empty()).then(|| name.to_owned())
    }

    fn interface_ips(&self) -> Vec<IpAddr> {
        let interfaces = if_addrs::get_if_addrs().unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot list the network interfaces");
            Vec::new()
        });
        let up = interfaces.iter().filter(|interface| interface.is_oper_up());
        up.map(if_addrs::Interface::ip).collect()
    }

    /// Only an address of this host can be bound. Hosts with virtual IPs often let a socket bind
    /// any address (`ip_nonlocal_bind`), but then it cannot connect.
    fn is_local_ip(&self, ip: IpAddr) -> io::Result<bool> {
        match UdpSocket::bind((ip, 0)).and_then(|socket| socket.connect((ip, DISCARD_PORT))) {
            Err(error) if tcp::resource_limit_remedy(&error).is_some() => Err(error),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(error),
            connected => Ok(connected.is_ok()),
        }
    }

    /// Connecting a datagram socket looks up the route and sends nothing.
    fn source_ip(&self, target: IpAddr) -> Option<IpAddr> {
        let any: IpAddr = match target {
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect((target, DISCARD_PORT)).ok()?;
        Some(socket.local_addr().ok()?.ip())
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

/// Resolves a name, without caching.
///
/// Only the system resolver knows how long a lookup may take: by default it waits 5 s for each
/// silent name server before trying the next. A timeout of our own would discard those answers.
async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let host = host.to_owned();
    let addrs: Vec<_> = run_detached(move || (host, port).to_socket_addrs())
        .await?
        .collect();
    if addrs.is_empty() {
        Err(io::Error::new(
            io::ErrorKind::NotFound,
            "the name has no address",
        ))
    } else {
        Ok(addrs)
    }
}

/// Runs a lookup on a thread that nothing joins. Lookups can't be cancelled, and dropping a tokio
/// runtime waits for its blocking pool, so a slow one would otherwise delay the process's exit.
async fn run_detached<T: Send + 'static>(
    lookup: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (sender, result) = oneshot::channel();
    thread::Builder::new()
        .name("phalanx-dns".to_owned())
        .spawn(move || drop(sender.send(lookup())))?;
    result.await.map_err(io::Error::other)?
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

/// These tests use the real clock, since they test the operating system's threads.
#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    #[test]
    fn runtime_drop_does_not_wait_for_lookup() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        let (started, has_started) = oneshot::channel();
        let (release, released) = mpsc::channel();
        runtime.spawn(run_detached(move || {
            started.send(()).unwrap();
            released
                .recv_timeout(Duration::from_secs(60))
                .map_err(io::Error::other)
        }));
        runtime.block_on(has_started).unwrap();
        drop(runtime);
        assert!(release.send(()).is_ok(), "the drop outlasted the lookup");
    }

    #[tokio::test]
    async fn panicking_blocking_task_returns_none() {
        let system: &dyn NodeRuntime = &SocketOptions::default();
        assert_eq!(system.run_blocking(|| 1).await, Some(1));
        let panics = || -> u8 { panic!("as a test wants") };
        assert_eq!(system.run_blocking(panics).await, None);
    }
}
