//! The evidence of one member that the process of another has ended.

use super::*;
use LinkEnd::{Closed, Lost};
use PortState::{Open, Refused, Silent};

const PAUSE: Duration = Duration::from_millis(100);
const SECOND: Duration = Duration::from_secs(1);

/// Returns `me`, which knows the members `a` to `d` and has no updates to send.
fn five() -> Swim {
    let others = ["a", "b", "c", "d"].map(|name| record(name, 1, 0));
    let mut swim = knows(Params::lan(), &others);
    swim.dissemination.clear();
    swim
}

/// Ends a connection with `a`.
fn lose_link(swim: &mut Swim, now: Timestamp, end: LinkEnd) {
    swim.handle_link_lost(now, ("a", Generation::new(1)), Some(end));
}

/// Lets another member say that `a` is dead in this incarnation.
fn hear_of_death(swim: &mut Swim, now: Timestamp, incarnation: u32) {
    let death = accusation("a", (1, incarnation), AccusationKind::Dead, "b");
    hear(swim, now, "b", &GossipMessage::Gossip, &[death]);
}

/// Answers the port check of `a`. Returns whether that proves its death.
fn is_proven(swim: &mut Swim, now: Timestamp, state: PortState) -> bool {
    let check = port_check(&drain(swim), "a").expect("the port is looked at");
    swim.handle_port(now, check, state);
    let index = swim.view.members.find("a").unwrap();
    swim.view.suspicions.is_proven(index)
}

#[test]
fn a_closed_connection_and_a_refused_port_begin_the_final_check_and_tell_the_others() {
    let mut swim = five();
    lose_link(&mut swim, START, Closed);
    assert!(is_proven(&mut swim, START, Refused));
    let death = accusation("a", (1, 0), AccusationKind::Dead, "me");
    let actions = drain(&mut swim);
    let told = sends(&actions).into_iter();
    let told = told.filter(|(_, body)| body.ends_with(&death)).count();
    assert_eq!(told, 4, "the others, and the accused");

    let actions = run_until(&mut swim, START + 3 * PAUSE - Duration::from_micros(1));
    assert_eq!(state(&swim, "a"), Some(MemberState::Suspect));
    let suspicion = accusation("a", (1, 0), AccusationKind::Suspect, "me");
    let pings = sends(&actions).into_iter().filter(|(to, body)| {
        let message = GossipBody::decode(body).unwrap().message;
        let is_ping = matches!(message, GossipMessage::Ping { .. });
        *to == "a" && is_ping && body.ends_with(&suspicion)
    });
    assert_eq!(pings.count(), 3);
    let actions = run_until(&mut swim, START + 3 * PAUSE);
    assert_eq!(state(&swim, "a"), Some(MemberState::Dead));
    let ended = |action: &Action| matches!(action, Action::ProcessEnded(_));
    assert!(actions.iter().any(ended), "{actions:?}");
}

#[test]
fn only_a_closed_connection_or_the_word_of_another_makes_a_refusal_a_proof() {
    type Before = fn(&mut Swim);
    let rows: [(&str, Before, PortState, bool); 8] = [
        (
            "closed",
            |swim| lose_link(swim, START, Closed),
            Refused,
            true,
        ),
        ("closed", |swim| lose_link(swim, START, Closed), Open, false),
        (
            "closed",
            |swim| lose_link(swim, START, Closed),
            Silent,
            false,
        ),
        ("lost", |swim| lose_link(swim, START, Lost), Refused, false),
        (
            "one closed, the other one lost",
            |swim| {
                [Closed, Lost]
                    .into_iter()
                    .for_each(|end| lose_link(swim, START, end))
            },
            Refused,
            true,
        ),
        (
            "of an earlier process",
            |swim| swim.handle_link_lost(START, ("a", Generation::new(0)), Some(Closed)),
            Refused,
            false,
        ),
        (
            "said to be dead",
            |swim| hear_of_death(swim, START, 0),
            Refused,
            true,
        ),
        (
            "said to be dead",
            |swim| hear_of_death(swim, START, 0),
            Open,
            false,
        ),
    ];
    for (name, before, answer, expected) in rows {
        let mut swim = five();
        before(&mut swim);
        assert_eq!(
            is_proven(&mut swim, START, answer),
            expected,
            "{name}, {answer:?}"
        );
    }
}

