//! Tests for successful, refused and interrupted joins.

use std::time::Duration;

use super::harness::{AdmissionNetwork, options, seed};
use crate::admission::*;
use phalanx_gossip::member::Generation;

fn refused(code: RefusalCode, cause: Option<RefusalCode>) -> impl Fn(&JoinOutcome) -> bool {
    move |outcome| matches!(outcome, JoinOutcome::Refused { code: c, cause: d, .. } if (*c, *d) == (code, cause))
}

#[test]
fn join_succeeds_after_dial_back() {
    for mut world in AdmissionNetwork::both(2) {
        world.join(1, 0);
        assert!(world.joined(1));
        assert_eq!(world.committed(0), [world.id(1)]);
        assert_eq!(world.nodes[1].inbox.len(), 2, "both pages are handed up");
        let record = |event: &AdmissionAction| match event {
            AdmissionAction::Committed { record, .. } => Some(record.clone()),
            _ => None,
        };
        let committed: Vec<_> = world.nodes[0].events.iter().filter_map(record).collect();
        assert_eq!(committed, [world.record(1)], "the record as it came");
        for n in 0..2 {
            assert_eq!(world.authenticated(n).len(), 1);
            assert!(world.refusals_by(n).is_empty() && world.refusals_of(n).is_empty());
            world.assert_idle(n);
        }
    }
}

#[test]
fn join_sends_expected_frame_sequence() {
    let mut world = AdmissionNetwork::tls(2);
    world.join(1, 0);
    let names: Vec<_> = world
        .frames
        .iter()
        .map(|(from, frame)| (*from, frame.name()))
        .collect();
    let expected = [
        (1, "Hello"),
        (0, "WantIdentity"),
        (1, "Identity"),
        (0, "Hello"),
        (1, "WantIdentity"),
        (0, "Identity"),
        (1, "Ready"),
        (1, "JoinRequest"),
        (0, "Hello"), // the dial-back; both signed identities are known by now
        (1, "Hello"),
        (0, "Ready"),
        (0, "Bye"), // the dial-back is over
        (0, "JoinAccept"),
        (0, "Page"),
        (0, "Page"),
        (1, "Bye"),
        (1, "JoinDone"),
    ];
    assert_eq!(names, expected);
}

#[test]
fn simultaneous_mutual_joins_succeed() {
    for mut world in AdmissionNetwork::both(2) {
        world.start_join(0, 1);
        world.start_join(1, 0);
        world.run();
        for n in 0..2 {
            assert!(world.joined(n));
            assert_eq!(world.committed(n), [world.id(1 - n)]);
            world.assert_idle(n);
        }
    }
}

#[test]
fn node_joins_through_several_contacts_concurrently() {
    for mut world in AdmissionNetwork::both(4) {
        (1..4).for_each(|contact| world.start_join(0, contact));
        world.run();
        assert_eq!(world.outcomes(0), [JoinOutcome::Joined; 3]);
        assert!((1..4).all(|contact| world.committed(contact) == [world.id(0)]));
    }
}

#[test]
fn self_dial_is_detected_without_refusal() {
    for mut world in AdmissionNetwork::both(1) {
        world.join(0, 0);
        assert_eq!(world.outcomes(0), [JoinOutcome::OwnAddress]);
        assert!(world.refusals_by(0).is_empty() && world.refusals_of(0).is_empty());
        world.assert_idle(0);
    }
}

#[test]
fn joiner_with_id_of_contact_is_refused() {
    for tls in [false, true] {
        let mut twin = options(1, tls);
        twin.id = options(0, tls).id;
        let mut world = AdmissionNetwork::new(vec![options(0, tls), twin]);
        world.join(1, 0);
        assert!(refused(RefusalCode::MemberIdInUse, None)(
            &world.outcomes(1)[0]
        ));
        assert_eq!(world.refusals_by(0), [(RefusalCode::MemberIdInUse, None)]);
    }
}

