//! Maps subjects to their handlers, and provides the guard that keeps a handler registered.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::RwLock;
use tokio::sync::watch;

use super::config::MessagingConfig;
use super::failures::FailureLog;
use super::handler_queue::{HandlerQueue, MessageHandler};
use super::request::{HandlerError, IncomingStream, VerifiedSender};
use crate::messaging::connection::{self, IncomingCall, RemoteFailure};
use crate::runtime::clock::NodeClock;
use phalanx_messages::wire::SUBJECT_LEN_MAX;

pub(super) type StreamHandler = dyn Fn(IncomingStream) -> StreamHandlerFuture + Send + Sync;
pub(super) type StreamHandlerFuture =
    Pin<Box<dyn Future<Output = Result<(), HandlerError>> + Send>>;

pub(super) struct HandlerRegistry {
    options: MessagingConfig,
    clock: NodeClock,
    one_way_failures: Arc<AtomicU64>,
    /// One table per [`HandlerKind`].
    tables: RwLock<[HandlerTable; 2]>,
    next_id: AtomicU64,
    /// Set when the node stops, to cancel all handlers. Every running handler and every accepted
    /// message in a queue holds a receiver.
    stop: watch::Sender<bool>,
}

/// Maps each subject to its handler and registration id.
type HandlerTable = BTreeMap<String, (u64, RegisteredHandler)>;

#[derive(Clone)]
enum RegisteredHandler {
    Messages(Arc<HandlerQueue>),
    Streams(Arc<StreamHandler>),
}

