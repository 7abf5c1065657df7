//! Tests that two clusters stay apart for exactly as long as a merge would stop a live broker.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::sleep;

use super::{addrs, is_whole, sees};
use crate::tests::{TestResult, secs};
use crate::{FaultEffect, Latency, RuleId, Testbed, for_each_seed};
use phalanx_common::RefusalCode::ClustersOverlap;
use phalanx_common::RefusalHelp;
use phalanx_gossip::member::Role;
use phalanx_node::{AdminHandle, DEFAULT_PORT, Node, NodeBuilder};
use phalanx_protocol::wire::origin::ClusterOrigin;
use phalanx_test_support::seeds;

const HOSTS: [u8; 8] = [1, 2, 3, 4, 5, 6, 7, 8];
/// The hosts of the older and the newer set of brokers.
const OLD: &[u8] = &[1, 2, 3];
const NEW: &[u8] = &[4, 5, 6];
/// Long enough for a node to retry its contact points several times.
const RETRY_TIME: Duration = secs(20);
const MERGE_TIMEOUT: Duration = secs(60);

struct Site {
    network: Testbed,
    has_tls: bool,
}

fn with_and_without_tls(test: impl AsyncFn(Site) -> TestResult) {
    for has_tls in [false, true] {
        for_each_seed(seeds(1..=10), async |network| {
            for host in HOSTS {
                drop(network.node(host));
            }
            test(Site { network, has_tls }).await
        });
    }
}

impl Site {
    /// All nodes share a key, so any of them may claim any id.
    fn node(&self, host: u8, id: impl ToString, contacts: &[u8]) -> NodeBuilder {
        let shared = self.network.node(1).config().unwrap().credentials;
        let builder = self.network.node(host).configure(|config| {
            config.credentials = shared.filter(|_| self.has_tls);
            config.contact_points.clear();
        });
        builder
            .member_id(id.to_string())
            .contact_points(addrs(contacts))
    }

    /// Starts brokers numbered from 0 at about the same time.
    async fn brokers(&self, hosts: &[u8], contacts: &[u8]) -> TestResult<Vec<Node>> {
        let mut nodes = Vec::new();
        for (id, host) in hosts.iter().enumerate() {
            let start = self.node(*host, id, contacts).start();
            nodes.push(self.network.spawn(host, start).await??);
            sleep(Duration::from_millis(self.network.random(5))).await;
        }
        sleep(secs(5)).await;
        Ok(nodes)
    }

    async fn gateway(&self, host: u8, contacts: &[u8]) -> TestResult<Node> {
        self.gateway_as(host, "gateway", contacts).await
    }

    async fn gateway_as(&self, host: u8, id: &str, contacts: &[u8]) -> TestResult<Node> {
        let builder = self.node(host, id, contacts).role(Role::Gateway);
        let gateway = self.network.spawn(host, builder.start()).await??;
        sleep(secs(5)).await;
        Ok(gateway)
    }

    fn cut_off(&self, hosts: &[u8]) -> RuleId {
        let rest: Vec<_> = HOSTS.into_iter().filter(|it| !hosts.contains(it)).collect();
        self.network.partition(&[hosts, &rest])
    }

    /// Cuts the links between two sets of hosts, and no others.
    fn cut_between(&self, ones: &[u8], others: &[u8]) -> Vec<RuleId> {
        let pairs = ones
            .iter()
            .flat_map(|one| others.iter().map(move |other| (one, other)));
        let links = pairs.flat_map(|(one, other)| [(one, other), (other, one)]);
        links
            .map(|(from, to)| self.network.cut_one_way(from, to))
            .collect()
    }

    async fn expect_merge(&self, nodes: impl IntoIterator<Item = &Node>) {
        let nodes: Vec<_> = nodes.into_iter().cloned().collect();
        let deadline = self.network.elapsed() + MERGE_TIMEOUT;
        while !is_whole(&nodes) {
            assert!(self.network.elapsed() < deadline, "the nodes should merge");
            sleep(secs(1)).await;
        }
    }

