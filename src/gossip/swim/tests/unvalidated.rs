//! Tests of address validation for members that this node knows only from gossip.

use std::collections::BTreeMap;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// Returns a member that has validated `a`, and has learned of `b` from `a`.
fn swim_with_unvalidated_b() -> Swim {
    let mut swim = swim_with_members(SwimConfig::lan(), &[record("a", 1, 0)]);
    let gossiped = encode_record(&record("b", 1, 0), &[]);
    receive(&mut swim, START, "a", &GossipMessage::Gossip, &[gossiped]);
    swim
}

/// Returns the nonce of the ping that `b` gets at once.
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
fn ack_confirms_address_learned_through_gossip() {
    let mut swim = swim_with_unvalidated_b();
    assert_eq!(state(&swim, "b"), Some(MemberState::Alive));
    let probe = ping_to_b(&mut swim);
    receive(&mut swim, START, "b", &ack(probe + 1), &[]);
    assert!(!swim.member("b").unwrap().is_validated(), "a guess");
    receive(&mut swim, START, "b", &ack(probe), &[]);
    assert!(swim.member("b").unwrap().is_validated());
    assert!(drain(&mut swim).contains(&SwimAction::Validated(id("b"))));
    assert_eq!(swim.view().validated_len(), 3);
}

#[test]
fn death_of_never_reached_member_is_not_gossiped() {
    let mut swim = swim_with_unvalidated_b();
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
            .any(|action| matches!(action, SwimAction::CheckPort { to, .. } if *to == id("b")))
    );
}

/// Behind a broken link between sites, random relays would rarely include one that has a path.
#[test]
fn unvalidated_member_gets_relay_that_reached_another() {
    let members: Vec<_> = (0..500).map(|n| record(&format!("m{n}"), 1, 0)).collect();
    let mut swim = swim_with_members(SwimConfig::lan(), &members);
    let gossiped = ["x", "y"].map(|name| encode_record(&record(name, 1, 0), &[]));
    receive(&mut swim, START, "m0", &GossipMessage::Gossip, &gossiped);
    let mut bridge: Option<String> = None;
    let mut relays: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for step in 0..1_000 {
        let now = START + step * SECOND / 100;
        for (to, body) in sends(&run_until(&mut swim, now)) {
            match GossipBody::decode(body).unwrap().message {
                GossipMessage::Ping { probe, .. } if to.starts_with('m') => {
                    receive(&mut swim, now, to, &ack(probe), &[]);
                }
                GossipMessage::PingReq { probe, target, .. } => {
                    let asked = relays.entry(target.to_owned()).or_default();
                    asked.push(to.to_owned());
                    // The first relays are the members that have responded most recently.
                    if asked.len() == 5 && bridge.is_none() {
                        bridge = Some(to.to_owned());
                    }
                    if bridge.as_deref() == Some(to) {
                        receive(&mut swim, now, to, &ack(probe), &[]);
                    }
                }
                _ => {}
            }
        }
    }
    for name in ["x", "y"] {
        assert_eq!(state(&swim, name), Some(MemberState::Alive), "{relays:?}");
    }
}

/// A process can be killed before all others have validated it.
#[test]
fn death_report_triggers_port_check_of_unconfirmed_member() {
    for refutes in [false, true] {
        let mut swim = swim_with_unvalidated_b();
        let dead = accusation("b", (1, 0), AccusationKind::Dead, "a");
        receive(&mut swim, START, "a", &GossipMessage::Gossip, &[dead]);
        assert_eq!(state(&swim, "b"), Some(MemberState::Suspect));
        let check = port_check(&drain(&mut swim), "b").unwrap();
        swim.handle_port(START, check, PortState::Refused);
        if refutes {
            let gossiped = encode_record(&record("b", 1, 1), &[]);
            receive(&mut swim, START, "a", &GossipMessage::Gossip, &[gossiped]);
        }
        run_until(&mut swim, START + SECOND / 2);
        let expected = if refutes {
            MemberState::Alive
        } else {
            MemberState::Dead
        };
        assert_eq!(state(&swim, "b"), Some(expected));
    }
}

/// Otherwise, a member could ack at its own address and then claim the address of another one.
#[test]
fn changed_member_address_must_prove_reachability_again() {
    let mut swim = swim_with_unvalidated_b();
    let probe = ping_to_b(&mut swim);
    let mut moved = record("b", 1, 1);
    moved.addr.set_port(9);
    let gossiped = encode_record(&moved, &[]);
    receive(&mut swim, START, "a", &GossipMessage::Gossip, &[gossiped]);
    receive(&mut swim, START, "b", &ack(probe), &[]);
    assert!(
        !swim.member("b").unwrap().is_validated(),
        "it has answered elsewhere"
    );
    let probe = ping_to_b(&mut swim);
    receive(&mut swim, START, "b", &ack(probe), &[]);
    assert!(swim.member("b").unwrap().is_validated());
    let back = encode_record(&record("b", 1, 2), &[]);
    receive(&mut swim, START, "a", &GossipMessage::Gossip, &[back]);
    assert_eq!(swim.view().validated_len(), 2, "only a is left");
}

