//! Tests that byte streams between members are ordered and bidirectional, and that many can be open
//! at once without blocking each other.

use std::assert_matches;
use std::num::NonZeroU32;
use std::time::Duration;

use bytes::Bytes;
use phalanx::{HandlerError, HandlerGuard, IncomingStream, MessageError, MessagingConfig, Node};
use phalanx_messages::StreamError;
use phalanx_node::messaging::connection::ByteStream;
use phalanx_test_support::quick_or_full;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;

use super::fixture::{
    ConnectedNodes, NodeFixture, assert_carries, id, open, send_request, until, with_timeout,
};
use phalanx_node::AdminHandle;

over_all_transports!(
    stream_supports_half_close,
    stream_reset_reaches_peer_with_code,
    dropped_stream_resets_remote_end,
    stalled_stream_does_not_block_others,
    leaving_node_flushes_stream_to_slow_reader,
    node_can_open_stream_to_itself,
    idle_writer_learns_of_stop,
    stopped_streams_block_no_new_stream,
);

/// Accepts streams on `subject` and hands them to the test.
fn accept_streams(
    node: &Node,
    subject: &str,
) -> (HandlerGuard, mpsc::UnboundedReceiver<ByteStream>) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let guard = node
        .messenger()
        .handle_streams(subject, move |stream: IncomingStream| {
            let _ = sender.send(stream.accept());
            async {}
        });
    (guard, receiver)
}

async fn stream_supports_half_close(fixture: NodeFixture) {
    let (one, two) = fixture.pair().await;
    let _upper = two
        .messenger()
        .handle_streams("upper", async |stream: IncomingStream| {
            assert_eq!((stream.sender(), stream.subject()), (&id("1"), "upper"));
            let mut stream = stream.accept();
            let mut text = String::new();
            stream.read_to_string(&mut text).await.unwrap();
            stream
                .write_all(text.to_uppercase().as_bytes())
                .await
                .unwrap();
            stream.shutdown().await.unwrap();
        });
    let _refuses = two
        .messenger()
        .handle_streams("full", async |stream: IncomingStream| {
            stream.refuse(HandlerError::new("queue full"));
        });
    let mut stream = open(&one, "2", "upper").await.unwrap();
    stream.write_all(b"half ").await.unwrap();
    stream.write_all(b"closed").await.unwrap();
    stream.shutdown().await.unwrap();
    let mut reply = String::new();
    with_timeout(stream.read_to_string(&mut reply))
        .await
        .unwrap();
    assert_eq!(reply, "HALF CLOSED");
    drop(stream);
    let refused = open(&one, "2", "full").await.err();
    let message = "queue full".to_owned();
    assert_eq!(refused, Some(MessageError::handler_failed(message)));
    until(|| AdminHandle::new(&one).snapshot().stats.messaging.streams == 0).await;
    until(|| AdminHandle::new(&two).snapshot().stats.messaging.streams == 0).await;
}

async fn stream_reset_reaches_peer_with_code(fixture: NodeFixture) {
    let (one, two) = fixture.pair().await;
    let (_log, mut opened) = accept_streams(&two, "log");
    let mut local = open(&one, "2", "log").await.unwrap();
    let mut remote = with_timeout(opened.recv()).await.unwrap();
    local.write_bytes(Bytes::from_static(b"x")).await.unwrap();
    assert_eq!(
        with_timeout(remote.read_bytes()).await.unwrap().unwrap(),
        "x"
    );
    remote.reset(7);
    let read = with_timeout(local.read_bytes()).await;
    assert_eq!(read, Err(StreamError::Reset(7)));
    let written = with_timeout(async {
        loop {
            if let Err(error) = local.write_bytes(Bytes::from_static(b"x")).await {
                return error;
            }
            tokio::task::yield_now().await;
        }
    });
    assert_eq!(written.await, StreamError::Stopped(7));
    // A stream fails when its peer dies.
    let mut local = open(&one, "2", "log").await.unwrap();
    let remote = with_timeout(opened.recv()).await.unwrap();
    two.abort().await;
    let read = with_timeout(local.read_bytes()).await;
    assert_matches!(read, Err(StreamError::Closed(_)));
    drop(remote);
}

/// QUIC discards a stream's data if the stream is reset before the peer has read it.
async fn dropped_stream_resets_remote_end(fixture: NodeFixture) {
    let mut options = MessagingConfig::default();
    options.streams_max = NonZeroU32::new(500).unwrap();
    let (one, two) = fixture.pair_with(options).await;
    let (_log, mut opened) = accept_streams(&two, "log");
    for _ in 0..100 {
        drop(open(&one, "2", "log").await.unwrap());
    }
    for _ in 0..100 {
        let mut remote = with_timeout(opened.recv()).await.unwrap();
        assert_eq!(
            with_timeout(remote.read_bytes()).await,
            Err(StreamError::Reset(0))
        );
    }
    // QUIC's stream limit grows with the number of open streams.
    let mut pairs = Vec::new();
    for _ in 0..500 {
        let mut local = open(&one, "2", "log").await.unwrap();
        local.write_all(b"x").await.unwrap();
        let mut remote = with_timeout(opened.recv()).await.unwrap();
        assert_eq!(with_timeout(remote.read_u8()).await.unwrap(), b'x');
        pairs.push((local, remote));
    }
    drop(pairs);
    until(|| AdminHandle::new(&one).snapshot().stats.messaging.streams == 0).await;
    until(|| AdminHandle::new(&two).snapshot().stats.messaging.streams == 0).await;
}

