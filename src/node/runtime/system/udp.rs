//! UDP sockets backed by the operating system.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::task::{Context, Poll, ready};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::ReadBuf;
use tokio::net::UdpSocket;

use super::canonical;
use crate::runtime::socket_options::{SocketOptions, set_dual_stack};
use crate::runtime::traits::AsyncUdpSocket;

#[derive(Debug)]
pub(super) struct SystemUdpSocket {
    socket: UdpSocket,
    /// The same socket, bypassing tokio's readiness tracking, which may not have noticed the latest
    /// datagram yet.
    direct: std::net::UdpSocket,
    dual_stack: bool,
}

impl SystemUdpSocket {
    pub(super) fn bind(addr: SocketAddr, options: &SocketOptions) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(addr), Type::DGRAM, Some(Protocol::UDP))?;
        set_dual_stack(&socket, addr)?;
        options.apply(&socket)?;
        socket.set_nonblocking(true)?;
        socket.bind(&addr.into())?;
        let direct = std::net::UdpSocket::from(socket);
        Ok(Self {
            socket: UdpSocket::from_std(direct.try_clone()?)?,
            direct,
            dual_stack: addr.is_ipv6(),
        })
    }

    /// Converts `to` to the socket's address family, since a dual-stack socket needs IPv4 addresses
    /// in their mapped form.
    fn mapped(&self, to: SocketAddr) -> SocketAddr {
        match to.ip() {
            IpAddr::V4(ip) if self.dual_stack => (Ipv4Addr::to_ipv6_mapped(&ip), to.port()).into(),
            _ => to,
        }
    }
}

impl AsyncUdpSocket for SystemUdpSocket {
    fn poll_receive(
        &self,
        context: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>> {
        let mut buffer = ReadBuf::new(buffer);
        let from = ready!(self.socket.poll_recv_from(context, &mut buffer))?;
        Poll::Ready(Ok((buffer.filled().len(), canonical(from))))
    }

    fn try_receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let (len, from) = self.direct.recv_from(buffer)?;
        Ok((len, canonical(from)))
    }

    fn send(&self, to: SocketAddr, payload: &[u8]) -> io::Result<()> {
        self.direct.send_to(payload, self.mapped(to)).map(drop)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}
