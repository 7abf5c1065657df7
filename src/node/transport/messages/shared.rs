//! [`Shared`]: the session and the callers that wait for its events, behind one lock.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::Waker;

use bytes::Bytes;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::Instant;

use super::packing;
use super::{Failure, IncomingCall, MessageError, OfferedStream, SessionOptions};
use crate::surroundings::Surroundings;
use phalanx_gossip::wire::hello::Side;
use phalanx_messages::wire::Frame;
use phalanx_messages::{
    Budget, COMPRESSED_LEN_MIN, CallId, Compression, Event, Message, Outgoing, ServedId, Session,
    StreamId, Unreadable,
};
use phalanx_time::Timestamp;

/// The state that handles and the task share.
pub(super) struct Shared {
    state: Mutex<State>,
    /// True if a command woke the task.
    called: AtomicBool,
    started: Instant,
    surroundings: Arc<dyn Surroundings>,
    compression: Compression,
    /// The compressions that the peer supports, as soon as it has said so.
    understood: OnceLock<u8>,
    settled: Notify,
}

pub(super) struct State {
    pub(super) session: Session,
    /// The budget of the peer's key, if that key is foreign.
    budget: Option<Arc<Budget>>,
    /// Receives the session's frames on streams that the transport carries.
    carrier: Option<mpsc::UnboundedSender<(StreamId, Frame)>>,
    pub(super) calls: BTreeMap<CallId, oneshot::Sender<Result<Message, MessageError>>>,
    pub(super) openings: BTreeMap<StreamId, oneshot::Sender<Result<(), MessageError>>>,
    pub(super) responders: BTreeMap<ServedId, Waker>,
    /// The payloads of calls that wait for a handler.
    pub(super) parked: BTreeMap<ServedId, Bytes>,
    pub(super) readers: BTreeMap<StreamId, Waker>,
    pub(super) writers: BTreeMap<StreamId, Waker>,
    pub(super) bytes_in: u64,
    pub(super) bytes_out: u64,
    /// The task, while it sleeps.
    pub(super) sleeping: Option<Waker>,
    /// The time at which the task wakes by itself.
    pub(super) wakes_at: Timestamp,
}

/// The reaction to an event of the session, which runs without the lock.
pub(super) enum Action {
    Answer(
        oneshot::Sender<Result<Message, MessageError>>,
        Result<Message, MessageError>,
    ),
    Open(
        oneshot::Sender<Result<(), MessageError>>,
        Result<(), MessageError>,
    ),
    Call(IncomingCall),
    Stream(OfferedStream),
    Settle(u8),
    Wake(Waker),
}

impl Shared {
    pub(super) fn new(
        side: Side,
        mut options: SessionOptions,
        surroundings: Arc<dyn Surroundings>,
        carrier: Option<mpsc::UnboundedSender<(StreamId, Frame)>>,
        budget: Option<Arc<Budget>>,
    ) -> Self {
        let started = Instant::now();
        options.are_streams_carried = carrier.is_some();
        Self {
            state: Mutex::new(State {
                session: Session::with_budget(Timestamp::ZERO, side, options, budget.clone()),
                budget,
                carrier,
                calls: BTreeMap::new(),
                openings: BTreeMap::new(),
                responders: BTreeMap::new(),
                parked: BTreeMap::new(),
                readers: BTreeMap::new(),
                writers: BTreeMap::new(),
                bytes_in: 0,
                bytes_out: 0,
                sleeping: None,
                wakes_at: Timestamp::ZERO,
            }),
            called: AtomicBool::new(false),
            started,
            surroundings,
            compression: options.compression,
            understood: OnceLock::new(),
            settled: Notify::new(),
        }
    }

    /// Runs a command of a handle. Wakes the task if it has something to do now. The command
    /// returns the wakers and senders that it replaces, so that they are dropped without the lock,
    /// because their drop may run foreign code.
    pub(super) fn with<T>(&self, command: impl FnOnce(&mut State, Timestamp) -> T) -> T {
        let now = self.now();
        let mut state = self.lock();
        let result = command(&mut state, now);
        let task = state.task_to_wake();
        drop(state);
        if let Some(task) = task {
            // This order ensures that the task sees the flag when it wakes.
            self.called.store(true, Ordering::Relaxed);
            task.wake();
        }
        result
    }

    /// Handles a frame of the peer on a stream that the transport carries.
    pub(super) fn hear(&self, id: StreamId, frame: Frame) {
        self.with(|state, now| {
            state.bytes_in += frame.data().map_or(0, |data| data.len() as u64);
            state.session.handle_carried(now, id, frame);
        });
    }

