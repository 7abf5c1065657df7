//! Tests the quorum status that complete nodes report through restarts, partitions and pauses.

use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::tests::{TestResult, secs};
use crate::{Testbed, for_each_seed};
use phalanx_node::{AdminHandle, Node, NodeBuilder};
use phalanx_protocol::QuorumStatus::{self, Majority, Minority, Unknown};
use phalanx_test_support::seeds;

/// How long a node may take to notice that it's isolated, plus one tick of the simulated clock.
const QUORUM_LOSS_DELAY: Duration = Duration::from_millis(4_510);
/// How long nodes may take to reach all voters again after a fault.
const RECOVERY_TIMEOUT: Duration = secs(40);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

struct VoterCluster {
    network: Testbed,
    ids: Vec<String>,
    has_tls: bool,
}

impl VoterCluster {
    async fn start(&self, index: usize) -> TestResult<Node> {
        let node = self.network.node(&self.ids[index]).voters(&self.ids);
        let mut config = node.config()?;
        if !self.has_tls {
            config.credentials = None;
        }
        Ok(NodeBuilder::from(config).start().await?)
    }
}

/// Waits until every node in `nodes` can reach all voters.
async fn wait_for_all_voters(nodes: &[&Node]) -> TestResult<()> {
    let has_all = |node: &&Node| {
        let count = AdminHandle::new(node).snapshot().quorum;
        count.is_some_and(|count| count.responding == count.voters)
    };
    let recovered = async {
        while !nodes.iter().all(has_all) {
            sleep(POLL_INTERVAL).await;
        }
    };
    Ok(timeout(RECOVERY_TIMEOUT, recovered).await?)
}

