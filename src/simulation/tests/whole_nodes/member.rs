//! [`Member`]: the program of each member. It asserts that all bytes that it reads are correct.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::history::Work;
use super::{Cluster, MEMBERS, POLL_INTERVAL, Phase, TestResult, payload, recovery, secs};
use crate::model::rng::SimRng;
use phalanx_gossip::member::MemberId;
use phalanx_messages::{DeliveryStatus, MessageError};
use phalanx_node::transport::messages::ByteStream;
use phalanx_node::{ConnectionInfo, IncomingStream, Node, NodeBuilder, ReloadError, Request};
use phalanx_protocol::membership::QuorumStatus;

const MESSAGE: &str = "message";
const STREAM: &str = "stream";
/// The longest time between the starts of two messages, streams or metadata changes.
const OPERATION_GAP_MAX: Duration = Duration::from_millis(600);
/// The longest time between two renewals or drains.
const MAINTENANCE_GAP_MAX: Duration = secs(30);
/// The longest time between two writes. Streams stay open for seconds, so that faults hit them.
const WRITE_GAP_MAX: Duration = secs(1);
/// The number of writes of a stream in each direction.
const WRITES: usize = 3;
/// The longest timeout of `drain` and `leave`. It is often too short for the open streams.
const LEAVE_TIMEOUT_MAX: Duration = secs(2);

/// One node of a member, and the work that it does.
#[derive(Clone)]
struct Member {
    cluster: Arc<Cluster>,
    id: String,
    node: Node,
    random: Arc<Mutex<SimRng>>,
}

/// Starts the program of a member. After each drain, it starts a new node.
pub(super) async fn start(
    cluster: Arc<Cluster>,
    id: String,
    builder: NodeBuilder,
) -> TestResult<()> {
    let mut member = Member::start(cluster, id, builder).await?;
    tokio::spawn(async move {
        loop {
            member.run().await;
            let Member { cluster, id, .. } = member;
            let builder = cluster.network.node(&id);
            member = Member::start(cluster, id, builder)
                .await
                .expect("the ports are free");
        }
    });
    Ok(())
}

// The life of a node.
impl Member {
    async fn start(cluster: Arc<Cluster>, id: String, builder: NodeBuilder) -> TestResult<Self> {
        let builder = builder.voters(MEMBERS).transport(cluster.transport);
        let tls = cluster.certificates.lock().tls_config(&id);
        let node = builder.tls(tls).start().await?;
        cluster.nodes.lock().insert(id.clone(), node.clone());
        // Each node has its own generator, so that shrinking changes little of the others' work.
        let random = SimRng::new(cluster.network.random(u64::MAX), &id);
        let member = Self {
            cluster,
            id,
            node,
            random: Arc::new(random.into()),
        };
        let messenger = member.node.messenger();
        recovery::serve(&messenger);
        messenger
            .handle_with(MESSAGE, member.clone(), Self::handle_message)
            .forever();
        messenger
            .handle_streams_with(STREAM, member.clone(), Self::handle_stream)
            .forever();
        Ok(member)
    }

    /// Works until the node has drained and left.
    async fn run(&self) {
        tokio::select! {
            biased;
            () = self.maintain() => {}
            () = self.start_operations() => {}
            () = self.record_quorum() => {}
        }
    }

    /// Renews the certificate from time to time, and finally drains and leaves.
    async fn maintain(&self) {
        loop {
            tokio::select! {
                biased;
                reason = self.node.stopped() => panic!("{} has stopped: {reason}", self.id),
                () = sleep(self.up_to(MAINTENANCE_GAP_MAX)) => {}
            }
            if self.cluster.phase() != Phase::Chaos {
                continue;
            }
            if self.below(3) == 0 {
                return self.drain_and_leave().await;
            }
            tokio::spawn(self.clone().renew_certificate());
        }
    }

    async fn renew_certificate(self) {
        tracing::info!("renews its certificate");
        self.cluster.certificates.lock().renew(&self.id);
        let renewed = self.cluster.certificates.lock().tls_config(&self.id);
        match self.node.reload_tls_with(renewed).await {
            Ok(outcome) if outcome.is_renewed => self.cluster.count(Work::Renewal),
            // The node presents the certificate later, when members have verified it.
            Ok(_) | Err(ReloadError::NotRunning) => {}
            Err(error) => panic!("{} refuses a valid certificate: {error}", self.id),
        }
    }

    async fn drain_and_leave(&self) {
        tracing::info!("drains");
        self.cluster.nodes.lock().remove(&self.id);
        let drained = self.node.drain(self.up_to(LEAVE_TIMEOUT_MAX)).await;
        if drained.acknowledged > 0 {
            self.cluster.count(Work::Drain);
        }
        self.node.leave(self.up_to(LEAVE_TIMEOUT_MAX)).await;
    }

