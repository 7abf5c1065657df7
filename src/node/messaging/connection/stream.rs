//! Ordered byte streams between members.
//!
//! [`ByteStream`] and its two halves implement tokio's `AsyncRead` and `AsyncWrite`. To avoid
//! copying, use [`StreamReader::read_bytes`] and [`StreamWriter::write_bytes`] instead. Written
//! data is sent without needing a flush.

use std::fmt;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::shared::SharedSession;
use super::{RemoteFailure, StreamError};
use phalanx_messages::{ReadOutcome, StreamId, WriteOutcome};

/// A stream that the peer has opened but this node hasn't accepted yet.
///
/// Dropping it refuses the stream, as if the handler had sent no reply.
pub struct OfferedStream {
    shared: Arc<SharedSession>,
    id: StreamId,
    subject: String,
    is_answered: bool,
}

/// An ordered, bidirectional byte stream between two members.
///
/// Dropping an unfinished stream resets it in both directions, so the peer reads an error rather
/// than end-of-stream.
#[derive(Debug)]
pub struct ByteStream {
    reader: StreamReader,
    writer: StreamWriter,
}

/// The read half of a [`ByteStream`].
///
/// Dropping it before the end of the stream tells the peer to stop writing.
pub struct StreamReader {
    handle: Arc<StreamGuard>,
    rest: Bytes,
    has_ended: bool,
}

/// The write half of a [`ByteStream`].
///
/// Dropping it without calling [`StreamWriter::finish`] resets the stream.
pub struct StreamWriter {
    handle: Arc<StreamGuard>,
    has_ended: bool,
}

/// Releases the stream once both halves have been dropped.
struct StreamGuard {
    shared: Arc<SharedSession>,
    id: StreamId,
}

impl OfferedStream {
    pub(super) const fn new(shared: Arc<SharedSession>, id: StreamId, subject: String) -> Self {
        Self {
            shared,
            id,
            subject,
            is_answered: false,
        }
    }

    /// Returns the subject.
    #[must_use]
    pub fn subject(&self) -> &str {
        &self.subject
    }

    /// Accepts the stream. If the peer has already given up, reads and writes will fail.
    #[must_use]
    pub fn accept(mut self) -> ByteStream {
        self.is_answered = true;
        let id = self.id;
        self.shared.with(|state, _| state.session.accept_stream(id));
        ByteStream::new(Arc::clone(&self.shared), id)
    }

    /// Refuses the stream, sending `failure` to the peer.
    pub fn refuse(mut self, failure: RemoteFailure) {
        self.reject(failure);
    }

    fn reject(&mut self, failure: RemoteFailure) {
        self.is_answered = true;
        self.shared
            .with(|state, now| state.session.reject_stream(now, self.id, failure));
    }
}

impl Drop for OfferedStream {
    fn drop(&mut self) {
        if !self.is_answered {
            let text = "the handler sent no reply".to_owned();
            self.reject(RemoteFailure::HandlerFailed(text));
        }
    }
}

impl ByteStream {
    pub(super) fn new(shared: Arc<SharedSession>, id: StreamId) -> Self {
        let handle = Arc::new(StreamGuard { shared, id });
        Self {
            reader: StreamReader {
                handle: Arc::clone(&handle),
                rest: Bytes::new(),
                has_ended: false,
            },
            writer: StreamWriter {
                handle,
                has_ended: false,
            },
        }
    }

    /// Splits the stream into read and write halves, which can be moved to different tasks.
    #[must_use]
    pub fn into_split(self) -> (StreamReader, StreamWriter) {
        (self.reader, self.writer)
    }

    /// Reads the next chunk of data. See [`StreamReader::read_bytes`].
    ///
    /// # Errors
    ///
    /// Returns [`StreamError`] if the stream was reset or the connection closed.
    pub async fn read_bytes(&mut self) -> Result<Option<Bytes>, StreamError> {
        self.reader.read_bytes().await
    }

    /// Writes all of `bytes`. See [`StreamWriter::write_bytes`].
    ///
    /// # Errors
    ///
    /// Returns [`StreamError`] if the stream can no longer be written to.
    pub async fn write_bytes(&mut self, bytes: Bytes) -> Result<(), StreamError> {
        self.writer.write_bytes(bytes).await
    }

    /// Closes the sending direction. See [`StreamWriter::finish`].
    ///
    /// # Errors
    ///
    /// Returns [`StreamError`] if the peer has stopped reading or the connection has closed.
    pub fn finish(&mut self) -> Result<(), StreamError> {
        self.writer.finish()
    }

    /// Resets the stream in both directions, sending `code` to the peer.
    pub fn reset(self, code: u32) {
        self.reader.stop(code);
        self.writer.reset(code);
    }
}

impl StreamReader {
    /// Reads the next chunk of data as it arrived, or returns `None` at the end of the stream.
    ///
    /// This method is cancel-safe.
    ///
    /// # Errors
    ///
    /// Returns [`StreamError`] if the stream was reset or the connection closed. No more data will
    /// arrive after that.
    pub async fn read_bytes(&mut self) -> Result<Option<Bytes>, StreamError> {
        poll_fn(|cx| self.poll_bytes(cx)).await
    }

    /// Stops reading, and sends `code` to the peer's writer.
    pub fn stop(mut self, code: u32) {
        self.send_stop(code);
    }

