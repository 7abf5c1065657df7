//! Tests that a node's ownership epoch changes whenever other members have held its keys.

use std::error::Error;
use std::time::Duration;

use phalanx::Node;
use phalanx::members::Role;
use phalanx::simulation::{Testbed, for_each_seed};
use phalanx_test_support::{quick_or_full, seeds};
use tokio::time::{sleep, timeout};

const SIZE: usize = 5;
/// Long enough for the cluster to recover, and for one fault to have no bearing on the next.
const SETTLE: Duration = Duration::from_secs(40);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Pause,
    /// Separates this many members from the rest.
    Partition(usize),
    /// Drops only what the member sends.
    Mute,
}

async fn fleet(network: &Testbed) -> Result<Vec<Node>, Box<dyn Error + Send + Sync>> {
    network.set_time_limit(Duration::from_secs(10_000));
    let mut nodes = Vec::new();
    for id in 0..SIZE {
        let builder = network.node(id).role(Role::Gateway);
        nodes.push(network.spawn(id, builder.start()).await??);
    }
    sleep(SETTLE).await;
    Ok(nodes)
}

/// Subjects the first member to `fault` for `duration`, optionally publishing metadata meanwhile.
/// Returns whether another member dropped it, having checked its epoch if so.
async fn check_fault(
    network: &Testbed,
    nodes: &[Node],
    fault: Fault,
    duration: Duration,
    publishes: bool,
) -> Result<bool, Box<dyn Error + Send + Sync>> {
    let (node, ids) = (&nodes[0], Vec::from_iter(0..SIZE));
    let mut latest = node.ownership_epoch();
    let rules = match fault {
        Fault::Pause => {
            network.pause(0);
            Vec::new()
        }
        Fault::Partition(size) => vec![network.partition(&[&ids[..size], &ids[size..]])],
        Fault::Mute => Vec::from_iter((1..SIZE).map(|to| network.cut_one_way(0, to))),
    };
    if publishes {
        node.set_metadata("load", format!("{duration:?}")).await?;
    }
    sleep(duration).await;
    // This is the last epoch in which the node could have cached a value that is now stale.
    latest = node.ownership_epoch().or(latest);
    let is_listed = |peer: &Node| peer.live().get(node.id()).is_some();
    let usurper = nodes.iter().find(|peer| !is_listed(peer));
    match fault {
        Fault::Pause => network.resume(0),
        _ => rules.into_iter().for_each(|rule| network.remove_rule(rule)),
    }
    let Some(usurper) = usurper else {
        sleep(SETTLE).await;
        return Ok(false);
    };

    let case = format!("{fault:?} for {duration:?}");
    if matches!(fault, Fault::Pause) {
        assert_eq!(node.ownership_epoch(), None, "{case}");
    }
    let has_returned = usurper.wait_until(|live| live.get(node.id()).is_some());
    timeout(SETTLE, has_returned).await??;
    // A node that issued its newer record during the fault only finds out a moment after its peers.
    // A mute node does so too, since it still hears the accusations and refutes them in vain.
    if !publishes && !matches!(fault, Fault::Mute) {
        let epoch = node.ownership_epoch();
        assert!(epoch.is_none() || epoch > latest, "{case}, on its return");
    }
    sleep(SETTLE).await;
    assert!(node.ownership_epoch() > latest, "{case}");
    Ok(true)
}

fn check_durations(fault: Fault, publishes: bool) {
    for_each_seed(seeds(1..=3), async |network| {
        let nodes = fleet(&network).await?;
        let mut takeovers = 0;
        for millis in (3_000..15_000).step_by(quick_or_full(3_000, 500)) {
            let duration = Duration::from_millis(millis);
            let was_dropped = check_fault(&network, &nodes, fault, duration, publishes).await?;
            takeovers += usize::from(was_dropped);
        }
        assert!(takeovers > 0, "the longer faults should be fatal");
        Ok(())
    });
}

#[test]
fn epoch_changes_after_fatal_pause() {
    check_durations(Fault::Pause, false);
}

#[test]
fn epoch_changes_after_fatal_partition() {
    check_durations(Fault::Partition(1), false);
    check_durations(Fault::Partition(2), false);
}

#[test]
fn epoch_changes_after_one_way_partition() {
    check_durations(Fault::Mute, false);
}

#[test]
fn epoch_changes_if_newer_record_revives_node() {
    check_durations(Fault::Partition(1), true);
    check_durations(Fault::Partition(2), true);
}

#[test]
fn epoch_is_stable_while_other_members_come_and_go() {
    for_each_seed(seeds(1..=5), async |network| {
        let nodes = fleet(&network).await?;
        let epoch = nodes[0].ownership_epoch();
        assert!(epoch.is_some());
        nodes[0].set_metadata("load", "low").await?;
        let _joiner = network.node(SIZE).role(Role::Gateway).start().await?;
        nodes[1].leave(SETTLE).await;
        network.crash(2);
        sleep(SETTLE).await;
        network.pause(3);
        sleep(SETTLE).await;
        network.resume(3);
        sleep(SETTLE).await;
        assert_eq!(nodes[0].ownership_epoch(), epoch);
        Ok(())
    });
}
