//! Tests which messages show that a member still hears this node.

use super::*;
use crate::swim::probe::pings::PingPurpose;

const SECOND: Duration = Duration::from_secs(1);

/// Returns an accused node that has pinged `a`, and received the ack at `START + SECOND`.
fn accused_node(round_trip: Duration) -> Swim {
    let others = [record("a", 1, 0), record("b", 1, 0)];
    let mut swim = swim_with_members(SwimConfig::lan(), &others);
    let suspicion = accusation("me", (1, 0), AccusationKind::Suspect, "a");
    receive(&mut swim, START, "a", &GossipMessage::Gossip, &[suspicion]);
    let index = swim.view.members.find("a").unwrap();
    let sent_at = START + SECOND - round_trip;
    let nonce = swim.probes(sent_at).nonce(index, PingPurpose::External);
    receive(&mut swim, START + SECOND, "a", &ack(nonce), &[]);
    swim
}

#[test]
fn accused_node_only_counts_acks() {
    let mut swim = accused_node(SECOND / 100);
    let now = START + SECOND;
    receive(&mut swim, now, "b", &GossipMessage::Gossip, &[]);
    assert_eq!(swim.last_answered(&id("a")), now);
    assert_eq!(swim.last_heard(&id("b")), now);
    assert_eq!(swim.last_answered(&id("b")), Timestamp::ZERO);
}

#[test]
fn late_ack_lets_any_message_count_for_one_probe_interval() {
    let mut swim = accused_node(SECOND / 2);
    let end = START + SECOND + SwimConfig::lan().effective_probe_interval();
    for (now, expected) in [(end - SECOND / 2, end - SECOND / 2), (end + SECOND, end)] {
        receive(&mut swim, now, "b", &GossipMessage::Gossip, &[]);
        assert_eq!(swim.last_answered(&id("b")), expected);
    }
}
