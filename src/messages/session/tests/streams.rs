use std::assert_matches;

use super::*;
use crate::session::streams::state;

fn opened(pair: &mut SessionPair) -> StreamId {
    let id = pair
        .dialer
        .session
        .open_stream(pair.now, "log", LATER)
        .unwrap();
    pair.deliver();
    let subject = "log".to_owned();
    assert_eq!(
        pair.listener.events(),
        [SessionEvent::IncomingStream { id, subject }]
    );
    assert!(pair.listener.session.accept_stream(id));
    pair.deliver();
    let result = Ok(());
    assert_eq!(
        pair.dialer.events(),
        [SessionEvent::StreamOpenCompleted { id, result }]
    );
    id
}

fn write(end: &mut TestEndpoint, id: StreamId, bytes: &'static [u8]) {
    let outcome = end.session.write(id, Bytes::from_static(bytes));
    assert_eq!(outcome, Ok(WriteOutcome::Written));
}

fn read(end: &mut TestEndpoint, id: StreamId) -> Result<ReadOutcome, StreamError> {
    end.session.read(id)
}

fn got(bytes: &'static [u8]) -> Result<ReadOutcome, StreamError> {
    Ok(ReadOutcome::Bytes(Bytes::from_static(bytes)))
}

#[test]
fn stream_halves_close_independently_and_free_slot() {
    let options = SessionOptions {
        streams_max: 1,
        ..SessionOptions::default()
    };
    let mut pair = SessionPair::new(options);
    for _ in 0..3 {
        let id = opened(&mut pair);
        assert_eq!(read(&mut pair.listener, id), Ok(ReadOutcome::Blocked));
        write(&mut pair.dialer, id, b"one");
        pair.dialer.session.finish(id).unwrap();
        pair.deliver();
        assert_eq!(pair.listener.events()[0], SessionEvent::Readable(id));
        assert_eq!(read(&mut pair.listener, id), got(b"one"));
        assert_eq!(read(&mut pair.listener, id), Ok(ReadOutcome::End));
        write(&mut pair.listener, id, b"two");
        pair.listener.session.finish(id).unwrap();
        pair.listener.session.drop_stream(pair.now, id);
        pair.deliver();
        assert_eq!(read(&mut pair.dialer, id), got(b"two"));
        assert_eq!(read(&mut pair.dialer, id), Ok(ReadOutcome::End));
        pair.dialer.session.drop_stream(pair.now, id);
        pair.deliver();
        pair.dialer.events();
        pair.listener.events();
        assert_eq!(pair.dialer.session.streams(), 0);
        assert_eq!(pair.listener.session.streams(), 0);
    }
}

#[test]
fn unread_stream_does_not_block_others() {
    let options = SessionOptions {
        stream_window: 1_000,
        ..SessionOptions::default()
    };
    let mut pair = SessionPair::new(options);
    let stalled = opened(&mut pair);
    let flowing = opened(&mut pair);
    let bytes = Bytes::from(vec![1; 10_000]);
    for id in [stalled, flowing] {
        let outcome = pair.dialer.session.write(id, bytes.clone());
        assert_eq!(outcome, Ok(WriteOutcome::Written));
    }
    pair.deliver();
    let mut total = 0;
    while let Ok(ReadOutcome::Bytes(bytes)) = read(&mut pair.listener, flowing) {
        total += bytes.len();
        pair.deliver();
    }
    assert_eq!(total, 10_000);
    assert_eq!(
        read(&mut pair.listener, stalled).map(|read| match read {
            ReadOutcome::Bytes(bytes) => bytes.len(),
            _ => 0,
        }),
        Ok(1_000)
    );
}

#[test]
fn blocked_writer_gets_writable_event() {
    let mut pair = SessionPair::new(SessionOptions::default());
    let id = opened(&mut pair);
    let mut total = 0;
    let bytes = Bytes::from(vec![1; 100_000]);
    let outcome = loop {
        pair.deliver();
        match pair.dialer.session.write(id, bytes.clone()).unwrap() {
            WriteOutcome::Written => total += bytes.len(),
            blocked => break blocked,
        }
    };
    assert_eq!(outcome, WriteOutcome::Blocked(bytes));
    assert!(
        total < (1 << 20) + 2 * state::UNSENT_LEN_MAX,
        "too many bytes buffered: {total}"
    );
    assert_eq!(pair.dialer.session.write_slice(id, b"x"), Ok(0));
    while let Ok(ReadOutcome::Bytes(_)) = read(&mut pair.listener, id) {
        pair.deliver();
    }
    assert_eq!(pair.dialer.events(), [SessionEvent::Writable(id)]);
    assert_eq!(pair.dialer.session.write_slice(id, b"x"), Ok(1));
}

