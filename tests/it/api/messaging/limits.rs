//! Exhausts each per-connection limit with slow readers or stuck handlers, and checks that other
//! traffic still gets through.

use std::num::{NonZeroU32, NonZeroUsize};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use phalanx::{DeliveryStatus, MessageError, MessagingConfig};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::fixture::{
    ConnectedNodes, NodeFixture, assert_carries, read_all, until, with_timeout, write_forever,
};

over_all_transports!(
    last_stream_slot_is_usable,
    unread_streams_block_no_request,
    stream_window_bounds_unread_bytes,
    full_call_slots_block_no_stream,
    full_request_window_blocks_no_stream,
);

/// The timeout for operations that are expected to block.
const SHORT_TIMEOUT: Duration = Duration::from_millis(200);
const NOT_SENT: MessageError = MessageError::timed_out(DeliveryStatus::NotSent);

async fn last_stream_slot_is_usable(fixture: NodeFixture) {
    let options = MessagingConfig::default();
    let mut pair = ConnectedNodes::start(&fixture, options.clone()).await;
    let mut kept = Vec::new();
    for _ in 1..options.streams_max.get() {
        kept.push(pair.stream().await);
    }
    for _ in 0..10 {
        let (mut local, mut remote) = pair.stream().await;
        assert_carries(&mut local, &mut remote).await;
    }
    kept.push(pair.stream().await);

    let messenger = pair.client.messenger();
    let to = pair.server_id();
    let above = messenger.open_stream_with_timeout(SHORT_TIMEOUT, &to, "pair");
    assert_eq!(above.await.err(), Some(NOT_SENT));
    pair.assert_echo().await;
    kept.swap_remove(0);
    let (mut local, mut remote) = pair.stream().await;
    assert_carries(&mut local, &mut remote).await;
}

/// The unread data adds up to more than a QUIC connection's window.
async fn unread_streams_block_no_request(fixture: NodeFixture) {
    const UNREAD: u32 = 136;
    const WINDOW: u32 = 128 << 10;
    let mut options = MessagingConfig::default();
    options.streams_max = NonZeroU32::new(UNREAD + 1).unwrap();
    options.stream_window = NonZeroU32::new(WINDOW).unwrap();
    let mut pair = ConnectedNodes::start(&fixture, options).await;
    let (mut local, mut remote) = pair.stream().await;
    let mut unread = Vec::new();
    for _ in 0..UNREAD {
        let (writer, reader) = pair.stream().await;
        tokio::spawn(write_forever(writer));
        unread.push(reader);
    }
    until(|| pair.server.messenger().stats().bytes_in >= u64::from(UNREAD * WINDOW)).await;
    pair.assert_echo().await;
    assert_carries(&mut local, &mut remote).await;
    assert_carries(&mut remote, &mut local).await;
}

async fn stream_window_bounds_unread_bytes(fixture: NodeFixture) {
    const WINDOW: u32 = 10_000;
    const LEN: usize = 600 << 10;
    let mut options = MessagingConfig::default();
    options.stream_window = NonZeroU32::new(WINDOW).unwrap();
    let mut pair = ConnectedNodes::start(&fixture, options).await;
    let (mut local, remote) = pair.stream().await;
    let received = || pair.server.messenger().stats().bytes_in;
    local.write_bytes(vec![1; LEN].into()).await.unwrap();
    until(|| received() >= WINDOW.into()).await;
    let blocked = timeout(SHORT_TIMEOUT, local.write_bytes(Bytes::from_static(b"x"))).await;
    assert!(blocked.is_err());
    // Allow a little extra for framing.
    assert!(
        received() < u64::from(WINDOW) + 1_000,
        "the window should limit the transfer, got {} bytes",
        received()
    );
    local.finish().unwrap();
    assert_eq!(with_timeout(read_all(remote)).await, (LEN, Ok(())));
}

async fn full_call_slots_block_no_stream(fixture: NodeFixture) {
    let load = StuckHandlerLoad {
        subjects: 1_030,
        calls_per_subject: 1,
        payload_len: 1,
        admitted: 1_024,
    };
    load.check(&fixture).await;
}

/// Three calls reach their handlers, and eight more fill the 8 MiB window.
async fn full_request_window_blocks_no_stream(fixture: NodeFixture) {
    let load = StuckHandlerLoad {
        subjects: 3,
        calls_per_subject: 4,
        payload_len: 1 << 20,
        admitted: 3 + 8,
    };
    load.check(&fixture).await;
}

/// A load that sends stuck handlers more requests than a connection will admit.
struct StuckHandlerLoad {
    subjects: usize,
    calls_per_subject: usize,
    payload_len: usize,
    admitted: usize,
}

impl StuckHandlerLoad {
    /// Checks that the excess requests wait without being lost, and that streams keep working.
    async fn check(&self, fixture: &NodeFixture) {
        let mut options = MessagingConfig::default();
        options.handlers_max = NonZeroUsize::MIN;
        options.request_timeout = Duration::MAX;
        let mut pair = ConnectedNodes::start(fixture, options).await;
        let gate = Arc::new(Semaphore::new(0));
        let payload = Bytes::from(vec![0; self.payload_len]);
        let mut requests = JoinSet::new();
        for subject in (0..self.subjects).map(|number| number.to_string()) {
            let stuck = async |gate: Arc<Semaphore>, _| drop(gate.acquire().await);
            let server = pair.server.messenger();
            server
                .handle_with(&subject, Arc::clone(&gate), stuck)
                .forever();
            for _ in 0..self.calls_per_subject {
                let messenger = pair.client.messenger().clone();
                let to = pair.server_id();
                let subject = subject.clone();
                let payload = payload.clone();
                requests.spawn(async move { messenger.request(&to, &subject, payload).await });
            }
        }
        until(|| pair.server.messenger().stats().calls == self.admitted).await;

        let messenger = pair.client.messenger();
        let to = pair.server_id();
        let above = messenger.request_with_timeout(SHORT_TIMEOUT, &to, "echo", "x");
        assert_eq!(above.await, Err(NOT_SENT));
        let (mut local, mut remote) = pair.stream().await;
        assert_carries(&mut local, &mut remote).await;
        assert_eq!(pair.server.messenger().stats().calls, self.admitted);

        gate.close();
        for reply in with_timeout(requests.join_all()).await {
            reply.unwrap();
        }
    }
}
