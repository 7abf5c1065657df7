//! Tests the sharding recipe in `docs/howto/live-view.md`, with and without voters.

use std::ops::Range;
use std::time::Duration;

use phalanx::simulation::{Testbed, for_each_seed};
use phalanx::{Node, QuorumStatus};
use phalanx_test_support::seeds;
use tokio::time::sleep;

const KEYS: Range<usize> = 0..100;
const VOTERS: &[usize] = &[0, 1, 2];
/// Long enough for an isolated node to drop all its peers.
const SETTLE_TIME: Duration = Duration::from_secs(45);

fn should_work_on(node: &Node, key: &str) -> bool {
    let live = node.live();
    let is_owner = live.owner(key).is_some_and(|it| it.id() == node.id());
    is_owner && node.quorum() == QuorumStatus::Majority
}

/// What remains of the recipe without voters.
fn is_owner(node: &Node, key: &str) -> bool {
    let live = node.live();
    live.owner(key).is_some_and(|it| it.id() == node.id())
}

async fn start(network: &Testbed, ids: Range<usize>, voters: &[usize]) -> Vec<Node> {
    let mut nodes = Vec::new();
    for id in ids {
        nodes.push(network.node(id).voters(voters).start().await.unwrap());
    }
    nodes
}

/// Removes the last node without closing its connections, as a power failure would.
async fn lose_last_host(network: &Testbed, nodes: &mut Vec<Node>) {
    let lost = nodes.pop().unwrap();
    network.partition(&[&[lost.id()], &Vec::from_iter(nodes.iter().map(Node::id))]);
    lost.abort().await;
}

/// Lets the cluster settle, and then asserts how many of `nodes` work on each key.
async fn assert_workers(nodes: &[Node], rule: fn(&Node, &str) -> bool, count: usize, step: &str) {
    let workers = |key: usize| nodes.iter().filter(|it| rule(it, &key.to_string())).count();
    let wrong_keys = || KEYS.filter(|key| workers(*key) != count).count();
    // A non-voter only starts tracking the quorum when it is first asked.
    wrong_keys();
    sleep(SETTLE_TIME).await;
    assert_eq!(
        wrong_keys(),
        0,
        "{step}: each key should have {count} workers"
    );
}

#[test]
fn each_key_has_one_worker_through_host_churn() {
    for_each_seed(seeds(1..=5), async |network| {
        network.set_time_limit(20 * SETTLE_TIME);
        let check = async |nodes: &[Node], step| {
            assert_workers(nodes, should_work_on, 1, step).await;
        };
        let mut nodes = start(&network, 0..4, VOTERS).await;
        check(&nodes, "started").await;

        for (isolated, rest) in [(0, [1, 2, 3]), (3, [0, 1, 2])] {
            let outage = network.partition(&[&[isolated], &rest]);
            check(&nodes, "one node isolated").await;
            assert_eq!(nodes[isolated].live().len(), 1);
            assert!(!should_work_on(&nodes[isolated], "any"));
            network.remove_rule(outage);
            check(&nodes, "healed").await;
        }

        for id in 4..7 {
            lose_last_host(&network, &mut nodes).await;
            check(&nodes, "host lost").await;
            nodes.extend(start(&network, id..id + 1, VOTERS).await);
            check(&nodes, "host replaced").await;
        }

        nodes.pop().unwrap().leave(Duration::from_secs(5)).await;
        check(&nodes, "scaled in").await;
        lose_last_host(&network, &mut nodes).await;
        check(&nodes, "voter lost").await;

        lose_last_host(&network, &mut nodes).await;
        assert_workers(&nodes, should_work_on, 0, "majority lost").await;
        Ok(())
    });
}

#[test]
fn sole_voter_works_on_every_key() {
    for_each_seed(seeds(1..=5), async |network| {
        let mut nodes = start(&network, 0..1, &[0]).await;
        assert_workers(&nodes, should_work_on, 1, "alone").await;
        nodes.extend(start(&network, 1..2, &[0]).await);
        assert_workers(&nodes, should_work_on, 1, "scaled out").await;
        lose_last_host(&network, &mut nodes).await;
        assert_workers(&nodes, should_work_on, 1, "alone again").await;
        Ok(())
    });
}

#[test]
fn each_side_owns_every_key_without_voters() {
    for_each_seed(seeds(1..=5), async |network| {
        let nodes = start(&network, 0..3, &[]).await;
        assert_workers(&nodes, should_work_on, 0, "no voters").await;
        let outage = network.partition(&[&[0], &[1, 2]]);
        assert_workers(&nodes, is_owner, 2, "partitioned").await;
        network.remove_rule(outage);
        assert_workers(&nodes, is_owner, 1, "healed").await;
        Ok(())
    });
}
