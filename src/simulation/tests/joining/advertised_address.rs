//! Tests how complete nodes choose an address to advertise while DNS records and network interfaces
//! change under them.
//!
//! Member N runs on a host named `nN` with the address 10.0.0.N.

use std::net::IpAddr;
use std::time::Duration;

use tokio::time::sleep;

use crate::tests::{TestResult, secs};
use crate::{Testbed, for_each_seed};
use phalanx_node::{DEFAULT_PORT, Node, NodeBuilder};
use phalanx_test_support::seeds;

/// How long the cluster may take to recover once DNS and the interfaces are back to normal.
const RECOVERY_TIMEOUT: Duration = secs(15);
/// A node distrusts a DNS answer for a minute, and this fault lasts longer than that.
const LONG_FAULT: Duration = secs(75);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PRIVATE: [&str; 2] = ["10.0.0.1", "10.0.0.2"];
const PUBLIC: [&str; 2] = ["198.51.100.1", "198.51.100.2"];
const NAMES: [&str; 2] = ["n1", "n2"];
/// An address outside every host's networks.
const INGRESS: &str = "203.0.113.7";

/// Whether each node is given a host name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Naming {
    Named,
    Unnamed,
}

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// The hosts that n1 and n2 run on.
struct Site {
    network: Testbed,
    has_tls: bool,
    has_udp: bool,
}

/// Runs a test with and without TLS.
fn for_each_site(test: impl AsyncFn(Site) -> TestResult<()>) {
    for has_tls in [true, false] {
        println!("TLS: {has_tls}");
        for_each_seed(seeds(1..=10), async |network| {
            drop(NAMES.map(|id| network.node(id)));
            test(Site {
                network,
                has_tls,
                has_udp: true,
            })
            .await
        });
    }
}

impl Site {
    /// Starts a node bound to the wildcard address, advertising `name` if given.
    async fn start(&self, id: &str, name: Option<&str>, contacts: &[&str]) -> TestResult<Node> {
        let builder = self.network.node(id);
        let mut config = builder.bind(format!("0.0.0.0:{DEFAULT_PORT}")).config()?;
        config.credentials.take_if(|_| !self.has_tls);
        config.udp = self.has_udp;
        config.advertised_host = name.map(str::to_owned);
        let contact = |host| format!("{host}:{DEFAULT_PORT}").parse();
        config.contact_points = contacts.iter().map(contact).collect::<Result<_, _>>()?;
        Ok(NodeBuilder::from(config).start().await?)
    }

    async fn start_pair(&self, naming: Naming, contacts: &[&str]) -> TestResult<[Node; 2]> {
        let start = |id| self.start(id, (naming == Naming::Named).then_some(id), contacts);
        Ok([start("n1").await?, start("n2").await?])
    }

    fn set_dns(&self, name: &str, answer: &str) {
        self.network.set_dns(name, Some(&[ip(answer)]));
    }

    fn add_public_network(&self) {
        for (id, public) in NAMES.into_iter().zip(PUBLIC) {
            self.network.add_address(id, ip(public));
        }
    }
}

/// Returns `true` if both nodes are ready and see themselves and each other at `ips`.
fn is_whole(nodes: &[Node; 2], ips: [&str; 2]) -> bool {
    let is_seen = |node: &Node, subject: &Node, at| {
        let local = subject.local();
        let seen = node
            .live()
            .get(local.id())
            .map(|member| member.generation());
        seen == Some(local.record().generation) && subject.addr().ip() == ip(at)
    };
    let sees_all = |node| nodes.iter().zip(ips).all(|(it, at)| is_seen(node, it, at));
    nodes.iter().all(|node| node.is_ready() && sees_all(node))
}

