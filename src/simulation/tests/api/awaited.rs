//! Tests that a node that isn't connected says what it is waiting for.

use tokio::time::sleep;

use crate::tests::{TestResult, secs};
use crate::{Testbed, for_each_seed};
use phalanx_gossip::member::Role;
use phalanx_node::{Node, NodeBuilder, Problem, ProblemCode};
use phalanx_protocol::Reachability;
use phalanx_test_support::seeds;

const VOTERS: [&str; 3] = ["1", "2", "3"];

fn worker(network: &Testbed, id: &str) -> NodeBuilder {
    let builder = network.node(id).role(Role::Gateway);
    builder.configure(|config| config.cluster_size = 0)
}

async fn start_voter(network: &Testbed, id: &str) -> TestResult<Node> {
    Ok(network.node(id).voters(VOTERS).start().await?)
}

fn problem(node: &Node, code: ProblemCode) -> Option<Problem> {
    let mut problems = node.diagnosis().problems.into_iter();
    problems.find(|problem| problem.code == code)
}

#[test]
fn node_names_the_voters_it_awaits() {
    for_each_seed(seeds([1]), async |network| {
        let first = start_voter(&network, "1").await?;
        let follower = worker(&network, "a").start().await?;
        sleep(secs(2)).await;
        let waiting = problem(&first, ProblemCode::NotConnected).unwrap();
        assert_eq!(waiting.members, ["2", "3"]);
        assert!(waiting.text.contains("2 of its 3 voters"), "{waiting:?}");
        assert_eq!(problem(&follower, ProblemCode::VotersDiffer), None);
        sleep(secs(15)).await;
        let differing = problem(&follower, ProblemCode::VotersDiffer).unwrap();
        assert_eq!(differing.members, ["1"]);

        let second = start_voter(&network, "2").await?;
        sleep(secs(5)).await;
        assert_eq!(first.reachability(), Reachability::Connected);
        assert_eq!(follower.diagnosis().problems, []);

        second.leave(secs(5)).await;
        sleep(secs(10)).await;
        for (node, is_configured) in [(&first, true), (&follower, false)] {
            let cut_off = problem(node, ProblemCode::CutOff).unwrap();
            assert_eq!(cut_off.members, ["2", "3"]);
            assert_eq!(cut_off.remedy.contains("set voters"), is_configured);
            assert_eq!(cut_off.remedy.contains("forget"), !is_configured);
        }
        Ok(())
    });
}

#[test]
fn survivor_names_the_listed_address_it_awaits() {
    const STUCK: &str = "10.99.0.1:26502";
    for_each_seed(seeds([1]), async |network| {
        network.define_dns_name("workers", secs(1), secs(5));
        let complete = |id| worker(&network, id).contact_points_complete(true);
        let _a = network.spawn("a", complete("a").start()).await??;
        let _b = network.spawn("b", complete("b").start()).await??;
        let survivor = complete("c").contact_point(STUCK).start().await?;
        sleep(secs(30)).await;
        network.partition(&[&["a", "b"], &["c"]]);
        network.crash("a");
        network.crash("b");
        sleep(secs(200)).await;
        let cut_off = problem(&survivor, ProblemCode::CutOff).unwrap();
        assert!(
            cut_off.text.ends_with(&format!("include {STUCK}")),
            "{cut_off:?}"
        );
        assert!(cut_off.remedy.contains("out-of-service"), "{cut_off:?}");
        Ok(())
    });
}

#[test]
fn fleet_does_not_await_oldest_workers_lookups() {
    for_each_seed(seeds(1..=5), async |network| {
        network.define_dns_name("workers", secs(1), secs(5));
        let complete = |id| worker(&network, id).contact_points_complete(true);
        let mut nodes = vec![complete("a").contact_point("missing:26502").start().await?];
        sleep(secs(5)).await;
        assert_eq!(nodes[0].reachability(), Reachability::Unknown);
        for id in ["b", "c"] {
            nodes.push(complete(id).start().await?);
        }
        sleep(secs(15)).await;
        for node in &nodes {
            assert_eq!(node.reachability(), Reachability::Connected);
        }
        Ok(())
    });
}
