//! Delivers a node's events to the application, resynchronising slow readers with a snapshot.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use serde::Serialize;
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};

use crate::state::shared::{NodeState, sorted_members};
use phalanx_common::Timestamp;
use phalanx_gossip::swim::Member;
use phalanx_protocol::Event;

/// An item yielded by an [`EventStream`].
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum StreamItem {
    /// Something happened in the cluster.
    Event(Event),
    /// The reader fell behind and missed this many events. The next item is a fresh snapshot.
    Lagged(u64),
    /// Every known member, as returned by [`Node::members`](crate::Node::members).
    ///
    /// A snapshot is the first item in the stream, and also follows each [`StreamItem::Lagged`].
    Snapshot(Arc<[Member]>),
}

/// A stream of cluster events, starting with a snapshot of the members.
///
/// Created by [`Node::events`](crate::Node::events). It implements [`Stream`], so it can be used
/// with stream combinators, and it doesn't keep the node running.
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
    /// `None` while the `next` future owns the reader.
    reader: Option<EventReceiver>,
    next: Option<NextItemFuture>,
    position: u64,
    at: Timestamp,
}

/// Resolves to the next item and hands the reader back.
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
    pub(crate) fn new(shared: Arc<NodeState>) -> Self {
        let core = shared.core();
        let reader = EventReceiver {
            snapshot: Some(sorted_members(&core)),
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

    /// Waits for the next item.
    ///
    /// Returns `None` once the node has stopped and every event has been read, at which point
    /// [`Node::stopped`](crate::Node::stopped) tells you why. This method is cancel-safe.
    pub async fn next(&mut self) -> Option<StreamItem> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// Returns the stream's position, as a count of the events that the node has published. The
    /// count is as of the most recently yielded event or [`StreamItem::Snapshot`].
    #[doc(hidden)]
    #[must_use]
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns when the most recently yielded event occurred.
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
        let next = this.next.as_mut().expect("the future was set above");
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
                // The buffered events predate the new snapshot, so skip them too.
                let core = self.shared.core();
                let buffered = self.events.len() as u64;
                self.events = self.events.resubscribe();
                self.snapshot = Some(sorted_members(&core));
                self.position = self.shared.position();
                Some(StreamItem::Lagged(count + buffered))
            }
        }
    }
}

#[cfg(feature = "messaging")]
#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::time::Duration;

    use tokio::sync::mpsc;

    use super::*;
    use crate::messaging::MessageLayer;
    use crate::runtime::clock::NodeClock;
    use crate::runtime::system::SystemRuntime;
    use crate::state::shared::StateSetup;
    use crate::work::WorkTracker;
    use crate::{EVENTS_MAX, MessagingConfig, Node, NodeStopped, StopReason};
    use phalanx_gossip::member::{MemberId, Metadata, Role};
    use phalanx_protocol::crypto::RngSeed;
    use phalanx_protocol::{
        DialBackPolicy, LocalMemberConfig, Membership, MembershipOptions, SwimConfig,
    };

    fn shared() -> Arc<NodeState> {
        let options = MembershipOptions {
            local: LocalMemberConfig {
                id: MemberId::new("1").unwrap(),
                role: Role::Broker,
                advertised: "127.0.0.1:1".parse().unwrap(),
                host: None,
                udp: true,
                quic: None,
                metadata: Metadata::default(),
            },
            cluster: "test".into(),
            certificate: None,
            membership: SwimConfig::lan(),
            handshake_timeout: Duration::from_secs(1),
            dial_back: DialBackPolicy::Any,
            contact_points_complete: false,
            join_retry_refused: false,
            ready_on_tls_mismatch: false,
            ready_members: 1,
            token: None,
            expired_member: phalanx_protocol::CertExpiryPolicy::Keep,
            trust_age_max: None,
            voters: Vec::new(),
            messaging: true,
        };
        let core = Membership::new(Timestamp::from_secs(1), options, RngSeed::new([1; 32]));
        let id = core.local().id().clone();
        let options = MessagingConfig::default();
        let clock = NodeClock::start(Arc::new(SystemRuntime::default()));
        let work = WorkTracker::default();
        let messaging = MessageLayer::new(id, None, options, clock.clone(), work.clone(), drop);
        let (commands, _) = mpsc::unbounded_channel();
        Arc::new(NodeState::new(StateSetup {
            clock,
            core,
            tls: None,
            cluster_size: 1,
            datagram_errors: Arc::default(),
            quic: None,
            work,
            messaging,
            commands,
            reloads: None,
        }))
    }

    #[tokio::test(start_paused = true)]
    async fn lagging_event_reader_gets_new_snapshot() {
        let shared = shared();
        let node = Node::new(Arc::clone(&shared), mpsc::channel(1).0);
        let mut events = node.events();
        let sent = EVENTS_MAX as u64 + 10;
        (0..sent).for_each(|_| shared.publish(Timestamp::ZERO, Event::Ready));
        assert_matches!(events.next().await, Some(StreamItem::Snapshot(_)));
        let Some(StreamItem::Lagged(count)) = events.next().await else {
            panic!("the reader should have lagged");
        };
        assert_eq!(count, sent);
        assert_matches!(events.next().await, Some(StreamItem::Snapshot(_)));
        shared.publish(Timestamp::ZERO, Event::Alone);
        let Some(StreamItem::Event(Event::Alone)) = events.next().await else {
            panic!("the first event after the snapshot should be delivered");
        };
    }

    #[tokio::test(start_paused = true)]
    async fn event_stream_next_is_cancel_safe() {
        let shared = shared();
        let node = Node::new(Arc::clone(&shared), mpsc::channel(1).0);
        let mut events = node.events();
        events.next().await;
        for event in [Event::Ready, Event::Alone] {
            let waited = tokio::time::timeout(Duration::ZERO, events.next()).await;
            assert!(waited.is_err(), "no event should be ready yet");
            shared.publish(Timestamp::ZERO, event.clone());
            let Some(StreamItem::Event(received)) = events.next().await else {
                panic!("the published event should be delivered");
            };
            assert_eq!(received, event);
        }
        assert_eq!(events.position(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn event_stream_ends_after_last_event() {
        let shared = shared();
        let node = Node::new(Arc::clone(&shared), mpsc::channel(1).0);
        let mut events = node.events();
        events.next().await;
        shared.publish(Timestamp::ZERO, Event::Alone);
        shared.set_stopped(StopReason::Aborted);
        assert_matches!(events.next().await, Some(StreamItem::Event(Event::Alone)));
        assert!(events.next().await.is_none());
        assert_eq!(node.ready().await, Err(NodeStopped(StopReason::Aborted)));
        assert_eq!(node.stopped().await, StopReason::Aborted);
    }

    #[tokio::test(start_paused = true)]
    async fn ready_succeeds_after_ready_node_stops() {
        let shared = shared();
        let node = Node::new(Arc::clone(&shared), mpsc::channel(1).0);
        shared.status.send_modify(|status| status.is_ready = true);
        shared.set_stopped(StopReason::Left { acknowledged: 1 });
        assert_eq!(node.ready().await, Ok(()));
    }
}
