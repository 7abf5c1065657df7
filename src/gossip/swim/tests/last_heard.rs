//! Tests which messages show that a member still hears this node.

use super::*;
use crate::swim::extensions::final_check::CheckLength;
use crate::swim::index::MemberIndex;
use crate::swim::probe::pings::PingPurpose;

const SECOND: Duration = Duration::from_secs(1);
const ACKED_AT: Timestamp = Timestamp::from_secs(1_001);

/// Returns an accused node that has pinged `a` and received the ack, along with the ping's nonce.
fn accused_node(purpose: PingPurpose, round_trip: Duration) -> (Swim, u64) {
    let others = [record("a", 1, 0), record("b", 1, 0)];
    let mut swim = swim_with_members(SwimConfig::lan(), &others);
    let suspicion = accusation("me", (1, 0), AccusationKind::Suspect, "a");
    receive(&mut swim, START, "a", &GossipMessage::Gossip, &[suspicion]);
    let index = swim.view.members.find("a").unwrap();
    let nonce = swim.probes(ACKED_AT - round_trip).nonce(index, purpose);
    receive(&mut swim, ACKED_AT, "a", &ack(nonce), &[]);
    (swim, nonce)
}

/// Delivers gossip from `b`, and returns when `b` is then considered to have answered.
fn answer_time_of_gossip(swim: &mut Swim, now: Timestamp) -> Timestamp {
    receive(swim, now, "b", &GossipMessage::Gossip, &[]);
    swim.last_answered(&id("b"))
}

#[test]
fn accused_node_only_counts_acks() {
    let (mut swim, _) = accused_node(PingPurpose::External, SECOND / 100);
    assert_eq!(swim.last_answered(&id("a")), ACKED_AT);
    assert_eq!(answer_time_of_gossip(&mut swim, ACKED_AT), Timestamp::ZERO);
}

#[test]
fn late_ack_briefly_makes_messages_count() {
    let (mut swim, _) = accused_node(PingPurpose::External, SECOND / 2);
    let end = ACKED_AT + SwimConfig::lan().effective_probe_interval();
    assert_eq!(answer_time_of_gossip(&mut swim, ACKED_AT), ACKED_AT);
    assert_eq!(answer_time_of_gossip(&mut swim, end + SECOND), end);
}

#[test]
fn duplicate_ack_is_not_late() {
    let (mut swim, nonce) = accused_node(PingPurpose::External, SECOND / 100);
    let now = ACKED_AT + SECOND;
    receive(&mut swim, now, "a", &ack(nonce), &[]);
    assert_eq!(answer_time_of_gossip(&mut swim, now), Timestamp::ZERO);
}

#[test]
fn relayed_ack_is_not_late() {
    let (mut swim, _) = accused_node(PingPurpose::Indirect { probe: 1 }, SECOND / 2);
    assert_eq!(answer_time_of_gossip(&mut swim, ACKED_AT), Timestamp::ZERO);
}

/// Runs `send`, which must ask `a` to ping `b`, and checks that a slow reply isn't taken as late.
fn assert_slow_relay_is_not_late(send: impl FnOnce(&mut Swim, MemberIndex)) {
    let (mut swim, _) = accused_node(PingPurpose::External, SECOND / 100);
    drain(&mut swim);
    let suspect = swim.view.members.find("b").unwrap();
    send(&mut swim, suspect);
    let actions = drain(&mut swim);
    let (_, body) = sends(&actions).pop().unwrap();
    let message = GossipBody::decode(body).unwrap().message;
    let GossipMessage::PingReq { probe, .. } = message else {
        panic!("expected a ping-req, got {message:?}");
    };
    let now = ACKED_AT + SECOND / 2;
    receive(&mut swim, now, "a", &ack(probe), &[]);
    assert_eq!(answer_time_of_gossip(&mut swim, now), Timestamp::ZERO);
}

#[test]
fn relayed_notification_is_not_late() {
    assert_slow_relay_is_not_late(|swim, suspect| {
        swim.probes(ACKED_AT).notify_through_relay(suspect);
    });
}

#[test]
fn relayed_final_check_is_not_late() {
    assert_slow_relay_is_not_late(|swim, suspect| {
        swim.probes(ACKED_AT)
            .check_suspect(suspect, 1, CheckLength::Full);
    });
}

#[test]
fn late_ack_does_not_redeem_earlier_messages() {
    let (mut swim, _) = accused_node(PingPurpose::External, SECOND / 100);
    answer_time_of_gossip(&mut swim, ACKED_AT);
    let now = ACKED_AT + 60 * SECOND;
    let index = swim.view.members.find("a").unwrap();
    let nonce = swim
        .probes(now - SECOND)
        .nonce(index, PingPurpose::External);
    receive(&mut swim, now, "a", &ack(nonce), &[]);
    assert_eq!(swim.last_answered(&id("b")), Timestamp::ZERO);
}