#[test]
fn unreachable_advertised_address_fails_join() {
    for mut world in AdmissionNetwork::both(2) {
        let advertised = world.nodes[1].addr;
        world.nodes[1].addr.set_port(9);
        world.join(1, 0);
        let outcome = JoinOutcome::Refused {
            code: RefusalCode::DialBackFailed,
            cause: Some(RefusalCode::Unreachable),
            dialed_back: Some(advertised),
            is_permanent: false,
        };
        assert_eq!(world.outcomes(1), [outcome]);
        let expected = [(RefusalCode::DialBackFailed, Some(RefusalCode::Unreachable))];
        assert_eq!(
            (world.refusals_by(0), world.refusals_of(1)),
            (expected.to_vec(), expected.to_vec())
        );
        (0..2).for_each(|n| world.assert_idle(n));
    }
}

#[test]
fn other_node_at_advertised_address_fails_join() {
    for mut world in AdmissionNetwork::both(3) {
        world.diverted.insert(world.nodes[1].addr, 2);
        world.join(1, 0);
        // The node that answers knows nothing about this join.
        assert!(refused(
            RefusalCode::DialBackFailed,
            Some(RefusalCode::NotPending)
        )(&world.outcomes(1)[0]));
        assert!(world.committed(0).is_empty());
        (0..3).for_each(|n| world.assert_idle(n));
    }
}

#[test]
fn impostor_accepting_dial_back_is_refused() {
    for mut world in AdmissionNetwork::both(3) {
        // Node 2 shares node 1's seed, and therefore its join id and nonce. Its own request is
        // dropped, so it's still waiting when the dial-back meant for node 1 arrives.
        world.diverted.insert(world.nodes[1].addr, 2);
        world.nodes[2].admission.state.secrets = SecretGenerator::new(seed(1));
        world.interceptor = Some(Box::new(|from, frame| {
            from != 2 || !matches!(frame, Frame::JoinRequest { .. })
        }));
        world.join(2, 0);
        world.join(1, 0);
        assert!(refused(
            RefusalCode::DialBackFailed,
            Some(RefusalCode::WrongMember)
        )(&world.outcomes(1)[0]));
        assert!(world.committed(0).is_empty());
    }
}

#[test]
fn joiner_advertising_contact_address_is_refused() {
    for tls in [false, true] {
        let mut impostor = options(1, tls);
        impostor.advertised = options(0, tls).advertised;
        let mut world = AdmissionNetwork::new(vec![options(0, tls), impostor]);
        world.join(1, 0);
        assert!(refused(
            RefusalCode::DialBackFailed,
            Some(RefusalCode::OwnAddress)
        )(&world.outcomes(1)[0]));
    }
}

/// With published ports, NAT or a sidecar, a joiner's connections don't come from the address that
/// it advertises.
#[test]
fn joiner_may_connect_from_other_than_advertised_host() {
    let sources = [
        super::harness::ip(7),
        std::net::Ipv4Addr::new(127, 0, 0, 6).into(),
        "fd00::1".parse().unwrap(),
    ];
    for (tls, source) in [false, true]
        .into_iter()
        .flat_map(|tls| sources.map(|it| (tls, it)))
    {
        for dial_back in [DialBackPolicy::Any, DialBackPolicy::Off] {
            let mut contact = options(0, tls);
            contact.dial_back = dial_back;
            let mut world = AdmissionNetwork::new(vec![contact, options(1, tls)]);
            let advertised = world.nodes[1].addr;
            world.nodes[1].addr.set_ip(source);
            world.diverted.insert(advertised, 1);
            world.join(1, 0);
            assert!(world.joined(1), "{source}, {dial_back:?}");
            let dialed_back = world.nodes[0].admission.links.dialed() > 0;
            assert_eq!(dialed_back, dial_back == DialBackPolicy::Any);
        }
    }
}

#[test]
fn join_is_refused_after_three_retries() {
    for mut world in AdmissionNetwork::both(2) {
        for generation in 2..=4 {
            world.nodes[0].verdict = JoinVerdict::Retry(Generation::new(generation));
            world.join(1, 0);
            let min = Generation::new(generation);
            assert_eq!(world.outcomes(1).last(), Some(&JoinOutcome::Retry { min }));
            world.set_generation(1, generation);
        }
        world.join(1, 0);
        assert!(refused(RefusalCode::TooManyRetries, None)(
            world.outcomes(1).last().unwrap()
        ));
        // The retry count has been reset.
        world.join(1, 0);
        assert!(matches!(
            world.outcomes(1).last(),
            Some(JoinOutcome::Retry { .. })
        ));
        world.nodes[0].verdict = JoinVerdict::Proceed;
        world.join(1, 0);
        assert_eq!(world.outcomes(1).last(), Some(&JoinOutcome::Joined));
    }
}

