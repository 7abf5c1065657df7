//! Tests what happens to calls and streams when their node leaves, is aborted or loses its runtime.
//!
//! The truncated-stream test runs in real time, since it depends on the order in which a runtime's
//! threads drop their tasks.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use phalanx::errors::StreamError;
use phalanx::{DeliveryStatus, IncomingStream, MessagingConfig};
use phalanx_test_support::seeds;
use tokio::sync::{Semaphore, mpsc};

use super::fixture::{
    ConnectedNodes, NodeFixture, assert_carries, id, read_all, send_request, until, with_timeout,
};

over_all_transports!(Threads: truncated_stream_never_ends_cleanly);
over_all_transports!(
    leave_waits_for_running_request,
    leave_waits_for_message_in_flight,
    leave_waits_for_stream_in_flight,
    expired_leave_fails_running_request,
    leave_skips_dropped_stream,
    leave_skips_cancelled_stream_open,
    leave_skips_queued_one_way_messages,
);

/// Effectively disables heartbeats, which would otherwise hide a missed wakeup.
fn without_heartbeats() -> MessagingConfig {
    let mut config = MessagingConfig::default();
    config.heartbeat_interval = HOUR;
    config.heartbeat_timeout = 2 * HOUR;
    config
}

const HOUR: Duration = Duration::from_secs(3_600);
/// Longer than a leave takes when it has nothing to wait for.
const SLOW_HANDLER_TIME: Duration = Duration::from_millis(700);

/// Each round stops a node with open streams in one of three ways, and each seed covers all three.
async fn truncated_stream_never_ends_cleanly(fixture: NodeFixture) {
    const CONCURRENCY: usize = 12;
    let fixture = Arc::new(fixture);
    let mut rounds = tokio::task::JoinSet::new();
    for round in seeds(1..=4).flat_map(|seed| 3 * seed..3 * seed + 3) {
        if rounds.len() == CONCURRENCY {
            rounds.join_next().await.unwrap().unwrap();
        }
        let fixture = Arc::clone(&fixture);
        rounds.spawn(async move { stop_writer(&fixture, round).await });
    }
    rounds.join_all().await;
}

/// Connects a writer on its own runtime to a reader, starting over if they fall back to TCP.
async fn connect_writer(fixture: &NodeFixture, round: u64) -> (ConnectedNodes, DroppableRuntime) {
    const ATTEMPTS: usize = 3;
    for attempt in 0..ATTEMPTS {
        let server = fixture
            .start(&format!("reader-{round}-{attempt}"), None)
            .await;
        let name = format!("writer-{round}-{attempt}");
        fixture.issue(&name);
        let builder = fixture.builder(&name).contact_point(server.addr());
        let runtime = DroppableRuntime::new();
        let client = runtime.handle().spawn(builder.start()).await;
        let client = client.unwrap().unwrap();
        if let Some(pair) = ConnectedNodes::try_between(fixture, client, server).await {
            return (pair, runtime);
        }
    }
    panic!("round {round}: failed to connect over QUIC in {ATTEMPTS} attempts");
}

async fn stop_writer(fixture: &NodeFixture, round: u64) {
    const UNFINISHED: usize = 8;
    const LEN: usize = 20_000;
    let (mut pair, runtime) = connect_writer(fixture, round).await;

    let mut writers = Vec::new();
    let mut readers = Vec::new();
    for _ in 0..UNFINISHED {
        let (mut local, mut remote) = pair.stream().await;
        assert_carries(&mut local, &mut remote).await;
        writers.push(local);
        readers.push(tokio::spawn(read_all(remote)));
    }
    // This stream's data and its end race with the shutdown.
    let (mut local, remote) = pair.stream().await;
    let finished = tokio::spawn(read_all(remote));
    local.write_bytes(vec![0; LEN].into()).await.unwrap();
    local.finish().unwrap();
    match round % 3 {
        0 => drop(pair.client.abort().await),
        1 => drop(pair.client.leave(Duration::from_millis(1)).await),
        _ => drop(runtime),
    }

    for reader in readers {
        let (_, end) = with_timeout(reader).await.unwrap();
        let is_closed = matches!(end, Err(StreamError::Closed(_)));
        assert!(is_closed, "round {round}: expected `Closed`, got {end:?}");
    }
    let (len, end) = with_timeout(finished).await.unwrap();
    assert!(
        end.is_err() || len == LEN,
        "round {round}: the stream was silently truncated to {len} bytes"
    );
    pair.server.abort().await;
}

/// A runtime that can be dropped from async code, which drops its tasks in no particular order.
struct DroppableRuntime(Option<tokio::runtime::Runtime>);

impl DroppableRuntime {
    fn new() -> Self {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(2).enable_all().build();
        Self(Some(runtime.unwrap()))
    }

    fn handle(&self) -> &tokio::runtime::Handle {
        self.0.as_ref().unwrap().handle()
    }
}

impl Drop for DroppableRuntime {
    fn drop(&mut self) {
        self.0.take().unwrap().shutdown_background();
    }
}

