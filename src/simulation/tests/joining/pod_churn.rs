//! Replaces pods at random, as Kubernetes does, and checks that the cluster becomes whole again.
//!
//! Pods draw their addresses from a small pool, so one often gets another's old address. They find
//! the brokers through a headless Service, whose DNS answers may be out of date.

use std::time::Duration;

use futures_util::FutureExt;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::{addrs, is_whole};
use crate::tests::{TestResult, refused_merge_time_max, secs};
use crate::{RuleId, Testbed, for_each_seed};
use phalanx_gossip::member::Role;
use phalanx_node::{DEFAULT_PORT, Node};
use phalanx_test_support::seeds;

const SERVICE: &str = "brokers";
const TICK: Duration = Duration::from_millis(100);
const GRACE_PERIOD: Duration = secs(5);
/// How long to keep watching a cluster that has become whole.
const OBSERVATION_TIME: Duration = secs(10);

#[test]
fn cluster_recovers_from_pod_churn() {
    for_each_seed(seeds(1..=150), run);
}

/// In these runs, a new broker's answers once kept an old broker alive in a gateway's view.
#[test]
fn reused_address_does_not_split_cluster() {
    for_each_seed([43, 48, 63], run);
}

/// This run needs longer than 8 s per member to become whole.
#[test]
fn slow_refused_merge_stays_within_limit() {
    for_each_seed([202_463], run);
}

async fn run(network: Testbed) -> TestResult {
    let mut cluster = Cluster::new(network.clone());
    println!("{:?}", cluster.setup);
    let churn_end = between(&network, secs(5), secs(40));
    let mut next_disruption = between(&network, Duration::ZERO, secs(3));
    while network.elapsed() < churn_end {
        if network.elapsed() >= next_disruption {
            cluster.disrupt();
            next_disruption = network.elapsed() + pick(&network, &[TICK * 5, secs(4), secs(15)]);
        }
        cluster.tick().await?;
    }
    while cluster.nodes().len() < cluster.pods.len() {
        cluster.tick().await?;
    }

    let limit = refused_merge_time_max(cluster.pods.len() as u32) + cluster.setup.dns_ttl;
    while !is_whole(&cluster.nodes()) {
        assert!(
            network.elapsed() < cluster.last_start + limit,
            "the cluster should be whole {limit:?} after the last pod started"
        );
        cluster.tick().await?;
    }
    let whole_at = network.elapsed();
    while network.elapsed() < whole_at + OBSERVATION_TIME {
        cluster.tick().await?;
    }
    assert!(is_whole(&cluster.nodes()), "the cluster should stay whole");
    Ok(())
}

#[derive(Debug)]
struct Setup {
    brokers: u8,
    /// How many of the brokers are only added once the cluster is running.
    late_brokers: u8,
    gateways: u8,
    /// The size of the address pool. Hosts are numbered from 1.
    hosts: u8,
    keys: Keys,
    has_fresh_gateway_ids: bool,
    dns_ttl: Duration,
    exits: &'static [Exit],
}

#[derive(Clone, Copy, Debug)]
enum Keys {
    Plaintext,
    Shared,
    /// A pod that moves gets a new key, as with a CSI driver.
    PerAddress,
}

#[derive(Clone, Copy, Debug)]
enum Exit {
    /// The node leaves, and its pod is deleted.
    Graceful,
    /// The process is killed, and restarts in the same pod.
    Crashed,
    /// The process is killed, and its pod is deleted once its connections have closed.
    Killed,
    /// The pod's machine is lost, so its peers are told nothing.
    Vanished,
}

impl Setup {
    fn draw(network: &Testbed) -> Self {
        use Exit::{Crashed, Graceful, Killed, Vanished};
        const ANY_EXIT: &[Exit] = &[Graceful, Crashed, Killed, Vanished];
        let brokers = 2 + network.random(7) as u8;
        let gateways = pick(network, &[0, 1, 2]);
        Self {
            brokers,
            late_brokers: pick(network, &[0, 1, 2]).min(brokers - 2),
            gateways,
            hosts: brokers + gateways + pick(network, &[1, 3, 12]),
            keys: pick(network, &[Keys::Plaintext, Keys::Shared, Keys::PerAddress]),
            has_fresh_gateway_ids: pick(network, &[false, true]),
            dns_ttl: pick(network, &[TICK, secs(5), secs(30)]),
            exits: pick(network, &[&[Graceful], ANY_EXIT, ANY_EXIT]),
        }
    }
}

struct Pod {
    role: Role,
    host: Option<u8>,
    phase: Phase,
    /// The earliest time at which the pod may start.
    start_at: Duration,
    starts: u32,
}

enum Phase {
    Pending,
    Running(Node),
    /// The pod keeps its address until this task finishes.
    Terminating(JoinHandle<()>),
}

struct Cluster {
    network: Testbed,
    setup: Setup,
    /// The brokers, followed by the gateways.
    pods: Vec<Pod>,
    /// The hosts that are in use, and the rule that drops packets for all the others.
    routes: Option<(Vec<u8>, RuleId)>,
    dns_expires_at: Duration,
    last_start: Duration,
}

