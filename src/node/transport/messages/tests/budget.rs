//! Tests of many connections that share the budget of one foreign key.

use bytes::BytesMut;
use tokio::io::DuplexStream;
use tokio::task::JoinSet;

use super::*;
use phalanx_messages::EncodedPayload;
use phalanx_messages::wire::{PayloadEncoding, RequestHead, SEGMENT_LEN_MAX};

const LARGEST: usize = 4 << 20;
/// Twelve ids with eight connections each.
const CONNECTIONS: usize = 96;
/// The limit for requests, and what each connection may send without a grant.
const BUFFERED_MAX: usize = 45 << 20;
const LONG_TIMEOUT: Duration = Duration::from_secs(600);

/// Returns a listener that uses the budget, and the socket of its peer.
fn listener(budget: &Arc<MemoryBudget>) -> (ChannelEnd, DuplexStream) {
    let (io, peer) = tokio::io::duplex(16 * 1024);
    let opened = MessageIo {
        io: Box::new(io),
        buffered: Vec::new(),
        preamble: Vec::new(),
        side: ConnectionSide::Listener,
        quic: None,
        budget: Some(Arc::clone(budget)),
    };
    (start(opened, SessionOptions::default()), peer)
}

/// Returns an honest member, and the listener at the other end.
fn honest(budget: &Arc<MemoryBudget>) -> (ChannelEnd, ChannelEnd) {
    let (listener, io) = listener(budget);
    let options = SessionOptions::default();
    (
        end(
            Box::new(io),
            ConnectionSide::Dialer,
            options,
            Vec::new(),
            &[],
        ),
        listener,
    )
}

fn encode(out: &mut BytesMut, id: u64, frame: &SessionFrame) {
    frame.encode_head(id, out);
    out.extend_from_slice(frame.data().map_or(&[], |data| data));
}

fn head(subject: &'static str, wants_reply: bool, len: usize) -> RequestHead {
    let len = u32::try_from(len).unwrap();
    RequestHead {
        subject: subject.into(),
        wants_reply,
        remaining_ms: u32::MAX,
        encoding: PayloadEncoding::Plain,
        len,
        wire_len: len,
    }
}

/// Sends the same frames on all connections, and reads nothing. Returns the listeners, and the
/// number of bytes that they have read when nothing moves any more.
async fn attack(budget: &Arc<MemoryBudget>, frames: &[u8]) -> (Vec<ChannelEnd>, u64) {
    let mut bytes = BytesMut::new();
    encode(
        &mut bytes,
        0,
        &SessionFrame::Settings(SessionOptions::default().settings()),
    );
    bytes.extend_from_slice(frames);
    let bytes = bytes.freeze();
    let mut listeners = Vec::new();
    for _ in 0..CONNECTIONS {
        let (listener, mut peer) = listener(budget);
        listeners.push(listener);
        let bytes = bytes.clone();
        tokio::spawn(async move {
            let _ = peer.write_all(&bytes).await;
            sleep(LONG_TIMEOUT).await;
        });
    }
    // Virtual time passes only when all tasks wait.
    sleep(Duration::from_secs(1)).await;
    assert!(listeners.iter().all(|end| end.channel.is_open()));
    let read = bytes_read(&listeners);
    (listeners, read)
}

fn bytes_read(listeners: &[ChannelEnd]) -> u64 {
    let read = |end: &ChannelEnd| end.channel.usage().bytes_in;
    listeners.iter().map(read).sum()
}

#[tokio::test(start_paused = true)]
async fn partially_received_requests_stay_within_memory_limit() {
    let mut frames = BytesMut::new();
    let segment = pattern(SEGMENT_LEN_MAX);
    for (id, wants_reply) in [(2, true), (4, false)] {
        let head = head("echo", wants_reply, LARGEST);
        encode(
            &mut frames,
            id,
            &SessionFrame::Request(head, segment.slice(1..)),
        );
        for _ in 1..LARGEST / SEGMENT_LEN_MAX {
            encode(&mut frames, id, &SessionFrame::RequestMore(segment.clone()));
        }
    }
    let (_listeners, read) = attack(&Arc::default(), &frames).await;
    assert!(read < BUFFERED_MAX as u64, "{read} bytes");

    let (member, _listener) = honest(&Arc::default());
    let reply = member
        .channel
        .request("echo", pattern(LARGEST), TEST_TIMEOUT)
        .await;
    assert_eq!(reply.unwrap().len(), LARGEST, "another key is not delayed");
}

