//! Tests that two clusters stay apart for as long as a merge would stop a live broker.

use tokio::time::sleep;

use crate::tests::{TestResult, secs};
use crate::{Testbed, for_each_seed};
use phalanx_gossip::member::Role;
use phalanx_node::{Node, NodeBuilder};
use phalanx_test_support::seeds;

/// Returns a node without contact points. All nodes share a key, so any of them may claim any id.
fn node(network: &Testbed, host: &str, id: &str) -> TestResult<NodeBuilder> {
    let shared = network.node("shared").config()?.credentials;
    Ok(network.node(host).member_id(id).configure(|config| {
        config.credentials = shared;
        config.contact_points.clear();
    }))
}

async fn cluster(network: &Testbed, name: &str, ids: [&str; 2]) -> TestResult<[Node; 2]> {
    let [first, second] = ids.map(|id| node(network, &format!("{name}-{id}"), id));
    let first = first?.start().await?;
    let second = second?.contact_point(first.addr()).start().await?;
    sleep(secs(5)).await;
    Ok([first, second])
}

async fn gateway(network: &Testbed, host: &str, contacts: &[&Node]) -> TestResult<Node> {
    let builder = node(network, host, "gateway")?.role(Role::Gateway);
    let contacts = contacts.iter().map(|node| node.addr());
    let gateway = builder.contact_points(contacts).start().await?;
    sleep(secs(20)).await;
    Ok(gateway)
}

fn sees(observer: &Node, subject: &Node) -> bool {
    let member = observer.member(subject.id());
    member.is_some_and(|member| member.state().is_live() && member.addr() == subject.addr())
}

fn is_intact([first, second]: &[Node; 2]) -> bool {
    first.is_ready() && second.is_ready() && sees(first, second) && sees(second, first)
}

#[test]
fn gateway_listing_both_clusters_stops_no_broker() {
    for_each_seed(seeds(1..=3), async |network| {
        let old = cluster(&network, "old", ["0", "1"]).await?;
        let new = cluster(&network, "new", ["0", "1"]).await?;
        let gateway = gateway(&network, "gateway", &[&old[0], &new[1]]).await?;
        assert!(is_intact(&old) && is_intact(&new));
        assert_ne!(sees(&old[0], &gateway), sees(&new[0], &gateway));
        Ok(())
    });
}

#[test]
fn gateway_follows_new_brokers_once_old_ones_are_gone() {
    for_each_seed(seeds([1]), async |network| {
        let old = cluster(&network, "old", ["0", "1"]).await?;
        let new = cluster(&network, "new", ["0", "1"]).await?;
        let gateway = gateway(&network, "gateway", &[&old[0]]).await?;
        gateway.set_contact_points([new[0].addr()]).await?;
        sleep(secs(20)).await;
        assert!(is_intact(&old) && !sees(&new[0], &gateway));

        for broker in &old {
            broker.abort().await;
        }
        sleep(secs(30)).await;
        assert!(is_intact(&new) && sees(&new[0], &gateway));
        Ok(())
    });
}

#[test]
fn duplicate_gateway_does_not_keep_brokers_apart() {
    for_each_seed(seeds([1]), async |network| {
        let old = cluster(&network, "old", ["0", "1"]).await?;
        let new = cluster(&network, "new", ["2", "3"]).await?;
        let _first = gateway(&network, "first", &[&old[0]]).await?;
        let _second = gateway(&network, "second", &[&new[0]]).await?;
        old[0].set_contact_points([new[0].addr()]).await?;
        sleep(secs(20)).await;
        assert!(sees(&old[1], &new[1]));
        Ok(())
    });
}
