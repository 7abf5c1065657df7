//! Tests the membership protocol in multi-node clusters, covering certificates, connections,
//! partitions and impersonation attempts.

mod byzantine;
mod cert_expiry;
mod cert_renewal;
mod change_cost;
mod flapping;
mod idle_connections;
mod impostor;
mod join_cost;
mod live_view;
mod messages;
mod metadata;
mod partition_healing;
mod quorum;
mod quorum_availability;
mod reachability;
mod shared_certificates;
mod tls;

use std::time::Duration;

/// As twenty nodes join one after another, no node may verify an adopted record version more than
/// once.
#[test]
fn record_signatures_are_verified_only_once() {
    let (mut network, nodes) = tls::formed(20, 3);
    network.run_for(Duration::from_secs(60)).unwrap();
    assert!(network.views_are_complete());
    for node in nodes {
        let adopted = network.transcript().changes().filter(|change| {
            change.observer == node && change.to.state == phalanx_gossip::member::MemberState::Alive
        });
        let records = network.membership(node).unwrap().stats().records;
        assert!(
            (1..=adopted.count() as u64).contains(&records.verified),
            "only adopted records should be verified: {records:?}"
        );
        assert_eq!(
            (records.forged, records.other_key, records.waiting),
            (0, 0, 0)
        );
    }
}
