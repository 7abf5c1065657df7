//! Tests for refuting accusations, updating the local record and leaving.

use std::assert_matches;

use super::*;

fn local_version(swim: &Swim) -> (u64, u32) {
    let record = swim.local().record();
    (record.generation.get(), record.incarnation.get())
}

fn requested_generations(swim: &mut Swim) -> Vec<u64> {
    drain(swim)
        .into_iter()
        .filter_map(|action| match action {
            SwimAction::NeedsGeneration { above } => Some(above.get()),
            _ => None,
        })
        .collect()
}

#[test]
fn accused_node_broadcasts_refutation_immediately() {
    for kind in [AccusationKind::Suspect, AccusationKind::Dead] {
        let mut swim =
            swim_with_members(SwimConfig::lan(), &[record("a", 1, 0), record("b", 1, 0)]);
        let accused_update = accusation("me", (1, 0), kind, "b");
        receive(
            &mut swim,
            START,
            "a",
            &GossipMessage::Gossip,
            &[accused_update],
        );
        assert_eq!(local_version(&swim), (1, 1));
        assert_eq!(
            (swim.prober().awareness(), swim.stats().refutations),
            (1, 1)
        );
        let refutation = encode_record(&record("me", 1, 1), &[]);
        let actions = drain(&mut swim);
        for to in ["a", "b"] {
            let is_refutation =
                |(name, body): &(&str, &[u8])| *name == to && body.ends_with(&refutation);
            assert!(
                sends(&actions).iter().any(is_refutation),
                "{to} should be sent the refutation"
            );
        }
    }
}

#[test]
fn ack_to_accusing_ping_carries_refutation() {
    let config = SwimConfig {
        broadcast_disputes: false,
        ..SwimConfig::lan()
    };
    let mut swim = swim_with_members(config, &[record("a", 1, 0)]);
    let ping = GossipMessage::Ping { probe: 5, view: 0 };
    let accused_update = accusation("me", (1, 0), AccusationKind::Suspect, "a");
    receive(&mut swim, START, "a", &ping, &[accused_update]);
    let actions = drain(&mut swim);
    let [(to, reply)] = sends(&actions)[..] else {
        panic!("expected exactly one reply, got {actions:?}");
    };
    assert_eq!(to, "a");
    let reply = GossipBody::decode(reply).unwrap();
    assert_matches!(reply.message, GossipMessage::Ack { probe: 5, .. });
    let first = reply.updates().next().unwrap().unwrap();
    assert_matches!(first, UpdateRef::Record(sent) if sent.incarnation.get() == 1);
}

/// After a pause, a node works through a backlog of pings before it reaches the pings of a final
/// check. If only the first answer carried the refutation, the node could be declared dead.
#[test]
fn repeated_accusations_each_get_the_refutation() {
    let mut swim = swim_with_members(SwimConfig::lan(), &[record("a", 1, 0)]);
    for probe in 0..20 {
        let ping = GossipMessage::Ping { probe, view: 0 };
        let accused_update = accusation("me", (1, 0), AccusationKind::Suspect, "a");
        receive(&mut swim, START, "a", &ping, &[accused_update]);
        let refutation = encode_record(&record("me", 1, 1), &[]);
        let actions = drain(&mut swim);
        let has_refutation =
            |body: &[u8]| body.windows(refutation.len()).any(|it| *it == *refutation);
        assert!(
            sends(&actions).iter().any(|(_, body)| has_refutation(body)),
            "the reply to ping {probe} should carry the refutation"
        );
    }
}

#[test]
fn refutation_raises_version_only_for_current_accusations() {
    const MAX: u32 = u32::MAX;
    const FAR: u32 = 5 + INCARNATION_JUMP_MAX;
    // Columns: this node's incarnation, the accused version, this node's resulting version, and the
    // generation it requests.
    let table = [
        (5, (1, 4), (1, 5), None),
        (5, (1, 5), (1, 6), None),
        (5, (1, 9), (1, 10), None),
        (5, (1, FAR), (1, FAR + 1), None),
        (5, (1, FAR + 1), (1, 5), None),
        (5, (0, 9), (1, 5), None),
        (5, (2, 0), (1, 5), None),
        (5, (1, MAX), (1, 5), None),
        (MAX - 1, (1, MAX - 1), (1, MAX), None),
        (MAX, (1, MAX), (1, MAX), Some(1)),
    ];
    for (ours, accused, after, generation) in table {
        let mut swim = Swim::new(START, SwimConfig::lan(), record("me", 1, ours), 7);
        admit_record(&mut swim, START, &record("a", 1, 0));
        drain(&mut swim);
        let accused_update = accusation("me", accused, AccusationKind::Dead, "a");
        receive(
            &mut swim,
            START,
            "a",
            &GossipMessage::Gossip,
            std::slice::from_ref(&accused_update),
        );
        receive(
            &mut swim,
            START,
            "a",
            &GossipMessage::Gossip,
            &[accused_update],
        );
        assert_eq!(
            local_version(&swim),
            after,
            "accused at {accused:?} with local incarnation {ours}"
        );
        assert_eq!(
            requested_generations(&mut swim),
            Vec::from_iter(generation),
            "accused at {accused:?} with local incarnation {ours}"
        );
    }
}

