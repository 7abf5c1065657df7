//! Tests an application that uses leases to distribute twelve shards across five nodes.
//!
//! Each shard has at most one owner at a time, and work continues as long as a majority of the
//! nodes can reach each other. An isolated node learns from its quorum status that it should stop.
//! The book quotes this code in `docs/howto/quorum.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::tests::{TestResult, secs};
use crate::{FaultEffect, FaultRule, Latency, Testbed, for_each_seed};
use phalanx_gossip::member::MemberId;
use phalanx_node::{Node, NodeStopped, Request, StartError};
use phalanx_protocol::{LiveMember, QuorumStatus};
use phalanx_test_support::seeds;

const SHARDS: u8 = 12;
/// The cluster size, which every node must know in order to recognise a majority.
const NODES: u16 = 5;
/// How long a lease lasts unless it is renewed.
const LEASE: Duration = Duration::from_secs(3);
const RENEW_INTERVAL: Duration = Duration::from_millis(500);
/// How long a job's previous owner may take to notice that it has lost the job.
const TAKEOVER_DELAY: Duration = Duration::from_secs(5);
const SEEDS: RangeInclusive<u64> = 1..=200;

/// Which version of the program to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Variant {
    Correct,
    /// Contains a deliberate bug that lets a node treat a shard as its own for too long.
    Buggy,
}

/// Acquires shard leases for one node and grants the leases that members request from it.
struct ShardWorker {
    node: Node,
    variant: Variant,
    started: Instant,
    /// The leases this node has granted, with each shard's holder and expiry time.
    granted: Mutex<BTreeMap<u8, (MemberId, Instant)>>,
    /// The expiry time of each lease that a majority has granted to this node.
    leases: Mutex<BTreeMap<u8, Instant>>,
}

impl ShardWorker {
    /// Registers the lease handler and starts acquiring leases in the background.
    fn join(node: Node, variant: Variant) -> Arc<Self> {
        let messenger = node.messenger().clone();
        let shards = Arc::new(Self {
            node,
            variant,
            started: Instant::now(),
            granted: Mutex::default(),
            leases: Mutex::default(),
        });
        let grant = async |shards: Arc<Self>, request: Request| shards.grant(&request);
        let registered = messenger.handle_with("lease", shards.clone(), grant);
        registered.forever();
        tokio::spawn(shards.clone().run());
        shards
    }

    /// Returns the shards this node currently holds, each with the time until which its lease is
    /// guaranteed.
    fn leases(&self) -> BTreeMap<u8, Instant> {
        let mut leases = self.leases.lock().unwrap().clone();
        leases.retain(|_, until| Instant::now() < *until);
        leases
    }

    /// Renews leases whenever this node can reach a majority.
    async fn run(self: Arc<Self>) -> Result<(), NodeStopped> {
        let mut quorum = self.node.watch_quorum();
        loop {
            quorum
                .wait_for(|now| *now == QuorumStatus::Majority)
                .await?;
            tokio::select! {
                biased;
                isolated = quorum.wait_for(|now| *now == QuorumStatus::Minority) => {
                    isolated?;
                }
                () = self.renew() => {}
            }
        }
    }

    async fn renew(self: &Arc<Self>) {
        loop {
            // Spawn each round so that an unresponsive member can't delay the next.
            tokio::spawn(self.clone().request_leases());
            sleep(RENEW_INTERVAL).await;
        }
    }

    /// Asks every live member for leases on the shards assigned to this node. Nodes with the same
    /// view compute the same assignment.
    async fn request_leases(self: Arc<Self>) {
        let messenger = self.node.messenger();
        let live = self.node.live();
        let requested_at = Instant::now();
        let own = self.node.id();
        let is_ours = |shard: &u8| live.owner([*shard]).map(LiveMember::id) == Some(own);
        let ours: Vec<u8> = (0..SHARDS).filter(is_ours).collect();
        let mut requests = tokio::task::JoinSet::new();
        for member in live.iter() {
            let messenger = messenger.clone();
            let to = member.id().clone();
            let ours = ours.clone();
            requests.spawn(async move { messenger.request(&to, "lease", ours).await });
        }
        let mut votes = BTreeMap::<u8, u16>::new();
        while let Some(reply) = requests.join_next().await {
            let Ok(Ok(granted)) = reply else { continue };
            for shard in granted {
                let votes = votes.entry(shard).or_default();
                *votes += 1;
                if *votes > NODES / 2 {
                    // Here is the bug: the lease must be timed from the request. If the node was
                    // paused after sending it, the grants may have expired by now.
                    let since = if self.variant == Variant::Buggy {
                        Instant::now()
                    } else {
                        requested_at
                    };
                    let mut leases = self.leases.lock().unwrap();
                    let until = leases.entry(shard).or_insert(since);
                    *until = (*until).max(since + LEASE);
                }
            }
        }
    }

    fn grant(&self, request: &Request) -> Vec<u8> {
        let now = Instant::now();
        let mut shards = request.payload().to_vec();
        let mut granted = self.granted.lock().unwrap();
        shards.retain(|shard| match granted.get(shard) {
            // This node may have granted the shard before a restart, so wait out that lease.
            None => now >= self.started + LEASE,
            Some((holder, until)) => holder == request.sender() || *until <= now,
        });
        let grant = (request.sender().clone(), now + LEASE);
        granted.extend(shards.iter().map(|shard| (*shard, grant.clone())));
        shards
    }
}

