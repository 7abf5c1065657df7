//! [`IncomingCall`]: a request or message of the peer on its way to a handler. [`Responder`]: sends
//! the reply.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use tokio::time::Instant;

use super::RemoteFailure;
use super::compression;
use super::shared::SharedSession;
use phalanx_messages::{
    CallReceived, DecompressError, EncodedPayload, InboundCallId, ProtocolViolationError,
};

/// A request or message of the peer that no handler has begun. Until then, or until a queue has
/// accepted it, its bytes use the peer's window. If it is dropped, it fails like one whose handler
/// gave no reply.
pub struct IncomingCall {
    slot: CallSlot,
    subject: String,
    message: EncodedPayload,
    wants_reply: bool,
    deadline: Instant,
    is_accepted: bool,
    /// True if the connection keeps the payload meanwhile.
    is_parked: bool,
}

/// Sends the reply to a request of the peer. If it is dropped without a reply, the request fails.
pub struct Responder {
    slot: CallSlot,
    wants_reply: bool,
}

/// The slot of a request in the session, until its last frame.
struct CallSlot {
    shared: Arc<SharedSession>,
    id: InboundCallId,
    is_finished: bool,
}

/// What happens to the peer's credit for a call when its handler begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Credit {
    Release,
    /// The credit limits work that is still to come, so it must be released afterwards.
    Hold,
}

impl IncomingCall {
    pub(super) fn new(shared: Arc<SharedSession>, received: CallReceived) -> Self {
        let deadline = shared.instant(received.deadline);
        Self {
            slot: CallSlot {
                shared,
                id: received.id,
                is_finished: false,
            },
            subject: received.subject,
            message: received.message,
            wants_reply: received.wants_reply,
            deadline,
            is_accepted: false,
            is_parked: false,
        }
    }

    /// Returns the subject.
    #[must_use]
    pub fn subject(&self) -> &str {
        &self.subject
    }

    /// Returns the payload's length, in bytes.
    #[must_use]
    pub const fn payload_len(&self) -> usize {
        self.message.len()
    }

    /// Returns whether the caller wants a reply. Otherwise it only waits until a handler accepts
    /// the message.
    #[must_use]
    pub const fn wants_reply(&self) -> bool {
        self.wants_reply
    }

    /// Returns the time until which the caller waits.
    #[must_use]
    pub const fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Returns whether the caller still waits. An accepted one-way message always counts as wanted.
    #[must_use]
    pub fn is_wanted(&self) -> bool {
        self.is_accepted || self.slot.is_wanted()
    }

    /// Acknowledges a one-way message as queued. The message will be handled even if the connection
    /// ends. Returns `false` if the caller has gone. In that case, drop the message. For a request,
    /// this only returns whether the caller still waits.
    pub fn accept(&mut self) -> bool {
        if !self.wants_reply && !self.is_accepted {
            let id = self.slot.id;
            let accept =
                |state: &mut super::shared::ChannelState, now| state.session.accept(now, id);
            self.is_accepted = self.slot.shared.with(accept);
            return self.is_accepted;
        }
        self.is_wanted()
    }

    /// Accepts a one-way message into a queue, and returns its credit to the peer. The queue must
    /// limit its own size. Returns `false` if the caller has gone. In that case, drop the message.
    ///
    /// The peer gives each subject half of its window, but counts only calls that are not accepted
    /// yet. So a queue that kept its credit would use up the other half.
    pub fn accept_queued(&mut self) -> bool {
        if !self.accept() || !self.is_accepted {
            return false;
        }
        let id = self.slot.id;
        self.slot
            .shared
            .with(|state, now| state.session.release(now, id));
        true
    }

    /// Marks a message that has to wait for a handler. If the caller gives up meanwhile, the
    /// payload is dropped at once, and the peer can use the slot and the bytes again. Returns
    /// `false` if the caller has already gone. In that case, drop the message.
    pub fn park(&mut self) -> bool {
        if self.is_accepted || self.is_parked {
            return true;
        }
        let mut state = self.slot.shared.lock();
        self.is_parked = state.session.is_caller_waiting(self.slot.id);
        if self.is_parked {
            let bytes = std::mem::take(&mut self.message.bytes);
            state.parked.insert(self.slot.id, bytes);
        }
        self.is_parked
    }

    /// Returns whether it takes long to begin. See [`IncomingCall::begin_long`].
    #[must_use]
    pub fn is_long(&self) -> bool {
        compression::is_long(&self.message)
    }

