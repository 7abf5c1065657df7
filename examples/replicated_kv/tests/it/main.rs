//! End-to-end test of a three-process cluster with TLS, over both TCP and QUIC.
//!
//! Leaders are killed while clients read and write. No acknowledged write may be lost, and the
//! resulting history must be linearizable.

// These tests rely on Unix signals.
#![cfg(unix)]
#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod client;
mod cluster;
mod linearizability;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::time::Instant;

use client::{CallHistory, KvClient, elapsed_nanos, run_client};
use cluster::{KvCluster, until};
use linearizability::{ClientCall, KvOperation, check_linearizable};

/// How many times the leader is killed.
const KILLS: usize = 4;
const CLIENTS: u64 = 6;
/// How many responses to wait for before killing the leader, and again before restarting it.
const RESPONSES_PER_PHASE: usize = 150;
const SEED: u64 = 1;

#[tokio::test(flavor = "multi_thread")]
async fn store_stays_linearizable_when_leaders_crash() {
    for transport in ["tcp", "quic"] {
        println!("over {transport}");
        kill_leaders(transport).await;
    }
}

async fn kill_leaders(transport: &'static str) {
    let mut cluster = KvCluster::new(4, transport);
    (0..3).for_each(|id| cluster.start(id));
    cluster.wait_for_leader("0,1,2").await;

    println!("seed {SEED}");
    let start = Instant::now();
    let log = Arc::new(CallHistory::default());
    let three = cluster.client_ports()[..3].to_vec();
    let clients: Vec<_> = (0..CLIENTS)
        .map(|id| tokio::spawn(run_client(id, SEED, three.clone(), start, Arc::clone(&log))))
        .collect();
    let wait_for_responses = async |what| {
        let enough = log.completed() + RESPONSES_PER_PHASE;
        until(what, || log.completed() >= enough).await;
    };
    for round in 0..KILLS {
        wait_for_responses("answers before the leader is killed").await;
        let leader = cluster.wait_for_leader("0,1,2").await;
        cluster.kill(leader).await;
        println!("{:?}: leader {leader} is killed", start.elapsed());
        // In odd rounds the node restarts immediately, so it campaigns to regain leadership before
        // another node has taken over.
        if round % 2 == 0 {
            wait_for_responses("answers without it").await;
        }
        println!("{:?}: it comes back", start.elapsed());
        cluster.start(leader);
    }

    cluster.wait_for_leader("0,1,2").await;
    let logs = cluster.logs();
    assert!(!logs.contains("no longer a voter"), "{logs}");
    assert!(!logs.contains("in term 0\n"), "{logs}");

    // A fourth node catches up, becomes a voter and then leaves.
    cluster.start(3);
    cluster.wait_for_leader("0,1,2,3").await;
    cluster.terminate(3).await;
    let kept = "phalanx_quic_fallbacks_total 0";
    assert!(
        cluster.logs().contains(kept),
        "expected {kept:?} in:\n{}",
        cluster.logs()
    );
    cluster.wait_for_leader("0,1,2").await;
    wait_for_responses("answers of the three again").await;
    log.is_done.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.unwrap();
    }

    // Acknowledged writes must survive killing the whole cluster.
    for id in 0..3 {
        cluster.kill(id).await;
    }
    (0..3).for_each(|id| cluster.start(id));
    cluster.wait_for_leader("0,1,2").await;
    read_everything(three, start, &log).await;

    let history = log.calls();
    let lost = lost_writes(&history);
    assert!(
        lost.is_empty(),
        "acknowledged writes were lost: {lost:?}\n{}",
        cluster.logs()
    );
    let checked = check_linearizable(&history);
    let (keys, calls) = checked.unwrap_or_else(|why| panic!("{why}\n{}", cluster.logs()));
    let unknown = history.iter().filter(|call| call.ended.is_none()).count();
    println!(
        "{calls} calls on {keys} keys, {unknown} with unknown result, {KILLS} leaders killed: linearizable"
    );

    check_linearizable(&with_stale_read(history))
        .expect_err("the checker should detect the planted stale read");
}

async fn read_everything(ports: Vec<u16>, start: Instant, log: &CallHistory) {
    let mut client = KvClient::new(ports);
    let keys: BTreeSet<_> = log.calls().into_iter().map(|call| call.key).collect();
    for key in keys {
        let begun = elapsed_nanos(start);
        let operation = KvOperation::Read(client.read(&key).await);
        let ended = Some(elapsed_nanos(start));
        log.add(ClientCall {
            key,
            operation,
            begun,
            ended,
        });
    }
}

/// Returns the acknowledged writes to write-once keys that are missing at the end of the history.
fn lost_writes(history: &[ClientCall]) -> Vec<&ClientCall> {
    let at_the_end: BTreeMap<_, _> = history
        .iter()
        .map(|call| (&call.key, &call.operation))
        .collect();
    history
        .iter()
        .filter(|call| call.key.starts_with("own") && call.ended.is_some())
        .filter(|call| match &call.operation {
            KvOperation::Write(value) => {
                at_the_end[&call.key] != &KvOperation::Read(Some(value.clone()))
            }
            KvOperation::Read(_) => false,
        })
        .collect()
}

/// Appends a read that returns a shared key's oldest value.
fn with_stale_read(mut history: Vec<ClientCall>) -> Vec<ClientCall> {
    let oldest = history
        .iter()
        .find(|call| {
            call.key == "shared-0"
                && call.ended.is_some()
                && matches!(call.operation, KvOperation::Write(_))
        })
        .expect("the history should contain a completed write to shared-0");
    let KvOperation::Write(value) = &oldest.operation else {
        unreachable!();
    };
    let end = history
        .iter()
        .filter_map(|call| call.ended)
        .max()
        .expect("the history should contain a completed call");
    let stale = ClientCall {
        operation: KvOperation::Read(Some(value.clone())),
        begun: end + 1,
        ended: Some(end + 2),
        ..oldest.clone()
    };
    history.push(stale);
    history
}
