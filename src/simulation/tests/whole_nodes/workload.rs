//! The messages, streams and metadata changes that a [`Member`] generates. Every payload is
//! verified on receipt.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use super::history::{Message, NEVER, Work};
use super::member::Member;
use super::setup::Activity;
use super::{Phase, member_id, number, payload, secs};
use crate::NodeId;
use phalanx_messages::MessageError;
use phalanx_node::messaging::connection::ByteStream;
use phalanx_node::{AdminHandle, ConnectionInfo, IncomingStream, Request};

const MESSAGE: &str = "message";
const SLOW: &str = "slow";
const STALLED: &str = "stalled";
const STREAM: &str = "stream";
/// The operations to pick from. Repeating an entry makes it more likely.
const OPERATIONS: [Activity; 9] = [
    Activity::Request,
    Activity::Request,
    Activity::Request,
    Activity::OneWayMessage,
    Activity::Stream,
    Activity::Stream,
    Activity::Stream,
    Activity::Metadata,
    Activity::Broadcast,
];
/// The maximum delay between writes. Streams stay open for seconds so that faults have a chance to
/// hit them.
const WRITE_GAP_MAX: Duration = secs(1);
/// The number of writes in each direction of a stream.
const WRITES: usize = 3;
/// The slow handler's maximum delay, which is also the timeout for requests to it.
const SLOW_TIME_MAX: Duration = secs(5);
const FLOOD_MESSAGES: usize = 64;
/// Message sizes for floods. At the largest size, a flood is twice the size of a connection's
/// window.
const FLOOD_MESSAGE_LENS: [usize; 3] = [1 << 10, 16 << 10, 256 << 10];

impl Member {
    pub(super) fn register_handlers(&self) {
        let messenger = self.node.messenger();
        messenger
            .handle_with(MESSAGE, self.clone(), Self::handle_message)
            .forever();
        let slow = async |member: Self, _| sleep(member.up_to(SLOW_TIME_MAX)).await;
        messenger.handle_with(SLOW, self.clone(), slow).forever();
        messenger
            .handle_with(STALLED, self.clone(), Self::handle_flood)
            .forever();
        messenger
            .handle_streams_with(STREAM, self.clone(), Self::handle_stream)
            .forever();
    }

    /// Picks a random operation and starts it if it's part of this seed's workload.
    pub(super) fn start_operation(&self) {
        let activity = self.pick(&OPERATIONS);
        let (member, to, id) = (self.clone(), self.any_member(), self.any_id());
        match activity {
            _ if !self.cluster.setup.has(activity) => {}
            Activity::Broadcast => self.broadcast(id),
            Activity::Metadata => self.spawn(async move { member.change_metadata().await }),
            Activity::OneWayMessage => self.spawn(async move { member.send(to, id).await }),
            Activity::Request => self.spawn(async move { member.request(to, id).await }),
            _ => self.spawn(async move { member.open_stream(to, id).await }),
        }
    }

    /// Either floods a member with one-way messages or sends 1 to 64 requests to the member's slow
    /// handler. Requests range from 1 byte to 256 KiB.
    pub(super) fn start_slow_requests(&self) {
        let (to, now) = (self.any_member(), self.cluster.network.elapsed());
        self.record(|life| life.bursts.push((now..=now + SLOW_TIME_MAX, to)));
        if self.below(2) == 0 {
            return self.flood(to, now + SLOW_TIME_MAX);
        }
        let payload = Bytes::from(vec![0; 1 << (2 * self.below(10))]);
        for _ in 0..1 << (2 * self.below(4)) {
            let (member, payload) = (self.clone(), payload.clone());
            self.spawn(async move {
                let (messenger, to) = (member.node.messenger(), member_id(to));
                let reply = messenger.request_with_timeout(SLOW_TIME_MAX, &to, SLOW, payload);
                if reply.await.is_ok() {
                    member.cluster.count(Work::SlowReply);
                }
            });
        }
    }

    /// Sends one-way messages to a handler that stalls until `end`. Unlike requests, one-way
    /// messages are acknowledged while still queued.
    fn flood(&self, to: NodeId, end: Duration) {
        let mut payload = (end.as_millis() as u64).to_be_bytes().to_vec();
        payload.resize(self.pick(&FLOOD_MESSAGE_LENS), 0);
        let payload = Bytes::from(payload);
        for _ in 0..FLOOD_MESSAGES {
            let (messenger, payload) = (self.node.messenger().clone(), payload.clone());
            self.spawn(async move {
                let to = member_id(to);
                let sent = messenger.send_with_timeout(SLOW_TIME_MAX, &to, STALLED, payload);
                let _ = sent.await;
            });
        }
    }

    async fn handle_flood(self, request: Request) {
        let end = *request
            .payload()
            .first_chunk()
            .expect("the payload should start with the end time");
        let end = Duration::from_millis(u64::from_be_bytes(end));
        sleep(end.saturating_sub(self.cluster.network.elapsed())).await;
    }

    /// Sets or removes one of a few keys.
    pub(super) async fn change_metadata(&self) {
        let key = format!("key-{}", self.below(3));
        let value = (self.below(4) > 0).then_some(self.any_id().to_be_bytes());
        if self.cluster.phase() == Phase::Chaos
            && let Ok(version) = self.node.update_metadata([(key, value)]).await
        {
            let now = self.cluster.network.elapsed();
            self.record(|life| {
                if version > life.metadata_version {
                    (life.metadata_version, life.metadata_changed_at) = (version, Some(now));
                }
            });
            self.cluster.count(Work::MetadataChange);
        }
    }

    /// Spawns an operation and counts it as in flight until it completes.
    fn spawn(&self, operation: impl Future<Output = ()> + Send + 'static) {
        let open = Arc::clone(&self.cluster.open);
        tokio::spawn(async move {
            operation.await;
            drop(open);
        });
    }

