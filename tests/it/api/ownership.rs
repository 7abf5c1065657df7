//! Tests that a node's ownership epoch and tenures change when other members have held its keys.

use std::error::Error;
use std::time::Duration;

use phalanx::members::Role;
use phalanx::simulation::{Testbed, for_each_seed};
use phalanx::{LiveMember, Node, NodeBuilder, Reachability};
use phalanx_test_support::{quick_or_full, seeds};
use tokio::time::{sleep, timeout};

use super::faulty_runtime::{self, FaultyRuntime};

const SIZE: usize = 5;
/// Long enough for the cluster to recover, and for one fault to have no bearing on the next.
const SETTLE: Duration = Duration::from_secs(40);
/// Long enough for one datagram to arrive.
const NOTICE_DELAY: Duration = Duration::from_millis(10);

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
    // Asking is what tells a node that its application is serving.
    assert!(nodes.iter().all(|node| node.ownership_epoch().is_some()));
    Ok(nodes)
}

fn tenures(node: &Node) -> Vec<Option<u64>> {
    (0..=u8::MAX).map(|key| node.tenure([key])).collect()
}

/// Checks that the keys that were away `during` have a new tenure, and that no others do.
fn assert_only_returned_keys_changed([before, during, after]: [Vec<Option<u64>>; 3]) {
    assert_ne!(during, before, "some keys should have moved");
    for ((before, during), after) in before.into_iter().zip(during).zip(after) {
        if during == before {
            assert_eq!(after, before);
        } else {
            assert!(during.is_none() && after > before);
        }
    }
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
    sleep(NOTICE_DELAY).await;
    let epoch = node.ownership_epoch();
    assert!(epoch.is_none() || epoch > latest, "{case}, on its return");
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

#[test]
fn tenure_changes_only_for_keys_that_moved() {
    for_each_seed(seeds(1..=2), async |network| {
        let nodes = fleet(&network).await?;
        for (id, is_graceful) in [(SIZE, true), (SIZE + 1, false)] {
            let before = tenures(&nodes[0]);
            let builder = network.node(id).role(Role::Gateway).metadata("zone", "a");
            let visitor = network.spawn(id, builder.start()).await??;
            assert_eq!(visitor.ownership_epoch(), None, "it isn't ready yet");
            sleep(SETTLE).await;
            let during = tenures(&nodes[0]);
            if is_graceful {
                visitor.leave(SETTLE).await;
                assert!(tenures(&visitor).iter().all(Option::is_none));
                assert_eq!(visitor.ownership_epoch(), None);
            } else {
                network.crash(id);
            }
            sleep(SETTLE).await;
            assert_only_returned_keys_changed([before, during, tenures(&nodes[0])]);
        }
        Ok(())
    });
}

#[test]
fn leave_after_drain_changes_no_tenure() {
    for_each_seed([1], async |network| {
        let nodes = fleet(&network).await?;
        let before = tenures(&nodes[0]);
        nodes[1].drain(SETTLE).await;
        assert!(tenures(&nodes[1]).iter().all(Option::is_none));
        let drained = tenures(&nodes[0]);
        assert_ne!(drained, before);
        nodes[1].leave(SETTLE).await;
        sleep(SETTLE).await;
        assert_eq!(tenures(&nodes[0]), drained);
        Ok(())
    });
}

#[test]
fn filtered_tenure_ignores_other_members() {
    for_each_seed([1], async |network| {
        let nodes = fleet(&network).await?;
        let keep = |member: &LiveMember| member.role() == Role::Gateway;
        let tenures = || Vec::from_iter((0..=u8::MAX).map(|it| nodes[0].tenure_among([it], keep)));
        let before = tenures();
        let broker = network.node(SIZE).role(Role::Broker).start().await?;
        sleep(SETTLE).await;
        let gateways = nodes[0].live().filter(keep);
        for (key, tenure) in (0..=u8::MAX).zip(tenures()) {
            let is_owner = gateways.owner([key]).unwrap().id() == nodes[0].id();
            assert_eq!(tenure.is_some(), is_owner);
            assert_eq!(broker.tenure_among([key], keep), None);
        }
        broker.leave(SETTLE).await;
        sleep(SETTLE).await;
        assert_eq!(tenures(), before);

        let visitor = network.node(SIZE + 1).role(Role::Gateway).start().await?;
        sleep(SETTLE).await;
        let during = tenures();
        visitor.leave(SETTLE).await;
        sleep(SETTLE).await;
        assert_only_returned_keys_changed([before, during, tenures()]);
        Ok(())
    });
}

/// Returns by how much a serving joiner's epoch grows when a stalled member finally meets it.
fn late_notices(udp: bool, has_asked: bool) -> u64 {
    let count = std::sync::Mutex::new(0);
    for_each_seed([1], async |network| {
        let builder = |id| network.node(id).configure(|config| config.udp = udp);
        let _contact = builder(0).start().await?;
        let stalled = network.spawn(1, builder(1).start()).await??;
        sleep(SETTLE).await;
        if has_asked {
            assert!(stalled.ownership_epoch().is_some());
        }
        network.pause(1);
        let only_contact = |config: &mut phalanx::NodeConfig| config.contact_points.truncate(1);
        let joiner = builder(2).configure(only_contact).start().await?;
        sleep(Duration::from_millis(1_500)).await;
        let before = joiner.ownership_epoch().ok_or("the joiner should serve")?;
        network.resume(1);
        sleep(SETTLE).await;
        *count.lock().unwrap() = joiner.ownership_epoch().unwrap() - before;
        Ok(())
    });
    count.into_inner().unwrap()
}

#[test]
fn only_nodes_that_asked_send_notices() {
    for udp in [true, false] {
        assert_eq!(late_notices(udp, true), 1);
        assert_eq!(late_notices(udp, false), 0);
    }
}

#[test]
fn tenure_ends_before_node_notices_pause() {
    for_each_seed([1], async |network| {
        let nodes = fleet(&network).await?;
        let before = tenures(&nodes[0]);
        network.pause(0);
        sleep(Duration::from_secs(2)).await;
        assert_eq!(tenures(&nodes[0]), before);
        sleep(Duration::from_secs(3)).await;
        assert!(tenures(&nodes[0]).iter().all(Option::is_none));
        network.resume(0);
        sleep(SETTLE).await;
        for (before, after) in before.into_iter().zip(tenures(&nodes[0])) {
            assert!(after > before || (before, after) == (None, None));
        }
        Ok(())
    });
}

#[test]
fn epoch_ends_before_node_notices_suspension() {
    for_each_seed([1], async |network| {
        let mut config = network.node(0).config()?;
        let runtime = FaultyRuntime::new(config.runtime.take().unwrap());
        config.runtime = Some(runtime.clone());
        let node = NodeBuilder::from(config).start().await?;
        let _peer = network.node(1).start().await?;
        sleep(SETTLE).await;
        let before = node.ownership_epoch();
        assert!(before.is_some());
        runtime.inject(faulty_runtime::Fault::Suspended(SETTLE));
        assert_eq!(node.ownership_epoch(), None);
        sleep(SETTLE).await;
        let resumed = node.ownership_epoch();
        assert!(resumed > before);

        // A clock that was set back could hide a pause.
        runtime.inject(faulty_runtime::Fault::None);
        assert_eq!(node.ownership_epoch(), None);
        sleep(Duration::from_secs(3)).await;
        assert!(node.ownership_epoch() >= resumed);
        Ok(())
    });
}

#[test]
fn reconnected_node_soon_serves_keys_of_lost_members() {
    for_each_seed([1], async |network| {
        let nodes = fleet(&network).await?;
        (1..4).for_each(|id| network.pause(id));
        let mut status = nodes[0].watch_reachability();
        status.wait_for(|it| *it == Reachability::CutOff).await?;
        sleep(SETTLE).await;
        network.resume(1);
        status.wait_for(|it| *it == Reachability::Connected).await?;
        sleep(Duration::from_secs(5)).await;
        let live = nodes[0].live();
        assert_eq!(live.len(), 3);
        for (key, tenure) in (0..=u8::MAX).zip(tenures(&nodes[0])) {
            let is_owner = live.owner([key]).unwrap().id() == nodes[0].id();
            assert_eq!(tenure.is_some(), is_owner);
        }
        Ok(())
    });
}
