//! Tests of the limits on log lines of one kind.

use super::*;
use phalanx_gossip::member::{Lifecycle, MemberRecord, MetadataVersion, ProtocolRange, Role};

#[test]
fn suspicion_events_are_rate_limited_per_member() {
    let node = MemberId::new("1").unwrap();
    let mut log = NodeLog::new(node.clone());
    let record = |id| MemberRecord {
        id: MemberId::new(id).unwrap(),
        generation: Generation::new(1),
        incarnation: Incarnation::new(0),
        lifecycle: Lifecycle::Active,
        addr: ([10, 0, 0, 1], 26_502).into(),
        udp: true,
        role: Role::Broker,
        protocols: ProtocolRange::CURRENT,
        metadata: MetadataVersion::default(),
        identity: None,
    };
    let mut logged = |now, id| {
        let record = record(id);
        let by = node.clone();
        let suspected = Event::MemberSuspected {
            record: record.clone(),
            by,
        };
        let events = [suspected, Event::MemberRefuted(record)];
        events.map(|event| log.event(now, &event))
    };
    for round in 0..100 {
        assert_eq!(logged(Timestamp::ZERO, "2"), [round < 10; 2], "{round}");
    }
    assert_eq!(logged(Timestamp::ZERO, "3"), [true; 2], "another member");
    assert_eq!(
        logged(Timestamp::from_secs(60), "2"),
        [true; 2],
        "a minute later"
    );
}