#[test]
fn raising_own_generation_restarts_joins_and_closes_connections() {
    for mut world in AdmissionNetwork::both(3) {
        world.join(0, 1);
        world.nodes[2].accepts = false;
        world.join(0, 2);
        world.set_generation(0, 9);
        let min = Generation::new(9);
        assert_eq!(
            world.outcomes(0),
            [JoinOutcome::Joined, JoinOutcome::Retry { min }]
        );
        assert!(world.nodes[0].admission.links.ids().is_empty());
        assert_eq!(world.sent(0).last(), Some(&"Bye"));
        assert_eq!(
            world.nodes[1].inbox.last().map(|(_, frame)| frame.name()),
            Some("Bye")
        );
        world.assert_idle(2);
    }
}

#[test]
fn joiner_receives_code_of_join_refusal() {
    for mut world in AdmissionNetwork::both(2) {
        world.nodes[0].verdict = JoinVerdict::Refuse(RefusalCode::MemberIdInUse);
        world.join(1, 0);
        assert!(refused(RefusalCode::MemberIdInUse, None)(
            &world.outcomes(1)[0]
        ));
        assert_eq!(world.refusals_by(0), [(RefusalCode::MemberIdInUse, None)]);
    }
}

/// The joiner decides before sending `Ready`, so the contact point never receives a join request.
#[test]
fn joiner_can_refuse_contact_point_during_handshake() {
    for mut world in AdmissionNetwork::both(2) {
        world.nodes[1].verdict_on_listeners = Err(RefusalCode::MemberIdInUse);
        world.join(1, 0);
        let is_busy = |outcome: &JoinOutcome| matches!(outcome, JoinOutcome::Busy { .. });
        assert!(is_busy(&world.outcomes(1)[0]), "it may do later");
        assert_eq!(world.refusals_by(1), [(RefusalCode::MemberIdInUse, None)]);
        assert_eq!(world.refusals_of(0), [(RefusalCode::MemberIdInUse, None)]);
        assert_eq!(world.sent(1).last(), Some(&"Refused"));
        assert!(!world.sent(1).contains(&"Ready"));
        for n in 0..2 {
            assert!(world.authenticated(n).is_empty());
            world.assert_idle(n);
        }
    }
}

#[test]
fn joiner_refuses_contact_after_receiving_view() {
    for mut world in AdmissionNetwork::both(2) {
        world.nodes[1].finishes = false;
        world.join(1, 0);
        let link = world.nodes[1].inbox[0].0;
        let now = world.now;
        let joiner = &mut world.nodes[1].admission;
        joiner.refuse_listener(now, link, RefusalCode::MemberIdInUse);
        world.run();
        assert!(matches!(world.outcomes(1)[..], [JoinOutcome::Busy { .. }]));
        assert_eq!(world.refusals_of(0), [(RefusalCode::MemberIdInUse, None)]);
        assert!(world.committed(0).is_empty());
        (0..2).for_each(|n| world.assert_idle(n));
    }
}

#[test]
fn declined_joiner_gets_retry_delay() {
    for mut world in AdmissionNetwork::both(2) {
        world.nodes[0].accepts = false;
        world.join(1, 0);
        let accept = |event: &AdmissionAction| match event {
            AdmissionAction::Accept { join, .. } => Some(*join),
            _ => None,
        };
        let join = world.nodes[0].events.iter().find_map(accept).unwrap();
        let after = Duration::from_secs(5);
        let now = world.now;
        let contact = &mut world.nodes[0].admission;
        contact.decline(now, join, after);
        world.run();
        let code = RefusalCode::IdNotFreeYet;
        assert_eq!(world.outcomes(1), [JoinOutcome::Busy { code, after }]);
        assert!(world.nodes[1].inbox.is_empty());
        (0..2).for_each(|n| world.assert_idle(n));
    }
}

