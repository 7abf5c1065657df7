//! Tests for which updates a node sends, how often and in what order.

use super::*;
use crate::wire::datagram;
use crate::wire::update;

fn records(n: usize) -> Vec<MemberRecord> {
    (0..n).map(|i| record(&format!("m{i}"), 1, 0)).collect()
}

#[test]
fn datagrams_fit_size_limit_with_whole_updates() {
    for (tagged, len_max) in [(false, 1_400), (true, 1_400), (true, DATAGRAM_LEN_MIN)] {
        let config = SwimConfig {
            datagram_len_max: len_max,
            ..SwimConfig::lan()
        };
        let mut swim = Swim::new(START, config, record("me", 1, 0), 7);
        if tagged {
            swim.set_signer(RecordSigner::new(|_| [0; _]));
        }
        for other in records(200) {
            admit_record(&mut swim, START, &other);
        }
        let mut fullest = 0;
        for action in run_until(&mut swim, START + Duration::from_secs(20)) {
            if let SwimAction::Send { to, body } = action {
                let len = datagram::overhead("me", to.as_str(), tagged) + body.len();
                assert!(len <= len_max, "oversized datagram: {len} bytes");
                fullest = fullest.max(len);
                assert!(
                    GossipBody::decode(&body)
                        .unwrap()
                        .updates()
                        .all(|update| update.is_ok())
                );
            }
        }
        assert!(
            fullest > len_max - 60,
            "some datagram should be nearly full, but the largest was {fullest} bytes"
        );
    }
}

#[test]
fn gossip_backlog_triggers_early_state_sync() {
    let mut swim = swim_with_members(SwimConfig::lan(), &records(1_000));
    swim.syncs.schedule(START + Duration::from_secs(9));
    swim.prober.schedule(START + Duration::from_secs(9));
    swim.handle_timeout(START);
    let actions = drain(&mut swim);
    let sends = sends(&actions);
    assert_eq!(sends.len(), 2 * GOSSIP_DATAGRAMS_MAX);
    let mut to: Vec<_> = sends.iter().map(|(to, _)| *to).collect();
    to.dedup();
    assert_eq!(to.len(), 2, "datagrams should go to two members in turn");
    assert_eq!(swim.syncs.due(), START + Duration::from_secs(1));
}

#[test]
fn gossip_stops_at_retransmit_limit() {
    let mut swim = swim_with_members(SwimConfig::lan(), &records(3));
    // With n = 4, an update is sent 3 · ⌈ln 5⌉ = 6 times.
    assert_eq!(times_sent(&mut swim), [6, 6, 6]);
}

/// Runs until the queue is empty, and returns how often each member's record was sent.
fn times_sent(swim: &mut Swim) -> Vec<u32> {
    let actions = run_until(swim, START + Duration::from_secs(9));
    assert_eq!(swim.queue().len(), 0);
    let mut sent = BTreeMap::new();
    for (_, body) in sends(&actions) {
        for update in GossipBody::decode(body).unwrap().updates() {
            if let Ok(UpdateRef::Record(record)) = update {
                *sent.entry(record.id.to_owned()).or_insert(0) += 1;
            }
        }
    }
    sent.into_values().collect()
}

/// In a long queue, receiving an update counts as sending it, but that mustn't suppress
/// confirmations that other members still need. With n = 6, it takes three confirmations to fully
/// confirm a suspicion.
#[test]
fn suspicion_is_gossiped_until_fully_confirmed() {
    for (accusers, is_full) in [
        (["m1", "m2", "m2", "m2"], false),
        (["m1", "m2", "m3", "m4"], true),
    ] {
        let mut swim = swim_with_members(SwimConfig::lan(), &records(5));
        for by in accusers {
            let accusation = accusation("m0", (1, 0), AccusationKind::Suspect, by);
            receive(
                &mut swim,
                START,
                "m1",
                &GossipMessage::Gossip,
                &[accusation],
            );
        }
        let index = swim.view.members.find("m0").unwrap();
        let version = swim.view.members.version(index);
        assert!(swim.dissemination.queue.contains(index));
        assert_eq!(
            swim.view.is_current_version(index, version),
            is_full,
            "{accusers:?}"
        );
    }
}

#[test]
fn broadcast_fanout_depends_on_cluster_size() {
    for (others, expected) in [
        (1, 1),
        (BROADCAST_MEMBERS_MAX - 1, BROADCAST_MEMBERS_MAX - 1),
        (BROADCAST_MEMBERS_MAX, BROADCAST_FANOUT),
    ] {
        let mut swim = swim_with_members(SwimConfig::lan(), &records(others));
        let accused = accusation("me", (1, 0), AccusationKind::Suspect, "m0");
        receive(&mut swim, START, "m0", &GossipMessage::Gossip, &[accused]);
        assert_eq!(
            sends(&drain(&mut swim)).len(),
            expected,
            "with {others} other members"
        );
    }
}