/// Asserts that every node keeps reporting `expected` for the given duration.
async fn assert_quorum_stays(nodes: &[&Node], expected: QuorumStatus, lasts: Duration) {
    let began = Instant::now();
    while began.elapsed() < lasts {
        for node in nodes {
            let id = node.local().id().clone();
            let after = began.elapsed();
            assert_eq!(node.quorum(), expected, "{id} after {after:?}");
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn run_quorum_faults(network: Testbed, voters: usize) -> TestResult<()> {
    let cluster = VoterCluster {
        ids: (0..voters).map(|id| id.to_string()).collect(),
        has_tls: network.random(2) == 0,
        network: network.clone(),
    };

    // Start the first node on its own.
    let first = cluster.start(0).await?;
    assert_quorum_stays(&[&first], Unknown, Duration::from_millis(4_150)).await;
    sleep(Duration::from_millis(110)).await;
    assert_eq!(
        first.quorum(),
        Minority,
        "a lone voter should be in the minority"
    );
    let mut nodes = vec![first];
    for index in 1..voters {
        nodes.push(cluster.start(index).await?);
    }
    wait_for_all_voters(&nodes.iter().collect::<Vec<_>>()).await?;

    // A rolling restart must not affect the other nodes' status.
    for index in 0..voters {
        let others: Vec<_> = nodes
            .iter()
            .enumerate()
            .filter(|(other, _)| *other != index)
            .map(|(_, node)| node)
            .collect();
        let restart = async {
            match network.random(2) {
                0 => nodes[index].abort().await,
                _ => nodes[index].leave(secs(1)).await,
            };
            assert_eq!(
                nodes[index].quorum(),
                Minority,
                "a stopped node should report a minority"
            );
            sleep(secs(network.random(10))).await;
            let restarted = cluster.start(index).await?;
            wait_for_all_voters(&[&restarted]).await?;
            Ok::<_, Box<dyn Error + Send + Sync>>(restarted)
        };
        let restarted = tokio::select! {
            biased;
            restarted = restart => restarted?,
            () = assert_quorum_stays(&others, Majority, secs(1_000)) => unreachable!("restart hung"),
        };
        nodes[index] = restarted;
        wait_for_all_voters(&nodes.iter().collect::<Vec<_>>()).await?;
    }

    // Partition the network, then heal it.
    let few = 1 + usize::try_from(network.random(voters as u64 / 2))?;
    let ids: Vec<_> = cluster.ids.iter().map(String::as_str).collect();
    let cut = network.partition(&[&ids[..few], &ids[few..]]);
    let all: Vec<_> = nodes.iter().collect();
    let (few, many) = all.split_at(few);
    let lasts = secs(5 + network.random(60));
    let is_even = few.len() == many.len();
    let minority = async {
        sleep(QUORUM_LOSS_DELAY).await;
        assert_quorum_stays(few, Minority, lasts).await;
    };
    let others = async {
        if is_even {
            sleep(QUORUM_LOSS_DELAY).await;
            assert_quorum_stays(many, Minority, lasts).await;
        } else {
            assert_quorum_stays(many, Majority, QUORUM_LOSS_DELAY + lasts).await
        }
    };
    tokio::join!(minority, others);
    network.remove_rule(cut);
    wait_for_all_voters(&all).await?;

    // Pause one process.
    nodes.pop().unwrap().leave(secs(1)).await;
    let seen = Arc::new(Mutex::new(Vec::new()));
    let last = cluster.ids[voters - 1].clone();
    let recorded = Arc::clone(&seen);
    let others: Vec<_> = nodes.iter().collect();
    let program = async move {
        let node = cluster.start(voters - 1).await?;
        wait_for_all_voters(&[&node]).await?;
        loop {
            recorded.lock().unwrap().push(node.quorum());
            sleep(POLL_INTERVAL).await;
        }
        #[expect(unreachable_code, reason = "it gives the program a type")]
        Ok::<_, Box<dyn Error + Send + Sync>>(())
    };
    drop(network.spawn(&last, program));
    let is_back = async || {
        while seen.lock().unwrap().last() != Some(&Majority) {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(RECOVERY_TIMEOUT, is_back()).await?;
    wait_for_all_voters(&others).await?;
    network.pause(&last);
    seen.lock().unwrap().clear();
    assert_quorum_stays(&others, Majority, secs(5 + network.random(60))).await;
    network.resume(&last);
    timeout(RECOVERY_TIMEOUT, is_back()).await?;
    let first_seen = seen.lock().unwrap().first().copied();
    assert_eq!(
        first_seen,
        Some(Unknown),
        "quorum should be unknown right after a pause"
    );
    Ok(())
}

fn run_with_voters(voters: usize, seeds: impl IntoIterator<Item = u64>) {
    for_each_seed(seeds, async |network| {
        run_quorum_faults(network, voters).await
    });
}

#[test]
fn quorum_status_is_correct_under_faults() {
    for voters in [3, 4] {
        run_with_voters(voters, seeds(1..=2));
    }
}

#[test]
#[ignore = "large cluster"]
fn quorum_status_is_correct_with_more_voters() {
    for voters in [5, 7] {
        run_with_voters(voters, seeds(1..=2));
    }
}

#[test]
fn kept_quorum_status_does_not_block_node() {
    for_each_seed([1], async |network| {
        let node = network.node("1").voters(["1", "2"]).start().await?;
        let other = network.node("2").voters(["1", "2"]).start().await?;
        let mut quorum = node.watch_quorum();
        let kept = quorum.wait_for(|now| *now == Majority).await?;
        other.abort().await;
        let lost = quorum.wait_for(|now| *now == Minority).await?;
        assert_eq!((kept, lost), (Majority, Minority));

        node.abort().await;
        let stopped = quorum.wait_for(|now| *now == Majority).await.unwrap_err();
        assert_eq!(stopped.0, node.stopped().await);
        Ok(())
    });
}

#[test]
fn different_voters_show_in_metrics() {
    for_each_seed([1], async |network| {
        let old = network.node("0").voters(["0"]).start().await?;
        let new = network.node("1").voters(["0", "1", "2"]).start().await?;
        let has_mismatches = |node: &Node, count: u32| {
            let line = format!("\nphalanx_voter_mismatches {count}\n");
            node.metrics_text().contains(&line)
        };
        sleep(secs(10)).await;
        assert!(has_mismatches(&old, 1) && has_mismatches(&new, 1));

        old.abort().await;
        let updated = network.node("0").voters(["0", "1", "2"]).start().await?;
        sleep(secs(10)).await;
        assert!(has_mismatches(&updated, 0) && has_mismatches(&new, 0));
        Ok(())
    });
}

/// `cargo test --release -p phalanx-simulation --lib membership::quorum -- --ignored`
#[test]
#[ignore = "takes minutes without --release"]
fn quorum_status_is_correct_for_200_seeds() {
    for voters in [3, 4, 5, 7] {
        run_with_voters(voters, 1..=200);
    }
}
