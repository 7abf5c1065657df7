//! Tests when a node without voters reports `CutOff`.

use std::time::Duration;

use phalanx::Node;
use phalanx::diagnosis::ProblemCode;
use phalanx::members::Role;
use phalanx::simulation::{Testbed, for_each_seed};
use phalanx_test_support::{quick_or_full, seeds};
use tokio::time::{Instant, sleep};

const BROKERS: usize = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(500);

fn is_cut_off(node: &Node) -> bool {
    let problems = node.diagnosis().problems;
    problems.iter().any(|it| it.code == ProblemCode::CutOff)
}

/// Starts [`BROKERS`] brokers followed by gateways, none of them voters.
async fn cluster(network: &Testbed, size: usize) -> Vec<Node> {
    let mut nodes = Vec::new();
    for id in 0..size {
        let role = if id < BROKERS {
            Role::Broker
        } else {
            Role::Gateway
        };
        nodes.push(network.node(id).role(role).start().await.unwrap());
    }
    sleep(Duration::from_secs(10)).await;
    assert!(nodes.iter().all(|node| node.live().len() == size));
    nodes
}

async fn poll_for(seconds: u64, mut check: impl FnMut()) {
    let deadline = Instant::now() + Duration::from_secs(seconds);
    while Instant::now() < deadline {
        check();
        sleep(POLL_INTERVAL).await;
    }
}

#[test]
fn cut_off_is_reported_with_first_lost_peer() {
    for isolated in quick_or_full(vec![19], vec![0, 19]) {
        for_each_seed(seeds(1..=5), async |network| {
            let mut others = cluster(&network, 20).await;
            let node = others.remove(isolated);
            let rest = Vec::from_iter(others.iter().map(Node::id));
            let outage = network.partition(&[&[node.id()], &rest]);
            let began = Instant::now();
            poll_for(180, || {
                let elapsed = began.elapsed();
                let has_lost_peer = node.live().len() < 20;
                assert!(has_lost_peer || elapsed.as_secs() < 14);
                assert_eq!(is_cut_off(&node), has_lost_peer, "after {elapsed:?}");
                assert!(!others.iter().any(is_cut_off), "after {elapsed:?}");
            })
            .await;

            assert_eq!(node.live().len(), 1);
            network.remove_rule(outage);
            poll_for(15, || assert!(!others.iter().any(is_cut_off))).await;
            assert_eq!(node.diagnosis().problems, []);
            Ok(())
        });
    }
}

/// The brokers mostly probe the lost gateways, so they may not hear from each other for seconds.
#[test]
fn losing_every_gateway_cuts_off_no_broker() {
    for_each_seed(seeds(1..=5), async |network| {
        let nodes = cluster(&network, 20).await;
        let brokers = &nodes[..BROKERS];
        network.partition(&[&[0, 1, 2], &Vec::from_iter(BROKERS..20)]);
        let began = Instant::now();
        poll_for(90, || {
            assert!(
                !brokers.iter().any(is_cut_off),
                "after {:?}",
                began.elapsed()
            )
        })
        .await;
        for broker in brokers {
            assert_eq!(broker.diagnosis().problems, []);
        }
        Ok(())
    });
}

/// The broker has heard nothing for a long time, but only because it was alone.
#[test]
fn replacing_only_gateway_cuts_off_no_broker() {
    for_each_seed(seeds(1..=5), async |network| {
        let broker = network.node(0).start().await?;
        let gateway = |id| network.spawn(id, network.node(id).role(Role::Gateway).start());
        let _lost = gateway(1).await??;
        broker.wait_until(|live| live.len() == 2).await?;
        network.pause(1);
        sleep(Duration::from_secs(60)).await;
        assert_eq!(broker.live().len(), 1);

        let _replacement = gateway(2).await??;
        broker.wait_until(|live| live.len() == 2).await?;
        poll_for(5, || assert_eq!(broker.diagnosis().problems, [])).await;
        Ok(())
    });
}