fn check_old_address(addr: SocketAddr) -> JoinVerdict {
    JoinVerdict::CheckOldAddress(OldAddressCheck {
        addr,
        timeout: OLD_ADDRESS_TIMEOUT,
        retry_delay: None,
    })
}

#[test]
fn member_id_stays_taken_while_old_process_answers() {
    for tls in [false, true] {
        // Node 2 is a newer generation of node 1 at a different address.
        let mut newcomer = options(2, tls);
        newcomer.id = options(1, tls).id;
        let setup =
            || AdmissionNetwork::new(vec![options(0, tls), options(1, tls), newcomer.clone()]);
        let old = options(1, tls).advertised;

        let mut world = setup();
        world.set_generation(2, 5);
        world.nodes[0].verdict = check_old_address(old);
        world.join(2, 0);
        assert!(refused(RefusalCode::MemberIdInUse, None)(
            &world.outcomes(2)[0]
        ));
        assert!(
            world.nodes[1].events.is_empty(),
            "the older generation notices nothing"
        );
        (0..3).for_each(|n| world.assert_idle(n));

        let mut world = setup();
        world.set_generation(2, 5);
        world.nodes[0].verdict = check_old_address(old);
        world.kill(1);
        world.join(2, 0);
        assert!(world.joined(2), "nobody is there");

        let mut world = setup();
        world.set_generation(2, 5);
        world.nodes[0].verdict = check_old_address(old);
        world.black_holes.insert(old);
        world.join(2, 0);
        assert!(world.outcomes(2).is_empty());
        world.advance(OLD_ADDRESS_TIMEOUT);
        assert!(world.joined(2), "nobody has answered in time");

        let mut world = setup();
        world.set_generation(2, 5);
        world.nodes[0].verdict = check_old_address(options(3, tls).advertised);
        world.add(options(3, tls));
        world.join(2, 0);
        assert!(world.joined(2), "somebody else lives there now");

        let mut world = setup();
        world.set_generation(2, 5);
        world.nodes[0].verdict = check_old_address(old);
        world.nodes[0].verdict_on_listeners = Err(RefusalCode::MemberIdInUse);
        world.join(2, 0);
        assert!(world.joined(2), "an impostor lives there now");
    }
}

#[test]
fn joiner_rejects_demand_for_huge_generation_number() {
    for mut world in AdmissionNetwork::both(2) {
        world.nodes[0].verdict = JoinVerdict::Retry(Generation::new(1 << 52));
        world.join(1, 0);
        assert!(refused(RefusalCode::ProtocolViolation, None)(
            &world.outcomes(1)[0]
        ));
    }
}

#[test]
fn contact_crash_during_join_leaks_no_state() {
    for (accepts, finishes) in [(false, true), (true, false)] {
        for mut world in AdmissionNetwork::both(2) {
            world.nodes[0].accepts = accepts;
            world.nodes[1].finishes = finishes;
            world.join(1, 0);
            world.kill(0);
            world.run();
            let code = RefusalCode::Unreachable;
            assert_eq!(world.outcomes(1), [JoinOutcome::Unreachable { code }]);
            world.assert_idle(1);
        }
    }
}

#[test]
fn join_survives_contact_crash_after_view_transfer() {
    for mut world in AdmissionNetwork::both(2) {
        world.start_join(1, 0);
        while !world.joined(1) {
            assert!(world.step());
        }
        world.kill(0);
        world.run();
        assert!(world.joined(1));
        assert!(world.committed(0).is_empty());
        world.assert_idle(1);
    }
}

#[test]
fn joiner_crash_removes_pending_join() {
    for accepts in [false, true] {
        for mut world in AdmissionNetwork::both(2) {
            world.nodes[0].accepts = accepts;
            world.nodes[1].finishes = false;
            world.join(1, 0);
            world.kill(1);
            world.run();
            assert!(world.committed(0).is_empty());
            world.assert_idle(0);
        }
    }
}

#[test]
fn unfinished_join_times_out() {
    for mut world in AdmissionNetwork::both(2) {
        world.nodes[1].finishes = false;
        world.join(1, 0);
        world.advance(PENDING_JOIN_TIMEOUT);
        assert!(world.committed(0).is_empty());
        assert!(matches!(
            world.outcomes(1)[..],
            [JoinOutcome::Unreachable { .. }]
        ));
        (0..2).for_each(|n| world.assert_idle(n));
    }
}