/// Here, one member accuses another ten times a second.
#[test]
fn the_word_of_another_kills_nobody_and_causes_one_look_a_second() {
    let mut swim = five();
    let mut looks = 0;
    for round in 0..30 {
        let now = START + PAUSE * round;
        hear_of_death(&mut swim, now, 0);
        if let Some(check) = port_check(&run_until(&mut swim, now), "a") {
            swim.handle_port(now, check, Open);
            looks += 1;
        }
        assert_eq!(state(&swim, "a"), Some(MemberState::Suspect));
    }
    // Some of these checks belong to probes.
    assert!((3..=6).contains(&looks), "{looks}");
    lose_link(&mut swim, START + 3 * SECOND, Lost);
    drain(&mut swim);
    hear_of_death(&mut swim, START + 4 * SECOND, 0);
    assert_eq!(
        port_check(&drain(&mut swim), "a"),
        None,
        "a firewall may do that"
    );
}

#[test]
fn what_was_seen_counts_for_a_while_and_until_the_member_answers_a_later_ping() {
    for (answers, later, expected) in [
        (false, 9 * SECOND, true),
        (false, 10 * SECOND, false),
        (true, SECOND, false),
    ] {
        let mut swim = five();
        let early = swim.probing.next_number();
        lose_link(&mut swim, START, Closed);
        assert!(!is_proven(&mut swim, START, Silent));
        let late = swim.probing.next_number();
        for (number, is_sent) in [(early, true), (late, answers)] {
            if is_sent {
                hear(&mut swim, START, "a", &ack(number), &[]);
            }
        }
        let index = swim.view.members.find("a").unwrap();
        let now = START + later;
        swim.probes(now).check_port(index);
        assert_eq!(is_proven(&mut swim, now, Refused), expected, "{later:?}");
    }
}

/// Here, another member delays a refutation until the member that issued it is dead.
#[test]
fn a_newer_record_of_a_process_that_has_ended_does_not_hide_its_death() {
    let mut swim = five();
    lose_link(&mut swim, START, Closed);
    assert!(is_proven(&mut swim, START, Refused));
    let refutation = encode_record(&record("a", 1, 1), &[]);
    hear(&mut swim, START, "b", &GossipMessage::Gossip, &[refutation]);
    assert_eq!(state(&swim, "a"), Some(MemberState::Alive));
    assert!(is_proven(&mut swim, START, Refused));
    run_until(&mut swim, START + 3 * PAUSE);
    assert_eq!(state(&swim, "a"), Some(MemberState::Dead));
}

#[test]
fn secret_ack_counts_by_send_order() {
    for is_pinged_first in [true, false] {
        let mut swim = knows(Params::lan(), &[record("b", 1, 0)]);
        let news = encode_record(&record("a", 1, 0), &[]);
        hear(&mut swim, START, "b", &GossipMessage::Gossip, &[news]);
        if !is_pinged_first {
            lose_link(&mut swim, START, Closed);
            assert!(!is_proven(&mut swim, START, Silent));
        }
        let actions = run_until(&mut swim, START);
        let sent = sends(&actions);
        let (_, ping) = sent.iter().find(|(to, _)| *to == "a").unwrap();
        let GossipMessage::Ping { probe, .. } = GossipBody::decode(ping).unwrap().message else {
            panic!("a new member gets a ping");
        };
        if is_pinged_first {
            lose_link(&mut swim, START, Closed);
            assert!(!is_proven(&mut swim, START, Silent));
        }
        hear(&mut swim, START, "a", &ack(probe), &[]);
        let index = swim.view.members.find("a").unwrap();
        swim.probes(START).check_port(index);
        assert_eq!(is_proven(&mut swim, START, Refused), is_pinged_first);
    }
}

/// A relay's ack repeats a secret number, and may have been sent before the relay was killed.
#[test]
fn relayed_ack_keeps_evidence_of_death() {
    let mut swim = five();
    lose_link(&mut swim, START, Closed);
    hear(&mut swim, START, "a", &ack(u64::MAX / 3), &[]);
    assert!(is_proven(&mut swim, START, Refused));
}