#[test]
fn stream_window_doubles_to_target_and_shrinks() {
    let mut stream = state::StreamState::new(state::StreamOpenState::Open, 10);
    let mut window = 10;
    for (wanted, expected) in [(50, 20), (50, 40), (50, 50), (50, 50), (20, 20), (20, 20)] {
        let bytes = Bytes::from(vec![1; window as usize]);
        stream.inbound.push(bytes).unwrap();
        assert!(stream.inbound.push(Bytes::from_static(b"x")).is_err());
        assert_matches!(stream.inbound.read(None), Ok(ReadOutcome::Bytes(_)));
        assert_eq!(stream.inbound.return_credit(wanted), Some(expected));
        window = expected;
    }
}

#[test]
fn stream_reset_and_stop_codes_reach_peer() {
    let mut pair = SessionPair::new(SessionOptions::default());
    let id = opened(&mut pair);
    write(&mut pair.dialer, id, b"lost");
    pair.deliver();
    pair.dialer.session.reset(id, 7);
    pair.listener.session.stop(id, 8);
    pair.deliver();
    assert_eq!(read(&mut pair.listener, id), Err(StreamError::Finished));
    let id = opened_after(&mut pair);
    pair.dialer.session.reset(id, 7);
    pair.deliver();
    assert_eq!(read(&mut pair.listener, id), Err(StreamError::Reset(7)));
    let id = opened_after(&mut pair);
    pair.listener.session.stop(id, 8);
    pair.deliver();
    let refused = pair.dialer.session.write_slice(id, b"x");
    assert_eq!(refused, Err(StreamError::Stopped(8)));
}

fn opened_after(pair: &mut SessionPair) -> StreamId {
    pair.dialer.events();
    pair.listener.events();
    opened(pair)
}

#[test]
fn dropping_unfinished_stream_resets_peer() {
    let mut pair = SessionPair::new(SessionOptions::default());
    let id = opened(&mut pair);
    write(&mut pair.dialer, id, b"lost");
    pair.dialer.session.drop_stream(pair.now, id);
    pair.deliver();
    assert_eq!(read(&mut pair.listener, id), Err(StreamError::Reset(0)));
    let refused = pair.listener.session.write_slice(id, b"x");
    assert_eq!(refused, Err(StreamError::Stopped(0)));
    pair.listener.session.drop_stream(pair.now, id);
    pair.deliver();
    assert_eq!(
        pair.dialer.session.streams() + pair.listener.session.streams(),
        0
    );
}

#[test]
fn opening_stream_fails_when_rejected_or_unanswered() {
    let options = SessionOptions {
        streams_max: 2,
        ..SessionOptions::default()
    };
    let mut pair = SessionPair::new(options);
    let open = |pair: &mut SessionPair| {
        let id = pair.dialer.session.open_stream(pair.now, "x", LATER);
        pair.deliver();
        id.unwrap()
    };
    let [refused, late, dropped] = std::array::from_fn(|_| open(&mut pair));
    assert_eq!(
        pair.listener.events().len(),
        2,
        "only two streams should get a slot"
    );
    let failure = RemoteFailure::NoHandler;
    pair.listener
        .session
        .reject_stream(pair.now, refused, failure);
    pair.deliver();
    let result = Err(MessageError::NoHandler);
    let answered = |id, result| SessionEvent::StreamOpenCompleted { id, result };
    assert_eq!(pair.dialer.events(), [answered(refused, result)]);
    assert_eq!(
        pair.listener.events().len(),
        1,
        "the third stream should take the freed slot"
    );
    pair.dialer.session.drop_stream(pair.now, dropped);
    pair.deliver();
    assert!(pair.listener.session.accept_stream(dropped));
    assert_eq!(
        read(&mut pair.listener, dropped),
        Err(StreamError::Reset(0))
    );
    pair.listener.session.drop_stream(pair.now, dropped);
    pair.deliver();
    let [unanswered, queued] = std::array::from_fn(|_| open(&mut pair));
    pair.advance_time(LATER.saturating_since(START));
    let timed_out = |id, delivery| answered(id, Err(MessageError::TimedOut { delivery }));
    assert_eq!(
        pair.dialer.events(),
        [
            timed_out(late, DeliveryStatus::Unknown),
            timed_out(unanswered, DeliveryStatus::Unknown),
            timed_out(queued, DeliveryStatus::NotSent)
        ]
    );
}