#[test]
fn ping_from_unconfirmed_address_triggers_return_ping() {
    let mut swim = Swim::new(START, SwimConfig::lan(), record("me", 1, 0), 7);
    let gossiped = encode_record(&record("b", 1, 0), &[]);
    swim.handle_update(START, &UpdateRef::Record(decode_record(&gossiped).unwrap()));
    swim.handle_timeout(START);
    assert_eq!(sends(&drain(&mut swim)), [], "nobody knows us yet");
    let ping = GossipMessage::Ping {
        probe: 5,
        view: 0,
        origin: None,
    };
    receive(&mut swim, START, "b", &ping, &[]);
    let actions = drain(&mut swim);
    let messages: Vec<_> = sends(&actions)
        .into_iter()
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

/// Returns the numbers in the pings and ping-reqs whose recipient matches.
fn nonces_sent(actions: &[SwimAction], is_recipient: impl Fn(&str) -> bool) -> Vec<u64> {
    let mut nonces = Vec::new();
    for (to, body) in sends(actions) {
        if let GossipMessage::Ping { probe, .. } | GossipMessage::PingReq { probe, .. } =
            GossipBody::decode(body).unwrap().message
            && is_recipient(to)
        {
            nonces.push(probe);
        }
    }
    nonces
}

/// `b` is a Sybil member of `a`. It tries all small numbers, and those around each number that it
/// has seen.
#[test]
fn guessed_ack_nonces_do_not_prove_reachability() {
    let mut swim = swim_with_unvalidated_b();
    let request = GossipMessage::PingReq {
        probe: 77,
        target: "b",
        suspected: None,
    };
    receive(&mut swim, START, "a", &request, &[]);
    let mut guesses: Vec<u64> = (0..300).collect();
    let mut has_sent_ping_req = false;
    // This covers the pings, the probe, and its ping-req.
    for step in 0..75 {
        let now = START + step * SECOND / 10;
        let actions = run_until(&mut swim, now);
        for seen in nonces_sent(&actions, |to| to == "a") {
            has_sent_ping_req |= seen > u64::from(u32::MAX);
            guesses.extend([seen.wrapping_sub(1), seen, seen.wrapping_add(1)]);
            receive(&mut swim, now, "a", &ack(seen), &[]);
        }
        // Acks would end the probe before it asks a relay.
        if step < 70 || has_sent_ping_req {
            for &probe in &guesses {
                let generation = Generation::new(1);
                for message in [ack(probe), GossipMessage::Nack { probe, generation }] {
                    receive(&mut swim, now, "b", &message, &[]);
                }
            }
        }
        assert!(!swim.member("b").unwrap().is_validated(), "step {step}");
    }
    assert!(has_sent_ping_req);
}

#[test]
fn ack_with_other_members_nonce_proves_no_reachability() {
    let mut swim = swim_with_unvalidated_b();
    let gossiped = encode_record(&record("c", 1, 0), &[]);
    receive(&mut swim, START, "a", &GossipMessage::Gossip, &[gossiped]);
    let actions = run_until(&mut swim, START);
    let challenge = nonces_sent(&actions, |to| to == "c")[0];
    for guess in [
        challenge.wrapping_sub(1),
        challenge,
        challenge.wrapping_add(1),
    ] {
        receive(&mut swim, START, "b", &ack(guess), &[]);
    }
    assert!(!swim.member("b").unwrap().is_validated());
}

/// A member without UDP gets its pings over a connection, which it may have opened from anywhere.
#[test]
fn ping_over_tcp_does_not_prove_advertised_address() {
    let mut swim = swim_with_unvalidated_b();
    let challenge = ping_to_b(&mut swim);
    let without_udp = MemberRecord {
        udp: false,
        ..record("b", 1, 1)
    };
    let gossiped = encode_record(&without_udp, &[]);
    receive(&mut swim, START, "a", &GossipMessage::Gossip, &[gossiped]);
    let now = START + 2 * SECOND;
    let nonces = nonces_sent(&run_until(&mut swim, now), |to| to == "b");
    assert!(!nonces.is_empty());
    assert!(!nonces.contains(&challenge));
    for nonce in nonces {
        receive(&mut swim, now, "b", &ack(nonce), &[]);
    }
    assert!(!swim.member("b").unwrap().is_validated());
}

/// A joiner passes the dial-back, and gossips a newer record before its join is committed.
#[test]
fn address_gossiped_during_join_stays_unconfirmed() {
    let mut swim = swim_with_members(SwimConfig::lan(), &[record("a", 1, 0)]);
    let moved = MemberRecord {
        addr: "192.0.2.1:53".parse().unwrap(),
        ..record("b", 1, 5)
    };
    let update = encode_record(&moved, &[]);
    receive(&mut swim, START, "a", &GossipMessage::Gossip, &[update]);

    admit_record(&mut swim, START, &record("b", 1, 0));
    let member = swim.member("b").unwrap();
    assert_eq!(member.record().addr, moved.addr);
    assert!(!member.is_validated());

    admit_record(&mut swim, START, &moved);
    assert!(swim.member("b").unwrap().is_validated());
}

#[test]
fn ack_validates_only_the_pinged_address() {
    for has_moved in [false, true] {
        let mut swim = swim_with_members(SwimConfig::lan(), &[record("b", 1, 0)]);
        let update = encode_record(&record("a", 1, 0), &[]);
        receive(&mut swim, START, "b", &GossipMessage::Gossip, &[update]);
        let actions = run_until(&mut swim, START);
        let sent = sends(&actions);
        let (_, ping) = sent.iter().find(|(to, _)| *to == "a").unwrap();
        let GossipMessage::Ping { probe, .. } = GossipBody::decode(ping).unwrap().message else {
            panic!("a new member gets a ping");
        };
        let moved = MemberRecord {
            addr: "10.0.0.2:26502".parse().unwrap(),
            ..record("a", 1, 1)
        };
        let updates = Vec::from_iter(has_moved.then(|| encode_record(&moved, &[])));
        receive(&mut swim, START, "a", &ack(probe), &updates);
        assert_eq!(swim.member("a").unwrap().is_validated(), !has_moved);
    }
}
