//! Tests for sending and receiving takeover notices.

use super::*;
use crate::wire::takeover::TakeoverNotice;

const PING: GossipMessage<'_> = GossipMessage::Ping { probe: 1, view: 0 };

/// Returns the recipient and nonce of each ping that carries a notice.
fn notices(actions: &[SwimAction]) -> Vec<(&str, u64)> {
    let notice = |(to, bytes)| {
        let body = GossipBody::decode(bytes).unwrap();
        match (body.message, body.takeover) {
            (GossipMessage::Ping { probe, .. }, Some(_)) => Some((to, probe)),
            _ => None,
        }
    };
    sends(actions).into_iter().filter_map(notice).collect()
}

fn notify(swim: &mut Swim) -> u64 {
    swim.notify_of_takeover(START, "a");
    notices(&drain(swim))[0].1
}

fn is_repeated(swim: &mut Swim) -> bool {
    swim.repeat_takeovers(START);
    !notices(&drain(swim)).is_empty()
}

fn is_taken_over(swim: &mut Swim, updates: &[Vec<u8>]) -> bool {
    receive(swim, START, "a", &PING, updates);
    drain(swim).contains(&SwimAction::TakenOver)
}

#[test]
fn notice_is_repeated_until_acked() {
    let mut swim = swim_with_members(SwimConfig::lan(), &[record("a", 1, 0)]);
    notify(&mut swim);
    let now = START + Duration::from_secs(2);
    let actions = run_until(&mut swim, now);
    let (_, nonce) = *notices(&actions).last().unwrap();
    receive(&mut swim, now, "a", &ack(nonce), &[]);
    let later = run_until(&mut swim, now + Duration::from_secs(5));
    assert_eq!(notices(&later), []);
}

#[test]
fn late_ack_does_not_confirm_newer_notice() {
    let mut swim = swim_with_members(SwimConfig::lan(), &[record("a", 1, 0)]);
    let first = notify(&mut swim);
    notify(&mut swim);
    receive(&mut swim, START, "a", &ack(first), &[]);
    assert!(is_repeated(&mut swim));
}

#[test]
fn notice_waits_for_dead_member_to_return() {
    let mut swim = swim_with_members(SwimConfig::lan(), &[record("a", 1, 0)]);
    notify(&mut swim);
    declare_dead(&mut swim, "a");
    assert!(!is_repeated(&mut swim));
    admit_record(&mut swim, START, &record("a", 1, 1));
    assert!(is_repeated(&mut swim));
}

#[test]
fn large_cluster_without_udp_paces_notices() {
    let member = |number| MemberRecord {
        udp: false,
        ..record(&format!("m{number}"), 1, 0)
    };
    let members = Vec::from_iter((0..4 * BROADCAST_MEMBERS_MAX).map(member));
    let mut swim = swim_with_members(SwimConfig::lan(), &members);
    for member in &members {
        swim.notify_of_takeover(START, member.id.as_str());
    }
    let mut actions = drain(&mut swim);
    assert!(notices(&actions).len() < 2 * BROADCAST_MEMBERS_MAX);
    for _ in 0..60 {
        swim.repeat_takeovers(START);
    }
    actions.extend(drain(&mut swim));
    let notified = BTreeMap::from_iter(notices(&actions));
    assert_eq!(notified.len(), members.len());
}

#[test]
fn each_notice_is_reported_once() {
    let mut swim = swim_with_members(SwimConfig::lan(), &[record("a", 1, 0)]);
    for (id, is_new) in [(1, true), (1, false), (2, true)] {
        let mut notice = Vec::new();
        TakeoverNotice([id; 8]).encode(&mut notice);
        assert_eq!(is_taken_over(&mut swim, &[notice]), is_new);
    }
}