async fn wait_until_whole(nodes: &[Node; 2], ips: [&str; 2]) -> TestResult<()> {
    for _ in 0..RECOVERY_TIMEOUT.div_duration_f64(POLL_INTERVAL) as u32 {
        if is_whole(nodes, ips) {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
    let found = nodes.each_ref().map(|node| (node.addr(), node.is_ready()));
    Err(format!("no cluster at {ips:?}; addresses and readiness: {found:?}").into())
}

async fn assert_stays_whole(nodes: &[Node; 2], ips: [&str; 2], time: Duration) {
    for _ in 0..time.div_duration_f64(POLL_INTERVAL) as u32 {
        let found = nodes.each_ref().map(|node| (node.addr(), node.is_ready()));
        assert!(
            is_whole(nodes, ips),
            "both nodes should stay ready at {ips:?}, got {found:?}"
        );
        sleep(POLL_INTERVAL).await;
    }
}

#[test]
fn wildcard_dns_takes_no_working_address() {
    // A wildcard record might also point to one of our hosts, or to loopback.
    for (naming, answer) in [
        (Naming::Named, INGRESS),
        (Naming::Named, PUBLIC[0]),
        (Naming::Named, "127.0.0.1"),
        (Naming::Unnamed, INGRESS),
    ] {
        for_each_site(async |site| {
            site.add_public_network();
            let nodes = site.start_pair(naming, &NAMES).await?;
            wait_until_whole(&nodes, PRIVATE).await?;
            site.set_dns("*", answer);
            assert_stays_whole(&nodes, PRIVATE, LONG_FAULT).await;
            Ok(())
        });
    }
}

#[test]
fn cluster_forms_after_wildcard_dns_ends() {
    for_each_site(async |site| {
        site.set_dns("*", INGRESS);
        let nodes = site.start_pair(Naming::Named, &NAMES).await?;
        sleep(secs(30)).await;
        assert!(!nodes.iter().any(Node::is_ready));
        sleep(LONG_FAULT).await;
        site.network.set_dns("*", None);
        wait_until_whole(&nodes, PRIVATE).await
    });
}

#[test]
fn cluster_survives_stale_and_missing_dns_answers() {
    for answer in [&[ip("10.0.3.9")][..], &[]] {
        for_each_site(async |site| {
            for name in NAMES {
                site.network.set_dns(name, Some(answer));
            }
            let nodes = site.start_pair(Naming::Named, &PRIVATE[..1]).await?;
            wait_until_whole(&nodes, PRIVATE).await?;
            assert_stays_whole(&nodes, PRIVATE, LONG_FAULT).await;
            Ok(())
        });
    }
}

#[test]
fn node_starts_while_its_name_is_ipv6_only() {
    for_each_site(async |site| {
        site.add_public_network();
        site.set_dns("n2", "fd00::2");
        let nodes = site.start_pair(Naming::Named, &PRIVATE[..1]).await?;
        wait_until_whole(&nodes, PRIVATE).await?;
        site.set_dns("n2", PUBLIC[1]);
        wait_until_whole(&nodes, [PRIVATE[0], PUBLIC[1]]).await
    });
}

#[test]
fn cluster_forms_if_only_ready_nodes_have_names() {
    for_each_site(async |site| {
        for name in NAMES {
            site.network.set_dns(name, Some(&[]));
        }
        let nodes = site.start_pair(Naming::Named, &NAMES).await?;
        sleep(secs(1)).await;
        for (node, name) in nodes.iter().zip(NAMES) {
            assert!(
                node.is_ready(),
                "{name} should be ready before its name resolves"
            );
            site.network.set_dns(name, None);
        }
        wait_until_whole(&nodes, PRIVATE).await
    });
}

#[test]
fn cluster_forms_despite_slow_name_server() {
    for naming in [Naming::Named, Naming::Unnamed] {
        for_each_site(async |site| {
            for name in NAMES {
                site.network.delay_dns(name, secs(10));
            }
            let nodes = site.start_pair(naming, &NAMES).await?;
            wait_until_whole(&nodes, PRIVATE).await
        });
    }
}

#[test]
fn slow_lookup_does_not_delay_other_contact_points() {
    for_each_site(async |site| {
        site.network.delay_dns("slow", LONG_FAULT);
        let two = site.start("n2", None, &["slow", "n1"]).await?;
        assert!(
            site.network.elapsed() < secs(1),
            "a slow lookup should not delay startup"
        );
        // Let the first dial fail so that the join needs a retry.
        sleep(secs(3)).await;
        let one = site.start("n1", None, &[]).await?;
        wait_until_whole(&[one, two], PRIVATE).await
    });
}

#[test]
fn slow_lookup_does_not_delay_leave() {
    for_each_site(async |site| {
        site.network.delay_dns("slow", LONG_FAULT);
        let nodes = site.start_pair(Naming::Unnamed, &["slow", "n1"]).await?;
        wait_until_whole(&nodes, PRIVATE).await?;
        let started = site.network.elapsed();
        nodes[1].leave(secs(5)).await;
        let took = site.network.elapsed() - started;
        assert!(took < secs(1), "expected under 1 s, took {took:?}");
        Ok(())
    });
}

/// Each name resolves to the wrong pod, so both nodes end up testing each other's address
/// simultaneously.
#[test]
fn pods_outlast_swapped_answers() {
    for_each_site(async |site| {
        site.set_dns("n1", PRIVATE[1]);
        site.set_dns("n2", PRIVATE[0]);
        let start = |id| site.start(id, Some(id), &NAMES);
        let nodes = tokio::try_join!(start("n1"), start("n2"))?.into();
        wait_until_whole(&nodes, PRIVATE).await?;
        assert_stays_whole(&nodes, PRIVATE, LONG_FAULT).await;
        Ok(())
    });
}

/// The gaps are timed so that one of them includes a check.
#[test]
fn node_keeps_address_that_briefly_disappears() {
    for_each_site(async |site| {
        site.add_public_network();
        let nodes = site.start_pair(Naming::Unnamed, &PRIVATE).await?;
        wait_until_whole(&nodes, PRIVATE).await?;
        for _ in 0..4 {
            site.network.remove_address("n2", ip(PRIVATE[1]));
            sleep(secs(1)).await;
            site.network.add_address("n2", ip(PRIVATE[1]));
            assert_stays_whole(&nodes, PRIVATE, secs(8)).await;
        }
        Ok(())
    });
}

#[test]
fn node_returns_to_regained_private_address() {
    for (member, gap) in [(0, 7), (1, 7), (1, 40)] {
        for_each_site(async |site| {
            site.add_public_network();
            let nodes = site.start_pair(Naming::Unnamed, &PRIVATE).await?;
            wait_until_whole(&nodes, PRIVATE).await?;
            let (id, private) = (NAMES[member], ip(PRIVATE[member]));
            site.network.remove_address(id, private);
            sleep(secs(gap)).await;
            site.network.add_address(id, private);
            wait_until_whole(&nodes, PRIVATE).await
        });
    }
}

/// Members that have moved to the public network can reach each other there, but the contact points
/// say where the cluster belongs.
#[test]
fn cluster_returns_to_restarted_private_network() {
    for contacts in [&PRIVATE[..], &PRIVATE[..1]] {
        for_each_site(async |site| {
            site.add_public_network();
            let nodes = site.start_pair(Naming::Unnamed, contacts).await?;
            // Stagger the nodes' outages in both directions, so that they get to meet in public.
            for (gap, first, second) in [(0, 0, 1), (5, 0, 1), (5, 1, 0)] {
                wait_until_whole(&nodes, PRIVATE).await?;
                sleep(secs(9)).await;
                site.network
                    .remove_address(NAMES[first], ip(PRIVATE[first]));
                sleep(secs(gap)).await;
                site.network
                    .remove_address(NAMES[second], ip(PRIVATE[second]));
                sleep(secs(5)).await;
                for (id, private) in NAMES.into_iter().zip(PRIVATE) {
                    site.network.add_address(id, ip(private));
                }
            }
            wait_until_whole(&nodes, PRIVATE).await
        });
    }
}

/// The first node has no contact point to confirm its address, and with UDP disabled there are no
/// datagrams to confirm it either.
#[test]
fn briefly_lost_route_keeps_address() {
    for has_udp in [true, false] {
        for_each_site(async |site| {
            let site = Site { has_udp, ..site };
            site.add_public_network();
            let nodes = site.start_pair(Naming::Unnamed, &PRIVATE[..1]).await?;
            wait_until_whole(&nodes, PRIVATE).await?;
            let generations = || {
                nodes
                    .each_ref()
                    .map(|node| node.local().record().generation)
            };
            let before = generations();
            // Keep the outages out of step with the periodic address check so that some of them
            // overlap it.
            for id in NAMES.repeat(4) {
                site.network.remove_route(id);
                sleep(secs(2)).await;
                site.network.restore_route(id);
                sleep(Duration::from_millis(8_500)).await;
            }
            assert_eq!(generations(), before);
            wait_until_whole(&nodes, PRIVATE).await
        });
    }
}

#[test]
fn node_takes_late_private_address() {
    for (id, private) in NAMES.into_iter().zip(PRIVATE) {
        for_each_site(async |site| {
            site.add_public_network();
            site.network.remove_address(id, ip(private));
            let nodes = site.start_pair(Naming::Unnamed, &PRIVATE[..1]).await?;
            sleep(secs(3)).await;
            site.network.add_address(id, ip(private));
            wait_until_whole(&nodes, PRIVATE).await
        });
    }
}

#[test]
fn node_without_its_address_is_not_ready() {
    for name in [None, Some("n2")] {
        for_each_site(async |site| {
            // Bind the first node to a specific address.
            let mut config = site.network.node("n1").config()?;
            config.credentials.take_if(|_| !site.has_tls);
            let one = NodeBuilder::from(config).start().await?;
            let nodes = [one, site.start("n2", name, &PRIVATE).await?];
            wait_until_whole(&nodes, PRIVATE).await?;
            for (id, private) in NAMES.into_iter().zip(PRIVATE) {
                site.network.remove_address(id, ip(private));
            }
            for time in [secs(7), LONG_FAULT] {
                sleep(time).await;
                assert!(!nodes.iter().any(Node::is_ready));
            }
            for (id, private) in NAMES.into_iter().zip(PRIVATE) {
                site.network.add_address(id, ip(private));
            }
            wait_until_whole(&nodes, PRIVATE).await
        });
    }
}

#[test]
fn new_contact_points_decide_address() {
    let gone = "198.51.100.9";
    for (first, later) in [
        (&[][..], &[PRIVATE[0]][..]),
        (&[gone], &[PRIVATE[0]]),
        (&[gone], &[gone, PRIVATE[0]]),
    ] {
        for_each_site(async |site| {
            site.network.add_address("n2", ip(PUBLIC[1]));
            let one = site.start("n1", None, &[]).await?;
            let two = site.start("n2", None, first).await?;
            two.ready().await?;
            let later = later.iter().map(|host| format!("{host}:{DEFAULT_PORT}"));
            two.set_contact_points(later).await?;
            wait_until_whole(&[one, two], PRIVATE).await
        });
    }
}

#[test]
fn refusal_by_new_answer_ends_readiness() {
    for_each_site(async |site| {
        let mut other = site.network.node("n2").config()?;
        other.credentials.take_if(|_| !site.has_tls);
        other.cluster_name = "other".to_owned();
        other.contact_points.clear();
        let _other = NodeBuilder::from(other).start().await?;
        site.set_dns("peers", PRIVATE[0]);
        let node = site.start("n1", None, &["peers"]).await?;
        node.ready().await?;
        for (answer, is_ready) in [(&PRIVATE[..], false), (&PRIVATE[..1], true)] {
            let answer: Vec<_> = answer.iter().copied().map(ip).collect();
            site.network.set_dns("peers", Some(&answer));
            sleep(secs(20)).await;
            assert_eq!(node.is_ready(), is_ready, "{answer:?}");
        }
        Ok(())
    });
}

#[test]
fn first_node_follows_network_of_joiner() {
    for_each_site(async |site| {
        site.network.add_address("n1", ip(PUBLIC[0]));
        let one = site.start("n1", None, &[]).await?;
        assert_eq!(one.addr().ip(), ip(PUBLIC[0]));
        let two = site.start("n2", None, &PRIVATE[..1]).await?;
        wait_until_whole(&[one, two], PRIVATE).await
    });
}

#[test]
fn loopback_name_is_not_advertised_to_other_hosts() {
    for_each_site(async |site| {
        site.set_dns("own", "127.0.1.1");
        let one = site.start("n1", Some("own"), &["own", "n2"]).await?;
        let two = site.start("n2", Some("own"), &["n1", "own"]).await?;
        wait_until_whole(&[one, two], PRIVATE).await
    });
}

#[test]
fn virtual_ip_is_never_advertised() {
    let shared = "10.0.0.100";
    for_each_site(async |site| {
        site.network.add_address("n1", ip(shared));
        let nodes = site.start_pair(Naming::Unnamed, &[shared]).await?;
        assert_eq!(nodes[0].addr().ip(), ip(PRIVATE[0]));
        wait_until_whole(&nodes, PRIVATE).await?;
        site.network.remove_address("n1", ip(shared));
        site.network.add_address("n2", ip(shared));
        assert_stays_whole(&nodes, PRIVATE, secs(20)).await;
        Ok(())
    });
}

#[test]
fn virtual_ip_of_other_network_gives_way() {
    let shared = "10.200.0.100";
    for_each_site(async |site| {
        site.network.add_address("n1", ip(shared));
        let nodes = site.start_pair(Naming::Unnamed, &[shared]).await?;
        wait_until_whole(&nodes, PRIVATE).await?;
        site.network.remove_address("n1", ip(shared));
        site.network.add_address("n2", ip(shared));
        assert_stays_whole(&nodes, PRIVATE, secs(20)).await;
        Ok(())
    });
}

#[test]
fn forwarded_address_ignores_wrong_dns_answers() {
    for has_hairpin in [true, false] {
        for_each_site(async |site| {
            let one = site.start("n1", None, &[]).await?;
            let forward = |outer| {
                site.network.forward(ip(outer), "n2", has_hairpin);
                site.set_dns("n2", outer);
                [PRIVATE[0], outer]
            };
            let ips = forward("10.200.0.1");
            let nodes = [one, site.start("n2", Some("n2"), &PRIVATE[..1]).await?];
            wait_until_whole(&nodes, ips).await?;
            site.set_dns("n2", INGRESS);
            assert_stays_whole(&nodes, ips, LONG_FAULT).await;
            wait_until_whole(&nodes, forward("10.200.0.2")).await
        });
    }
}

/// As with published container ports, a connection's source address never matches the advertised
/// one.
#[test]
fn members_behind_published_ports_form_cluster() {
    let published = ["10.200.0.1", "10.200.0.2"];
    for_each_site(async |site| {
        for (id, outer) in NAMES.into_iter().zip(published) {
            site.network.forward(ip(outer), id, true);
        }
        let one = site.start("n1", Some(published[0]), &published).await?;
        let two = site.start("n2", Some(published[1]), &published).await?;
        let nodes = [one, two];
        wait_until_whole(&nodes, published).await?;
        assert_stays_whole(&nodes, published, secs(20)).await;
        Ok(())
    });
}

const IPV6: [&str; 2] = ["fd00::1", "fd00::2"];

impl Site {
    /// Gives both hosts an IPv6 address, and defines the name `both` to list all four addresses.
    fn add_ipv6(&self) {
        for (id, address) in NAMES.into_iter().zip(IPV6) {
            self.network.add_address(id, ip(address));
        }
        let listed = Vec::from_iter(IPV6.into_iter().chain(PRIVATE).map(ip));
        self.network.set_dns("both", Some(&listed));
    }

    async fn start_dual_stack(&self, id: &str, contact: &str) -> TestResult<Node> {
        let builder = self.network.node(id);
        let mut config = builder.bind(format!("[::]:{DEFAULT_PORT}")).config()?;
        config.credentials.take_if(|_| !self.has_tls);
        config.contact_points = vec![format!("{contact}:{DEFAULT_PORT}").parse()?];
        Ok(NodeBuilder::from(config).start().await?)
    }
}

#[test]
fn dual_stack_node_keeps_its_address_family() {
    for_each_site(async |site| {
        site.add_ipv6();
        let start = |id| site.start_dual_stack(id, "both");
        let nodes = [start("n1").await?, start("n2").await?];
        wait_until_whole(&nodes, PRIVATE).await?;
        assert_stays_whole(&nodes, PRIVATE, secs(30)).await;

        let generations = || nodes.each_ref().map(|it| it.local().generation());
        let before = generations();
        let partition = site.network.partition(&[&NAMES[..1], &NAMES[1..]]);
        sleep(LONG_FAULT).await;
        site.network.remove_rule(partition);
        wait_until_whole(&nodes, PRIVATE).await?;
        assert_stays_whole(&nodes, PRIVATE, secs(30)).await;
        assert_eq!(generations(), before);
        Ok(())
    });
}

#[test]
fn dual_stack_node_leaves_family_that_its_contact_cannot_reach() {
    for_each_site(async |site| {
        site.add_ipv6();
        site.network.remove_address("n1", ip(PRIVATE[0]));
        let start = |id| site.start_dual_stack(id, "both");
        let nodes = [start("n1").await?, start("n2").await?];
        sleep(RECOVERY_TIMEOUT).await;
        assert_stays_whole(&nodes, IPV6, secs(30)).await;
        Ok(())
    });
}
