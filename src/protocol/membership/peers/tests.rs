//! Tests of connections, jobs and syncs.

use super::*;
use crate::membership::tests::node;
use phalanx_gossip::wire::frame::DigestEntry;

const GENERATION: Generation = Generation::new(1);
const LATER: Timestamp = Timestamp::from_secs(15);

fn id(text: &str) -> MemberId {
    MemberId::new(text).unwrap()
}

#[test]
fn successful_dial_releases_work_queued_for_peer() {
    let mut connections = PeerConnections::default();
    let now = Timestamp::ZERO;
    let a = id("a");
    let job = connections
        .dials
        .enqueue(&a, PendingPeerRequest::Probe(1))
        .unwrap_err();
    connections.dials.start(&a, LinkId::dialed(0), vec![job]);
    connections
        .dials
        .enqueue(&a, PendingPeerRequest::Sync)
        .unwrap();
    connections
        .dials
        .enqueue(&a, PendingPeerRequest::Sync)
        .unwrap();
    let jobs = connections.open_member(now, LinkId::dialed(0), &a, GENERATION);
    assert_eq!(
        jobs,
        [PendingPeerRequest::Probe(1), PendingPeerRequest::Sync]
    );
    assert_eq!(
        connections.find_link(now, &a, false),
        Some(LinkId::dialed(0))
    );
    connections.remove(LinkId::dialed(0), Some(DisconnectKind::Lost));
    let closed = connections.next_unfinished().unwrap();
    let lost = Some((GENERATION, Some(DisconnectKind::Lost)));
    assert_eq!((closed.peer, closed.lost), (a.clone(), lost));
    assert_eq!(connections.find_link(now, &a, false), None);
}

#[test]
fn least_recently_used_connection_is_evicted() {
    let node = node(None);
    let mut connections = PeerConnections::default();
    for n in 0..LINKS_MAX as u64 {
        let now = Timestamp::from_secs(n);
        let link = LinkId::accepted(n);
        connections.open_member(now, link, &id(&n.to_string()), GENERATION);
        assert_eq!(connections.eviction_candidate(node.swim()), None);
    }
    connections.find_link(Timestamp::from_secs(1_000), &id("0"), false);
    let now = Timestamp::from_secs(1_001);
    connections.open_member(now, LinkId::accepted(999), &id("x"), GENERATION);
    assert_eq!(
        connections.eviction_candidate(node.swim()),
        Some(LinkId::accepted(1))
    );
}

/// Returns two connections with the same member.
fn twice_connected() -> (PeerConnections, [LinkId; 2]) {
    let mut connections = PeerConnections::default();
    let links = [LinkId::dialed(0), LinkId::accepted(0)];
    for link in links {
        connections.open_member(Timestamp::ZERO, link, &id("a"), GENERATION);
    }
    (connections, links)
}

#[test]
fn only_one_sync_per_peer_runs_at_once() {
    let (mut connections, [one, two]) = twice_connected();
    assert!(connections.start_sync(one, LATER));
    assert!(!connections.start_sync(one, LATER) && !connections.start_sync(two, LATER));
    let entry = DigestEntry {
        id: 1,
        generation: 2,
        incarnation: 3,
    };
    let mut digest = |link, last| connections.receive_digest(link, vec![entry], last, LATER);
    assert_eq!(digest(two, true), SyncDigestStep::Unexpected);
    assert_eq!(digest(one, false), SyncDigestStep::More);
    assert!(!connections.receive_page(one, true, LATER));
    let mut digest = |link, last| connections.receive_digest(link, vec![entry], last, LATER);
    assert_eq!(
        digest(one, true),
        SyncDigestStep::Complete(vec![entry, entry])
    );
    assert_eq!(digest(one, true), SyncDigestStep::Unexpected);
    assert!(!connections.receive_page(one, false, LATER));
    assert!(connections.receive_page(one, true, LATER));
    let is_sync = |work: &ConnectionWork| matches!(work, ConnectionWork::Sync(_));
    assert!(connections.finish(one, is_sync).is_some());
    assert!(connections.start_sync(two, LATER));
}

#[test]
fn stalled_sync_times_out_as_unfinished() {
    let (mut connections, [link, _]) = twice_connected();
    assert!(connections.start_sync(link, LATER));
    assert_eq!(connections.overdue(Timestamp::from_secs(14)), []);
    assert_eq!(connections.next_timeout(), Some(LATER));
    assert_eq!(connections.overdue(LATER), [link]);
    connections.remove(link, None);
    let closed = connections.next_unfinished().unwrap();
    assert_eq!((closed.peer, closed.lost), (id("a"), None));
    assert!(matches!(closed.work[..], [ConnectionWork::Sync(_)]));
    assert_eq!(connections.next_timeout(), None);
}