    fn logged_refusals(&self) -> Vec<String> {
        let log = self.network.transcript().to_string();
        let lines = log
            .lines()
            .filter(|it| it.contains(ClustersOverlap.as_str()));
        lines.map(str::to_owned).collect()
    }
}

fn origin(node: &Node) -> Option<ClusterOrigin> {
    AdminHandle::new(node).snapshot().cluster.origin
}

/// Returns whether `text` names a duplicate id, both of its addresses and the remedy.
fn explains_overlap(text: &str, ours: &[Node], theirs: &[Node]) -> bool {
    let is_named = |(ours, theirs): (&Node, &Node)| {
        let (id, ours, theirs) = (ours.id(), ours.addr(), theirs.addr());
        text.contains(&format!(
            "member {id} is listed at {ours} in this cluster and at {theirs}"
        ))
    };
    ours.iter().zip(theirs).any(is_named) && text.contains(RefusalHelp::of(ClustersOverlap).remedy)
}

#[test]
fn gateway_listing_both_clusters_stops_no_broker() {
    with_and_without_tls(async |site| {
        let old = site.brokers(OLD, OLD).await?;
        let new = site.brokers(NEW, NEW).await?;
        let gateway = site.gateway(7, &[OLD[0], NEW[0]]).await?;
        sleep(RETRY_TIME).await;
        assert!(is_whole(&old) && is_whole(&new));
        assert_ne!(sees(&old[0], &gateway), sees(&new[0], &gateway));
        for broker in old.iter().chain(&new) {
            assert_eq!(broker.diagnosis().problems, []);
        }
        Ok(())
    });
}

/// Only the gateways lose the older cluster, and the link heals as soon as they have moved.
#[test]
fn gateway_failover_stops_no_broker() {
    for hosts in [&[7][..], &[7, 8]] {
        with_and_without_tls(async |site| {
            let old = site.brokers(OLD, OLD).await?;
            let mut gateways = Vec::new();
            for host in hosts {
                gateways.push(site.gateway_as(*host, &format!("g{host}"), OLD).await?);
            }
            let new = site.brokers(NEW, NEW).await?;
            gateways[0].set_contact_points(addrs(&[1, 4])).await?;
            sleep(RETRY_TIME).await;
            let origins = [origin(&old[0]), origin(&new[0])];

            let cuts = site.cut_between(OLD, hosts);
            site.expect_merge(new.iter().chain(&gateways)).await;
            cuts.into_iter().for_each(|it| site.network.remove_rule(it));
            sleep(MERGE_TIMEOUT).await;
            assert!(is_whole(&old) && is_whole(&new));
            assert!(old.iter().all(|it| origin(it) == origins[0]));
            let mut moved = new.iter().chain(&gateways);
            assert!(moved.all(|it| origin(it) == origins[1]));
            Ok(())
        });
    }
}

/// The brokers keep dialing each other, so they would meet if the gateway gave them one origin.
#[test]
fn gateway_failover_keeps_two_releases_apart() {
    with_and_without_tls(async |site| {
        let old = site.brokers(OLD, OLD).await?;
        let gateway = site.gateway(7, OLD).await?;
        let new = site.brokers(NEW, NEW).await?;
        for node in old.iter().chain(&new).chain([&gateway]) {
            node.set_contact_points(addrs(&[OLD, NEW].concat())).await?;
        }
        site.cut_between(OLD, &[7]);
        site.expect_merge(new.iter().chain([&gateway])).await;
        sleep(MERGE_TIMEOUT).await;
        assert!(is_whole(&old) && is_whole(&new));
        Ok(())
    });
}

