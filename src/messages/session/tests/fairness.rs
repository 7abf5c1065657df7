//! Tests that a subject with stuck handlers doesn't delay other subjects.

use super::*;

const OPTIONS: SessionOptions = SessionOptions {
    message_len_max: 1_000,
    requests_window: 2_000,
    replies_window: 2_000,
    calls_max: 16,
    streams_max: 0,
    stream_window: 1,
    ..memory_limits::OPTIONS
};

/// Returns the subject and length of each call that the listener has received.
fn received_calls(pair: &mut SessionPair) -> Vec<(String, usize)> {
    pair.listener
        .events()
        .into_iter()
        .filter_map(|event| match event {
            SessionEvent::CallReceived(received) => {
                Some((received.subject, received.message.len()))
            }
            _ => None,
        })
        .collect()
}

#[test]
fn stuck_handler_leaves_request_slots_for_other_handlers() {
    let mut pair = SessionPair::new(OPTIONS);
    for _ in 0..100 {
        pair.request("stuck", Bytes::new());
    }
    assert_eq!(received_calls(&mut pair).len(), 8);
    for _ in 0..100 {
        pair.send("stuck too", Bytes::new());
    }
    assert_eq!(received_calls(&mut pair).len(), 4);
    pair.request("other", Bytes::new());
    assert_eq!(received_calls(&mut pair), [("other".to_owned(), 0)]);
}

#[test]
fn stuck_handler_uses_at_most_half_receive_window() {
    for len in [1, 7, 100, 333, 600, 1_000] {
        let options = SessionOptions {
            calls_max: 10_000,
            ..OPTIONS
        };
        let mut pair = SessionPair::new(options);
        for _ in 0..2_000 {
            pair.request("stuck", vec![0; len].into());
        }
        let used = received_calls(&mut pair).len() * len;
        assert!(
            used <= 1_000 && used > 1_000 - len,
            "{len}-byte requests should fill half the window, but used {used} bytes"
        );
        // No matter how other subjects use the rest of the window, a maximum-size message still
        // gets through.
        for len in [10, 1_000, 990, 1_000] {
            pair.request("other", vec![0; len].into());
            let received = pair.received_call();
            assert_eq!(received.message.len(), len);
            pair.respond(received.id, Ok(Bytes::new()));
        }
    }
}

/// A request's payload is freed long before its reply arrives, so the call must remember how much
/// of the share it used.
#[test]
fn completed_request_frees_its_subject_share() {
    let mut pair = SessionPair::new(OPTIONS);
    // A subject's share is only tracked while it has calls in flight, and only enforced once less
    // than half the window would be left.
    pair.request("busy", Bytes::new());
    pair.request("stuck", vec![0; 500].into());
    assert_eq!(received_calls(&mut pair).len(), 2);

    for _ in 0..3 {
        let id = pair.request("busy", vec![0; 1_000].into());
        let received = pair.received_call();
        pair.respond(received.id, Ok(Bytes::new()));
        assert_eq!(pair.dialer.events(), [completed(id, Ok(Bytes::new()))]);
    }
}

/// Once a handler has started on a call, the call no longer occupies the window, however long it
/// takes.
#[test]
fn requests_already_being_handled_use_no_receive_window() {
    let mut pair = SessionPair::new(OPTIONS);
    for _ in 0..8 {
        pair.request("slow", vec![0; 1_000].into());
        let received = pair.received_call();
        pair.listener.session.release(pair.now, received.id);
        pair.deliver();
    }
    assert_eq!(pair.listener.session.calls(), 8);
}

#[test]
fn requests_queued_for_stuck_handler_still_complete_or_expire() {
    let mut pair = SessionPair::new(OPTIONS);
    let stuck: Vec<_> = (0..12)
        .map(|_| pair.request("stuck", Bytes::new()))
        .collect();
    let other = pair.request("other", Bytes::new());
    let events = pair.listener.events();
    let mut received = events.into_iter().filter_map(|event| match event {
        SessionEvent::CallReceived(received) => Some(received.id),
        _ => None,
    });
    let first = received.next().unwrap();
    let last = received.next_back().unwrap();
    pair.respond(last, Ok(Bytes::new()));
    assert_eq!(pair.dialer.events(), [completed(other, Ok(Bytes::new()))]);
    pair.respond(first, Ok(Bytes::new()));
    assert_eq!(
        pair.dialer.events(),
        [completed(stuck[0], Ok(Bytes::new()))]
    );
    // The ninth call takes the freed slot.
    let ninth = pair.received_call().id;
    assert!(ninth > last);
    pair.respond(ninth, Ok(Bytes::from_static(b"late")));
    let late = completed(stuck[8], Ok(Bytes::from_static(b"late")));
    assert_eq!(pair.dialer.events(), [late]);
    let tenth = pair.received_call().id;
    pair.dialer.session.cancel(pair.now, stuck[9]);
    pair.deliver();
    assert_eq!(pair.listener.events(), [SessionEvent::CallCancelled(tenth)]);
    pair.respond(tenth, Ok(Bytes::new()));
    pair.received_call();
    pair.advance_time(LATER.saturating_since(START));
    let ended: Vec<_> = pair.dialer.events();
    let timed_out = ended.iter().filter_map(|event| match event {
        SessionEvent::CallCompleted { id, result } => result.is_err().then_some(*id),
        _ => None,
    });
    let left: Vec<_> = stuck[1..8].iter().chain(&stuck[10..]).copied().collect();
    let mut timed_out: Vec<_> = timed_out.collect();
    timed_out.sort_unstable();
    assert_eq!(timed_out, left);
    assert_eq!(pair.listener.violation(), None);
}

#[test]
fn queued_calls_start_in_order() {
    let mut pair = SessionPair::new(OPTIONS);
    for number in 0..50 {
        pair.request("slow", number.to_string().into());
    }
    for number in 0..50 {
        let Some(SessionEvent::CallReceived(received)) = pair.listener.session.poll_event() else {
            panic!("call {number} should have arrived");
        };
        assert_eq!(received.message, number.to_string());
        pair.respond(received.id, Ok(Bytes::new()));
    }
    assert_eq!(pair.dialer.session.calls(), 0);
}
