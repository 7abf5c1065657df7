//! Tests that memory stays bounded when a peer sends as much as it is allowed to and never reads.

use super::*;
use crate::wire::{RequestHead, WINDOW_LEN_MAX};

pub(super) const OPTIONS: SessionOptions = SessionOptions {
    message_len_max: 64 * 1024,
    requests_window: 128 * 1024,
    replies_window: 128 * 1024,
    calls_max: 16,
    streams_max: 8,
    stream_window: 32 * 1024,
    native_streams: false,
    heartbeat_interval: Duration::from_secs(5),
    heartbeat_timeout: Duration::from_secs(15),
    idle_timeout: Duration::MAX,
};

/// Twice the total window size, since buffers grow by doubling, plus some room for bookkeeping.
const MEMORY_LEN_MAX: usize = 2 * (2 * 128 * 1024 + 8 * 32 * 1024) + 64 * 1024;

/// Returns a listener whose peer never reads.
fn stalled_listener() -> TestEndpoint {
    let mut end = TestEndpoint::new(ConnectionSide::Listener, OPTIONS);
    end.receive_frame(0, &SessionFrame::Settings(OPTIONS.settings()));
    end
}

/// Writes the session's output without delivering it, then checks its memory use.
fn check(end: &mut TestEndpoint) {
    end.session.poll_transmit(START, &mut end.out, BURST_LEN);
    let memory = end.session.memory_len();
    assert!(
        memory <= MEMORY_LEN_MAX,
        "memory limit exceeded: {memory} bytes"
    );
    let out = end.out.len();
    assert!(
        out <= 3 * BURST_LEN,
        "too much buffered output: {out} bytes"
    );
}

fn request(len: u32, data: usize) -> SessionFrame {
    let head = RequestHead {
        subject: Bytes::from_static(b"x"),
        wants_reply: true,
        remaining_ms: 1_000,
        len,
    };
    SessionFrame::Request(head, vec![0; data].into())
}

#[test]
fn ping_flood_uses_bounded_memory() {
    let mut end = stalled_listener();
    for number in 0..100_000 {
        end.receive_frame(0, &SessionFrame::Ping(number));
        check(&mut end);
    }
    assert_eq!(end.session.close_reason(), None);
}

#[test]
fn flood_of_cancelled_requests_is_protocol_violation() {
    let mut end = stalled_listener();
    for id in 1..10_000 {
        end.receive_frame(id * 2, &request(100, 1));
        end.receive_frame(id * 2, &SessionFrame::Cancel);
        check(&mut end);
        if end.session.close_reason().is_some() {
            break;
        }
    }
    assert_eq!(
        end.violation(),
        Some(ProtocolViolationError::TooMany("calls"))
    );
}

#[test]
fn partially_received_requests_allocate_only_received_bytes() {
    let mut end = stalled_listener();
    end.receive_frame(2, &request(64 * 1024, 1));
    end.receive_frame(4, &request(64 * 1024, 1));
    check(&mut end);
    assert!(end.session.memory_len() < 16 * 1024);
    end.receive_frame(6, &request(1, 1));
    assert_eq!(
        end.violation(),
        Some(ProtocolViolationError::Credit("requests"))
    );
}

#[test]
fn unread_replies_block_further_calls() {
    let options = SessionOptions {
        message_len_max: 4 << 20,
        ..SessionOptions::default()
    };
    let mut end = TestEndpoint::new(ConnectionSide::Listener, options);
    end.receive_frame(0, &SessionFrame::Settings(options.settings()));
    let mut handled = 0;
    for id in 1..=1_000 {
        end.receive_frame(id * 2, &request(0, 0));
        while let Some(event) = end.session.poll_event() {
            if let SessionEvent::CallReceived(call) = event {
                let reply = vec![0; 1 << 20].into();
                end.session.respond(START, call.id, Ok(reply));
                handled += 1;
            }
        }
        end.session.poll_transmit(START, &mut end.out, BURST_LEN);
    }
    assert!(
        handled <= 12,
        "expected at most 12 unread replies, got {handled}"
    );
    assert_eq!(end.session.close_reason(), None);
}