/// Paused brokers wake up believing that the gateway is still theirs. A single broker has no origin
/// until it meets the gateway, and one whose id is free could return without joining.
#[test]
fn gateway_failover_stops_no_paused_broker() {
    for (old_hosts, new_hosts) in [(OLD, NEW), (OLD, &NEW[..2]), (&OLD[..1], &NEW[..1])] {
        with_and_without_tls(async |site| {
            let old = site.brokers(old_hosts, old_hosts).await?;
            let gateway = site.gateway(7, old_hosts).await?;
            let new = site.brokers(new_hosts, new_hosts).await?;
            gateway.set_contact_points(addrs(&[1, 4])).await?;
            old_hosts.iter().for_each(|it| site.network.pause(it));
            site.expect_merge(new.iter().chain([&gateway])).await;
            sleep(secs(3)).await;
            old_hosts.iter().for_each(|it| site.network.resume(it));
            sleep(RETRY_TIME).await;
            assert!(is_whole(&old) && is_whole(&new), "{new_hosts:?}");
            Ok(())
        });
    }
}

#[test]
fn gateway_does_not_replace_one_paused_broker() {
    with_and_without_tls(async |site| {
        let old = site.brokers(OLD, OLD).await?;
        let gateway = site.gateway(7, OLD).await?;
        let mut new = site.brokers(&NEW[..1], NEW).await?;
        new.push(site.node(5, 5, NEW).start().await?);
        sleep(secs(1)).await;
        gateway.set_contact_points(addrs(&[1, 4])).await?;
        site.network.pause(1);
        sleep(secs(30)).await;
        site.network.resume(1);
        site.expect_merge(old.iter().chain([&gateway])).await;
        assert!(is_whole(&new) && !sees(&new[1], &gateway));
        Ok(())
    });
}

#[test]
fn clusters_merged_by_gateway_agree_on_origin() {
    with_and_without_tls(async |site| {
        let mut nodes = site.brokers(&OLD[..2], OLD).await?;
        for host in &NEW[..2] {
            nodes.push(site.node(*host, host, NEW).start().await?);
        }
        let older = origin(&nodes[0]);
        for (host, contacts) in [(3, &[1][..]), (6, &[4]), (7, &[4]), (8, &[1, 4])] {
            nodes.push(site.gateway_as(host, &format!("g{host}"), contacts).await?);
        }
        site.expect_merge(&nodes).await;
        sleep(2 * MERGE_TIMEOUT).await;
        assert!(nodes.iter().all(|it| origin(it) == older));
        Ok(())
    });
}

#[test]
fn dns_switch_waits_for_old_brokers() {
    with_and_without_tls(async |site| {
        let old = site.brokers(OLD, OLD).await?;
        let new = site.brokers(NEW, NEW).await?;
        let publish = |node: &Node| site.network.set_dns("brokers", Some(&[node.addr().ip()]));
        publish(&old[0]);
        let gateway = site.gateway(7, &[]).await?;
        gateway
            .set_contact_points([format!("brokers:{DEFAULT_PORT}")])
            .await?;
        site.expect_merge(old.iter().chain([&gateway])).await;

        publish(&new[0]);
        sleep(MERGE_TIMEOUT).await;
        assert!(is_whole(&old) && !sees(&new[0], &gateway));
        let lines = site.logged_refusals();
        assert!(
            lines.iter().any(|it| explains_overlap(it, &old, &new)),
            "{lines:#?}"
        );

        for broker in &old {
            broker.leave(secs(2)).await;
        }
        site.expect_merge(new.iter().chain([&gateway])).await;
        Ok(())
    });
}

#[test]
fn rollback_waits_until_tombstones_are_forgotten() {
    with_and_without_tls(async |site| {
        let old = site.brokers(OLD, OLD).await?;
        let new = site.brokers(NEW, NEW).await?;
        let gateway = site.gateway(7, NEW).await?;
        for broker in &new {
            broker.leave(secs(2)).await;
        }
        gateway.set_contact_points(addrs(OLD)).await?;
        sleep(RETRY_TIME).await;
        assert!(is_whole(&old) && !sees(&old[0], &gateway));
        let problems = gateway.diagnosis().problems;
        let mut texts = problems
            .iter()
            .map(|it| format!("{}; {}", it.text, it.remedy));
        assert!(
            texts.any(|it| explains_overlap(&it, &new, &old)),
            "{problems:#?}"
        );

        for broker in &new {
            AdminHandle::new(&gateway).forget(broker.id()).await?;
        }
        site.expect_merge(old.iter().chain([&gateway])).await;
        Ok(())
    });
}