impl RegisteredHandler {
    /// Refuses the messages queued for a handler that has been unregistered.
    fn close(&self) {
        if let Self::Messages(queue) = self {
            queue.close();
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HandlerKind {
    Messages,
    Streams,
}

/// A guard that keeps a handler registered.
///
/// Dropping the guard unregisters the handler. Work that is already running or accepted will
/// finish, but other queued messages are refused with
/// [`MessageError::NoHandler`](phalanx_messages::MessageError::NoHandler).
///
/// Beware that `let _ = …` drops the guard immediately. Use `let _name = …` to keep it until the
/// end of the block.
#[must_use = "dropping the guard removes the handler; keep it or call `forever`"]
pub struct HandlerGuard {
    registry: Weak<HandlerRegistry>,
    kind: HandlerKind,
    subject: String,
    id: u64,
    /// Closes when the handler is dropped, which only happens once its running work has finished.
    handler: watch::Receiver<()>,
}

impl HandlerRegistry {
    pub(super) fn new(
        options: MessagingConfig,
        clock: NodeClock,
        stop: watch::Sender<bool>,
    ) -> Self {
        Self {
            options,
            clock,
            one_way_failures: Arc::default(),
            tables: RwLock::default(),
            next_id: AtomicU64::new(0),
            stop,
        }
    }

    /// Registers a message handler, replacing any existing one for the subject.
    pub(super) fn handle(
        self: &Arc<Self>,
        subject: &str,
        handler: Box<MessageHandler>,
    ) -> HandlerGuard {
        let (alive, dropped) = watch::channel(());
        let handler = Box::new(move |request| {
            let _dropped_with_the_handler = &alive;
            handler(request)
        });
        let limits = self.options.limits();
        let count = Arc::clone(&self.one_way_failures);
        let failures = FailureLog::new(subject, self.clock.clone(), count);
        let queue = HandlerQueue::new(handler, limits, failures, self.stop.clone());
        let registered = RegisteredHandler::Messages(Arc::new(queue));
        self.insert(HandlerKind::Messages, subject, registered, dropped)
    }

    /// Registers a stream handler, replacing any existing one for the subject.
    pub(super) fn handle_streams(
        self: &Arc<Self>,
        subject: &str,
        handler: Box<StreamHandler>,
    ) -> HandlerGuard {
        let (alive, dropped) = watch::channel(());
        let handler: Arc<StreamHandler> = Arc::new(move |stream| {
            let _dropped_with_the_handler = &alive;
            handler(stream)
        });
        let registered = RegisteredHandler::Streams(handler);
        self.insert(HandlerKind::Streams, subject, registered, dropped)
    }

    fn insert(
        self: &Arc<Self>,
        kind: HandlerKind,
        subject: &str,
        registered: RegisteredHandler,
        handler: watch::Receiver<()>,
    ) -> HandlerGuard {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let entry = (id, registered);
        let previous = self.tables.write()[kind as usize].insert(subject.to_owned(), entry);
        if let Some((_, previous)) = previous {
            previous.close();
        }
        if *self.stop.borrow() {
            self.stop();
        }
        HandlerGuard {
            registry: Arc::downgrade(self),
            kind,
            subject: subject.to_owned(),
            id,
            handler,
        }
    }

    pub(super) fn call(&self, sender: &Arc<VerifiedSender>, call: IncomingCall) {
        match self.find(HandlerKind::Messages, call.subject()) {
            Some(RegisteredHandler::Messages(queue)) => queue.submit(call, Arc::clone(sender)),
            _ => call.refuse(RemoteFailure::NoHandler),
        }
    }

    pub(super) fn stream(&self, sender: &Arc<VerifiedSender>, stream: connection::OfferedStream) {
        let found = self.find(HandlerKind::Streams, stream.subject());
        let Some(RegisteredHandler::Streams(handler)) = found else {
            return stream.refuse(RemoteFailure::NoHandler);
        };
        let (stream, unanswered) = IncomingStream::new(Arc::clone(sender), stream);
        let sender = Arc::clone(sender);
        let mut stop = self.stop.subscribe();
        tokio::spawn(async move {
            let subject = stream.subject().to_owned();
            let result = tokio::select! {
                biased;
                result = handler(stream) => result,
                _ = stop.wait_for(|stop| *stop) => return,
            };
            let Err(error) = result else { return };
            tracing::debug!(member = %sender.id, subject, "stream handler failed: {error}");
            if let Ok(stream) = { unanswered }.try_recv() {
                stream.refuse(error.into());
            }
        });
    }

    /// Returns the number of registered message and stream handlers.
    pub(super) fn len(&self) -> usize {
        self.tables.read().iter().map(BTreeMap::len).sum()
    }

    pub(super) fn one_way_failures(&self) -> u64 {
        self.one_way_failures.load(Ordering::Relaxed)
    }

    /// Unregisters all handlers and cancels their work when the node stops.
    pub(super) fn stop(&self) {
        self.stop.send_replace(true);
        let tables = std::mem::take(&mut *self.tables.write());
        for (_, registered) in tables.into_iter().flat_map(BTreeMap::into_values) {
            registered.close();
        }
    }

    fn find(&self, kind: HandlerKind, subject: &str) -> Option<RegisteredHandler> {
        let tables = self.tables.read();
        let (_, registered) = tables[kind as usize].get(subject)?;
        Some(registered.clone())
    }

    fn remove(&self, kind: HandlerKind, subject: &str, id: u64) {
        let mut tables = self.tables.write();
        let table = &mut tables[kind as usize];
        if table
            .get(subject)
            .is_some_and(|(current, _)| *current == id)
        {
            let previous = table.remove(subject);
            drop(tables);
            previous.expect("the entry was found above").1.close();
        }
    }
}

pub(super) const fn is_valid_subject(subject: &str) -> bool {
    !subject.is_empty() && subject.len() <= SUBJECT_LEN_MAX
}

impl HandlerGuard {
    /// Returns the subject that the handler is registered for.
    #[must_use]
    pub fn subject(&self) -> &str {
        &self.subject
    }

    /// Keeps the handler registered until the node stops.
    pub fn forever(mut self) {
        self.registry = Weak::new();
    }

    /// Unregisters the handler and waits for its in-flight work to finish.
    ///
    /// ```
    /// # use phalanx_node as phalanx;
    /// # async fn example(node: phalanx::Node) {
    /// # let jobs = node.messenger().handle("jobs", async |_| ());
    /// # let timeout = std::time::Duration::from_secs(20);
    /// node.drain(timeout).await; // Other members stop sending it jobs.
    /// jobs.finish().await;
    /// // No jobs are running now, but the node can still call other members.
    /// node.leave(timeout).await;
    /// # }
    /// # phalanx_node::doctest::with_node(example);
    /// ```
    pub async fn finish(self) {
        let mut handler = self.handler.clone();
        drop(self);
        // This fails once the handler has been dropped, which is what we're waiting for.
        let _ = handler.changed().await;
    }
}

impl Drop for HandlerGuard {
    fn drop(&mut self) {
        if let Some(registry) = self.registry.upgrade() {
            registry.remove(self.kind, &self.subject, self.id);
        }
    }
}

impl fmt::Debug for HandlerGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HandlerGuard")
            .field("kind", &self.kind)
            .field("subject", &self.subject)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subject_length_is_limited() {
        for (subject, is_allowed) in [
            ("echo", true),
            ("", false),
            (&"x".repeat(SUBJECT_LEN_MAX), true),
            (&"x".repeat(SUBJECT_LEN_MAX + 1), false),
        ] {
            assert_eq!(is_valid_subject(subject), is_allowed, "{subject:?}");
        }
    }
}