#[test]
fn received_stream_data_is_readable_after_close() {
    let mut pair = SessionPair::new(SessionOptions::default());
    let whole = opened(&mut pair);
    let cut = opened(&mut pair);
    for id in [whole, cut] {
        write(&mut pair.dialer, id, b"here");
    }
    pair.dialer.session.finish(whole).unwrap();
    pair.deliver();
    pair.dialer.session.close(pair.now, RefusalCode::Leaving);
    pair.deliver();
    for id in [whole, cut] {
        assert_eq!(read(&mut pair.listener, id), got(b"here"));
    }
    assert_eq!(read(&mut pair.listener, whole), Ok(ReadOutcome::End));
    let closed = Err(StreamError::Closed(RefusalCode::Leaving));
    assert_eq!(read(&mut pair.listener, cut), closed);
    for id in [whole, cut] {
        pair.listener.session.drop_stream(pair.now, id);
    }
    assert_eq!(pair.listener.session.streams(), 0);
}

/// The sender's pings are stuck behind its own data, so it relies on the receiver's keepalives.
#[test]
fn slow_transfer_outlasts_heartbeat_timeout() {
    let mut pair = SessionPair::new(SessionOptions::default());
    let id = opened(&mut pair);
    let outcome = pair.dialer.session.write(id, vec![0; 100_000].into());
    assert_eq!(outcome, Ok(WriteOutcome::Written));
    for _ in 0..60 {
        pair.now += Duration::from_secs(1);
        pair.dialer.session.handle_timeout(pair.now);
        let sent = pair.dialer.transmit(pair.now, 100);
        pair.listener.receive(pair.now, &sent);
        let returned = pair.listener.transmit(pair.now, usize::MAX);
        pair.dialer.receive(pair.now, &returned);
    }
    assert!(pair.dialer.session.is_open());
}

#[test]
fn local_flush_does_not_reset_heartbeat_timeout() {
    let mut pair = native_pair();
    let id = opened(&mut pair);
    write(&mut pair.dialer, id, b"x");
    let session = &mut pair.dialer.session;
    let lost_at = START + session.options().heartbeat_timeout;
    session.handle_native_frame(lost_at, id, SessionFrame::Window(1));
    session.handle_timeout(lost_at);
    assert_eq!(session.close_reason().unwrap().cause, CloseCause::Lost);
}

fn native_pair() -> SessionPair {
    SessionPair::new(SessionOptions {
        native_streams: true,
        ..SessionOptions::default()
    })
}

fn last_native_frame(end: &mut TestEndpoint) -> Option<(StreamId, SessionFrame)> {
    std::iter::from_fn(|| end.session.poll_native_frame()).last()
}

#[test]
fn session_with_native_streams_skips_unknown_frames() {
    let mut pair = native_pair();
    pair.listener.receive_frame(0, &SessionFrame::Unknown(0xff));
    pair.request("subject", Bytes::new());
    pair.received_call();
}

#[test]
fn stop_resets_idle_native_stream() {
    let mut pair = native_pair();
    let id = opened(&mut pair);
    pair.listener.session.stop(id, 8);
    pair.deliver();
    assert_eq!(pair.dialer.session.finish(id), Err(StreamError::Stopped(8)));
    let reset = Some((id, SessionFrame::Reset(0)));
    assert_eq!(last_native_frame(&mut pair.dialer), reset);
}

#[test]
fn stop_discards_unflushed_bytes_of_finished_stream() {
    let mut pair = native_pair();
    let id = opened(&mut pair);
    write(&mut pair.dialer, id, b"unflushed");
    pair.dialer.session.finish(id).unwrap();
    pair.listener.session.stop(id, 8);
    pair.deliver();
    let reset = Some((id, SessionFrame::Reset(0)));
    assert_eq!(last_native_frame(&mut pair.dialer), reset);
}

#[test]
fn stop_for_unopened_quic_stream_is_violation() {
    let mut pair = native_pair();
    let id = pair.dialer.session.open_stream(pair.now, "log", LATER);
    pair.deliver();
    pair.listener
        .receive_frame(id.unwrap().number(), &SessionFrame::Stop(0));
    let violation = ProtocolViolationError::Unexpected("Stop");
    assert_eq!(pair.listener.violation(), Some(violation));
}

#[test]
fn zero_stream_window_acts_as_one() {
    let mut pair = SessionPair::new(SessionOptions {
        stream_window: 0,
        ..SessionOptions::default()
    });
    let id = pair.dialer.session.open_stream(START, "s", LATER).unwrap();
    pair.deliver();
    assert!(pair.listener.session.accept_stream(id));
    pair.deliver();
    assert_eq!(pair.dialer.session.write_slice(id, b"abc"), Ok(3));
    for byte in ["a", "b", "c"] {
        pair.deliver();
        let read = pair.listener.session.read(id);
        assert_eq!(read, Ok(ReadOutcome::Bytes(byte.into())));
    }
}