#[test]
fn join_through_silent_contact_times_out() {
    for mut world in AdmissionNetwork::both(2) {
        world.interceptor = Some(Box::new(|from, frame| {
            from == 1
                || !matches!(
                    frame,
                    Frame::JoinAccept { .. }
                        | Frame::Page { .. }
                        | Frame::Refused { .. }
                        | Frame::Bye
                )
        }));
        world.nodes[0].accepts = false;
        world.join(1, 0);
        world.advance(JOIN_REPLY_TIMEOUT);
        assert!(matches!(
            world.outcomes(1)[..],
            [JoinOutcome::Unreachable { .. }]
        ));
        (0..2).for_each(|n| world.assert_idle(n));
    }
}

#[test]
fn leaving_contact_refuses_new_and_pending_joins() {
    for mut world in AdmissionNetwork::both(3) {
        world.nodes[0].accepts = false;
        world.join(1, 0);
        let now = world.now;
        world.nodes[0].admission.set_leaving(now);
        world.run();
        world.join(2, 0);
        for joiner in [1, 2] {
            assert!(refused(RefusalCode::Leaving, None)(
                &world.outcomes(joiner)[0]
            ));
        }
        world.assert_idle(0);
    }
}

#[test]
fn join_is_refused_when_joiner_starts_leaving() {
    for mut world in AdmissionNetwork::both(2) {
        let mut nowhere = world.nodes[0].addr;
        nowhere.set_port(1);
        world.black_holes.insert(nowhere);
        world.nodes[0].verdict = check_old_address(nowhere);
        world.join(1, 0);
        let now = world.now;
        world.nodes[1].admission.set_leaving(now);
        world.advance(OLD_ADDRESS_TIMEOUT);
        assert!(refused(RefusalCode::Leaving, None)(&world.outcomes(1)[0]));
        assert_eq!(world.refusals_by(0), [(RefusalCode::Leaving, None)]);
    }
}

#[test]
fn stalled_dial_back_does_not_block_other_joins() {
    let mut world = AdmissionNetwork::tls(3);
    world.black_holes.insert(world.nodes[1].addr);
    world.join(1, 0);
    world.join(2, 0);
    assert!(world.joined(2));
    world.advance(DIAL_BACK_TIMEOUT);
    assert!(refused(
        RefusalCode::DialBackFailed,
        Some(RefusalCode::Unreachable)
    )(&world.outcomes(1)[0]));
    world.advance(Duration::from_secs(1));
    world.assert_idle(0);
}

/// The joiner holds back its answer to a dial-back until the join has timed out, then reuses the
/// join id while advertising an address where nobody answers.
#[test]
fn late_dial_back_reply_cannot_complete_later_join() {
    let mut world = AdmissionNetwork::tls(2);
    let nowhere = SocketAddr::new(world.nodes[0].addr.ip(), 1);
    world.black_holes.insert(nowhere);
    let timeout = PENDING_JOIN_TIMEOUT - Duration::from_secs(1);
    world.nodes[0].verdict = JoinVerdict::CheckOldAddress(OldAddressCheck {
        addr: nowhere,
        timeout,
        retry_delay: None,
    });
    world.join(1, 0);
    world.interceptor = Some(Box::new(|from, frame| {
        from != 1 || !matches!(frame, Frame::Hello { .. })
    }));
    world.advance(timeout);
    let (from, delayed) = world.frames.last().cloned().unwrap();
    assert!(from == 1 && matches!(delayed, Frame::Hello { .. }));
    let dial_back = LinkId::dialed(1);
    world.interceptor = None;
    world.advance(Duration::from_secs(1));
    assert_eq!(world.outcomes(1).len(), 1, "the first join has ended");

    world.nodes[0].verdict = JoinVerdict::Proceed;
    world.black_holes.insert(world.nodes[1].addr);
    world.nodes[1].admission.state.secrets = SecretGenerator::new(seed(1));
    world.join(1, 0);
    world.inject(0, dial_back, delayed);
    assert!(world.committed(0).is_empty());
}