    /// Returns whether a command has woken the task since the last call.
    pub(super) fn take_called(&self) -> bool {
        self.called.swap(false, Ordering::Relaxed)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn now(&self) -> Timestamp {
        self.timestamp(Instant::now())
    }

    pub(super) fn timestamp(&self, instant: Instant) -> Timestamp {
        Timestamp::ZERO + instant.saturating_duration_since(self.started)
    }

    pub(super) fn instant(&self, at: Timestamp) -> Instant {
        let since = at.saturating_since(Timestamp::ZERO);
        // A deadline that the clock cannot represent never comes.
        self.started
            .checked_add(since)
            .unwrap_or_else(|| self.started + FAR)
    }

    /// Returns whether the compressions of the peer matter for a payload.
    pub(super) fn may_compress(&self, payload: &Bytes) -> bool {
        self.compression != Compression::None && payload.len() >= COMPRESSED_LEN_MIN
    }

    /// Returns whether the peer accepts a reply of this length.
    pub(super) fn may_reply(&self, len: usize) -> bool {
        let state = self.lock();
        let peer = state.session.peer();
        peer.is_some_and(|peer| len <= peer.message_len_max as usize)
    }

    /// Returns the message for a payload, after the peer has sent the compressions that it
    /// supports.
    pub(super) async fn pack(&self, payload: Bytes) -> Message {
        let understood = loop {
            let settled = self.settled.notified();
            if let Some(understood) = self.understood.get() {
                break *understood;
            }
            settled.await;
        };
        packing::pack(&*self.surroundings, payload, self.compression, understood).await
    }

    /// Returns the payload of a message. A long decompression does not delay others.
    pub(super) async fn unpack(&self, message: Message) -> Result<Bytes, Unreadable> {
        packing::unpack(&*self.surroundings, message).await
    }

    /// Returns the message for a payload. The peer's settings are known, because it has already
    /// sent a request.
    pub(super) fn pack_now(&self, payload: Bytes) -> Message {
        let understood = self.understood.get().copied().unwrap_or(0);
        Message::compressed(payload, self.compression, understood)
    }

    /// Carries out the action for an event. The lock is not held.
    pub(super) fn act(&self, action: Action, inbox: Option<&dyn super::Inbox>) {
        match (action, inbox) {
            (Action::Answer(caller, result), _) => drop(caller.send(result)),
            (Action::Open(opener, result), _) => drop(opener.send(result)),
            (Action::Call(call), Some(inbox)) => inbox.call(call),
            (Action::Stream(stream), Some(inbox)) => inbox.stream(stream),
            (Action::Settle(understood), _) => {
                let _ = self.understood.set(understood);
                self.settled.notify_waiters();
            }
            (Action::Wake(waker), _) => waker.wake(),
            (Action::Call(_) | Action::Stream(_), None) => {}
        }
    }
}

impl Action {
    /// Returns whether this action is for the application, which may answer at once.
    pub(super) const fn is_for_inbox(&self) -> bool {
        matches!(self, Self::Call(_) | Self::Stream(_))
    }
}

impl State {
    /// Returns the number of connections that share this one's budget.
    pub(super) fn connections(&self) -> usize {
        self.budget
            .as_ref()
            .map_or(1, |budget| budget.connections().max(1))
    }

    /// Moves the session's output into `out`, until about `len_max` bytes wait there.
    pub(super) fn take_out(&mut self, now: Timestamp, out: &mut Outgoing, len_max: usize) {
        if let Some(carrier) = &self.carrier {
            while let Some((id, frame)) = self.session.poll_carried() {
                self.bytes_out += frame.data().map_or(0, |data| data.len() as u64);
                let _ = carrier.send((id, frame));
            }
        }
        let before = out.len();
        if before < len_max {
            self.session.poll_transmit(now, out, len_max);
            self.bytes_out += (out.len() - before) as u64;
        }
    }

    /// Turns the session's events into actions. With a budget, it takes at most one call, because
    /// the reply may exhaust the budget.
    pub(super) fn collect(
        &mut self,
        shared: &Arc<Shared>,
        actions: &mut Vec<Action>,
        mut takes_calls: bool,
    ) {
        loop {
            let event = if takes_calls {
                self.session.poll_event()
            } else {
                self.session.poll_event_except_calls()
            };
            let Some(event) = event else { break };
            let action = match event {
                Event::Answered { id, result } => {
                    let caller = self.calls.remove(&id);
                    caller.map(|caller| Action::Answer(caller, result))
                }
                Event::Called(called) => {
                    takes_calls = self.budget.is_none();
                    let call = IncomingCall::new(Arc::clone(shared), called);
                    Some(Action::Call(call))
                }
                Event::CallerGone(id) => {
                    if self.parked.remove(&id).is_some() {
                        let gone = Err(Failure::Cancelled);
                        self.session.answer(shared.now(), id, gone);
                    }
                    self.responders.remove(&id).map(Action::Wake)
                }
                Event::Readable(id) => self.readers.remove(&id).map(Action::Wake),
                Event::Settled => {
                    let peer = self.session.peer();
                    peer.map(|peer| Action::Settle(peer.compressions))
                }
                Event::StreamAnswered { id, result } => {
                    let opener = self.openings.remove(&id);
                    opener.map(|opener| Action::Open(opener, result))
                }
                Event::StreamOffered { id, subject } => {
                    let stream = OfferedStream::new(Arc::clone(shared), id, subject);
                    Some(Action::Stream(stream))
                }
                Event::Writable(id) => self.writers.remove(&id).map(Action::Wake),
            };
            actions.extend(action);
        }
        if self.session.ending().is_some() {
            // There will be no settings. The request itself reports the end of the connection.
            actions.push(Action::Settle(0));
        }
    }

    fn task_to_wake(&mut self) -> Option<Waker> {
        let is_early = || {
            let next = self.session.next_timeout();
            next.is_some_and(|at| at < self.wakes_at)
        };
        if self.session.has_output() || is_early() {
            return self.sleeping.take();
        }
        None
    }
}

const FAR: std::time::Duration = std::time::Duration::from_secs(365 * 24 * 60 * 60);