#[test]
fn single_byte_stream_frames_use_bounded_memory() {
    let mut end = stalled_listener();
    for stream in 1..=8 {
        end.receive_frame(stream * 2, &SessionFrame::Open(Bytes::from_static(b"x")));
        for _ in 0..32 * 1024 {
            end.receive_frame(stream * 2, &SessionFrame::Data(Bytes::from_static(b"x")));
        }
        check(&mut end);
    }
    assert_eq!(end.session.close_reason(), None);
    let mut more = stalled_listener();
    more.receive_frame(2, &SessionFrame::Open(Bytes::from_static(b"x")));
    more.receive_frame(2, &SessionFrame::Data(vec![0; 32 * 1024].into()));
    more.receive_frame(2, &SessionFrame::Data(Bytes::from_static(b"x")));
    assert_eq!(
        more.violation(),
        Some(ProtocolViolationError::Credit("stream"))
    );
}

#[test]
fn rejected_stream_flood_uses_bounded_memory() {
    let mut end = stalled_listener();
    for id in 1..1_000 {
        end.receive_frame(id * 2, &SessionFrame::Open(Bytes::from_static(b"x")));
        for event in end.events() {
            if let SessionEvent::IncomingStream { id, .. } = event {
                end.session
                    .reject_stream(START, id, RemoteFailure::NoHandler);
            }
        }
        check(&mut end);
    }
    // Slots are only returned when a response is written, so the peer can't open more streams
    // without making us write.
    assert!(end.out.len() <= 3 * BURST_LEN);
}

#[test]
fn cancelled_calls_to_stalled_peer_leak_nothing() {
    let mut end = stalled_listener();
    for _ in 0..10_000 {
        let call = NewCall {
            subject: "x",
            message: vec![0; 1_000].into(),
            wants_reply: true,
            deadline: LATER,
        };
        let id = end.session.call(START, call).unwrap();
        end.session.poll_transmit(START, &mut end.out, BURST_LEN);
        end.session.cancel(START, id);
        let stream = end.session.open_stream(START, "x", LATER).unwrap();
        end.session.drop_stream(START, stream);
        check(&mut end);
    }
    assert!(end.session.calls() <= 16 && end.session.streams() <= 8);
}

/// [`OVERFLOW_COUNT`] messages of this size are enough to overflow a window counter.
const OVERFLOW_LEN: u32 = 4 << 20;
const OVERFLOW_COUNT: u64 = 1_024;

/// Returns a listener whose peer advertises the largest possible windows and never reads.
fn with_largest_windows() -> TestEndpoint {
    let mut end = TestEndpoint::new(ConnectionSide::Listener, SessionOptions::default());
    let settings = SessionSettings {
        requests_window: WINDOW_LEN_MAX,
        replies_window: WINDOW_LEN_MAX,
        calls_max: u32::MAX,
        ..SessionOptions::default().settings()
    };
    end.receive_frame(0, &SessionFrame::Settings(settings));
    end
}

#[test]
fn cancelled_replies_do_not_overflow_window() {
    let mut end = with_largest_windows();
    let reply = Bytes::from(vec![0; OVERFLOW_LEN as usize]);
    for number in 1..=OVERFLOW_COUNT {
        end.receive_frame(number * 2, &request(0, 0));
    }
    for event in end.events() {
        if let SessionEvent::CallReceived(call) = event {
            end.session.respond(START, call.id, Ok(reply.clone()));
            let credit = SessionFrame::Credit {
                requests: 0,
                replies: OVERFLOW_LEN,
                streams: 0,
            };
            end.receive_frame(0, &credit);
        }
    }
    for number in 1..=OVERFLOW_COUNT {
        end.receive_frame(number * 2, &SessionFrame::Cancel);
    }
    assert_eq!(end.session.close_reason(), None);
    assert_eq!(end.session.calls(), 0);
}

#[test]
fn expired_requests_do_not_overflow_window() {
    let mut end = with_largest_windows();
    let message = Bytes::from(vec![0; OVERFLOW_LEN as usize]);
    for _ in 0..OVERFLOW_COUNT {
        let call = NewCall {
            subject: "x",
            message: message.clone(),
            wants_reply: true,
            deadline: LATER,
        };
        end.session.call(START, call).unwrap();
        let credit = SessionFrame::Credit {
            requests: OVERFLOW_LEN,
            replies: 0,
            streams: 0,
        };
        end.receive_frame(0, &credit);
    }
    end.session.handle_timeout(LATER);
    assert_eq!(end.session.close_reason(), None);
    assert_eq!(end.session.calls(), 0);
}
