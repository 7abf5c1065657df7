//! Members that this node has heard of, but not reached itself.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// Returns a member that has reached `a`, and has heard of `b` from `a`.
fn hears_of_b() -> Swim {
    let mut swim = knows(Params::lan(), &[record("a", 1, 0)]);
    let news = encode_record(&record("b", 1, 0), &[]);
    hear(&mut swim, START, "a", &GossipMessage::Gossip, &[news]);
    swim
}

/// Returns the number of the ping that `b` gets at once.
fn ping_to_b(swim: &mut Swim) -> u64 {
    swim.handle_timeout(START);
    let actions = drain(swim);
    let to_b: Vec<_> = sends(&actions)
        .into_iter()
        .filter(|(to, _)| *to == "b")
        .collect();
    assert_eq!(to_b.len(), 1);
    let body = GossipBody::decode(to_b[0].1).unwrap();
    assert_eq!(body.updates().count(), 0, "only a ping");
    match body.message {
        GossipMessage::Ping { probe, .. } => probe,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_member_that_others_tell_of_is_pinged_and_is_like_any_other_once_it_has_answered() {
    let mut swim = hears_of_b();
    assert_eq!(state(&swim, "b"), Some(MemberState::Alive));
    let probe = ping_to_b(&mut swim);
    hear(&mut swim, START, "b", &ack(probe + 1), &[]);
    assert!(!swim.member("b").unwrap().is_reached(), "a guess");
    hear(&mut swim, START, "b", &ack(probe), &[]);
    assert!(swim.member("b").unwrap().is_reached());
    assert!(drain(&mut swim).contains(&Action::Reached(id("b"))));
    assert_eq!(swim.view().reached_len(), 3);
}

#[test]
fn a_member_that_nobody_reaches_is_given_up_without_a_word() {
    let mut swim = hears_of_b();
    let actions = run_until(&mut swim, START + 10 * SECOND);
    assert_eq!(state(&swim, "b"), Some(MemberState::Dead));
    let to_b = sends(&actions)
        .into_iter()
        .filter(|(to, _)| *to == "b")
        .count();
    assert!(to_b <= 5, "{to_b} datagrams");
    for (to, body) in sends(&actions) {
        for update in GossipBody::decode(body).unwrap().updates() {
            let accuses = matches!(&update, Ok(UpdateRef::Accusation(it)) if it.id == "b");
            assert!(!accuses, "{to} is told {update:?}");
        }
    }
    assert!(
        !actions
            .iter()
            .any(|action| matches!(action, Action::CheckPort { to, .. } if *to == id("b")))
    );
}

/// A process can be killed before all others have reached it.
#[test]
fn an_accusation_of_a_member_that_was_never_reached_is_checked_like_any_other() {
    for refutes in [false, true] {
        let mut swim = hears_of_b();
        let dead = accusation("b", (1, 0), AccusationKind::Dead, "a");
        hear(&mut swim, START, "a", &GossipMessage::Gossip, &[dead]);
        assert_eq!(state(&swim, "b"), Some(MemberState::Suspect));
        let check = port_check(&drain(&mut swim), "b").unwrap();
        swim.handle_port(START, check, PortState::Refused);
        if refutes {
            let news = encode_record(&record("b", 1, 1), &[]);
            hear(&mut swim, START, "a", &GossipMessage::Gossip, &[news]);
        }
        run_until(&mut swim, START + SECOND / 2);
        let expected = match refutes {
            true => MemberState::Alive,
            false => MemberState::Dead,
        };
        assert_eq!(state(&swim, "b"), Some(expected));
    }
}

/// Otherwise, a member could answer at its own address and then claim the address of another one.
#[test]
fn a_member_that_moves_has_to_answer_at_its_new_address() {
    let mut swim = hears_of_b();
    let probe = ping_to_b(&mut swim);
    let mut moved = record("b", 1, 1);
    moved.addr.set_port(9);
    let news = encode_record(&moved, &[]);
    hear(&mut swim, START, "a", &GossipMessage::Gossip, &[news]);
    hear(&mut swim, START, "b", &ack(probe), &[]);
    assert!(
        !swim.member("b").unwrap().is_reached(),
        "it has answered elsewhere"
    );
    let probe = ping_to_b(&mut swim);
    hear(&mut swim, START, "b", &ack(probe), &[]);
    assert!(swim.member("b").unwrap().is_reached());
    let back = encode_record(&record("b", 1, 2), &[]);
    hear(&mut swim, START, "a", &GossipMessage::Gossip, &[back]);
    assert_eq!(swim.view().reached_len(), 2, "only a is left");
}

#[test]
fn a_member_that_pings_is_pinged_back() {
    let mut swim = Swim::new(START, Params::lan(), record("me", 1, 0), 7);
    let news = encode_record(&record("b", 1, 0), &[]);
    swim.handle_update(START, &UpdateRef::Record(decode_record(&news).unwrap()));
    swim.handle_timeout(START);
    assert_eq!(sends(&drain(&mut swim)), [], "nobody knows us yet");
    let ping = GossipMessage::Ping {
        probe: 5,
        view: 0,
        asked: None,
    };
    hear(&mut swim, START, "b", &ping, &[]);
    let actions = drain(&mut swim);
    let messages = sends(&actions).into_iter();
    let messages: Vec<_> = messages
        .map(|(_, body)| GossipBody::decode(body).unwrap().message)
        .collect();
    assert!(matches!(
        messages[..],
        [
            GossipMessage::Ack { probe: 5, .. },
            GossipMessage::Ping { .. }
        ]
    ));
}

/// Returns the numbers of the pings and the requests to relays whose recipient matches.
fn numbers_sent(actions: &[Action], is_recipient: impl Fn(&str) -> bool) -> Vec<u64> {
    let mut numbers = Vec::new();
    for (to, body) in sends(actions) {
        if let GossipMessage::Ping { probe, .. } | GossipMessage::PingReq { probe, .. } =
            GossipBody::decode(body).unwrap().message
            && is_recipient(to)
        {
            numbers.push(probe);
        }
    }
    numbers
}

/// `a` has invented `b`. It tries all small numbers, and those around each number that it has seen.
#[test]
fn guessed_numbers_validate_no_address() {
    let mut swim = hears_of_b();
    let request = GossipMessage::PingReq {
        probe: 77,
        target: "b",
    };
    hear(&mut swim, START, "a", &request, &[]);
    let mut guesses: Vec<u64> = (0..300).collect();
    let mut has_asked_relay = false;
    // This covers the pings, the probe, and its request to relays.
    for step in 0..75 {
        let now = START + step * SECOND / 10;
        let actions = run_until(&mut swim, now);
        for seen in numbers_sent(&actions, |to| to == "a") {
            has_asked_relay |= seen > u64::from(u32::MAX);
            guesses.extend([seen.wrapping_sub(1), seen, seen.wrapping_add(1)]);
            hear(&mut swim, now, "a", &ack(seen), &[]);
        }
        // Acks would end the probe before it asks a relay.
        if step < 70 || has_asked_relay {
            for &probe in &guesses {
                let generation = Generation::new(1);
                for message in [ack(probe), GossipMessage::Nack { probe, generation }] {
                    hear(&mut swim, now, "b", &message, &[]);
                }
            }
        }
        assert!(!swim.member("b").unwrap().is_reached(), "step {step}");
    }
    assert!(has_asked_relay);
}

#[test]
fn secret_of_another_address_validates_nothing() {
    let mut swim = hears_of_b();
    let news = encode_record(&record("c", 1, 0), &[]);
    hear(&mut swim, START, "a", &GossipMessage::Gossip, &[news]);
    let actions = run_until(&mut swim, START);
    let secret = numbers_sent(&actions, |to| to == "c")[0];
    for guess in [secret.wrapping_sub(1), secret, secret.wrapping_add(1)] {
        hear(&mut swim, START, "b", &ack(guess), &[]);
    }
    assert!(!swim.member("b").unwrap().is_reached());
}

/// A member without UDP gets its pings over a connection, which it may have opened from anywhere.
#[test]
fn ping_over_connection_validates_no_address() {
    let mut swim = hears_of_b();
    let secret = ping_to_b(&mut swim);
    let without_udp = MemberRecord {
        udp: false,
        ..record("b", 1, 1)
    };
    let news = encode_record(&without_udp, &[]);
    hear(&mut swim, START, "a", &GossipMessage::Gossip, &[news]);
    let now = START + 2 * SECOND;
    let numbers = numbers_sent(&run_until(&mut swim, now), |to| to == "b");
    assert!(!numbers.is_empty());
    assert!(!numbers.contains(&secret));
    for number in numbers {
        hear(&mut swim, now, "b", &ack(number), &[]);
    }
    assert!(!swim.member("b").unwrap().is_reached());
}

/// A joiner passes the dial-back, and gossips a newer record before its join is committed.
#[test]
fn admission_validates_only_the_dialed_address() {
    let mut swim = knows(Params::lan(), &[record("a", 1, 0)]);
    let moved = MemberRecord {
        addr: "192.0.2.1:53".parse().unwrap(),
        ..record("b", 1, 5)
    };
    let update = encode_record(&moved, &[]);
    hear(&mut swim, START, "a", &GossipMessage::Gossip, &[update]);

    hear_record(&mut swim, START, &record("b", 1, 0));
    let member = swim.member("b").unwrap();
    assert_eq!(member.record().addr, moved.addr);
    assert!(!member.is_reached());

    hear_record(&mut swim, START, &moved);
    assert!(swim.member("b").unwrap().is_reached());
}