    async fn record_quorum(&self) {
        loop {
            match self.node.quorum() {
                QuorumStatus::Majority => {
                    let said = (self.id.clone(), self.cluster.network.elapsed());
                    self.cluster.history.lock().majorities.push(said);
                    self.cluster.count(Work::Majority);
                }
                QuorumStatus::Minority => self.cluster.count(Work::Minority),
                _ => {}
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn below(&self, bound: usize) -> usize {
        self.random.lock().below(bound)
    }

    fn up_to(&self, max: Duration) -> Duration {
        self.random.lock().up_to(max)
    }
}

// Messages, streams and metadata.
impl Member {
    async fn start_operations(&self) {
        loop {
            sleep(self.up_to(OPERATION_GAP_MAX)).await;
            if self.cluster.phase() != Phase::Completion {
                tokio::spawn(self.clone().operate());
            }
        }
    }

    async fn operate(self) {
        let _open = Arc::clone(&self.cluster.open);
        let to = MEMBERS[self.below(MEMBERS.len())].parse().expect("an id");
        let id = self.random.lock().between(0, u64::MAX - 1);
        match self.below(8) {
            0..3 => self.request(&to, id).await,
            3 => self.send(&to, id).await,
            4..7 => self.open_stream(&to, id).await,
            _ => self.change_metadata(id).await,
        }
    }

    async fn request(&self, to: &MemberId, id: u64) {
        let messenger = self.node.messenger();
        match messenger.request(to, MESSAGE, payload::new(id)).await {
            Ok(reply) => {
                assert_eq!(
                    payload::verify(&reply),
                    payload::reply_id(id),
                    "wrong reply"
                );
                self.count_if_over_transport(to, Work::Reply);
            }
            Err(error) => self.record_failure(id, &error),
        }
    }

    async fn send(&self, to: &MemberId, id: u64) {
        let messenger = self.node.messenger();
        match messenger.send(to, MESSAGE, payload::new(id)).await {
            Ok(()) => {
                self.cluster.history.lock().acknowledged.insert(id);
                self.cluster.count(Work::OneWayMessage);
            }
            Err(error) => self.record_failure(id, &error),
        }
    }

    fn record_failure(&self, id: u64, error: &MessageError) {
        if error.delivery() == DeliveryStatus::NotSent {
            self.cluster.history.lock().not_sent.insert(id);
        }
        self.cluster.count(Work::FailedMessage);
    }

    async fn handle_message(self, request: Request) -> Bytes {
        let id = payload::verify(request.payload());
        let is_new = self.cluster.history.lock().handled.insert(id);
        assert!(is_new, "message {id} is handled twice");
        payload::new(payload::reply_id(id))
    }

    async fn open_stream(&self, to: &MemberId, id: u64) {
        if let Ok(mut stream) = self.node.messenger().open_stream(to, STREAM).await
            && self.write(&mut stream, id).await.is_some()
            && let Some(reply) = self.read(&mut stream).await
        {
            assert_eq!(reply, payload::reply_id(id), "wrong reply on a stream");
            self.count_if_over_transport(to, Work::CompleteStream);
        }
    }

    async fn handle_stream(self, incoming: IncomingStream) {
        let _open = Arc::clone(&self.cluster.open);
        let mut stream = incoming.accept();
        if let Some(id) = self.read(&mut stream).await {
            self.write(&mut stream, payload::reply_id(id)).await;
        }
    }

    /// Writes a payload in pieces, and finishes the stream. Returns `None` after an error, or if it
    /// gives up on purpose. The caller then drops the stream.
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

    /// Reads a payload, and returns its id. Returns `None` after an error.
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

    /// Sets or removes one of a few keys.
    async fn change_metadata(&self, value: u64) {
        let key = format!("key-{}", self.below(3));
        let value = (self.below(4) > 0).then_some(value.to_be_bytes());
        if self.cluster.phase() == Phase::Chaos
            && self.node.update_metadata([(key, value)]).await.is_ok()
        {
            self.cluster.count(Work::MetadataChange);
        }
    }

    /// Counts work unless it may have used another transport, because QUIC falls back to TCP.
    fn count_if_over_transport(&self, to: &MemberId, work: Work) {
        let mut connections = self.node.connections();
        connections.retain(|connection| connection.has_messages && connection.member == *to);
        let is_tested =
            |connection: &ConnectionInfo| connection.transport == self.cluster.transport;
        if !connections.is_empty() && connections.iter().all(is_tested) {
            self.cluster.count(work);
        }
    }
}