#[test]
fn second_release_leaves_first_running() {
    with_and_without_tls(async |site| {
        let service = [OLD, NEW].concat();
        let old = site.brokers(OLD, &service).await?;
        let _new = site.brokers(NEW, &service).await?;
        sleep(RETRY_TIME).await;
        assert!(is_whole(&old));
        Ok(())
    });
}

/// A lone contact point enters a cluster at each stage of a duplicate broker's slow join.
#[test]
fn contact_point_rechecks_joiner_after_entering_cluster() {
    const LATENCY: Duration = Duration::from_millis(100);
    for steps in 0..12 {
        with_and_without_tls(async |site| {
            let old = site.brokers(OLD, OLD).await?;
            let contact = site.gateway(7, &[]).await?;
            let delay = FaultEffect::Delay(Latency::constant(LATENCY));
            site.network.add_link_rule(4, 7, None, delay);
            let duplicate = site.node(4, 0, &[7]).start().await?;
            sleep(LATENCY * steps + LATENCY / 2).await;
            contact.set_contact_points(addrs(&[1])).await?;
            sleep(secs(5)).await;
            assert!(is_whole(&old), "after {steps} steps");
            assert_ne!(sees(&contact, &old[0]), sees(&contact, &duplicate));
            let has_view = duplicate.member(old[1].id()).is_some();
            assert!(!has_view, "the duplicate got the view after {steps} steps");
            Ok(())
        });
    }
}

#[test]
fn cold_start_and_rolling_move_are_not_refused() {
    with_and_without_tls(async |site| {
        let mut nodes = site.brokers(OLD, &HOSTS).await?;
        nodes.push(site.gateway(7, &HOSTS).await?);
        for (id, host) in NEW.iter().enumerate() {
            nodes[id].leave(secs(2)).await;
            nodes[id] = site.node(*host, id, &HOSTS).start().await?;
            site.expect_merge(&nodes).await;
        }
        assert!(site.logged_refusals().is_empty());
        Ok(())
    });
}

#[test]
fn gateway_follows_abruptly_replaced_brokers() {
    with_and_without_tls(async |site| {
        let _old = site.brokers(OLD, OLD).await?;
        let gateway = site.gateway(7, OLD).await?;
        let new = site.brokers(NEW, NEW).await?;
        site.cut_off(OLD);
        gateway.set_contact_points(addrs(NEW)).await?;
        site.expect_merge(new.iter().chain([&gateway])).await;
        assert!(!site.logged_refusals().is_empty());
        assert!(!ClustersOverlap.is_permanent(), "retrying has just helped");
        Ok(())
    });
}

/// The new brokers refuse the gateway's probes, which mustn't keep the old ones alive.
#[test]
fn gateway_follows_brokers_that_swap_addresses() {
    with_and_without_tls(async |site| {
        let old = site.brokers(OLD, OLD).await?;
        let gateway = site.gateway(7, OLD).await?;
        let partition = site.cut_off(OLD);
        for broker in &old {
            broker.abort().await;
        }
        let new = site.brokers(&[2, 3, 1], OLD).await?;
        site.network.remove_rule(partition);
        site.expect_merge(new.iter().chain([&gateway])).await;
        Ok(())
    });
}

/// Two moved brokers have an origin of their own, whereas a single one has none.
#[test]
fn survivors_merge_with_moved_brokers() {
    for moved in [1, 2] {
        with_and_without_tls(async |site| {
            let old = site.brokers(OLD, OLD).await?;
            let new = site.brokers(&NEW[..moved], NEW).await?;
            site.cut_off(&OLD[..moved]);
            old[2].set_contact_points(addrs(NEW)).await?;
            site.expect_merge(new.iter().chain(&old[moved..])).await;
            Ok(())
        });
    }
}

