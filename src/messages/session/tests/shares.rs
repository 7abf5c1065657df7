//! A subject whose handlers are stuck must not delay others.

use super::*;

const OPTIONS: SessionOptions = SessionOptions {
    message_len_max: 1_000,
    requests_window: 2_000,
    replies_window: 2_000,
    calls_max: 16,
    streams_max: 0,
    stream_window: 1,
    ..bounds::OPTIONS
};

/// Returns the calls that the listener receives, by subject and length.
fn offered(pair: &mut Pair) -> Vec<(String, usize)> {
    let events = pair.listener.events().into_iter();
    let called = events.filter_map(|event| match event {
        Event::Called(called) => Some((called.subject, called.message.len())),
        _ => None,
    });
    called.collect()
}

#[test]
fn places_are_left_for_others() {
    let mut pair = Pair::new(OPTIONS);
    for _ in 0..100 {
        pair.call("stuck", Bytes::new(), true);
    }
    assert_eq!(offered(&mut pair).len(), 8);
    for _ in 0..100 {
        pair.call("stuck too", Bytes::new(), false);
    }
    assert_eq!(offered(&mut pair).len(), 4);
    pair.call("other", Bytes::new(), true);
    assert_eq!(offered(&mut pair), [("other".to_owned(), 0)]);
}

#[test]
fn half_of_the_window_is_left_for_others_whatever_the_lengths() {
    for len in [1, 7, 100, 333, 600, 1_000] {
        let options = SessionOptions {
            calls_max: 10_000,
            ..OPTIONS
        };
        let mut pair = Pair::new(options);
        for _ in 0..2_000 {
            pair.call("stuck", vec![0; len].into(), true);
        }
        let taken = offered(&mut pair).len() * len;
        assert!(taken <= 1_000 && taken > 1_000 - len, "{taken} by {len}");
        // However other subjects use the rest, the longest message still finds room.
        for len in [10, 1_000, 990, 1_000] {
            pair.call("other", vec![0; len].into(), true);
            let called = pair.called();
            assert_eq!(called.message.len(), len);
            pair.answer(called.id, Ok(Bytes::new()));
        }
    }
}

/// Calls that handlers have begun do not use the window, however long they take.
#[test]
fn a_subject_that_keeps_up_is_not_held_back() {
    let mut pair = Pair::new(OPTIONS);
    for _ in 0..8 {
        pair.call("slow", vec![0; 1_000].into(), true);
        let called = pair.called();
        pair.listener.session.release(pair.now, called.id);
        pair.exchange();
    }
    assert_eq!(pair.listener.session.calls(), 8);
}

#[test]
fn those_that_were_overtaken_are_answered_cancelled_and_timed_out_as_others() {
    let mut pair = Pair::new(OPTIONS);
    let stuck: Vec<_> = (0..12)
        .map(|_| pair.call("stuck", Bytes::new(), true))
        .collect();
    let other = pair.call("other", Bytes::new(), true);
    let events = pair.listener.events();
    let mut called = events.into_iter().filter_map(|event| match event {
        Event::Called(called) => Some(called.id),
        _ => None,
    });
    let (first, last) = (called.next().unwrap(), called.next_back().unwrap());
    pair.answer(last, Ok(Bytes::new()));
    assert_eq!(pair.dialer.events(), [answered(other, Ok(Bytes::new()))]);
    pair.answer(first, Ok(Bytes::new()));
    assert_eq!(pair.dialer.events(), [answered(stuck[0], Ok(Bytes::new()))]);
    // The ninth call gets the free place.
    let ninth = pair.called().id;
    assert!(ninth > last);
    pair.answer(ninth, Ok(Bytes::from_static(b"late")));
    let late = answered(stuck[8], Ok(Bytes::from_static(b"late")));
    assert_eq!(pair.dialer.events(), [late]);
    let tenth = pair.called().id;
    pair.dialer.session.cancel(pair.now, stuck[9]);
    pair.exchange();
    assert_eq!(pair.listener.events(), [Event::CallerGone(tenth)]);
    pair.answer(tenth, Ok(Bytes::new()));
    pair.called();
    pair.pass(LATER.saturating_since(START));
    let ended: Vec<_> = pair.dialer.events();
    let timed_out = ended.iter().filter_map(|event| match event {
        Event::Answered { id, result } => result.is_err().then_some(*id),
        _ => None,
    });
    let left: Vec<_> = stuck[1..8].iter().chain(&stuck[10..]).copied().collect();
    let mut timed_out: Vec<_> = timed_out.collect();
    timed_out.sort_unstable();
    assert_eq!(timed_out, left);
    assert_eq!(pair.listener.violation(), None);
}

#[test]
fn those_that_wait_begin_as_the_subject_gets_on() {
    let mut pair = Pair::new(OPTIONS);
    for number in 0..50 {
        pair.call("slow", number.to_string().into(), true);
    }
    for number in 0..50 {
        let Some(Event::Called(called)) = pair.listener.session.poll_event() else {
            panic!("{number} does not come");
        };
        assert_eq!(called.message.bytes, number.to_string());
        pair.answer(called.id, Ok(Bytes::new()));
    }
    assert_eq!(pair.dialer.session.calls(), 0);
}
