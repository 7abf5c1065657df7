//! Turns a session's events into actions, which run once the lock has been released.

use std::sync::Arc;
use std::task::Waker;

use bytes::Bytes;
use tokio::sync::oneshot;

use super::incoming_call::IncomingCall;
use super::shared::{ChannelState, SharedSession};
use super::stream::OfferedStream;
use phalanx_messages::wire::RemoteFailure;
use phalanx_messages::{MessageError, SessionEvent};

/// Receives the calls and streams that the peer starts.
///
/// These methods run on the connection's task and must not block. They may hold on to a call or
/// stream, which occupies the peer's slots and windows until it finishes.
pub trait IncomingHandler: Send + Sync {
    /// Handles a request or one-way message from the peer.
    fn call(&self, call: IncomingCall);

    /// Handles a stream opened by the peer.
    fn stream(&self, stream: OfferedStream);

    /// Called when the peer stops answering pings, and again when data starts arriving.
    fn set_stalled(&self, _is_stalled: bool) {}
}

/// An action triggered by a session event, to be performed after releasing the lock.
pub(super) enum Notification {
    Reply(
        oneshot::Sender<Result<Bytes, MessageError>>,
        Result<Bytes, MessageError>,
    ),
    Open(
        oneshot::Sender<Result<(), MessageError>>,
        Result<(), MessageError>,
    ),
    Call(IncomingCall),
    Stream(OfferedStream),
    Flushed,
    Stalled,
    Resumed,
    Wake(Waker),
}

impl Notification {
    /// Returns whether this action calls into the application, which may reply immediately.
    pub(super) const fn is_for_inbox(&self) -> bool {
        matches!(self, Self::Call(_) | Self::Stream(_))
    }
}

impl ChannelState {
    /// Drains the session's events into `actions`.
    pub(super) fn collect(&mut self, shared: &Arc<SharedSession>, actions: &mut Vec<Notification>) {
        while let Some(event) = self.session.poll_event() {
            let action = match event {
                SessionEvent::CallCompleted { id, result } => {
                    let caller = self.calls.remove(&id);
                    caller.map(|caller| Notification::Reply(caller, result))
                }
                SessionEvent::CallReceived(received_call) => {
                    let call = IncomingCall::new(Arc::clone(shared), received_call);
                    Some(Notification::Call(call))
                }
                SessionEvent::CallCancelled(id) => {
                    if self.parked.remove(&id).is_some() {
                        let gone = Err(RemoteFailure::Cancelled);
                        self.session.respond(shared.now(), id, gone);
                    }
                    self.responders.remove(&id).map(Notification::Wake)
                }
                SessionEvent::Flushed => Some(Notification::Flushed),
                SessionEvent::Readable(id) => self.readers.remove(&id).map(Notification::Wake),
                SessionEvent::Resumed => Some(Notification::Resumed),
                SessionEvent::Stalled => Some(Notification::Stalled),
                SessionEvent::StreamOpenCompleted { id, result } => {
                    let opener = self.openings.remove(&id);
                    opener.map(|opener| Notification::Open(opener, result))
                }
                SessionEvent::IncomingStream { id, subject } => {
                    let stream = OfferedStream::new(Arc::clone(shared), id, subject);
                    Some(Notification::Stream(stream))
                }
                SessionEvent::Writable(id) => self.writers.remove(&id).map(Notification::Wake),
            };
            actions.extend(action);
        }
        if self.session.close_reason().is_some() {
            // Wake anyone waiting for a flush, which will never complete now.
            actions.push(Notification::Flushed);
        }
    }
}

impl SharedSession {
    /// Performs an action. Must be called without holding the lock.
    pub(super) fn perform(&self, action: Notification, inbox: Option<&dyn IncomingHandler>) {
        match (action, inbox) {
            (Notification::Reply(caller, result), _) => drop(caller.send(result)),
            (Notification::Open(opener, result), _) => drop(opener.send(result)),
            (Notification::Call(call), Some(inbox)) => inbox.call(call),
            (Notification::Stream(stream), Some(inbox)) => inbox.stream(stream),
            (Notification::Stalled, Some(inbox)) => inbox.set_stalled(true),
            (Notification::Resumed, Some(inbox)) => inbox.set_stalled(false),
            (Notification::Flushed, _) => self.flushed.notify_waiters(),
            (Notification::Wake(waker), _) => waker.wake(),
            (
                Notification::Call(_)
                | Notification::Stream(_)
                | Notification::Stalled
                | Notification::Resumed,
                None,
            ) => {}
        }
    }
}
