//! [`EventStream`]: the events that a node reports to its application, and a snapshot for slow
//! readers.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use serde::Serialize;
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};

use crate::state::shared::NodeState;
use phalanx_gossip::swim::Member;
use phalanx_protocol::membership::Event;
use phalanx_time::Timestamp;

/// An item of an [`EventStream`].
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum StreamItem {
    /// An event of the cluster.
    Event(Event),
    /// The reader was too slow, and missed this number of events. A snapshot follows.
    Lagged(u64),
    /// All members that the node knows, like [`Node::members`](crate::Node::members). This is the
    /// first event, and it follows each [`StreamItem::Lagged`].
    Snapshot(Arc<[Member]>),
}

/// The events of a node, which begin with a snapshot. See [`Node::events`](crate::Node::events). An
/// event stream does not keep the node running.
///
/// It is also a [`Stream`], for programs that combine streams.
///
/// # Examples
///
/// ```
/// # use phalanx_node as phalanx;
/// # async fn example(node: phalanx::Node) -> Result<(), Box<dyn std::error::Error>> {
/// use phalanx::StreamItem;
///
/// let mut events = node.events();
/// while let Some(item) = events.next().await {
///     match item {
///         StreamItem::Snapshot(members) => println!("{} members", members.len()),
///         StreamItem::Event(event) => println!("{event}"),
///         _ => {}
///     }
/// }
/// # Ok(())
/// # }
/// # phalanx_node::doctest::with_leaving_node(example);
/// ```
pub struct EventStream {
    /// `None` while `next` has the reader.
    reader: Option<EventReceiver>,
    next: Option<NextItemFuture>,
    position: u64,
    at: Timestamp,
}

/// The next event, and the reader.
type NextItemFuture =
    Pin<Box<dyn Future<Output = (Option<StreamItem>, EventReceiver)> + Send + Sync>>;

#[derive(Debug)]
struct EventReceiver {
    shared: Arc<NodeState>,
    events: broadcast::Receiver<(Timestamp, Event)>,
    snapshot: Option<Arc<[Member]>>,
    position: u64,
    at: Timestamp,
}

impl EventStream {
    /// Returns a stream that begins with a snapshot, followed by all new events.
    pub(crate) fn new(shared: Arc<NodeState>) -> Self {
        let core = shared.core();
        let reader = EventReceiver {
            snapshot: Some(shared.snapshot(&core)),
            events: shared.subscribe(),
            position: shared.position(),
            at: Timestamp::ZERO,
            shared: Arc::clone(&shared),
        };
        drop(core);
        Self {
            position: reader.position,
            at: reader.at,
            reader: Some(reader),
            next: None,
        }
    }

    /// Returns the next event, or `None` after the node has stopped and all events were read.
    /// [`Node::stopped`](crate::Node::stopped) then returns the reason. This method is cancel-safe.
    pub async fn next(&mut self) -> Option<StreamItem> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// Returns the number of events that the node had reported up to the last returned event, or up
    /// to the last [`StreamItem::Snapshot`].
    #[doc(hidden)]
    #[must_use]
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the time of the last event returned.
    #[doc(hidden)]
    #[must_use]
    pub fn at(&self) -> Timestamp {
        self.at
    }
}

impl Stream for EventStream {
    type Item = StreamItem;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<StreamItem>> {
        let this = self.get_mut();
        if let Some(mut reader) = this.reader.take() {
            this.next = Some(Box::pin(async move { (reader.next().await, reader) }));
        }
        let next = this.next.as_mut().expect("it has the reader");
        let (event, reader) = ready!(next.as_mut().poll(context));
        this.next = None;
        (this.position, this.at) = (reader.position, reader.at);
        this.reader = Some(reader);
        Poll::Ready(event)
    }
}

impl fmt::Debug for EventStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EventStream")
            .field("position", &self.position)
            .finish_non_exhaustive()
    }
}

impl EventReceiver {
    async fn next(&mut self) -> Option<StreamItem> {
        if let Some(snapshot) = self.snapshot.take() {
            return Some(StreamItem::Snapshot(snapshot));
        }
        let mut progress = self.shared.status.subscribe();
        let received = tokio::select! {
            biased;
            received = self.events.recv() => received,
            _ = progress.wait_for(|progress| progress.stop_reason.is_some()) => {
                self.events.try_recv().map_err(|error| match error {
                    TryRecvError::Lagged(count) => RecvError::Lagged(count),
                    TryRecvError::Closed | TryRecvError::Empty => RecvError::Closed,
                })
            }
        };
        match received {
            Ok((at, event)) => {
                self.position += 1;
                self.at = at;
                Some(StreamItem::Event(event))
            }
            Err(RecvError::Closed) => None,
            Err(RecvError::Lagged(count)) => {
                // The remaining events are older than the snapshot, so they are missed too.
                let core = self.shared.core();
                let buffered = self.events.len() as u64;
                self.events = self.events.resubscribe();
                self.snapshot = Some(self.shared.snapshot(&core));
                self.position = self.shared.position();
                Some(StreamItem::Lagged(count + buffered))
            }
        }
    }
}
