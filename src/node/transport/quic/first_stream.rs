//! The sending half of a QUIC connection's first stream, which carries calls, credit and pings.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use quinn::SendStream;
use tokio::io::AsyncWrite;

use super::connection::QuicConnection;

/// A send stream that takes priority over all byte streams.
///
/// Setting a priority isn't enough, because quinn only prioritises data it has already buffered,
/// and on a slow network byte streams keep the shared send window full. Part of that window is
/// therefore reserved for this stream.
pub(super) struct QuicControlStream {
    send: SendStream,
    connection: QuicConnection,
}

impl QuicControlStream {
    pub(super) fn new(send: SendStream, connection: QuicConnection) -> Self {
        // Byte streams use the default priority of 0.
        let _ = send.set_priority(1);
        Self { send, connection }
    }
}

impl AsyncWrite for QuicControlStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let Self { send, connection } = self.get_mut();
        let mut write = || AsyncWrite::poll_write(Pin::new(&mut *send), cx, bytes);
        match write() {
            Poll::Pending => connection.with_reserve(write),
            written => written,
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.send).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.send).poll_shutdown(cx)
    }
}