#[test]
fn known_updates_are_not_gossiped_again() {
    let mut swim = swim_with_members(SwimConfig::lan(), &records(50));
    swim.dissemination.clear();
    let known: Vec<_> = records(30)
        .iter()
        .map(|record| encode_record(record, &[]))
        .collect();
    receive(&mut swim, START, "m0", &GossipMessage::Gossip, &known);
    assert_eq!(drain(&mut swim), []);
    assert_eq!(swim.queue().len(), 0);
    let stats = swim.stats();
    assert_eq!((stats.updates_received, stats.updates_new), (30, 0));
}

/// Encodes a record with an extra trailing byte, as a later version might.
fn longer_record(record: &MemberRecord, byte: u8) -> Vec<u8> {
    let body = [update::record_body(record), vec![byte]].concat();
    update::encode_signed_body(&body, &[])
}

#[test]
fn relay_keeps_unknown_fields_and_drops_unknown_updates() {
    let mut swim = swim_with_members(SwimConfig::lan(), &records(3));
    swim.dissemination.clear();
    let newer = longer_record(&record("m1", 1, 1), 7);
    let updates = [vec![250, 2, 8, 8], newer.clone()];
    receive(&mut swim, START, "m0", &GossipMessage::Gossip, &updates);
    let actions = run_until(&mut swim, START);
    let gossip = |body: &&[u8]| GossipBody::decode(body).unwrap().message == GossipMessage::Gossip;
    let bodies = sends(&actions).into_iter().map(|(_, body)| body);
    let bodies: Vec<_> = bodies.filter(gossip).collect();
    assert!(!bodies.is_empty());
    let expected = body(&GossipMessage::Gossip, &[newer]);
    assert!(
        bodies.iter().all(|body| *body == expected),
        "each body should be {expected:?}, got {bodies:?}"
    );
}

/// The first record seen for a version wins, and the owner refutes any that it didn't issue.
#[test]
fn unknown_fields_make_no_record_newer() {
    let mut swim = swim_with_members(SwimConfig::lan(), &records(3));
    let updates = [1, 2].map(|byte| longer_record(&record("m1", 1, 1), byte));
    receive(&mut swim, START, "m0", &GossipMessage::Gossip, &updates);
    assert_eq!(**swim.member("m1").unwrap().encoded(), *updates[0]);

    let own = longer_record(swim.local().record(), 1);
    receive(&mut swim, START, "m0", &GossipMessage::Gossip, &[own]);
    assert_eq!(swim.local().record().incarnation, Incarnation::new(1));
}

#[test]
fn tcp_only_member_gets_datagrams_only_for_pings_and_accusations() {
    let config = SwimConfig {
        // Keep suspicions from expiring during the test.
        suspicion_confirmations: 0,
        ..SwimConfig::lan()
    };
    let mut swim = swim_with_members(config, &records(1));
    let index = swim.view.members.find("m0").unwrap();
    swim.view
        .members
        .record_ack_channel(index, Channel::Connection);
    let actions = run_until(&mut swim, START + Duration::from_secs(5));
    for action in &actions {
        let (bytes, by_frame) = match action {
            SwimAction::Send { body, .. } => (body, false),
            SwimAction::SendFrame { body, .. } => (body, true),
            _ => continue,
        };
        let body = GossipBody::decode(bytes).unwrap();
        let is_ping = matches!(body.message, GossipMessage::Ping { .. });
        // Accusations go out as both a datagram and a frame, since either path may be slow.
        let accuses = body
            .updates()
            .any(|update| matches!(update.unwrap(), UpdateRef::Accusation(_)));
        assert!(
            by_frame || is_ping || accuses,
            "unexpected datagram: {action:?}"
        );
    }
    assert!(
        actions
            .iter()
            .any(|action| matches!(action, SwimAction::SendFrame { .. }))
    );
    assert!(
        actions
            .iter()
            .any(|action| matches!(action, SwimAction::Send { .. }))
    );
}

#[test]
fn settled_standing_is_only_stated_in_reply() {
    use crate::wire::standing::Standing::{Connected, New, Settled};
    let cases = [
        (Settled, None, None),
        (Settled, Some(New), Some(Settled)),
        (Connected, None, Some(Connected)),
    ];
    for (own, theirs, expected) in cases {
        let mut swim = swim_with_members(SwimConfig::lan(), &[record("a", 1, 0)]);
        swim.set_standing(own);
        let ping = GossipMessage::Ping { probe: 1, view: 0 };
        let mut stated = Vec::new();
        if let Some(theirs) = theirs {
            theirs.encode(None, &mut stated);
        }
        receive(&mut swim, START, "a", &ping, &[stated]);
        let actions = drain(&mut swim);
        let ack = GossipBody::decode(sends(&actions)[0].1).unwrap();
        assert_eq!(ack.standing, expected, "{own:?} answering {theirs:?}");
    }
}
