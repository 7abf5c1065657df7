//! [`HandlerQueue`]: one handler, its current work, and the messages that wait for it.
//!
//! * A handler works on a limited number of messages at a time. Further ones wait, and count
//!   against their senders' credit. Therefore a slow handler slows its senders down, and no message
//!   is dropped while its caller waits.
//! * A one-way message is accepted as soon as it is running or queued within the limits. Its sender
//!   then gets an acknowledgement and its credit, which other subjects may need.
//! * A handler is first polled on the task that received the message. It gets its own task only if
//!   it does not finish at once.
//! * A handler that panics has failed. A handler whose caller has gone is dropped.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::num::NonZeroUsize;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::failures::FailureLog;
use super::request::{HandlerError, Request, VerifiedSender};
use crate::messaging::connection::{IncomingCall, RemoteFailure, Responder};

/// The number of waiting messages at which messages without a caller are removed.
const PRUNE_LEN_MIN: usize = 64;

/// A handler of messages.
pub(super) type MessageHandler = dyn Fn(Request) -> HandlerFuture + Send + Sync;
/// One message being handled.
pub(super) type HandlerFuture = Pin<Box<dyn Future<Output = Result<Bytes, HandlerError>> + Send>>;

/// A message that waits for its handler.
pub(super) struct QueuedCall {
    call: IncomingCall,
    sender: Arc<VerifiedSender>,
    /// Set once the sender knows that the message is accepted. From then on it counts as an active
    /// handler, because stopping would lose it.
    accepted: Option<watch::Receiver<bool>>,
}

/// A message that is being handled.
struct RunningCall {
    future: HandlerFuture,
    responder: Responder,
    sender: Arc<VerifiedSender>,
}

/// The limits on running and queued messages of one subject.
#[derive(Clone, Copy, Debug)]
pub(super) struct HandlerLimits {
    /// Messages that are handled at a time.
    pub(super) running: NonZeroUsize,
    /// The maximum number of queued one-way messages that are accepted.
    pub(super) accepted: NonZeroUsize,
    /// The maximum total size of these messages. A single message may exceed it.
    pub(super) accepted_len: usize,
}

/// A handler with its queue and its concurrency limit.
pub(super) struct HandlerQueue {
    handler: Box<MessageHandler>,
    limits: HandlerLimits,
    failures: FailureLog,
    stop: watch::Sender<bool>,
    state: Mutex<HandlerQueueState>,
}

/// The current work of a handler, and the messages that wait.
#[derive(Default)]
struct HandlerQueueState {
    running: usize,
    waiting: VecDeque<QueuedCall>,
    /// The number of queued one-way messages that are accepted, and their total size.
    accepted: usize,
    accepted_len: usize,
    /// The number of queued one-way messages that are not accepted yet.
    unaccepted: usize,
    /// The length of the queue at which messages without a caller are removed.
    prune_at: usize,
    is_closed: bool,
}

impl HandlerQueue {
    pub(super) fn new(
        handler: Box<MessageHandler>,
        limits: HandlerLimits,
        failures: FailureLog,
        stop: watch::Sender<bool>,
    ) -> Self {
        Self {
            handler,
            limits,
            failures,
            stop,
            state: Mutex::default(),
        }
    }

    /// Handles a message now, or queues it.
    pub(super) fn submit(self: Arc<Self>, call: IncomingCall, sender: Arc<VerifiedSender>) {
        let mut job = QueuedCall {
            call,
            sender,
            accepted: None,
        };
        let mut state = self.lock();
        if state.is_closed {
            drop(state);
            return job.call.refuse(RemoteFailure::NoHandler);
        }
        if state.running < self.limits.running.get() {
            state.running += 1;
            drop(state);
            return self.run(job);
        }
        state.prune();
        let len = job.call.payload_len();
        if !job.call.wants_reply() && state.unaccepted == 0 && state.can_accept(len, &self.limits) {
            job.accept(&self.stop);
        }
        if !job.call.park() {
            return;
        }
        if job.is_accepted() {
            state.accepted += 1;
            state.accepted_len += len;
        }
        state.unaccepted += usize::from(job.awaits_acceptance());
        state.waiting.push_back(job);
    }

