//! Tests that a node's ownership epoch and tenures change when other members have held its keys.

use std::error::Error;
use std::time::Duration;

use phalanx::members::Role;
use phalanx::simulation::{
    FaultEffect, FaultRule, IpProtocol, Latency, RuleId, Testbed, for_each_seed,
};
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
        sleep(Duration::from_secs(8)).await;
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

/// At the heal, the first member that a waiting worker meets connects it.
#[test]
fn late_joiner_serves_only_its_own_keys() {
    for (asks_early, is_slow) in [(true, false), (true, true), (false, true)] {
        for_each_seed(seeds(31..=36), async |network| {
            network.define_dns_name("workers", Duration::ZERO, Duration::ZERO);
            let start = |id: usize| {
                let builder = network.node(id).role(Role::Gateway);
                network.spawn(id, builder.contact_points_complete(true).start())
            };
            let mut nodes = Vec::new();
            for id in 0..SIZE {
                nodes.push(start(id).await??);
            }
            sleep(SETTLE).await;
            let shares = Vec::from_iter(nodes.iter().map(tenures));
            let partition = network.partition(&[&[0, 1, 2], &[3, 4]]);
            for id in [3, 4] {
                network.crash(id);
                nodes[id] = start(id).await??;
            }
            sleep(SETTLE).await;
            if asks_early {
                assert!(nodes[3..].iter().all(|it| it.ownership_epoch().is_none()));
            }
            let epochs = || Vec::from_iter(nodes[..3].iter().map(Node::ownership_epoch));
            let before = epochs();

            if is_slow {
                let latency = FaultEffect::Delay(Latency::constant(Duration::from_millis(40)));
                network.add_rule(FaultRule::everywhere(Some(IpProtocol::Tcp), latency));
            }
            network.remove_rule(partition);
            for _ in 0..3_000 {
                sleep(Duration::from_millis(5)).await;
                for (node, share) in nodes.iter().zip(&shares).skip(3) {
                    if node.reachability() == Reachability::Connected {
                        let mut foreign = (0..32).filter(|key| share[usize::from(*key)].is_none());
                        assert_eq!(foreign.find(|key| node.tenure([*key]).is_some()), None);
                    }
                }
            }
            assert!(nodes.iter().all(|node| node.ownership_epoch().is_some()));
            assert_eq!(epochs(), before);
            Ok(())
        });
    }
}

#[test]
fn ordinary_joiner_serves_as_soon_as_it_is_connected() {
    for_each_seed(seeds(31..=33), async |network| {
        let _nodes = fleet(&network).await?;
        let joiner = network.node(SIZE).role(Role::Gateway).start().await?;
        joiner.ready().await?;
        let mut status = joiner.watch_reachability();
        status.wait_for(|it| *it == Reachability::Connected).await?;
        assert!(joiner.ownership_epoch().is_some());
        Ok(())
    });
}

/// Blocks TCP between the first member and the members below `end`.
fn block_tcp(network: &Testbed, end: usize, effect: FaultEffect) -> Vec<RuleId> {
    let links = (1..end).flat_map(|id| [(0, id), (id, 0)]);
    let block = |(from, to)| network.add_link_rule(from, to, Some(IpProtocol::Tcp), effect);
    links.map(block).collect()
}

#[test]
fn node_without_tcp_stops_serving_once_it_misses_a_join() {
    for effect in [FaultEffect::Reject, FaultEffect::Cut] {
        for joiner_leaves in [false, true] {
            for_each_seed(seeds(31..=32), async |network| {
                let nodes = fleet(&network).await?;
                let builder = network.node(SIZE).role(Role::Gateway);
                let epochs = Vec::from_iter(nodes.iter().map(Node::ownership_epoch));
                let rules = block_tcp(&network, SIZE + 1, effect);
                sleep(SETTLE).await;
                assert_eq!(nodes[0].ownership_epoch(), epochs[0], "it missed nothing");

                let joiner = builder.start().await?;
                nodes[1].wait_until(|live| live.len() > SIZE).await?;
                sleep(Duration::from_secs(14)).await;
                for _ in 0..quick_or_full(30, 90) {
                    assert_eq!(nodes[0].ownership_epoch(), None);
                    sleep(Duration::from_secs(1)).await;
                }
                if joiner_leaves {
                    joiner.leave(SETTLE).await;
                }
                rules.into_iter().for_each(|rule| network.remove_rule(rule));
                sleep(SETTLE).await;
                assert!(nodes[0].ownership_epoch() > epochs[0]);
                for (node, epoch) in nodes.iter().zip(epochs).skip(1) {
                    assert_eq!(node.ownership_epoch(), epoch);
                }
                Ok(())
            });
        }
    }
}