async fn leave_waits_for_running_request(fixture: NodeFixture) {
    let pair = ConnectedNodes::start(&fixture, without_heartbeats()).await;
    let gate = Arc::new(Semaphore::new(0));
    let server = pair.server.messenger();
    let _gated = server.handle_with("gated", Arc::clone(&gate), async |gate, _| {
        drop(gate.acquire().await);
        vec![0; 300_000]
    });
    let leave = async {
        until(|| server.stats().calls == 1).await;
        let release = async {
            // The node refuses new requests once it has begun to leave.
            while send_request(&pair.client, "2", "echo", "").await.is_ok() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            gate.close();
        };
        tokio::join!(pair.server.leave(HOUR), release);
    };
    let request = send_request(&pair.client, "2", "gated", "");
    let (reply, ()) = tokio::join!(request, with_timeout(leave));
    assert_eq!(reply.unwrap().len(), 300_000);
}

/// The message arrives after the leaving node has found that no handlers are running. The message's
/// handler then outlives the connection.
async fn leave_waits_for_message_in_flight(fixture: NodeFixture) {
    let pair = ConnectedNodes::start(&fixture, without_heartbeats()).await;
    let is_handled = Arc::new(AtomicBool::new(false));
    let server = pair.server.messenger();
    let _slow = server.handle_with("slow", Arc::clone(&is_handled), async |is_handled, _| {
        tokio::time::sleep(SLOW_HANDLER_TIME).await;
        is_handled.store(true, Ordering::SeqCst);
    });
    let (client, to) = (pair.client.messenger(), pair.server_id());
    let send = client.send(&to, "slow", "x");
    let (sent, _) = tokio::join!(send, with_timeout(pair.server.leave(HOUR)));
    sent.unwrap();
    assert!(is_handled.load(Ordering::SeqCst));
}

/// The stream finishes in both directions and the connection closes, all before the handler reads
/// from the stream.
async fn leave_waits_for_stream_in_flight(fixture: NodeFixture) {
    let pair = ConnectedNodes::start(&fixture, without_heartbeats()).await;
    let (sender, mut received) = mpsc::unbounded_channel();
    let server = pair.server.messenger();
    let _slow = server.handle_streams_with("slow", sender, async |sender, stream| {
        let mut stream = stream.accept();
        stream.finish().unwrap();
        tokio::time::sleep(SLOW_HANDLER_TIME).await;
        sender.send(read_all(stream).await).unwrap();
    });
    let write = async {
        let mut stream = super::fixture::open(&pair.client, "2", "slow")
            .await
            .unwrap();
        stream.write_bytes(Bytes::from_static(b"x")).await.unwrap();
        stream.finish().unwrap();
        assert_eq!(read_all(stream).await, (0, Ok(())));
    };
    tokio::join!(write, with_timeout(pair.server.leave(HOUR)));
    assert_eq!(received.try_recv(), Ok((1, Ok(()))));
}

async fn expired_leave_fails_running_request(fixture: NodeFixture) {
    let pair = ConnectedNodes::start(&fixture, without_heartbeats()).await;
    let server = pair.server.messenger();
    let _never = server.handle("never", |_| std::future::pending::<()>());
    let leave = async {
        until(|| server.stats().calls == 1).await;
        pair.server.leave(Duration::from_millis(50)).await;
    };
    let request = send_request(&pair.client, "2", "never", "");
    let (reply, ()) = tokio::join!(request, with_timeout(leave));
    assert_eq!(reply.unwrap_err().delivery(), DeliveryStatus::Unknown);
}

/// The peer keeps its end open, like a server waiting for the next event to send.
async fn leave_skips_dropped_stream(fixture: NodeFixture) {
    let mut pair = ConnectedNodes::start(&fixture, without_heartbeats()).await;
    let (local, _remote) = pair.stream().await;
    let drop_during_leave = async {
        while send_request(&pair.server, "1", "none", "").await
            == Err(phalanx::MessageError::NoHandler)
        {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        drop(local);
    };
    with_timeout(async { tokio::join!(pair.client.leave(HOUR), drop_during_leave) }).await;
}

async fn leave_skips_cancelled_stream_open(fixture: NodeFixture) {
    let pair = ConnectedNodes::start(&fixture, without_heartbeats()).await;
    let (sender, mut offered) = mpsc::unbounded_channel();
    let keep = move |stream: IncomingStream| {
        let _ = sender.send(stream);
        async {}
    };
    let _keep = pair.server.messenger().handle_streams("keep", keep);
    let _unanswered = tokio::select! {
        _ = super::fixture::open(&pair.client, "2", "keep") => panic!("the open should hang"),
        stream = offered.recv() => stream,
    };
    with_timeout(pair.client.leave(HOUR)).await;
}

/// Once a message has been accepted, it no longer needs its sender.
async fn leave_skips_queued_one_way_messages(fixture: NodeFixture) {
    let mut options = without_heartbeats();
    options.handlers_max = NonZeroUsize::MIN;
    let pair = ConnectedNodes::start(&fixture, options).await;
    let handled = Arc::new(Semaphore::new(0));
    let gate = Arc::new(Semaphore::new(0));
    let state = (Arc::clone(&gate), Arc::clone(&handled));
    let server = pair.server.messenger();
    let _gated = server.handle_with("gated", state, async |(gate, handled), _| {
        drop(gate.acquire().await);
        handled.add_permits(1);
    });
    let client = pair.client.messenger();
    for _ in 0..3 {
        let payload = Bytes::from_static(b"x");
        client.send(&id("2"), "gated", payload).await.unwrap();
    }
    with_timeout(pair.client.leave(HOUR)).await;
    gate.close();
    until(|| handled.available_permits() == 3).await;
}
