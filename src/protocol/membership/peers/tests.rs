//! Tests of connections and requests.

use super::table::LINKS_MAX;
use super::*;
use crate::membership::tests::node;
use phalanx_gossip::member::Generation;

const GENERATION: Generation = Generation::new(1);

fn id(text: &str) -> MemberId {
    MemberId::new(text).unwrap()
}

#[test]
fn least_recently_used_connection_is_evicted() {
    let node = node(None);
    let mut table = PeerTable::default();
    for n in 0..LINKS_MAX as u64 {
        let now = Timestamp::from_secs(n);
        let link = LinkId::accepted(n);
        table.open_member(now, link, &id(&n.to_string()), GENERATION);
        assert_eq!(table.eviction_candidate(node.swim()), None);
    }
    table.find_link(Timestamp::from_secs(1_000), &id("0"), false);
    let now = Timestamp::from_secs(1_001);
    table.open_member(now, LinkId::accepted(999), &id("x"), GENERATION);
    assert_eq!(
        table.eviction_candidate(node.swim()),
        Some(LinkId::accepted(1))
    );
}
