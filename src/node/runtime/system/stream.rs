//! A TCP stream that never raises `SIGPIPE`.

use std::ffi::c_int;
use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

use crate::runtime::traits::AsyncTcpStream;

#[cfg(all(unix, not(target_vendor = "apple")))]
const SEND_FLAGS: c_int = libc::MSG_NOSIGNAL;
/// Windows has no such signal, and on Apple's systems socket2 sets `SO_NOSIGPIPE` on every socket.
#[cfg(not(all(unix, not(target_vendor = "apple"))))]
const SEND_FLAGS: c_int = 0;

/// A TCP stream whose writes fail without raising `SIGPIPE` once the peer has hung up.
///
/// Tokio's vectored writes do raise it. That would let anyone who can connect kill a host process
/// that hasn't ignored the signal, as is usual in C programs.
#[derive(Debug)]
pub struct SystemTcpStream(TcpStream);

impl SystemTcpStream {
    /// Returns the underlying socket, for inspecting its options.
    #[must_use]
    pub const fn get_ref(&self) -> &TcpStream {
        &self.0
    }

    fn poll_send(
        &self,
        context: &mut Context<'_>,
        send: impl Fn(SockRef<'_>) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        let stream = &self.0;
        loop {
            ready!(stream.poll_write_ready(context))?;
            match stream.try_io(Interest::WRITABLE, || send(SockRef::from(stream))) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return Poll::Ready(result),
            }
        }
    }
}

impl From<TcpStream> for SystemTcpStream {
    fn from(stream: TcpStream) -> Self {
        Self(stream)
    }
}

impl AsyncTcpStream for SystemTcpStream {
    fn poll_peek(
        &self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<usize>> {
        self.0.poll_peek(context, buffer)
    }
}

impl AsyncRead for SystemTcpStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for SystemTcpStream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_send(context, |socket| socket.send_with_flags(bytes, SEND_FLAGS))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_send(context, |socket| {
            socket.send_vectored_with_flags(slices, SEND_FLAGS)
        })
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
