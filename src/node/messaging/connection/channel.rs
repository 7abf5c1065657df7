//! [`MessageChannel`]: sends requests and messages, and opens streams, on one connection.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::shared::SharedSession;
use super::stream::ByteStream;
use super::{ChannelUsage, DeliveryStatus, MessageError};
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_messages::{CallId, EncodedPayload, NewCall, ProtocolViolationError, StreamId};
use phalanx_time::Timestamp;

/// What the sender of a call waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallKind {
    /// The handler's reply.
    Request,
    /// Confirmation that a handler's queue has accepted the message.
    OneWay,
}

/// The handle of a connection for messages. Clones belong to the same connection. The connection
/// stays open without handles.
#[derive(Clone)]
pub struct MessageChannel {
    shared: Arc<SharedSession>,
}

impl MessageChannel {
    pub(super) const fn new(shared: Arc<SharedSession>) -> Self {
        Self { shared }
    }

    /// Sends a request, and waits for the reply for at most `timeout`. Nothing is sent while the
    /// peer grants no credit. Dropping the future cancels the request at the peer.
    ///
    /// # Errors
    ///
    /// [`MessageError`], which also says whether a handler can have seen the call.
    pub async fn request(
        &self,
        subject: &str,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, MessageError> {
        self.call(subject, payload, timeout, CallKind::Request)
            .await
    }

    /// Sends a message, and waits until a handler's queue has accepted it, for at most `timeout`.
    ///
    /// # Errors
    ///
    /// [`MessageError`], which also says whether a handler can have seen the call.
    pub async fn send(
        &self,
        subject: &str,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<(), MessageError> {
        self.call(subject, payload, timeout, CallKind::OneWay)
            .await
            .map(drop)
    }

    /// Opens a stream, and waits until a handler has accepted it, for at most `timeout`.
    ///
    /// # Errors
    ///
    /// [`MessageError`], which also says whether a handler can have seen the stream.
    pub async fn open_stream(
        &self,
        subject: &str,
        timeout: Duration,
    ) -> Result<ByteStream, MessageError> {
        let (opener, reply) = oneshot::channel();
        let id = self.shared.with(|state, now| {
            let id = state.session.open_stream(now, subject, now + timeout)?;
            state.openings.insert(id, opener);
            Ok(id)
        })?;
        let stream = CancelOpenGuard {
            shared: &self.shared,
            id,
        };
        reply.await.unwrap_or(Err(TASK_DROPPED))?;
        // This has only references, so nothing leaks.
        std::mem::forget(stream);
        Ok(ByteStream::new(Arc::clone(&self.shared), id))
    }

    /// Waits until the calls and streams that the peer has already sent have arrived, or until the
    /// connection closes.
    pub(crate) async fn flush(&self) {
        let flushed = self.shared.flushed.notified();
        let is_closed = self.shared.with(|state, now| {
            state.session.flush(now);
            state.session.close_reason().is_some()
        });
        if !is_closed {
            flushed.await;
        }
    }

    /// Stops new requests and streams in both directions. The connection ends when all current ones
    /// have ended.
    pub fn shutdown(&self) {
        self.shared.with(|state, now| state.session.shutdown(now));
    }

    /// Closes the connection now, without an error.
    pub fn close(&self) {
        self.close_with(RefusalCode::ConnectionClosed);
    }

    /// Closes the connection now. The peer receives the code.
    pub fn close_with(&self, code: RefusalCode) {
        self.shared
            .with(|state, now| state.session.close(now, code));
    }

    /// Returns whether new calls and streams are possible.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.shared.lock().session.is_open()
    }

    /// Returns whether both are handles of the same connection.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// Returns the current use of the connection.
    #[must_use]
    pub fn usage(&self) -> ChannelUsage {
        let state = self.shared.lock();
        ChannelUsage {
            calls: state.session.calls(),
            inbound_calls: state.session.inbound_calls(),
            streams: state.session.streams(),
            bytes_in: state.bytes_in,
            bytes_out: state.bytes_out,
            rtt: state.session.rtt(),
        }
    }

    /// Returns when the last stream or inbound call ended. While one is open, this is in the future.
    pub(crate) fn served_until(&self) -> Option<Instant> {
        let until = self.shared.lock().session.served_until()?;
        Some(self.shared.instant(until))
    }

    /// Sends a request and waits for the reply, or sends a message and waits until a handler's
    /// queue has accepted it.
    pub(crate) async fn call(
        &self,
        subject: &str,
        payload: Bytes,
        timeout: Duration,
        kind: CallKind,
    ) -> Result<Bytes, MessageError> {
        let deadline = self.shared.now() + timeout;
        let message = self.compress(payload, deadline).await?;
        let (caller, reply) = oneshot::channel();
        let id = self.shared.with(|state, now| {
            let call = NewCall {
                subject,
                message,
                wants_reply: kind == CallKind::Request,
                deadline,
            };
            let id = state.session.call(now, call)?;
            state.calls.insert(id, caller);
            Ok(id)
        })?;
        let pending = CancelCallGuard {
            shared: &self.shared,
            id,
        };
        let result = reply.await.unwrap_or(Err(TASK_DROPPED));
        std::mem::forget(pending);
        self.decompress(result?).await
    }

    async fn compress(
        &self,
        payload: Bytes,
        deadline: Timestamp,
    ) -> Result<EncodedPayload, MessageError> {
        if !self.shared.may_compress(&payload) {
            return Ok(EncodedPayload::plain(payload));
        }
        self.shared.lock().session.check_len(payload.len())?;
        let deadline = self.shared.instant(deadline);
        let compressed = timeout_at(deadline, self.shared.compress(payload)).await;
        compressed.map_err(|_| MessageError::timed_out(DeliveryStatus::NotSent))
    }

    /// Decompresses a reply. If that fails, it ends the connection, because this is the peer's
    /// fault.
    async fn decompress(&self, message: EncodedPayload) -> Result<Bytes, MessageError> {
        self.shared.decompress(message).await.map_err(|_| {
            self.shared.with(|state, now| {
                state
                    .session
                    .close_with_violation(now, ProtocolViolationError::Decompress)
            });
            MessageError::closed(RefusalCode::ProtocolViolation, DeliveryStatus::Unknown)
        })
    }
}

/// A request whose caller waits. The request is dropped when the caller gives up.
struct CancelCallGuard<'a> {
    shared: &'a SharedSession,
    id: CallId,
}

impl Drop for CancelCallGuard<'_> {
    fn drop(&mut self) {
        let _caller = self.shared.with(|state, now| {
            state.session.cancel(now, self.id);
            state.calls.remove(&self.id)
        });
    }
}

/// A stream that is being opened. It is dropped when the caller gives up.
struct CancelOpenGuard<'a> {
    shared: &'a SharedSession,
    id: StreamId,
}

impl Drop for CancelOpenGuard<'_> {
    fn drop(&mut self) {
        let _opener = self.shared.with(|state, now| {
            state.session.drop_stream(now, self.id);
            state.openings.remove(&self.id)
        });
    }
}

/// The error of calls whose session task was dropped before it completed them.
const TASK_DROPPED: MessageError =
    MessageError::closed(RefusalCode::Unreachable, DeliveryStatus::Unknown);