/// Runs a job on one node without a lease, which is enough if a rare duplicate run is harmless.
async fn nightly_report(node: Node, mut step: impl FnMut()) {
    let mut owner_since = None;
    loop {
        // After a process pause, this check fails before any work is done.
        let has_majority = node.quorum() == QuorumStatus::Majority;
        let view = node.live();
        let owner = view.owner("nightly-report").map(LiveMember::id);
        if !has_majority || owner != Some(node.id()) {
            owner_since = None;
        } else if owner_since.get_or_insert_with(Instant::now).elapsed() >= TAKEOVER_DELAY {
            step();
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Puts five members through a pause and a partition, with timing determined by the seed.
///
/// # Errors
///
/// Returns an error if a shard ever has two owners, or goes a minute without an owner.
async fn check_leases(network: Testbed, variant: Variant) -> TestResult {
    let latency = Latency::between(Duration::from_millis(10), Duration::from_millis(40));
    network.add_rule(FaultRule::everywhere(None, FaultEffect::Delay(latency)));
    let paused = 1 + network.random(NODES.into());
    let mut shards = Vec::new();
    for number in 1..=NODES.into() {
        let node = network.node(number).voters(1..=NODES);
        let start =
            async move { Ok::<_, StartError>(ShardWorker::join(node.start().await?, variant)) };
        // Only a node in its own process can be paused.
        let started = if number == paused {
            network.spawn(number, start).await?
        } else {
            start.await
        };
        shards.push(started?);
    }
    tokio::select! {
        biased;
        shard = two_owners(&shards) => Err(format!("shard {shard} has two owners").into()),
        result = pause_and_partition(&network, paused, &shards) => result,
    }
}

/// Waits until two nodes both believe they hold the same shard, and returns that shard.
async fn two_owners(shards: &[Arc<ShardWorker>]) -> u8 {
    loop {
        let mut seen = BTreeSet::new();
        let mut leases = shards.iter().flat_map(|node| node.leases().into_keys());
        if let Some(shard) = leases.find(|shard| !seen.insert(*shard)) {
            return shard;
        }
        sleep(Duration::from_millis(10)).await;
    }
}

async fn pause_and_partition(
    network: &Testbed,
    paused: u64,
    shards: &[Arc<ShardWorker>],
) -> TestResult {
    expect_all_owned(shards).await?;
    sleep(Duration::from_millis(network.random(500))).await;
    network.pause(paused);
    sleep(Duration::from_secs(8)).await;
    network.resume(paused);
    sleep(Duration::from_secs(10)).await;

    let cut = network.partition(&[&["1", "2"], &["3", "4", "5"]]);
    sleep(Duration::from_millis(network.random(5_000))).await;
    expect_all_owned(&shards[2..]).await?;
    network.remove_rule(cut);
    sleep(Duration::from_secs(10)).await;
    expect_all_owned(shards).await
}

/// Waits until every shard is owned by one of the given nodes.
async fn expect_all_owned(shards: &[Arc<ShardWorker>]) -> TestResult {
    for _ in 0..600 {
        let owned = shards.iter().map(|node| node.leases().len());
        if owned.sum::<usize>() == usize::from(SHARDS) {
            return Ok(());
        }
        sleep(Duration::from_millis(100)).await;
    }
    Err("a shard has no owner for a minute".into())
}

#[test]
#[ignore = "takes seconds without --release"]
fn shard_never_has_two_owners() {
    for_each_seed(seeds(SEEDS), async |network| {
        check_leases(network, Variant::Correct).await
    });
}

#[test]
#[ignore = "takes seconds without --release"]
#[should_panic(expected = "has two owners")]
fn lease_timed_from_reply_is_caught() {
    for_each_seed(SEEDS, async |network| {
        check_leases(network, Variant::Buggy).await
    });
}

#[test]
fn job_moves_to_majority_and_back() {
    for_each_seed(seeds(1..=10), async |network| {
        let ids = ["1", "2", "3"];
        let steps = Arc::new(Mutex::new(Vec::new()));
        for id in ids {
            let node = network.node(id).voters(ids).start().await?;
            let steps = Arc::clone(&steps);
            tokio::spawn(nightly_report(node, move || steps.lock().unwrap().push(id)));
        }
        sleep(secs(10)).await;
        let owner = steps.lock().unwrap()[0];
        let others: Vec<_> = ids.into_iter().filter(|id| *id != owner).collect();
        let partition = network.partition(&[&[owner], &others]);
        sleep(secs(20)).await;
        network.remove_rule(partition);
        sleep(secs(30)).await;

        // If two members had run the job simultaneously, their steps would alternate.
        let mut runners = steps.lock().unwrap().clone();
        runners.dedup();
        assert!(
            matches!(runners[..], [_, _, last] if last == owner),
            "the job should move away once and come back once: {runners:?}"
        );
        Ok(())
    });
}