    fn poll_bytes(&mut self, cx: &Context<'_>) -> Poll<Result<Option<Bytes>, StreamError>> {
        if !self.rest.is_empty() {
            return Poll::Ready(Ok(Some(std::mem::take(&mut self.rest))));
        }
        let id = self.handle.id;
        let (read, _previous) = self.handle.shared.with(|state, _| {
            let read = state.session.read(id);
            let waits = matches!(read, Ok(ReadOutcome::Blocked));
            let waker = waits.then(|| cx.waker().clone());
            (
                read,
                waker.and_then(|waker| state.readers.insert(id, waker)),
            )
        });
        match read {
            Ok(ReadOutcome::Bytes(bytes)) => Poll::Ready(Ok(Some(bytes))),
            Ok(ReadOutcome::End) => {
                self.has_ended = true;
                Poll::Ready(Ok(None))
            }
            Ok(ReadOutcome::Blocked) => Poll::Pending,
            Err(error) => {
                self.has_ended = true;
                Poll::Ready(Err(error))
            }
        }
    }

    fn send_stop(&mut self, code: u32) {
        if !std::mem::replace(&mut self.has_ended, true) {
            let id = self.handle.id;
            let _previous = self.handle.shared.with(|state, _| {
                state.session.stop(id, code);
                state.readers.remove(&id)
            });
        }
    }
}

impl StreamWriter {
    /// Writes all of `bytes`, waiting if too much data is already in flight.
    ///
    /// Large buffers are sent without being copied. If the future is cancelled, nothing has been
    /// written.
    ///
    /// # Errors
    ///
    /// Returns [`StreamError`] if the stream can no longer be written to. Any further writes will
    /// fail too.
    pub async fn write_bytes(&mut self, bytes: Bytes) -> Result<(), StreamError> {
        let id = self.handle.id;
        let mut bytes = Some(bytes).filter(|bytes| !bytes.is_empty());
        poll_fn(|cx| {
            let Some(waiting) = bytes.take() else {
                return Poll::Ready(Ok(()));
            };
            let (outcome, _previous) = self.handle.shared.with(|state, _| {
                let outcome = state.session.write(id, waiting);
                let waits = matches!(outcome, Ok(WriteOutcome::Blocked(_)));
                let waker = waits.then(|| cx.waker().clone());
                (
                    outcome,
                    waker.and_then(|waker| state.writers.insert(id, waker)),
                )
            });
            match outcome {
                Ok(WriteOutcome::Written) => Poll::Ready(Ok(())),
                Ok(WriteOutcome::Blocked(unwritten)) => {
                    bytes = Some(unwritten);
                    Poll::Pending
                }
                Err(error) => Poll::Ready(Err(error)),
            }
        })
        .await
    }

    /// Closes the sending direction of the stream.
    ///
    /// The peer will read everything written so far, followed by end-of-stream. Calling this again
    /// has no effect.
    ///
    /// # Errors
    ///
    /// Returns [`StreamError`] if the peer has stopped reading or the connection has closed.
    pub fn finish(&mut self) -> Result<(), StreamError> {
        self.has_ended = true;
        let id = self.handle.id;
        self.handle.shared.with(|state, _| state.session.finish(id))
    }

    /// Resets the sending direction, discarding any unsent data. The peer's reader receives `code`.
    pub fn reset(mut self, code: u32) {
        self.has_ended = true;
        self.send_reset(code);
    }

    fn poll_slice(&self, cx: &Context<'_>, bytes: &[u8]) -> Poll<Result<usize, StreamError>> {
        if bytes.is_empty() {
            return Poll::Ready(Ok(0));
        }
        let id = self.handle.id;
        let (count, _previous) = self.handle.shared.with(|state, _| {
            let count = state.session.write_slice(id, bytes);
            let waker = matches!(count, Ok(0)).then(|| cx.waker().clone());
            (
                count,
                waker.and_then(|waker| state.writers.insert(id, waker)),
            )
        });
        match count {
            Ok(0) => Poll::Pending,
            count => Poll::Ready(count),
        }
    }

    fn send_reset(&self, code: u32) {
        let id = self.handle.id;
        let _previous = self.handle.shared.with(|state, _| {
            state.session.reset(id, code);
            state.writers.remove(&id)
        });
    }
}

impl fmt::Debug for StreamReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamReader")
            .field("id", &self.handle.id.number())
            .field("has_ended", &self.has_ended)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for StreamWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamWriter")
            .field("id", &self.handle.id.number())
            .field("has_ended", &self.has_ended)
            .finish_non_exhaustive()
    }
}

impl Drop for StreamReader {
    fn drop(&mut self) {
        self.send_stop(0);
    }
}

impl Drop for StreamWriter {
    fn drop(&mut self) {
        if !self.has_ended {
            self.send_reset(0);
        }
    }
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        let _previous = self.shared.with(|state, now| {
            state.session.drop_stream(now, self.id);
            let reader = state.readers.remove(&self.id);
            (reader, state.writers.remove(&self.id))
        });
    }
}

impl AsyncRead for StreamReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(mut bytes) = ready!(self.poll_bytes(cx))? {
            let count = bytes.len().min(buf.remaining());
            buf.put_slice(&bytes[..count]);
            bytes.advance(count);
            self.rest = bytes;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for StreamWriter {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_slice(cx, buf).map_err(io::Error::from)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.finish().map_err(io::Error::from))
    }
}

impl AsyncRead for ByteStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.reader).poll_read(cx, buf)
    }
}

impl AsyncWrite for ByteStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.writer).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_shutdown(cx)
    }
}