/// The other members can't fetch this node's metadata either, but the fault isn't theirs.
#[test]
fn only_node_without_tcp_stops_serving_over_missing_metadata() {
    for effect in [FaultEffect::Reject, FaultEffect::Cut] {
        for_each_seed(seeds(31..=32), async |network| {
            let nodes = fleet(&network).await?;
            let served =
                |node: &Node| (0..=u8::MAX).find_map(|it| node.tenure_among([it], |_| true));
            let before = Vec::from_iter(nodes.iter().map(served));
            let epoch = nodes[0].ownership_epoch();
            let rules = block_tcp(&network, SIZE, effect);
            for load in 0..quick_or_full(15, 80) {
                for node in &nodes[..2] {
                    node.set_metadata("load", load.to_string()).await?;
                }
                sleep(Duration::from_secs(2)).await;
                assert!(
                    nodes
                        .iter()
                        .map(served)
                        .skip(1)
                        .eq(before[1..].iter().copied())
                );
                assert!(load < 6 || served(&nodes[0]).is_none());
            }
            rules.into_iter().for_each(|rule| network.remove_rule(rule));
            sleep(SETTLE).await;
            assert!(served(&nodes[0]) > before[0]);
            assert_eq!(nodes[0].ownership_epoch(), epoch, "it ignores metadata");
            Ok(())
        });
    }
}

/// Returns the tenures among the members whose `state` is `on` or unset.
fn tenures_while_on(node: &Node) -> Vec<Option<u64>> {
    let keep = |member: &LiveMember| member.get("state").is_none_or(|it| it == "on");
    Vec::from_iter((0..=u8::MAX).map(|key| node.tenure_among([key], keep)))
}

async fn publish(node: &Node, key: &str, values: impl IntoIterator<Item = impl ToString>) {
    for value in values {
        node.set_metadata(key, value.to_string()).await.unwrap();
        sleep(Duration::from_secs(1)).await;
    }
}

#[test]
fn filtered_tenure_follows_metadata() {
    // The keys move because of another member's metadata, or because of the node's own.
    for (changed, usual, visit) in [(1, "off", "on"), (0, "on", "off")] {
        for_each_seed([31], async |network| {
            let nodes = fleet(&network).await?;
            let (node, changed) = (&nodes[0], &nodes[changed]);
            publish(changed, "state", [usual]).await;
            let unfiltered = tenures(node);
            for _ in 0..2 {
                let before = tenures_while_on(node);
                publish(changed, "state", [visit]).await;
                let during = tenures_while_on(node);
                publish(changed, "state", ["draining", usual]).await;
                let after = tenures_while_on(node);
                publish(changed, "load", 0..3).await;
                assert_eq!(tenures_while_on(node), after);
                assert_only_returned_keys_changed([before, during, after]);
            }
            assert_eq!(tenures(node), unfiltered);
            Ok(())
        });
    }
}

#[test]
fn filtered_tenure_remembers_metadata_of_departed_member() {
    for_each_seed([31], async |network| {
        let nodes = fleet(&network).await?;
        publish(&nodes[1], "state", ["off"]).await;
        let before = tenures_while_on(&nodes[0]);
        publish(&nodes[1], "state", ["on"]).await;
        let during = tenures_while_on(&nodes[0]);
        publish(&nodes[1], "state", ["off"]).await;
        nodes[1].leave(SETTLE).await;
        sleep(SETTLE).await;
        assert_only_returned_keys_changed([before, during, tenures_while_on(&nodes[0])]);
        Ok(())
    });
}

#[test]
fn busy_metadata_changes_no_tenure_among_role() {
    for_each_seed([31], async |network| {
        let worker = network.node(0).role(Role::Gateway).start().await?;
        let broker = network.node(1).start().await?;
        sleep(Duration::from_secs(10)).await;
        let keep = |member: &LiveMember| member.role() == Role::Gateway;
        let tenures = || Vec::from_iter((0..32).map(|key| worker.tenure_among([key], keep)));
        let before = tenures();
        assert!(before.iter().all(Option::is_some));
        tokio::join!(
            publish(&worker, "load", 0..70),
            publish(&broker, "load", 0..70)
        );
        assert_eq!(tenures(), before);
        Ok(())
    });
}
