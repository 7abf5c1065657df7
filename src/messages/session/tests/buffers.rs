//! Tests for send buffers and for flow control on native streams.

use super::*;
use crate::wire::WINDOW_LEN_MAX;

/// Returns a listener whose peer has advertised the largest possible stream window.
fn listener(options: SessionOptions) -> TestEndpoint {
    let mut end = TestEndpoint::new(ConnectionSide::Listener, options);
    let settings = SessionSettings {
        stream_window: WINDOW_LEN_MAX,
        ..options.settings()
    };
    end.receive_frame(0, &SessionFrame::Settings(settings));
    end
}

/// Accepts a stream and returns how many bytes can be written before it blocks.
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
    let mut end = listener(options);
    assert_eq!(accept_and_fill(&mut end, 2), (256 + 512) * 1024);
    end.receive_frame(2, &SessionFrame::Window(256 * 1024));
    assert_eq!(end.session.write_slice(StreamId(2), &[0]), Ok(0));
}

#[test]
fn quic_stream_stays_open_until_flushed() {
    let options = SessionOptions {
        native_streams: true,
        ..SessionOptions::default()
    };
    let mut end = listener(options);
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
