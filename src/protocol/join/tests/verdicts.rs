//! Tests for deciding whether a joiner may use its id.

use super::*;
use crate::tests::{NOW, add_member, addr, node, record};
use phalanx_gossip::member::{Incarnation, Lifecycle, MemberRecord};

/// Returns a node's verdict on a joiner.
fn authorize(node: &Membership, peer: &PeerInfo, record: &MemberRecord) -> JoinVerdict {
    let link = LinkId::accepted(0);
    authorize_joiner(
        &node.certificates(),
        &Joiner {
            requested_at: NOW,
            join: JoinId([0; 16]),
            link: LinkTable::default().assume_authenticated(link, &peer.id, peer.generation),
            record: record.clone(),
            encoded: Vec::new(),
        },
    )
}

#[test]
fn join_decision_depends_on_existing_member_with_same_id() {
    use JoinVerdict::{CheckOldAddress, Proceed, Refuse, Retry};
    let joiner = record("2", 2, 100);
    let peer = PeerInfo {
        addr: addr(2),
        id: joiner.id.clone(),
        generation: joiner.generation,
        identity: None,
        leaf: None,
        origin: None,
    };
    let rows: [(&str, Option<MemberRecord>, JoinVerdict); 6] = [
        ("the id is unknown", None, Proceed),
        (
            "the same generation rejoins",
            Some(record("2", 2, 100)),
            Proceed,
        ),
        (
            "an older generation at the same address restarted",
            Some(record("2", 2, 99)),
            Proceed,
        ),
        (
            "an older generation elsewhere is asked first",
            Some(record("2", 3, 99)),
            CheckOldAddress(Box::new(OldAddressCheck {
                addr: addr(3),
                timeout: LIVE_OLD_ADDRESS_TIMEOUT,
                if_running: Refuse(RefusalCode::MemberIdInUse),
                if_gone: Proceed,
            })),
        ),
        (
            "a later generation is known: retry with a higher generation",
            Some(record("2", 2, 101)),
            Retry(Generation::new(102)),
        ),
        (
            "the same generation elsewhere is another process",
            Some(record("2", 3, 100)),
            Retry(Generation::new(101)),
        ),
    ];
    for (what, existing, verdict) in rows {
        let mut node = node(None);
        existing
            .iter()
            .for_each(|existing| add_member(&mut node, existing));
        assert_eq!(authorize(&node, &peer, &joiner), verdict, "{what}");
    }
    let ahead = record("2", 2, NOW.as_millis() + 2 * 86_400_000);
    assert_eq!(authorize(&node(None), &peer, &ahead), Proceed);
    let last = record("2", 2, Generation::MAX.get());
    let refusal = Refuse(RefusalCode::GenerationTooFar);
    assert_eq!(authorize(&node(None), &peer, &last), refusal);
    let own = record("1", 2, 100);
    assert_eq!(
        authorize(&node(None), &peer, &own),
        Refuse(RefusalCode::MemberIdInUse)
    );
}

#[test]
fn rejoin_after_leave_needs_new_generation() {
    let mut node = node(None);
    add_member(&mut node, &record("2", 2, 100));
    let mut left = record("2", 2, 100);
    left.lifecycle = Lifecycle::Left;
    left.incarnation = Incarnation::new(1);
    add_member(&mut node, &left);
    let peer = |generation| PeerInfo {
        addr: addr(2),
        id: left.id.clone(),
        generation: Generation::new(generation),
        identity: None,
        leaf: None,
        origin: None,
    };
    let verdict = authorize(&node, &peer(100), &record("2", 2, 100));
    assert_eq!(verdict, JoinVerdict::Retry(Generation::new(101)));
    let verdict = authorize(&node, &peer(101), &record("2", 9, 101));
    assert_eq!(verdict, JoinVerdict::Proceed);
    assert!(
        !node.certificates().is_member(&peer(100)),
        "a member that has left should have to rejoin"
    );
}
