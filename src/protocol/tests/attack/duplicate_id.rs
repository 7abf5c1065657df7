//! Tests for two processes sharing a member id, because one was started while the other was
//! partitioned away or belongs to another cluster.

use std::time::Duration;

use super::cluster::{AttackCluster, Security, VICTIM};
use crate::discovery::JoinReason;
use crate::sync::pages;
use crate::wire::origin::ClusterOrigin;
use phalanx_gossip::member::{ClusterName, Generation, MemberId};

const OLD: usize = 1;
const NEW: usize = 3;
/// Both sides of a partition keep the origin that they had before it.
const ORIGIN: ClusterOrigin = ClusterOrigin([1; 16]);

fn join(cluster: &mut AttackCluster, node: usize, contact: usize) {
    let contact = cluster.addr(contact);
    cluster.nodes[node]
        .as_joiner()
        .start_join(contact, JoinReason::Contact);
    cluster.nodes[node].run_to_quiescence();
}

/// Nodes 0 and 1 are on one side of a partition, and nodes 2 and 3 on the other.
#[test]
fn earlier_generation_stops_after_heal() {
    let heals: [&[(usize, usize)]; 4] = [
        &[(OLD, 2)],
        &[(0, 2)],
        &[(NEW, 0), (2, 0)],
        &[(OLD, 2), (NEW, 0), (0, 2)],
    ];
    for (security, joins) in [Security::Plaintext, Security::Tls]
        .into_iter()
        .flat_map(|security| heals.map(|it| (security, it)))
    {
        let mut cluster = AttackCluster::new(security);
        for (node, id) in ["a", "twin", "b", "twin"].into_iter().enumerate() {
            cluster.start_as(node, id);
            cluster.nodes[node].cluster.adopt(ORIGIN);
            cluster.advance(Duration::from_secs(1));
        }
        join(&mut cluster, OLD, 0);
        join(&mut cluster, NEW, 2);
        cluster.advance(Duration::from_secs(5));
        let generation = cluster.nodes[NEW].local().record().generation;

        for (node, contact) in joins {
            join(&mut cluster, *node, *contact);
        }
        cluster.advance(Duration::from_secs(15));
        let is_stopped = [OLD, NEW].map(|node| cluster.nodes[node].context.local.is_stopped());
        assert_eq!(is_stopped, [true, false], "{security:?}, {joins:?}");
        let known = cluster.nodes[2].member(&MemberId::new("twin").unwrap());
        assert_eq!(known.unwrap().record().generation, generation);
    }
}

/// A member repeats the record of a later process with the victim's id and key.
#[test]
fn record_from_other_cluster_id_is_rejected() {
    for (cluster_id, should_stop) in [(None, true), (Some("other".to_owned()), false)] {
        let mut cluster = AttackCluster::new(Security::BoundIds);
        let id = cluster.id(VICTIM);
        cluster.start_as(NEW, id.as_str());
        let twin = &mut cluster.nodes[NEW];
        twin.context.options.cluster = ClusterName::new("blue".to_owned(), cluster_id);
        // A new generation signs its identity and record under the new name.
        let generation = Generation::new(cluster.now.as_millis() + 1);
        twin.as_joiner().raise_generation(generation);
        cluster.run();
        cluster.offered = cluster.identities.clone();
        let page = pages(cluster.nodes[NEW].swim().view().own_page());
        cluster.send(page);
        cluster.advance(Duration::from_secs(1));
        assert_eq!(
            cluster.nodes[VICTIM].context.local.is_stopped(),
            should_stop
        );
    }
}