    /// Begins to handle the message. Returns its payload, and the responder. Returns `None` if the
    /// caller has gone, or if the payload cannot be decompressed, which ends the connection. This
    /// also accepts a one-way message.
    #[must_use]
    pub fn begin(self) -> Option<(Bytes, Responder)> {
        let (message, responder) = self.open(Credit::Release)?;
        responder.with_payload(message.decode())
    }

    /// Like [`IncomingCall::begin`], but a long decompression does not delay other messages.
    pub async fn begin_long(self) -> Option<(Bytes, Responder)> {
        // Otherwise, a few bytes of the peer could start any number of long decompressions.
        let is_long = self.is_long();
        let credit = if is_long {
            Credit::Hold
        } else {
            Credit::Release
        };
        let (message, responder) = self.open(credit)?;
        let CallSlot { shared, id, .. } = &responder.slot;
        let decompressed = shared.decompress(message).await;
        if is_long {
            shared.with(|state, now| state.session.release(now, *id));
        }
        responder.with_payload(decompressed)
    }

    fn open(mut self, credit: Credit) -> Option<(EncodedPayload, Responder)> {
        if !self.accept() {
            return None;
        }
        let id = self.slot.id;
        let parked = self.slot.shared.with(|state, now| {
            if credit == Credit::Release {
                state.session.release(now, id);
            }
            state.parked.remove(&id)
        });
        if self.is_parked {
            // The caller may have gone just now.
            self.message.bytes = parked?;
        }
        let responder = Responder {
            slot: self.slot,
            wants_reply: self.wants_reply,
        };
        Some((self.message, responder))
    }

    /// Refuses the message for this reason.
    pub fn refuse(mut self, failure: RemoteFailure) {
        self.slot.finish(Err(failure));
    }
}

impl Responder {
    /// Sends the reply. It is compressed if both ends support that. A one-way message gets no
    /// reply.
    pub fn reply(mut self, result: Result<Bytes, RemoteFailure>) {
        let shared = &self.slot.shared;
        let result = match result {
            Ok(payload) if self.wants_reply => {
                let is_compressed =
                    shared.may_compress(&payload) && shared.may_reply(payload.len());
                if is_compressed && compression::is_long_payload(&payload) {
                    shared
                        .with(|state, _| state.session.reserve_reply(self.slot.id, payload.len()));
                    tokio::spawn(self.reply_long(payload));
                    return;
                }
                // A reply that is too long is refused, so it is not compressed first.
                Ok(if is_compressed {
                    shared.compress_inline(payload)
                } else {
                    EncodedPayload::plain(payload)
                })
            }
            Ok(_) => Ok(EncodedPayload::default()),
            Err(failure) => Err(failure),
        };
        self.slot.finish(result);
    }

    async fn reply_long(mut self, payload: Bytes) {
        let message = self.slot.shared.compress(payload).await;
        self.slot.finish(Ok(message));
    }

    /// Ends the connection if the payload cannot be read, because this is the peer's fault.
    fn with_payload(self, payload: Result<Bytes, DecompressError>) -> Option<(Bytes, Self)> {
        let Ok(payload) = payload else {
            let shared = &self.slot.shared;
            shared.with(|state, now| {
                state
                    .session
                    .close_with_violation(now, ProtocolViolationError::Decompress)
            });
            return None;
        };
        Some((payload, self))
    }

    /// Returns whether the caller wants a reply.
    #[must_use]
    pub const fn wants_reply(&self) -> bool {
        self.wants_reply
    }

    /// Waits until the caller has gone. It may have cancelled the request, its time may be over, or
    /// the connection may have ended. For a one-way message, this never returns.
    pub async fn cancelled(&self) {
        poll_fn(|cx| {
            if !self.wants_reply {
                return Poll::Pending;
            }
            let id = self.slot.id;
            let mut state = self.slot.shared.lock();
            if !state.session.is_caller_waiting(id) {
                return Poll::Ready(());
            }
            let previous = state.responders.insert(id, cx.waker().clone());
            drop(state);
            drop(previous);
            Poll::Pending
        })
        .await;
    }
}

impl CallSlot {
    fn is_wanted(&self) -> bool {
        self.shared.lock().session.is_caller_waiting(self.id)
    }

    fn finish(&mut self, result: Result<EncodedPayload, RemoteFailure>) {
        self.is_finished = true;
        let _previous = self.shared.with(|state, now| {
            state.session.respond(now, self.id, result);
            state.parked.remove(&self.id);
            state.responders.remove(&self.id)
        });
    }
}

impl Drop for CallSlot {
    fn drop(&mut self) {
        if !self.is_finished {
            let text = "the handler sent no reply".to_owned();
            self.finish(Err(RemoteFailure::HandlerFailed(text)));
        }
    }
}