#[test]
fn partition_heals_despite_replaced_brokers() {
    with_and_without_tls(async |site| {
        let old = site.brokers(OLD, OLD).await?;
        let gateway = site.gateway(7, OLD).await?;
        sleep(RETRY_TIME).await;
        let partition = site.cut_off(&[1, 2, 7]);
        old[2].wait_until(|live| live.len() == 1).await?;
        let new = site.brokers(&NEW[..2], &[3]).await?;
        site.network.remove_rule(partition);
        site.expect_merge(new.iter().chain([&old[2], &gateway]))
            .await;
        let remedy = old[0].stopped().await.remedy();
        assert!(remedy.is_some_and(|it| it.contains("clusterName")));
        Ok(())
    });
}

#[test]
fn gateway_that_missed_a_move_is_not_refused() {
    with_and_without_tls(async |site| {
        let mut nodes = site.brokers(OLD, OLD).await?;
        let gateway = site.gateway(7, OLD).await?;
        sleep(RETRY_TIME).await;
        site.network.pause(7);
        nodes[0].leave(secs(2)).await;
        nodes[0] = site.node(4, 0, OLD).start().await?;
        site.expect_merge(&nodes).await;
        site.network.resume(7);
        gateway.set_contact_points(addrs(&[4])).await?;
        site.expect_merge(nodes.iter().chain([&gateway])).await;
        assert!(site.logged_refusals().is_empty());
        Ok(())
    });
}

#[test]
fn duplicate_gateway_does_not_keep_brokers_apart() {
    with_and_without_tls(async |site| {
        let partition = site.cut_off(&[3, 8]);
        let mut brokers = site.brokers(&OLD[..2], OLD).await?;
        let _first = site.gateway(7, &[1]).await?;
        brokers.push(site.node(3, 2, &[]).start().await?);
        let _second = site.gateway(8, &[3]).await?;
        site.network.remove_rule(partition);
        site.expect_merge(&brokers).await;
        assert!(site.logged_refusals().is_empty());
        Ok(())
    });
}

/// Nodes that start together may found the cluster twice, and only agree on its origin after a sync.
#[test]
fn twins_meet_although_partition_preceded_first_sync() {
    let has_disagreed = AtomicBool::new(false);
    with_and_without_tls(async |site| {
        let mut nodes = Vec::new();
        for (id, host) in OLD.iter().enumerate() {
            nodes.push(site.node(*host, id, OLD).start().await?);
        }
        sleep(Duration::from_millis(200)).await;
        let origins: Vec<_> = nodes.iter().map(origin).collect();
        let is_unique = |own| origins.iter().filter(|it| *it == own).count() == 1;
        let apart = origins.iter().position(is_unique);
        has_disagreed.fetch_or(apart.is_some(), Ordering::Relaxed);
        let apart = apart.unwrap_or(0);
        let (replaced, other) = ((apart + 1) % 3, (apart + 2) % 3);

        let partition = site.cut_off(&[OLD[apart], NEW[0]]);
        sleep(secs(60)).await;
        let twin = site.node(NEW[0], replaced, OLD).start().await?;
        sleep(secs(10)).await;
        site.network.remove_rule(partition);
        site.expect_merge([&nodes[apart], &nodes[other], &twin])
            .await;
        Ok(())
    });
    assert!(
        has_disagreed.into_inner(),
        "some seed should found the cluster twice"
    );
}

/// Without TLS, nothing but their addresses tells these clusters' members apart.
#[test]
fn clusters_started_at_same_moment_stay_apart() {
    with_and_without_tls(async |site| {
        let (mut old, mut new) = (Vec::new(), Vec::new());
        for id in 0..3 {
            old.push(site.node(OLD[id], id, &OLD[..1]).start().await?);
            new.push(site.node(NEW[id], id, &NEW[..1]).start().await?);
        }
        sleep(secs(5)).await;
        let gateway = site.gateway(7, &[OLD[0], NEW[0]]).await?;
        sleep(RETRY_TIME).await;
        assert!(is_whole(&old) && is_whole(&new));
        assert_ne!(sees(&old[0], &gateway), sees(&new[0], &gateway));
        Ok(())
    });
}