#[tokio::test(start_paused = true)]
async fn unread_replies_stay_within_memory_limit() {
    let mut frames = BytesMut::new();
    for id in 1..=20 {
        let request = SessionFrame::Request(head("large", true, 0), Bytes::new());
        encode(&mut frames, id * 2, &request);
    }
    let (listeners, _) = attack(&Arc::default(), &frames).await;
    let handled = |end: &ChannelEnd| end.inbox.subjects.lock().unwrap().len();
    let replies: usize = listeners.iter().map(handled).sum();
    assert!((1..=BUFFERED_MAX / LARGEST).contains(&replies), "{replies}");
}

#[tokio::test(start_paused = true)]
async fn memory_limit_counts_decompressed_request_size() {
    let mut frames = BytesMut::new();
    let head = RequestHead {
        encoding: PayloadEncoding::Gzip,
        wire_len: 100,
        ..head("keep", true, LARGEST)
    };
    encode(&mut frames, 2, &SessionFrame::Request(head, pattern(100)));
    let (listeners, _) = attack(&Arc::default(), &frames).await;
    let offered: usize = listeners.iter().map(|end| end.calls.len()).sum();
    assert!((1..=BUFFERED_MAX / LARGEST).contains(&offered), "{offered}");
}

#[tokio::test(start_paused = true)]
async fn unread_streams_stay_within_memory_limit() {
    let mut frames = BytesMut::new();
    let data = pattern(2 * 1024);
    // The last connection may open this many streams.
    for id in 1..=42 {
        encode(&mut frames, id * 2, &SessionFrame::Open("keep".into()));
        encode(&mut frames, id * 2, &SessionFrame::Data(data.clone()));
    }
    let (listeners, read) = attack(&Arc::default(), &frames).await;
    assert!(read < BUFFERED_MAX as u64, "{read} bytes");
    let offered: usize = listeners.iter().map(|end| end.streams.len()).sum();
    assert_eq!(offered, 3_072);
}