#[test]
fn node_supersedes_forged_records_of_itself() {
    const MAX: u32 = u32::MAX;
    let forged = MemberRecord {
        addr: "10.9.9.9:1".parse().unwrap(),
        ..record("me", 1, 5)
    };
    let successor = MemberRecord {
        addr: forged.addr,
        ..record("me", 3, 0)
    };
    let table = [
        (record("me", 1, 5), (1, 5), None),
        (record("me", 1, 4), (1, 5), None),
        (record("me", 0, 9), (1, 5), None),
        (record("me", 1, 6), (1, 7), None),
        (left("me", 1, 5), (1, 6), None),
        (forged, (1, 6), None),
        (record("me", 1, MAX), (1, 5), Some(1)),
        (successor, (1, 5), Some(3)),
    ];
    for (theirs, after, generation) in table {
        let mut swim = Swim::new(START, SwimConfig::lan(), record("me", 1, 5), 7);
        admit_record(&mut swim, START, &record("a", 1, 0));
        drain(&mut swim);
        let update = encode_record(&theirs, &[]);
        receive(&mut swim, START, "a", &GossipMessage::Gossip, &[update]);
        assert_eq!(local_version(&swim), after, "{theirs:?}");
        assert_eq!(
            requested_generations(&mut swim),
            Vec::from_iter(generation),
            "{theirs:?}"
        );
    }
}

#[test]
fn updating_own_record_raises_incarnation_or_generation() {
    let mut swim = swim_with_members(SwimConfig::lan(), &[record("a", 1, 0)]);
    let before = swim.view().hash();
    swim.set_local(START, record("me", 1, 99));
    assert_eq!(local_version(&swim), (1, 1));
    assert_ne!(swim.view().hash(), before);
    swim.set_local(START, record("me", 7, 0));
    assert_eq!(local_version(&swim), (7, 0));
    swim.set_local(START, record("me", 6, 0));
    assert_eq!(local_version(&swim), (7, 0));
}

#[test]
fn exhausted_incarnation_requests_new_generation() {
    let mut swim = Swim::new(START, SwimConfig::lan(), record("me", 1, u32::MAX), 7);
    swim.set_local(START, record("me", 1, 0));
    assert_eq!(requested_generations(&mut swim), [1]);
    assert_eq!(local_version(&swim), (1, u32::MAX));
    swim.set_local(START, record("me", 2, 0));
    assert_eq!(local_version(&swim), (2, 0));
}

#[test]
fn busy_node_only_broadcasts_changes_when_enabled() {
    for broadcast_updates in [false, true] {
        let config = SwimConfig {
            broadcast_updates,
            ..SwimConfig::lan()
        };
        // The news of these members is still queued.
        let others: Vec<_> = (0..20).map(|n| record(&format!("m{n}"), 1, 0)).collect();
        let mut swim = swim_with_members(config, &others);
        swim.set_local(START, record("me", 1, 0));
        let expected = if broadcast_updates { 20 } else { 0 };
        assert_eq!(sends(&drain(&mut swim)).len(), expected);
    }
}

#[test]
fn draining_node_broadcasts_each_record() {
    let mut swim = swim_with_members(SwimConfig::lan(), &[record("a", 1, 0), record("b", 1, 0)]);
    for version in [0, 1] {
        let mut draining = record("me", 1, 0);
        draining.lifecycle = Lifecycle::Draining;
        draining.metadata.version = version;
        swim.set_local(START, draining);
        assert_eq!(sends(&drain(&mut swim)).len(), 2, "version {version}");
    }
}

#[test]
fn node_does_not_refute_after_leaving() {
    let mut swim = swim_with_members(SwimConfig::lan(), &[record("a", 1, 0)]);
    swim.leave(START, Delivery::Gossip);
    let accused_update = accusation("me", (1, 0), AccusationKind::Dead, "a");
    receive(
        &mut swim,
        START,
        "a",
        &GossipMessage::Gossip,
        &[accused_update],
    );
    assert_eq!(swim.local().version(), left("me", 1, 0).version());
}

#[test]
fn leave_without_peers_finishes_immediately() {
    let mut swim = Swim::new(START, SwimConfig::lan(), record("me", 1, 0), 7);
    swim.leave(START, Delivery::Gossip);
    swim.leave(START, Delivery::Gossip);
    assert_eq!(drain(&mut swim), [SwimAction::LeaveFinished { acks: 0 }]);
    assert_eq!(swim.next_timeout(), None);
}

#[test]
fn leave_finishes_without_acks() {
    let mut swim = swim_with_members(SwimConfig::lan(), &[record("a", 1, 0), record("b", 1, 0)]);
    swim.leave(START, Delivery::Gossip);
    let end = START + swim.context.config.probe_timeout * LEAVE_ATTEMPTS_MAX;
    let actions = run_until(&mut swim, end);
    assert!(actions.contains(&SwimAction::LeaveFinished { acks: 0 }));
}
