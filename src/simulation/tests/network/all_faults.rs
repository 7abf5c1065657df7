//! Applies every kind of fault at once and checks that runs with the same seed are still identical.

use crate::tests::*;
use crate::{
    Bandwidth, ClockChange, ClockSelection, FaultEffect, FaultRule, IpProtocol, LinkSet, LossModel,
    Probability,
};

const BURSTS: LossModel = LossModel::Burst {
    turns_bad: Probability::percent(2),
    turns_good: Probability::percent(10),
    loss_when_bad: Probability::percent(80),
};

/// Returns a link with every supported impairment turned on.
fn faulty_link() -> LinkConfig {
    LinkConfig {
        latency: Latency::lognormal(Duration::from_millis(2), Duration::from_millis(40)),
        loss: BURSTS,
        duplicate: Probability::percent(2),
        reorder: Probability::percent(5),
        bandwidth: Some(Bandwidth {
            bits_per_second: 2_000_000,
            queue: 20_000,
        }),
        mtu: Some(1_400),
    }
}

fn effects() -> Vec<FaultEffect> {
    vec![
        FaultEffect::Cut,
        FaultEffect::Delay(Latency::lognormal(TEN_MS, secs(1))),
        FaultEffect::Duplicate(Probability::percent(20)),
        FaultEffect::Hold,
        FaultEffect::Lose(LossModel::percent(20)),
        FaultEffect::Lose(BURSTS),
        FaultEffect::Mtu(600),
        FaultEffect::Reject,
        FaultEffect::Reorder(Probability::percent(20)),
        FaultEffect::Throttle(Bandwidth {
            bits_per_second: 100_000,
            queue: 5_000,
        }),
    ]
}

fn run(seed: u64) -> Network {
    let options = NetworkOptions {
        detail: TranscriptDetail::Packets,
        service_time: Duration::from_micros(50),
        link: faulty_link(),
        ..NetworkOptions::default()
    };
    let (mut network, nodes) = with_tls(7, options, seed, valid_for(86_400));
    network.start_all();
    network.run_for(secs(10)).unwrap();
    for (effect, number) in effects().into_iter().zip(0..) {
        let node = nodes[number % nodes.len()];
        let rule = network.add_rule(FaultRule {
            links: if number % 2 == 0 {
                LinkSet::Into(node.into())
            } else {
                LinkSet::OutOf(node.into())
            },
            protocol: [None, Some(IpProtocol::Udp), Some(IpProtocol::Tcp)][number % 3],
            effect,
        });
        network.run_for(secs(4)).unwrap();
        network.remove_rule(rule);
    }
    network.reset_connections(nodes[0]);
    network.set_clock(nodes[1], ClockSelection::Both, ClockChange::Drift(5_000));
    network.set_clock(nodes[2], ClockSelection::Wall, ClockChange::Back(secs(600)));
    network.vanish(nodes[3]);
    network.pause(nodes[4]);
    network.slow(nodes[6], 100);
    network.run_for(secs(15)).unwrap();
    network.restart_at(nodes[3], ([10, 9, 9, 9], 26_502).into());
    network.restart(nodes[2]);
    network.set_clock(nodes[1], ClockSelection::Both, ClockChange::Synchronize);
    network.resume(nodes[4]);
    network.leave(nodes[6]);
    network.run_for(secs(30)).unwrap();
    network
}

#[test]
fn transcript_is_deterministic_under_all_faults() {
    let one = run(7);
    let again = run(7);
    let other = run(8);
    assert_eq!(one.transcript().to_string(), again.transcript().to_string());
    assert_eq!(
        one.transcript().trace_hash(),
        again.transcript().trace_hash()
    );
    assert_ne!(
        one.transcript().trace_hash(),
        other.transcript().trace_hash()
    );
}
