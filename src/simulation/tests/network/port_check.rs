//! Tests how simulated hosts answer a port check, which connects only to see whether a process is
//! listening.

use crate::engine::input::{DriverResponse, NodeInput, PortCheckSyn, ScheduledEvent};
use crate::tests::*;
use crate::{FaultEffect, FaultRule, LinkSet, LossModel, PacketKind};
use phalanx_gossip::swim::PortState;

const SLOW: Latency = Latency::constant(Duration::from_millis(600));

/// Sets up the network before the first node checks the second node's port.
type NetworkSetupFn = fn(&mut Network, [NodeId; 2]);

/// Checks the second node's port, returning the result and the elapsed milliseconds.
fn check(network: &mut Network, nodes: [NodeId; 2]) -> (PortState, u128) {
    check_with_wait(network, nodes, Duration::ZERO)
}

fn check_with_wait(
    network: &mut Network,
    [from, to]: [NodeId; 2],
    wait: Duration,
) -> (PortState, u128) {
    let now = network.now();
    let addr = network.world.hosts[to].addr();
    let (_, mut net) = network.world.tcp();
    PortCheckSyn::begin(&mut net, from, 7, addr, wait);
    while let Some((at, event)) = network.world.queue.pop(Timestamp::MAX) {
        match event {
            ScheduledEvent::PortCheck(check) => check.arrive(&mut network.world.tcp().1),
            ScheduledEvent::PortCheckWaited(check) => check.finish_wait(&mut network.world.tcp().1),
            ScheduledEvent::Input(
                node,
                NodeInput::Response(_, DriverResponse::PortChecked { seq, state, .. }),
            ) => {
                assert_eq!((node, seq), (from, 7));
                return (state, at.saturating_since(now).as_millis());
            }
            _ => {}
        }
    }
    panic!("the port check should produce a result");
}

fn add_rule(network: &mut Network, links: LinkSet, effect: FaultEffect) {
    network.add_rule(FaultRule {
        links,
        protocol: None,
        effect,
    });
}

#[test]
fn port_check_reports_open_refused_or_silent() {
    use PortState::{NoResponse, Open, Refused};
    let cases: [(&str, NetworkSetupFn, (PortState, u128)); 10] = [
        ("a process listens", |_, _| {}, (Open, 20)),
        ("it is paused", |net, [_, to]| net.pause(to), (Open, 20)),
        ("it was killed", |net, [_, to]| net.crash(to), (Refused, 20)),
        (
            "its host has vanished",
            |net, [_, to]| net.vanish(to),
            (NoResponse, 1_000),
        ),
        (
            "the way there is cut",
            |net, [_, to]| add_rule(net, LinkSet::Into(to.into()), FaultEffect::Cut),
            (NoResponse, 1_000),
        ),
        (
            "the way back is cut",
            |net, [_, to]| add_rule(net, LinkSet::OutOf(to.into()), FaultEffect::Cut),
            (NoResponse, 1_000),
        ),
        (
            "packets are held",
            |net, _| add_rule(net, LinkSet::All, FaultEffect::Hold),
            (NoResponse, 1_000),
        ),
        (
            "the network is slower than the timeout",
            |net, _| add_rule(net, LinkSet::All, FaultEffect::Delay(SLOW)),
            (NoResponse, 1_000),
        ),
        (
            "a firewall rejects it",
            |net, [_, to]| add_rule(net, LinkSet::Into(to.into()), FaultEffect::Reject),
            (Refused, 0),
        ),
        (
            "a firewall rejects it, and the host has vanished",
            |net, [_, to]| {
                net.vanish(to);
                add_rule(net, LinkSet::All, FaultEffect::Reject);
            },
            (Refused, 0),
        ),
    ];
    for (name, set, expected) in cases {
        let (mut network, nodes) = unjoined_pair(IDEAL_LINK);
        set(&mut network, nodes);
        assert_eq!(check(&mut network, nodes), expected, "{name}");
    }
    // A lost packet is only retransmitted after a second, which is too late.
    let (mut network, nodes) = unjoined_pair(IDEAL_LINK);
    network.add_rule(FaultRule::everywhere(
        None,
        FaultEffect::Lose(LossModel::percent(50)),
    ));
    let silent = (0..400)
        .map(|_| check(&mut network, nodes))
        .filter(|result| *result == (NoResponse, 1_000))
        .count();
    assert!(
        (260..340).contains(&silent),
        "about 300 of 400 checks should go unanswered, got {silent}"
    );
}

#[test]
fn port_check_waits_for_closing_listener() {
    let millis = Duration::from_millis;
    for (closing_time, expected) in [
        (None, (PortState::Open, 420)),
        (Some(0), (PortState::Refused, 20)),
        (Some(300), (PortState::Refused, 320)),
        (Some(500), (PortState::Open, 420)),
    ] {
        let (mut network, nodes) = unjoined_pair_with(NetworkOptions {
            closing_time: millis(closing_time.unwrap_or(0)),
            ..options(IDEAL_LINK)
        });
        if closing_time.is_some() {
            network.crash(nodes[1]);
        }
        let result = check_with_wait(&mut network, nodes, millis(400));
        assert_eq!(result, expected, "{closing_time:?}");
    }
}

#[test]
fn port_check_segments_count_as_traffic() {
    let (mut network, nodes) = unjoined_pair(IDEAL_LINK);
    let sent =
        |network: &Network| nodes.map(|node| network.traffic(node).sent(PacketKind::Control));
    let before = sent(&network).map(|count| count.packets);
    check(&mut network, nodes);
    let after = sent(&network).map(|count| count.packets);
    assert_eq!(after, before.map(|packets| packets + 1));
}