    /// Counts `work` only if it definitely used the transport under test, since QUIC can fall back
    /// to TCP.
    fn count_if_over_transport(&self, to: NodeId, work: Work) {
        let (mut connections, to) = (AdminHandle::new(&self.node).connections(), member_id(to));
        connections.retain(|connection| connection.has_messages && connection.member == to);
        let is_tested =
            |connection: &ConnectionInfo| connection.transport == self.cluster.setup.transport;
        if !connections.is_empty() && connections.iter().all(is_tested) {
            self.cluster.count(work);
        }
    }
}

// Messages.
impl Member {
    async fn request(&self, to: NodeId, id: u64) {
        self.record_message(Activity::Request, to, id);
        let (messenger, recipient) = (self.node.messenger(), member_id(to));
        let reply = messenger.request(&recipient, MESSAGE, payload::new(id));
        let outcome = reply.await.map(|reply| {
            let reply = payload::verify(&reply);
            assert_eq!(
                reply,
                payload::reply_id(id),
                "the reply should match the request"
            );
            self.count_if_over_transport(to, Work::Reply);
        });
        self.record_outcome(to, id, outcome);
    }

    async fn send(&self, to: NodeId, id: u64) {
        self.record_message(Activity::OneWayMessage, to, id);
        let (messenger, recipient) = (self.node.messenger(), member_id(to));
        let outcome = messenger.send(&recipient, MESSAGE, payload::new(id)).await;
        let outcome = outcome.map(|()| self.cluster.count(Work::OneWayMessage));
        self.record_outcome(to, id, outcome);
    }

    fn broadcast(&self, id: u64) {
        let (live, messenger) = (self.node.live(), self.node.messenger());
        for to in live.iter() {
            self.record_message(Activity::Broadcast, number(to.id()), id);
        }
        let mut outcomes = messenger.broadcast(&*live, MESSAGE, payload::new(id));
        let member = self.clone();
        self.spawn(async move {
            while let Some((to, outcome)) = outcomes.next().await {
                let outcome = outcome.map(|()| member.cluster.count(Work::Broadcast));
                member.record_outcome(number(&to), id, outcome);
            }
        });
    }

    async fn handle_message(self, request: Request) -> Bytes {
        let id = payload::verify(request.payload());
        let is_new = self.cluster.history.lock().handled.insert((id, self.id));
        assert!(is_new, "message {id} should be handled only once");
        let now = self.cluster.network.elapsed();
        self.record(|life| life.replies.push((now, id)));
        payload::new(payload::reply_id(id))
    }

    fn record_message(&self, activity: Activity, to: NodeId, id: u64) {
        let message = Message {
            activity,
            sender: self.life,
            sent_at: self.cluster.network.elapsed(),
            precedes_leave: self.record(|life| life.leave.is_none()),
            outcome: None,
        };
        let mut history = self.cluster.history.lock();
        history.messages.insert((id, to), message);
    }

    fn record_outcome(&self, to: NodeId, id: u64, outcome: Result<(), MessageError>) {
        if outcome.is_err() {
            self.cluster.count(Work::FailedMessage);
        }
        let now = self.cluster.network.elapsed();
        let mut history = self.cluster.history.lock();
        let message = history.messages.get_mut(&(id, to));
        message
            .expect("the message should have been recorded")
            .outcome = Some((now, outcome));
    }
}

// Streams.
impl Member {
    async fn open_stream(&self, to: NodeId, id: u64) {
        let opened_at = self.cluster.network.elapsed();
        let index = self.record(|life| {
            life.streams.push((opened_at..=NEVER, to));
            life.streams.len() - 1
        });
        if let Ok(mut stream) = self
            .node
            .messenger()
            .open_stream(&member_id(to), STREAM)
            .await
            && self.write(&mut stream, id).await.is_some()
            && let Some(reply) = self.read(&mut stream).await
        {
            assert_eq!(
                reply,
                payload::reply_id(id),
                "the reply should match the request"
            );
            self.count_if_over_transport(to, Work::CompleteStream);
        }
        let lifetime = opened_at..=self.cluster.network.elapsed();
        self.record(|life| life.streams[index].0 = lifetime);
    }

    async fn handle_stream(self, incoming: IncomingStream) {
        let _open = Arc::clone(&self.cluster.open);
        let mut stream = incoming.accept();
        if let Some(id) = self.read(&mut stream).await {
            self.write(&mut stream, payload::reply_id(id)).await;
        }
    }

    /// Writes a payload in pieces and finishes the stream.
    ///
    /// Returns `None` if a write fails or if the stream is randomly chosen to be abandoned. The
    /// caller then drops the stream.
    async fn write(&self, stream: &mut ByteStream, id: u64) -> Option<()> {
        let mut rest = payload::new(id);
        for _ in 1..WRITES {
            let piece = rest.split_to(self.below(rest.len()));
            stream.write_bytes(piece).await.ok()?;
            sleep(self.up_to(WRITE_GAP_MAX)).await;
            if self.below(20) == 0 {
                return None;
            }
        }
        stream.write_bytes(rest).await.ok()?;
        stream.finish().ok()
    }

    /// Reads and verifies a payload, returning its id, or `None` if the stream fails.
    async fn read(&self, stream: &mut ByteStream) -> Option<u64> {
        let mut read = Vec::new();
        loop {
            match stream.read_bytes().await {
                Ok(Some(bytes)) => read.extend_from_slice(&bytes),
                Ok(None) => return Some(payload::verify(&read)),
                Err(_) => {
                    payload::verify_prefix(&read)?;
                    self.cluster.count(Work::BrokenStream);
                    return None;
                }
            }
        }
    }
}
