//! Tests when a node reports that it is cut off, to its application and as a problem.

use std::time::Duration;

use phalanx::diagnosis::ProblemCode;
use phalanx::members::Role;
use phalanx::simulation::{Testbed, for_each_seed};
use phalanx::{Node, NodeBuilder, QuorumStatus, Reachability};
use phalanx_test_support::{quick_or_full, seeds};
use tokio::time::{Instant, sleep, timeout};

use super::faulty_runtime::{Fault, FaultyRuntime};

const BROKERS: usize = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(500);

fn is_cut_off(node: &Node) -> bool {
    let problems = node.diagnosis().problems;
    problems.iter().any(|it| it.code == ProblemCode::CutOff)
}

/// Starts [`BROKERS`] brokers followed by gateways.
async fn cluster(network: &Testbed, size: usize, voters: &[&str]) -> Vec<Node> {
    let mut nodes = Vec::new();
    for id in 0..size {
        let role = if id < BROKERS {
            Role::Broker
        } else {
            Role::Gateway
        };
        let builder = network.node(id).role(role).voters(voters);
        nodes.push(builder.start().await.unwrap());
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
fn isolated_node_reports_cut_off_until_heal() {
    for isolated in quick_or_full(vec![19], vec![0, 19]) {
        for_each_seed(seeds(1..=5), async |network| {
            let mut others = cluster(&network, 20, &[]).await;
            let node = others.remove(isolated);
            let rest = Vec::from_iter(others.iter().map(Node::id));
            let outage = network.partition(&[&[node.id()], &rest]);
            let began = Instant::now();
            poll_for(180, || {
                let elapsed = began.elapsed();
                let is_noticed = node.reachability() == Reachability::CutOff;
                assert!(is_noticed || elapsed.as_secs() < 10, "after {elapsed:?}");
                assert_eq!(is_cut_off(&node), is_noticed, "after {elapsed:?}");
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
fn losing_every_gateway_cuts_off_no_voter() {
    for_each_seed(seeds(1..=5), async |network| {
        let nodes = cluster(&network, 20, &["0", "1", "2"]).await;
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

#[test]
fn broker_without_gateways_notices_later_isolation() {
    for_each_seed(seeds(1..=5), async |network| {
        let nodes = cluster(&network, 7, &["0", "1", "2"]).await;
        network.partition(&[&[0, 1, 2], &[3, 4, 5, 6]]);
        sleep(Duration::from_secs(25)).await;
        network.partition(&[&[0], &[1, 2], &[3, 4, 5, 6]]);
        sleep(Duration::from_secs(20)).await;
        poll_for(60, || assert!(is_cut_off(&nodes[0]))).await;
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

#[test]
fn minority_of_gateways_reports_cut_off_until_heal() {
    for_each_seed(seeds(1..=5), async |network| {
        let mut nodes = Vec::new();
        for id in 0..5 {
            nodes.push(network.node(id).role(Role::Gateway).start().await?);
        }
        sleep(Duration::from_secs(15)).await;
        let (majority, minority) = nodes.split_at(3);
        let mut watched = minority[0].watch_reachability();
        assert_eq!(watched.borrow_and_update(), Reachability::Connected);

        let outage = network.partition(&[&[0, 1, 2], &[3, 4]]);
        watched.changed().await?;
        assert_eq!(watched.borrow_and_update(), Reachability::CutOff);
        sleep(Duration::from_secs(5)).await;
        poll_for(120, || {
            assert!(minority.iter().all(is_cut_off) && !majority.iter().any(is_cut_off));
        })
        .await;

        network.remove_rule(outage);
        watched.changed().await?;
        assert_eq!(watched.borrow_and_update(), Reachability::Connected);
        assert!(!is_cut_off(&minority[0]));

        minority[0].abort().await;
        watched.changed().await?;
        assert_eq!(watched.borrow(), Reachability::CutOff);
        assert_eq!(minority[0].reachability(), Reachability::CutOff);
        assert!(watched.changed().await.is_err());
        Ok(())
    });
}

#[test]
fn brokers_lost_one_by_one_cut_off_nobody() {
    for_each_seed(seeds(1..=5), async |network| {
        let mut nodes = Vec::new();
        for id in 0..7 {
            nodes.push(network.spawn(id, network.node(id).start()).await??);
        }
        for lost in 2..7 {
            sleep(Duration::from_secs(30)).await;
            network.pause(lost);
            poll_for(30, || assert!(!nodes[..2].iter().any(is_cut_off))).await;
        }
        Ok(())
    });
}

#[test]
fn mistyped_contact_point_is_not_cluster_of_one() {
    for_each_seed(seeds([1]), async |network| {
        let mut config = network.node(0).config()?;
        config.contact_points = vec!["wokers.example:26502".parse()?];
        let node = NodeBuilder::from(config).start().await?;
        poll_for(60, || {
            assert_eq!(node.reachability(), Reachability::Unknown)
        })
        .await;
        Ok(())
    });
}

/// The application's thread may run before the node has woken up and seen the wall clock.
#[test]
fn statuses_are_unknown_right_after_suspension() {
    for gap in [Duration::from_secs(2), Duration::from_secs(600)] {
        for_each_seed(seeds([1]), async |network| {
            let voter = |id| network.node(id).voters(["0", "1", "2"]);
            let mut config = voter(0).config()?;
            let runtime = FaultyRuntime::new(config.runtime.take().unwrap());
            config.runtime = Some(runtime.clone());
            let node = NodeBuilder::from(config).start().await?;
            let _others = (voter(1).start().await?, voter(2).start().await?);
            sleep(Duration::from_secs(15)).await;
            let (quorum, reachability) = (node.watch_quorum(), node.watch_reachability());
            let statuses = || {
                let statuses = (node.quorum(), node.reachability());
                assert_eq!((quorum.borrow(), reachability.borrow()), statuses);
                statuses
            };
            assert_eq!(
                statuses(),
                (QuorumStatus::Majority, Reachability::Connected)
            );

            network.partition(&[&[0], &[1, 2]]);
            runtime.inject(Fault::Suspended(gap));
            poll_for(3, || {
                assert_eq!(statuses(), (QuorumStatus::Unknown, Reachability::Unknown));
            })
            .await;
            sleep(Duration::from_secs(3)).await;
            assert_eq!(statuses(), (QuorumStatus::Minority, Reachability::CutOff));
            Ok(())
        });
    }
}

/// A lone node is connected again as soon as it wakes, so its published status never changes.
#[test]
fn watcher_that_saw_suspension_is_woken_afterwards() {
    for_each_seed([1], async |network| {
        let mut config = network.node(0).config()?;
        let runtime = FaultyRuntime::new(config.runtime.take().unwrap());
        config.runtime = Some(runtime.clone());
        let node = NodeBuilder::from(config).start().await?;
        let mut status = node.watch_reachability();
        let is_connected = |status: &Reachability| *status == Reachability::Connected;
        status.wait_for(is_connected).await?;

        runtime.inject(Fault::Suspended(Duration::from_secs(60)));
        assert_eq!(status.borrow_and_update(), Reachability::Unknown);
        timeout(Duration::from_secs(15), status.wait_for(is_connected)).await??;
        Ok(())
    });
}
