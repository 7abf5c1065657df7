//! Tests of streams that share a budget, and of the credit of native streams.

use super::*;
use crate::wire::WINDOW_LEN_MAX;

/// Returns a listener whose peer has announced the largest window for streams.
fn listener(options: SessionOptions, budget: Option<Arc<MemoryBudget>>) -> TestEndpoint {
    let mut end = TestEndpoint::new(ConnectionSide::Listener, options);
    end.session = MessageSession::with_budget(START, ConnectionSide::Listener, options, budget);
    let settings = SessionSettings {
        stream_window: WINDOW_LEN_MAX,
        ..options.settings()
    };
    end.receive_frame(0, &SessionFrame::Settings(settings));
    end
}

/// Accepts a stream, and returns how many bytes can be written to it.
fn accept_and_fill(end: &mut TestEndpoint, id: u64) -> usize {
    end.receive_frame(id, &SessionFrame::Open("x".into()));
    assert!(end.session.accept_stream(StreamId(id)));
    let write = |_| {
        end.session
            .write_slice(StreamId(id), &[0; 64 * 1024])
            .unwrap()
    };
    (0..64).map(write).sum()
}

#[test]
fn quic_stream_send_buffer_ignores_peer_window_updates() {
    let options = SessionOptions {
        native_streams: true,
        ..SessionOptions::default()
    };
    let mut end = listener(options, None);
    assert_eq!(accept_and_fill(&mut end, 2), (256 + 512) * 1024);
    end.receive_frame(2, &SessionFrame::Window(256 * 1024));
    assert_eq!(end.session.write_slice(StreamId(2), &[0]), Ok(0));
}

#[test]
fn streams_of_all_connections_share_one_memory_limit() {
    for native_streams in [false, true] {
        let options = SessionOptions {
            native_streams,
            ..SessionOptions::default()
        };
        let budget = Arc::<MemoryBudget>::default();
        let mut ends = [0, 1].map(|_| listener(options, Some(Arc::clone(&budget))));
        let mut total = 0;
        for end in &mut ends {
            for id in 1..=100 {
                let written = accept_and_fill(end, id * 2);
                assert!(written > 0, "each stream can go on");
                total += written;
            }
        }
        assert!(total < 20 << 20, "{total} bytes");
        assert!(budget.stream_buffers.get() <= 16 << 20);
        drop(ends);
        assert_eq!(budget.stream_buffers.get(), 0);
    }
}

#[test]
fn memory_reserved_for_reply_delays_new_requests() {
    let mut pair = SessionPair::new(SessionOptions::default());
    pair.call("x", Bytes::new(), true);
    let first = pair.received_call().id;
    pair.listener.session.reserve_reply(first, 9 << 20);
    pair.call("x", Bytes::new(), true);
    assert_eq!(pair.listener.events(), []);
    pair.respond(first, Ok(Bytes::new()));
    assert_ne!(pair.received_call().id, first);
}

#[test]
fn quic_stream_stays_open_until_flushed() {
    let options = SessionOptions {
        native_streams: true,
        ..SessionOptions::default()
    };
    let mut end = listener(options, None);
    end.receive_frame(2, &SessionFrame::Open("x".into()));
    let session = &mut end.session;
    let id = StreamId(2);
    assert!(session.accept_stream(id));
    assert_eq!(session.write_slice(id, &[0; 100]), Ok(100));
    session.finish(id).unwrap();
    session.handle_native_frame(START, id, SessionFrame::Fin);
    session.drop_stream(START, id);
    assert_eq!(session.streams(), 1);
    session.handle_native_frame(START, id, SessionFrame::Window(100));
    assert_eq!(session.streams(), 0);
}

#[test]
fn idle_quic_streams_reserve_no_send_memory() {
    let options = SessionOptions {
        native_streams: true,
        ..SessionOptions::default()
    };
    let mut end = listener(options, Some(Arc::default()));
    for id in (1..=100).map(|number| number * 2) {
        end.receive_frame(id, &SessionFrame::Open("x".into()));
        assert!(end.session.accept_stream(StreamId(id)));
        assert_eq!(end.session.write_slice(StreamId(id), &[0]), Ok(1));
        end.session
            .handle_native_frame(START, StreamId(id), SessionFrame::Window(1));
    }
    assert_eq!(accept_and_fill(&mut end, 202), (256 + 512) * 1024);
}

#[test]
fn large_write_does_not_starve_other_streams() {
    let mut end = listener(SessionOptions::default(), Some(Arc::default()));
    end.receive_frame(2, &SessionFrame::Open("x".into()));
    assert!(end.session.accept_stream(StreamId(2)));
    let written = end.session.write(StreamId(2), vec![0; 32 << 20].into());
    assert_eq!(written, Ok(WriteOutcome::Written));
    assert_eq!(accept_and_fill(&mut end, 4), 512 * 1024);
}

#[test]
fn flood_of_stream_opens_does_not_pause_connection() {
    let budget = Arc::<MemoryBudget>::default();
    let mut ends: Vec<_> = (0..12)
        .map(|_| listener(SessionOptions::default(), Some(Arc::clone(&budget))))
        .collect();
    for number in 1..=1_024 {
        for end in &mut ends {
            if number > u64::from(end.session.ours.streams_max) {
                continue;
            }
            end.receive_frame(number * 2, &SessionFrame::Open("x".into()));
            assert!(!end.session.is_paused(), "stream {number}");
        }
    }
}