    /// Refuses the queued messages, because the handler is unregistered. Accepted messages are
    /// still handled.
    pub(super) fn close(&self) {
        let mut state = self.lock();
        state.is_closed = true;
        state.unaccepted = 0;
        let waiting = std::mem::take(&mut state.waiting);
        let (accepted, others) = waiting.into_iter().partition(|job| job.is_accepted());
        state.waiting = accepted;
        drop(state);
        let others: VecDeque<QueuedCall> = others;
        for job in others {
            job.call.refuse(RemoteFailure::NoHandler);
        }
    }

    /// Polls the handler once on the task that received the message. If it does not finish, a new
    /// task continues.
    fn run(self: Arc<Self>, job: QueuedCall) {
        // From here on, the handler counts as active.
        let stop = self.stop.subscribe();
        let next = if job.call.is_long() {
            Some(job)
        } else {
            let rest = self.begin(job).and_then(|call| call.start(&self.failures));
            if rest.is_some() {
                tokio::spawn(self.run_queue(rest, stop));
                return;
            }
            self.next()
        };
        if let Some(job) = next {
            tokio::spawn(async move {
                let begun = self.begin_async(job).await;
                self.run_queue(begun, stop).await;
            });
        }
    }

    /// Finishes a message that was begun, and then handles the queue until the node stops.
    async fn run_queue(
        self: Arc<Self>,
        mut begun: Option<RunningCall>,
        mut stop: watch::Receiver<bool>,
    ) {
        loop {
            if let Some(running) = begun.take() {
                tokio::select! {
                    biased;
                    () = running.finish(&self.failures) => {}
                    _ = stop.wait_for(|stop| *stop) => {}
                }
            }
            if *stop.borrow() {
                return;
            }
            match self.next() {
                Some(job) => begun = self.begin_async(job).await,
                None => return,
            }
        }
    }

    /// Begins to handle a message. Returns `None` if its caller has gone.
    fn begin(&self, job: QueuedCall) -> Option<RunningCall> {
        let (request, call) = job.open();
        let (payload, responder) = call.begin()?;
        Some(self.handle(request, payload, responder))
    }

    /// Like `begin`, but in a separate task, where it may take time.
    async fn begin_async(&self, job: QueuedCall) -> Option<RunningCall> {
        let (request, call) = job.open();
        let (payload, responder) = call.begin_long().await?;
        Some(self.handle(request, payload, responder))
    }

    fn handle(&self, request: Request, payload: Bytes, responder: Responder) -> RunningCall {
        let request = Request { payload, ..request };
        RunningCall {
            sender: Arc::clone(&request.sender),
            future: (self.handler)(request),
            responder,
        }
    }

    /// Dequeues the next message. If there is none, the caller's concurrency slot is released.
    fn next(&self) -> Option<QueuedCall> {
        let mut state = self.lock();
        let next = state.waiting.pop_front();
        match &next {
            Some(job) if job.is_accepted() => {
                state.accepted -= 1;
                state.accepted_len -= job.call.payload_len();
            }
            Some(job) if job.awaits_acceptance() => state.unaccepted -= 1,
            Some(_) => {}
            None => state.running -= 1,
        }
        while state.unaccepted > 0 && state.accept_next(&self.limits, &self.stop) {}
        next
    }

    fn lock(&self) -> MutexGuard<'_, HandlerQueueState> {
        self.state.lock()
    }
}

impl QueuedCall {
    /// Returns the request without its payload, which is still packed in the call.
    fn open(self) -> (Request, IncomingCall) {
        let request = Request {
            sender: self.sender,
            subject: self.call.subject().to_owned(),
            payload: Bytes::new(),
            wants_reply: self.call.wants_reply(),
            deadline: self.call.deadline(),
        };
        (request, self.call)
    }