impl Cluster {
    fn new(network: Testbed) -> Self {
        let setup = Setup::draw(&network);
        for host in 1..=setup.hosts {
            drop(network.node(host));
        }
        network.set_timer_slack(Duration::from_millis(10));
        let late = setup.brokers - setup.late_brokers..setup.brokers;
        let pod = |number| {
            let delay_max = if late.contains(&number) { 20 } else { 1 };
            Pod {
                role: if number < setup.brokers {
                    Role::Broker
                } else {
                    Role::Gateway
                },
                host: None,
                phase: Phase::Pending,
                start_at: between(&network, Duration::ZERO, secs(delay_max)),
                starts: 0,
            }
        };
        Self {
            pods: (0..setup.brokers + setup.gateways).map(pod).collect(),
            network,
            setup,
            routes: None,
            dns_expires_at: Duration::ZERO,
            last_start: Duration::ZERO,
        }
    }

    fn nodes(&self) -> Vec<Node> {
        let node = |pod: &Pod| match &pod.phase {
            Phase::Running(node) => Some(node.clone()),
            _ => None,
        };
        self.pods.iter().filter_map(node).collect()
    }

    /// Stops some or all of the brokers. Gateways are usually spared, so they remember them.
    fn disrupt(&mut self) {
        let network = &self.network;
        let exit = pick(network, self.setup.exits);
        let broker_percent = pick(network, &[20, 50, 100]);
        for pod in &mut self.pods {
            let (Phase::Running(node), Some(host)) = (&pod.phase, pod.host) else {
                continue;
            };
            let percent = match pod.role {
                Role::Broker => broker_percent,
                _ => 10,
            };
            if network.random(100) >= percent {
                continue;
            }
            pod.start_at = network.elapsed() + between(network, TICK * 2, secs(3));
            pod.phase = match exit {
                Exit::Graceful => {
                    let node = node.clone();
                    let leave = async move { drop(node.leave(GRACE_PERIOD).await) };
                    Phase::Terminating(tokio::spawn(leave))
                }
                Exit::Crashed => {
                    network.crash(host);
                    Phase::Pending
                }
                Exit::Killed => {
                    network.crash(host);
                    Phase::Terminating(tokio::spawn(sleep(TICK)))
                }
                Exit::Vanished => {
                    network.crash(host);
                    pod.host = None;
                    Phase::Pending
                }
            };
        }
    }

    /// Does the work of Kubernetes for one tick, and checks that no node has stopped by itself.
    async fn tick(&mut self) -> TestResult {
        let now = self.network.elapsed();
        for number in 0..self.pods.len() {
            let pod = &mut self.pods[number];
            match &pod.phase {
                Phase::Pending if now >= pod.start_at => self.start(number).await?,
                Phase::Running(node) => {
                    if let Some(reason) = node.stopped().now_or_never() {
                        panic!("member {} stopped by itself: {reason}", node.id());
                    }
                }
                Phase::Terminating(task) if task.is_finished() => {
                    (pod.host, pod.phase) = (None, Phase::Pending);
                }
                _ => {}
            }
        }
        self.update_network();
        sleep(TICK).await;
        Ok(())
    }

    async fn start(&mut self, number: usize) -> TestResult {
        let is_free = |host: &u8| self.pods.iter().all(|pod| pod.host != Some(*host));
        let free: Vec<_> = (1..=self.setup.hosts).filter(is_free).collect();
        let host = *self.pods[number]
            .host
            .get_or_insert_with(|| pick(&self.network, &free));
        self.update_network();

        let (network, pod) = (&self.network, &mut self.pods[number]);
        let credentials = match self.setup.keys {
            Keys::Plaintext => None,
            Keys::Shared => network.node(1).config()?.credentials,
            Keys::PerAddress => network.node(host).config()?.credentials,
        };
        let builder = network.node(host).role(pod.role).configure(|config| {
            config.credentials = credentials;
            config.contact_points.clear();
        });
        let builder = match pod.role {
            Role::Broker => builder.member_id(number.to_string()).ready_members(2),
            _ if self.setup.has_fresh_gateway_ids => {
                builder.member_id(format!("gateway-{number}-{}", pod.starts))
            }
            _ => builder.member_id(format!("gateway-{number}")),
        };
        let builder = builder.contact_point(format!("{SERVICE}:{DEFAULT_PORT}"));
        pod.phase = Phase::Running(network.spawn(host, builder.start()).await??);
        pod.starts += 1;
        self.last_start = network.elapsed();
        Ok(())
    }

    /// Routes packets to the addresses in use, and refreshes the DNS answer if it has expired.
    fn update_network(&mut self) {
        let network = &self.network;
        let hosts_of = |pods: &[Pod]| pods.iter().filter_map(|pod| pod.host).collect::<Vec<_>>();
        let hosts = hosts_of(&self.pods);
        if self.routes.as_ref().is_none_or(|(old, _)| *old != hosts) {
            let rule = network.partition(&[&hosts]);
            if let Some((_, old)) = self.routes.replace((hosts, rule)) {
                network.remove_rule(old);
            }
        }
        if network.elapsed() >= self.dns_expires_at {
            let brokers = hosts_of(&self.pods[..self.setup.brokers.into()]);
            let ips: Vec<_> = addrs(&brokers).map(|addr| addr.ip()).collect();
            network.set_dns(SERVICE, Some(&ips));
            let ttl = between(network, Duration::ZERO, self.setup.dns_ttl);
            self.dns_expires_at = network.elapsed() + ttl;
        }
    }
}

fn pick<T: Copy>(network: &Testbed, choices: &[T]) -> T {
    choices[network.random(choices.len() as u64) as usize]
}

fn between(network: &Testbed, min: Duration, max: Duration) -> Duration {
    min + Duration::from_millis(network.random((max - min).as_millis() as u64))
}