/// One stream carries many windows' worth of data while another on the same connection is stalled
/// by its reader. Requests must still get through too.
async fn stalled_stream_does_not_block_others(fixture: NodeFixture) {
    const FILL_LEN: usize = 64 << 20;
    let len: usize = quick_or_full(4 << 20, 64 << 20);
    let (one, two) = fixture.pair().await;
    let _echo = two.messenger().handle("echo", super::echo);
    let (_stalled, mut stalled) = accept_streams(&two, "stalled");
    let (_bulk, mut bulk) = accept_streams(&two, "bulk");
    let mut full = open(&one, "2", "stalled").await.unwrap();
    let unread = with_timeout(stalled.recv()).await.unwrap();
    let chunk = Bytes::from(vec![3; 64 << 10]);
    let filler = tokio::spawn(async move {
        let mut written = 0_usize;
        while written < FILL_LEN && full.write_bytes(chunk.clone()).await.is_ok() {
            written += chunk.len();
        }
        written
    });
    let mut sends = open(&one, "2", "bulk").await.unwrap();
    let mut reads = with_timeout(bulk.recv()).await.unwrap();
    let sender = tokio::spawn(async move {
        for n in 0..len / (64 << 10) {
            let chunk = vec![u8::try_from(n % 251).unwrap(); 64 << 10];
            sends.write_bytes(chunk.into()).await.unwrap();
        }
        sends.finish().unwrap();
        // Finish both directions, or the stream would be reset.
        assert_eq!(sends.read_bytes().await.unwrap(), None);
    });
    let mut read = Vec::with_capacity(len);
    while let Some(bytes) = with_timeout(reads.read_bytes()).await.unwrap() {
        read.extend_from_slice(&bytes);
    }
    assert_eq!(read.len(), len);
    for (n, chunk) in read.chunks(64 << 10).enumerate() {
        assert!(chunk == [u8::try_from(n % 251).unwrap(); 64 << 10]);
    }
    reads.finish().unwrap();
    with_timeout(sender).await.unwrap();
    let reply = send_request(&one, "2", "echo", "x").await;
    assert_eq!(reply.unwrap(), "x");
    assert!(
        !filler.is_finished(),
        "the writer should be blocked by flow control"
    );
    drop(unread);
    let written = with_timeout(filler).await.unwrap();
    assert!(written < FILL_LEN / 8, "too much buffered: {written} bytes");
    assert_eq!(
        AdminHandle::new(&one)
            .snapshot()
            .stats
            .messaging
            .connections,
        1
    );
}

/// The last bytes are still in flight when the node starts to leave.
async fn leaving_node_flushes_stream_to_slow_reader(fixture: NodeFixture) {
    const LEN: usize = 600 << 10;
    let (one, two) = fixture.pair().await;
    let (_log, mut opened) = accept_streams(&two, "log");
    let mut local = open(&one, "2", "log").await.unwrap();
    let mut remote = with_timeout(opened.recv()).await.unwrap();
    remote.finish().unwrap();
    local.write_bytes(vec![1; LEN].into()).await.unwrap();
    local.finish().unwrap();
    assert_eq!(with_timeout(local.read_bytes()).await, Ok(None));
    drop(local);
    let leaves = tokio::spawn(async move { one.leave(Duration::from_secs(30)).await });
    let mut read = 0;
    while let Some(bytes) = with_timeout(remote.read_bytes()).await.unwrap() {
        read += bytes.len();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(read, LEN);
    drop(remote);
    with_timeout(leaves).await.unwrap();
}

async fn node_can_open_stream_to_itself(fixture: NodeFixture) {
    let (one, _two) = fixture.pair().await;
    let (_log, mut opened) = accept_streams(&one, "log");
    let mut local = open(&one, "1", "log").await.unwrap();
    let mut remote = with_timeout(opened.recv()).await.unwrap();
    local.write_all(b"to myself").await.unwrap();
    local.shutdown().await.unwrap();
    let mut text = String::new();
    with_timeout(remote.read_to_string(&mut text))
        .await
        .unwrap();
    assert_eq!(text, "to myself");
    assert_eq!(
        AdminHandle::new(&one)
            .snapshot()
            .stats
            .messaging
            .connections,
        0,
        "a local stream should need no connection"
    );
}

async fn idle_writer_learns_of_stop(fixture: NodeFixture) {
    let mut pair = ConnectedNodes::start(&fixture, MessagingConfig::default()).await;
    let (mut local, remote) = pair.stream().await;
    drop(remote);
    // The server forgets the stream once the client has responded to the server stopping it.
    let read = with_timeout(local.read_bytes()).await;
    assert_eq!(read, Err(StreamError::Reset(0)));
    until(|| pair.server.messenger().stats().streams == 0).await;
    pair.assert_echo().await;
    assert_eq!(local.finish(), Err(StreamError::Stopped(0)));
}

/// Opens more streams than QUIC's spare stream capacity, and keeps their writers alive.
async fn stopped_streams_block_no_new_stream(fixture: NodeFixture) {
    let mut pair = ConnectedNodes::start(&fixture, MessagingConfig::default()).await;
    let mut kept = Vec::new();
    for _ in 0..400 {
        let (mut local, mut remote) = pair.stream().await;
        assert_carries(&mut local, &mut remote).await;
        kept.push(local);
    }
    until(|| pair.server.messenger().stats().streams == 0).await;
}