    /// Acknowledges a one-way message, unless its sender has gone.
    fn accept(&mut self, stop: &watch::Sender<bool>) {
        self.accepted = self.call.accept_queued().then(|| stop.subscribe());
    }

    const fn is_accepted(&self) -> bool {
        self.accepted.is_some()
    }

    const fn awaits_acceptance(&self) -> bool {
        !self.is_accepted() && !self.call.wants_reply()
    }
}

impl HandlerQueueState {
    /// Returns whether one more one-way message of this length can be accepted.
    const fn can_accept(&self, len: usize, limits: &HandlerLimits) -> bool {
        let has_capacity = self.accepted == 0 || self.accepted_len + len <= limits.accepted_len;
        self.accepted < limits.accepted.get() && has_capacity
    }

    /// Accepts the first one-way message that awaits acceptance, or removes it if its sender has
    /// gone. Returns `false` if the limits do not allow it.
    fn accept_next(&mut self, limits: &HandlerLimits, stop: &watch::Sender<bool>) -> bool {
        let first = self
            .waiting
            .iter()
            .position(QueuedCall::awaits_acceptance)
            .expect("the count implies such a call is queued");
        let len = self.waiting[first].call.payload_len();
        if !self.can_accept(len, limits) {
            return false;
        }
        self.unaccepted -= 1;
        let job = &mut self.waiting[first];
        job.accept(stop);
        if job.is_accepted() {
            self.accepted += 1;
            self.accepted_len += len;
        } else {
            self.waiting.remove(first);
        }
        true
    }

    /// Removes messages whose callers have gone, before they are more than the others. Their
    /// payloads are already dropped.
    fn prune(&mut self) {
        if self.waiting.len() >= self.prune_at {
            self.waiting.retain(|job| job.call.is_wanted());
            self.unaccepted = self
                .waiting
                .iter()
                .filter(|job| job.awaits_acceptance())
                .count();
            self.prune_at = PRUNE_LEN_MIN.max(self.waiting.len() * 2);
        }
    }
}

impl RunningCall {
    /// Polls the handler once. Returns the rest of the work, or `None` if the handler has ended.
    fn start(mut self, failures: &FailureLog) -> Option<Self> {
        // This waker wakes nothing. Therefore the task that continues must first poll the handler.
        let mut cx = Context::from_waker(Waker::noop());
        match poll_guarded(&mut self.future, &mut cx) {
            Poll::Ready(reply) => {
                self.reply(reply, failures);
                None
            }
            Poll::Pending => Some(self),
        }
    }

    /// Polls the handler until it replies, or until its caller has gone.
    async fn finish(mut self, failures: &FailureLog) {
        let reply = tokio::select! {
            biased;
            reply = poll_fn(|cx| poll_guarded(&mut self.future, cx)) => Some(reply),
            () = self.responder.cancelled() => None,
        };
        if let Some(reply) = reply {
            self.reply(reply, failures);
        }
    }

    fn reply(self, reply: Result<Bytes, RemoteFailure>, failures: &FailureLog) {
        if !self.responder.wants_reply()
            && let Err(RemoteFailure::HandlerFailed(error)) = &reply
        {
            failures.record(&self.sender.id, error);
        }
        self.responder.reply(reply);
    }
}

/// Polls a handler. A panic counts as a failure.
fn poll_guarded(
    future: &mut HandlerFuture,
    cx: &mut Context<'_>,
) -> Poll<Result<Bytes, RemoteFailure>> {
    let poll = AssertUnwindSafe(|| future.as_mut().poll(cx));
    match catch_unwind(poll) {
        Ok(poll) => poll.map_err(RemoteFailure::from),
        // This node's log already has the text of the panic. The sender does not need it.
        Err(_) => {
            let text = "the handler panicked".to_owned();
            Poll::Ready(Err(RemoteFailure::HandlerFailed(text)))
        }
    }
}