#[tokio::test(start_paused = true)]
async fn calls_beyond_reduced_slots_wait_and_complete() {
    let budget = Arc::default();
    let mut members: Vec<_> = (0..CONNECTIONS).map(|_| honest(&budget)).collect();
    let (member, mut listener) = members.pop().unwrap();
    let mut calls = JoinSet::new();
    for _ in 0..200 {
        let channel = member.channel.clone();
        calls.spawn(async move { channel.request("keep", Bytes::new(), LONG_TIMEOUT).await });
    }
    sleep(Duration::from_secs(1)).await;
    assert!((1..=42).contains(&listener.calls.len()));
    for _ in 0..200 {
        let (_, responder) = listener.calls.recv().await.unwrap().begin().unwrap();
        responder.reply(Ok(Bytes::new()));
    }
    assert!(calls.join_all().await.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn maximum_size_requests_complete_under_shared_memory_limit() {
    let budget = Arc::default();
    let payload = pattern(LARGEST);
    let members: Vec<_> = (0..24).map(|_| honest(&budget)).collect();
    let mut calls = JoinSet::new();
    for (member, listener) in &members {
        for end in [member, member, listener] {
            let channel = end.channel.clone();
            let payload = payload.clone();
            calls.spawn(async move {
                // This is shorter than a heartbeat, so a missed wake fails the test.
                let reply = channel.request("echo", payload.clone(), Duration::from_secs(1));
                assert!(reply.await.unwrap() == payload);
            });
        }
    }
    calls.join_all().await;
    sleep(Duration::from_secs(1)).await;
    assert!(budget.is_unused());
}

#[tokio::test(start_paused = true)]
async fn requests_waiting_for_memory_survive_heartbeat_timeout() {
    let budget = Arc::default();
    let payload = pattern(LARGEST);
    let mut listeners = Vec::new();
    let mut calls = JoinSet::new();
    for _ in 0..16 {
        let (member, listener) = honest(&budget);
        listeners.push(listener);
        let payload = payload.clone();
        calls.spawn(async move { member.channel.request("keep", payload, LONG_TIMEOUT).await });
    }
    sleep(LONG_TIMEOUT / 2).await;
    assert!(bytes_read(&listeners) < BUFFERED_MAX as u64);
    for mut listener in listeners {
        tokio::spawn(async move {
            let (_, responder) = listener.calls.recv().await.unwrap().begin().unwrap();
            responder.reply(Ok(Bytes::new()));
        });
    }
    for reply in calls.join_all().await {
        assert_eq!(reply, Ok(Bytes::new()));
    }
}

#[tokio::test(start_paused = true)]
async fn unread_replies_of_slow_handlers_respect_memory_limit() {
    for (compression, encoding) in [
        (Compression::None, PayloadEncoding::Plain),
        (Compression::Gzip, PayloadEncoding::Gzip),
    ] {
        let message = EncodedPayload::compressed(vec![0; LARGEST].into(), compression, u8::MAX);
        let mut frames = BytesMut::new();
        for id in [2, 4] {
            let mut head = Some(RequestHead {
                encoding,
                wire_len: u32::try_from(message.bytes.len()).unwrap(),
                ..head("late", true, LARGEST)
            });
            for segment in message.bytes.chunks(SEGMENT_LEN_MAX) {
                let segment = message.bytes.slice_ref(segment);
                let frame = match head.take() {
                    Some(head) => SessionFrame::Request(head, segment),
                    None => SessionFrame::RequestMore(segment),
                };
                encode(&mut frames, id, &frame);
            }
        }
        let (listeners, _) = attack(&Arc::default(), &frames).await;
        let handled = |end: &ChannelEnd| end.inbox.subjects.lock().unwrap().len();
        let replies: usize = listeners.iter().map(handled).sum();
        assert!((1..=BUFFERED_MAX / LARGEST).contains(&replies), "{replies}");
    }
}

#[tokio::test(start_paused = true)]
async fn idle_streams_do_not_delay_calls() {
    let budget = Arc::default();
    let mut members: Vec<_> = (0..4).map(|_| honest(&budget)).collect();
    let mut streams = Vec::new();
    for (member, listener) in &mut members {
        for _ in 0..768 {
            let opening = member.channel.open_stream("keep", TEST_TIMEOUT);
            let accepting = async { listener.streams.recv().await.unwrap().accept() };
            let (opened, accepted) = tokio::join!(opening, timeout(TEST_TIMEOUT, accepting));
            streams.push((opened.unwrap(), accepted.unwrap()));
        }
    }
    for (member, _) in &members {
        let reply = member
            .channel
            .request("echo", pattern(100_000), TEST_TIMEOUT)
            .await;
        assert_eq!(reply.unwrap().len(), 100_000);
    }

    // The key has no stream left, so the next one waits until another has ended.
    let (member, listener) = &mut members[3];
    let accepting = async {
        assert!(
            timeout(TEST_TIMEOUT, listener.streams.recv())
                .await
                .is_err()
        );
        streams.swap_remove(0);
        timeout(TEST_TIMEOUT, listener.streams.recv())
            .await
            .unwrap()
            .unwrap()
            .accept()
    };
    let (opened, _accepted) =
        tokio::join!(member.channel.open_stream("keep", LONG_TIMEOUT), accepting);
    assert!(opened.is_ok());
}

#[tokio::test(start_paused = true)]
async fn nested_requests_do_not_deadlock_at_memory_limit() {
    let budget = Arc::default();
    let payload = pattern(LARGEST);
    let members: Vec<_> = (0..16).map(|_| honest(&budget)).collect();
    let replicas: Vec<_> = members.iter().map(|(_, end)| end.channel.clone()).collect();
    let handler = Arc::new(tokio::sync::Mutex::new(()));
    let mut calls = JoinSet::new();
    for (index, (member, mut listener)) in members.into_iter().enumerate() {
        let payload = payload.clone();
        calls.spawn(async move { member.channel.request("keep", payload, TEST_TIMEOUT).await });
        let replica = replicas[(index + 8) % replicas.len()].clone();
        let handler = Arc::clone(&handler);
        tokio::spawn(async move {
            let call = listener.calls.recv().await.unwrap();
            // All other requests arrive or wait meanwhile.
            sleep(Duration::from_millis(10)).await;
            let _busy = handler.lock().await;
            let (payload, responder) = call.begin().unwrap();
            let reply = replica.request("echo", payload, TEST_TIMEOUT).await;
            responder.reply(Ok(reply.unwrap()));
        });
    }
    for reply in calls.join_all().await {
        assert!(reply.unwrap() == payload);
    }
}

#[tokio::test(start_paused = true)]
async fn mutual_requests_do_not_deadlock_at_memory_limit() {
    const MEMBERS: usize = 5;
    let budgets: [Arc<MemoryBudget>; MEMBERS] = Default::default();
    let payloads = [0, 1, 2, 40_000, 70_000, LARGEST].map(pattern);
    let mut calls = JoinSet::new();
    for (index, near) in budgets.iter().enumerate() {
        for far in &budgets[..index] {
            let (listener, io) = listener(far);
            let opened = MessageIo {
                io: Box::new(io),
                buffered: Vec::new(),
                preamble: Vec::new(),
                side: ConnectionSide::Dialer,
                quic: None,
                budget: Some(Arc::clone(near)),
            };
            for end in [listener, start(opened, SessionOptions::default())] {
                for subject in ["echo", "late"] {
                    for payload in payloads.clone() {
                        let channel = end.channel.clone();
                        calls.spawn(async move {
                            let reply =
                                channel.request(subject, payload.clone(), Duration::from_secs(1));
                            assert!(reply.await.unwrap() == payload);
                        });
                    }
                }
            }
        }
    }
    calls.join_all().await;
    assert!(budgets.iter().all(|budget| budget.is_unused()));
}

#[tokio::test(start_paused = true)]
async fn timed_out_requests_release_reserved_memory() {
    let budget = Arc::<MemoryBudget>::default();
    let payload = pattern(LARGEST);
    let mut members: Vec<_> = (0..12).map(|_| honest(&budget)).collect();
    let mut calls = JoinSet::new();
    for (member, _) in &members {
        let channel = member.channel.clone();
        let payload = payload.clone();
        calls.spawn(async move { channel.request("keep", payload, TEST_TIMEOUT).await });
    }
    assert!(calls.join_all().await.iter().all(Result::is_err));
    sleep(Duration::from_secs(1)).await;
    for (_, listener) in &mut members {
        while listener.calls.try_recv().is_ok() {}
    }
    assert!(budget.is_unused());
}

#[tokio::test(start_paused = true)]
async fn connection_paused_by_backpressure_survives_heartbeat_timeout() {
    let mut frames = BytesMut::new();
    let head = RequestHead {
        encoding: PayloadEncoding::Gzip,
        wire_len: 100,
        ..head("keep", true, LARGEST)
    };
    encode(&mut frames, 2, &SessionFrame::Request(head, pattern(100)));
    let (mut listeners, _) = attack(&Arc::default(), &frames).await;
    let mut last = listeners.pop().unwrap();
    sleep(TEST_TIMEOUT).await;
    assert!(last.channel.is_open() && last.calls.is_empty());
    for listener in listeners {
        listener.task.abort();
    }
    assert!(
        timeout(TEST_TIMEOUT, last.calls.recv())
            .await
            .unwrap()
            .is_some()
    );
}
