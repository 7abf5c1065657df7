//! The [`NodeRuntime`] used in production, backed by the operating system's network stack,
//! resolver, clock, randomness and threads.

mod stream;
mod tcp;
mod udp;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::thread;

use futures_util::future::BoxFuture;

use super::traits::{AsyncTcpListener, AsyncUdpSocket, BoxedTcpStream, NodeRuntime, ThreadError};
use super::{SocketOptions, clock};
use phalanx_common::Timestamp;
use udp::SystemUdpSocket;

pub use stream::SystemTcpStream;
pub use tcp::keep_queues_short;

/// The port used for route lookups. Nothing is ever sent to it.
const DISCARD_PORT: u16 = 9;

/// The default runtime, backed by the operating system.
#[derive(Clone, Debug, Default)]
pub struct SystemRuntime {
    /// The options applied to every socket.
    pub sockets: SocketOptions,
}

impl NodeRuntime for SystemRuntime {
    fn wall_clock(&self) -> Timestamp {
        clock::wall_clock()
    }

    fn random_bytes(&self) -> io::Result<[u8; 32]> {
        clock::entropy()
    }

    /// Avoids tokio's blocking pool, which the application may have filled. A runtime also waits for
    /// that pool when dropped, so a hung read or lookup there would keep the process from exiting.
    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        let thread = thread::Builder::new().name("phalanx-io".to_owned());
        thread.spawn(work).map(drop)
    }

    fn resolve<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(resolve(self, host, port))
    }

    fn host_name(&self) -> Option<String> {
        let kernel = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
        let untrimmed = kernel.or_else(|| std::env::var("HOSTNAME").ok())?;
        let name = untrimmed.trim();
        (!name.is_empty()).then(|| name.to_owned())
    }

    fn interface_ips(&self) -> Vec<IpAddr> {
        let interfaces = if_addrs::get_if_addrs().unwrap_or_else(|error| {
            tracing::debug!(%error, "failed to list network interfaces");
            Vec::new()
        });
        let up = interfaces.iter().filter(|interface| interface.is_oper_up());
        up.map(if_addrs::Interface::ip).collect()
    }

    /// Tries to bind and connect a socket. Binding alone isn't enough, because hosts with virtual
    /// IPs often allow binding any address (`ip_nonlocal_bind`).
    fn is_local_ip(&self, ip: IpAddr) -> io::Result<bool> {
        match UdpSocket::bind((ip, 0)).and_then(|socket| socket.connect((ip, DISCARD_PORT))) {
            Err(error) if resource_limit_remedy(&error).is_some() => Err(error),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(error),
            connected => Ok(connected.is_ok()),
        }
    }

    /// Connecting a UDP socket looks up the route without sending anything.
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
        Ok(Box::new(tcp::listen(addr, &self.sockets)?))
    }

    fn connect(
        &self,
        addr: SocketAddr,
        source: IpAddr,
    ) -> BoxFuture<'_, io::Result<BoxedTcpStream>> {
        Box::pin(async move {
            let stream = tcp::connect(addr, source, &self.sockets).await?;
            Ok(Box::new(stream) as BoxedTcpStream)
        })
    }

    fn bind(&self, addr: SocketAddr) -> io::Result<Box<dyn AsyncUdpSocket>> {
        Ok(Box::new(SystemUdpSocket::bind(addr, &self.sockets)?))
    }

    fn system_sockets(&self) -> Option<&SocketOptions> {
        Some(&self.sockets)
    }
}

/// Resolves a name, without caching.
///
/// Only the system resolver knows how long a lookup may take: by default it waits 5 s for each
/// silent name server before trying the next. A timeout of our own would discard answers from the
/// later servers.
async fn resolve(runtime: &dyn NodeRuntime, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let host = host.to_owned();
    let lookup = runtime.unblock(move || (host, port).to_socket_addrs());
    let addrs: Vec<_> = lookup.await.map_err(io::Error::other)??.collect();
    if addrs.is_empty() {
        Err(io::Error::new(
            io::ErrorKind::NotFound,
            "no addresses found for this name",
        ))
    } else {
        Ok(addrs)
    }
}

/// Suggests a remedy if `error` means that a system resource is exhausted.
pub fn resource_limit_remedy(error: &io::Error) -> Option<&'static str> {
    // Rust has no `ErrorKind` for `EMFILE` or `ENFILE`, but their numbers are the same on every
    // Unix.
    match error.raw_os_error() {
        Some(24) if cfg!(unix) => Some(
            "raise this process's open file limit (LimitNOFILE in systemd, nofile in Docker, or \
             ulimit -n)",
        ),
        Some(23) if cfg!(unix) => {
            Some("raise the system-wide open file limit (sysctl fs.file-max)")
        }
        _ if error.kind() == io::ErrorKind::OutOfMemory => Some("this machine is out of memory"),
        _ => error.get_ref()?.downcast_ref::<ThreadError>()?.remedy(),
    }
}

/// Converts an IPv4-mapped address from a dual-stack socket back to plain IPv4.
pub(crate) fn canonical(addr: SocketAddr) -> SocketAddr {
    SocketAddr::new(addr.ip().to_canonical(), addr.port())
}

/// These tests use the real clock, since they exercise operating system threads.
#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use tokio::runtime::Builder;
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn runtime_drop_does_not_wait_for_hung_work() {
        let runtime = Builder::new_current_thread().build().unwrap();
        let (started, has_started) = oneshot::channel();
        let (release, released) = mpsc::channel();
        let hang = move || {
            started.send(()).unwrap();
            released.recv_timeout(Duration::from_secs(60))
        };
        runtime.spawn(async {
            let system: &dyn NodeRuntime = &SystemRuntime::default();
            system.unblock(hang).await
        });
        runtime.block_on(has_started).unwrap();
        drop(runtime);
        assert!(
            release.send(()).is_ok(),
            "dropping the runtime should not wait for the work"
        );
    }
}
