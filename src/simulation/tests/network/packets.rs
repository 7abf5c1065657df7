//! Tests that the simulated network drops, duplicates and delays datagrams as configured.

use crate::model::fabric::{Packet, PacketDelivery};
use crate::tests::*;
use crate::{
    Bandwidth, FaultEffect, FaultRule, IpProtocol, LossModel, PacketOutcome, Probability,
    SentPacket,
};

fn outcomes(
    network: &mut Network,
    [from, to]: [NodeId; 2],
    len: usize,
    count: usize,
) -> Vec<PacketDelivery> {
    let packet = Packet {
        from,
        to,
        protocol: IpProtocol::Udp,
        len,
    };
    let now = network.now();
    (0..count)
        .map(|_| network.world.fabric.send(now, &packet))
        .collect()
}

/// Returns a link with `effect` built in, or `None` if links don't support it.
fn link_with(effect: FaultEffect) -> Option<LinkConfig> {
    let plain = IDEAL_LINK;
    Some(match effect {
        FaultEffect::Delay(latency) => LinkConfig { latency, ..plain },
        FaultEffect::Duplicate(duplicate) => LinkConfig { duplicate, ..plain },
        FaultEffect::Lose(loss) => LinkConfig { loss, ..plain },
        FaultEffect::Mtu(mtu) => LinkConfig {
            mtu: Some(mtu),
            ..plain
        },
        FaultEffect::Reorder(reorder) => LinkConfig { reorder, ..plain },
        FaultEffect::Throttle(bandwidth) => LinkConfig {
            bandwidth: Some(bandwidth),
            ..plain
        },
        _ => return None,
    })
}

/// Each row lists an effect and how many packets per thousand should be lost, duplicated and late.
/// The rates must be the same whether the effect is applied by a rule or by the link.
#[test]
fn simulated_packet_faults_occur_at_configured_rates() {
    let quarter = Probability::percent(25);
    let narrow = Bandwidth {
        bits_per_second: 8,
        queue: 250,
    };
    for (effect, expected) in [
        (FaultEffect::Lose(LossModel::percent(25)), [250, 0, 0]),
        (FaultEffect::Duplicate(quarter), [0, 250, 0]),
        (FaultEffect::Reorder(quarter), [0, 0, 250]),
        (FaultEffect::Mtu(100), [0, 0, 0]),
        (FaultEffect::Mtu(99), [1_000, 0, 0]),
        (
            FaultEffect::Delay(Latency::constant(3 * TEN_MS)),
            [0, 0, 1_000],
        ),
        (FaultEffect::Throttle(narrow), [998, 0, 2]),
        (FaultEffect::Cut, [1_000, 0, 0]),
        (FaultEffect::Reject, [1_000, 0, 0]),
    ] {
        let (mut by_rule, nodes) = unjoined_pair(IDEAL_LINK);
        by_rule.add_rule(FaultRule::everywhere(None, effect));
        let by_link = link_with(effect).map(|link| unjoined_pair(link).0);
        for mut network in std::iter::once(by_rule).chain(by_link) {
            let on_time = network.now() + TEN_MS;
            let seen = outcomes(&mut network, nodes, 100, 1_000);
            let count =
                |is: &dyn Fn(&PacketDelivery) -> bool| seen.iter().filter(|one| is(one)).count();
            let counts = [
                count(&|one| one.arrivals[0].is_none()),
                count(&|one| one.arrivals[1].is_some()),
                count(&|one| one.arrivals[0].is_some_and(|at| at > on_time)),
            ];
            for (count, expected) in counts.into_iter().zip(expected) {
                let slack = if expected == 250 { 50 } else { 0 };
                assert!(
                    count.abs_diff(expected) <= slack,
                    "{effect}: expected about {expected}, got {count} in {counts:?}"
                );
            }
        }
    }
}

#[test]
fn overlapping_faults_use_first_delay_and_compound_losses() {
    let (mut network, nodes) = unjoined_pair(IDEAL_LINK);
    for millis in [70, 30] {
        let latency = Latency::constant(Duration::from_millis(millis));
        network.add_rule(FaultRule::everywhere(None, FaultEffect::Delay(latency)));
    }
    for _ in 0..2 {
        network.add_rule(FaultRule::everywhere(
            None,
            FaultEffect::Lose(LossModel::percent(50)),
        ));
    }
    let seen = outcomes(&mut network, nodes, 100, 1_000);
    let arrived: Vec<_> = seen.iter().filter_map(|one| one.arrivals[0]).collect();
    assert!(
        arrived.len().abs_diff(250) < 50,
        "expected about 250 packets, got {}",
        arrived.len()
    );
    let at = network.now() + Duration::from_millis(70);
    assert!(arrived.iter().all(|arrival| *arrival == at));
}

/// Each fault has its own random number generators, so adding one doesn't change the latency of
/// unaffected packets.
#[test]
fn loss_does_not_change_other_packet_latencies() {
    let random = LinkConfig {
        latency: Latency::between(TEN_MS, 9 * TEN_MS),
        ..IDEAL_LINK
    };
    let (mut without, nodes) = unjoined_pair(random);
    let (mut with, _) = unjoined_pair(LinkConfig {
        loss: LossModel::percent(20),
        duplicate: Probability::percent(20),
        ..random
    });
    with.add_rule(FaultRule::everywhere(
        None,
        FaultEffect::Lose(LossModel::percent(20)),
    ));
    let arrivals = |seen: Vec<PacketDelivery>| seen.into_iter().map(|one| one.arrivals[0]);
    let without = arrivals(outcomes(&mut without, nodes, 100, 1_000));
    let with = arrivals(outcomes(&mut with, nodes, 100, 1_000));
    let mut spared = 0;
    for (without, with) in without.zip(with) {
        assert!(with.is_none() || with == without);
        spared += usize::from(with.is_some());
    }
    assert!(
        (500..800).contains(&spared),
        "expected 500 to 800, got {spared}"
    );
}

#[test]
fn held_datagrams_are_delivered_when_fault_ends() {
    let (mut network, nodes) = formed(2, options(IDEAL_LINK), 1);
    let hold = network.add_rule(FaultRule::everywhere(
        Some(IpProtocol::Udp),
        FaultEffect::Hold,
    ));
    let start = network.now();
    let received = |network: &Network| -> u64 {
        let stats = network.membership(nodes[0]).unwrap().stats().datagrams;
        stats
            .received_by_kind
            .iter()
            .map(|traffic| traffic.datagrams)
            .sum()
    };
    network.run_for(secs(1)).unwrap();
    let before = received(&network);
    network.run_for(secs(1)).unwrap();
    assert_eq!(received(&network), before);
    let waits = network.transcript().entries().iter().filter(
        |entry| matches!(entry, TranscriptEntry::Sent(SentPacket { at, outcome: PacketOutcome::Held, .. }) if *at >= start),
    ).count();
    assert!(waits >= 2, "expected at least two waits, got {waits}");
    network.remove_rule(hold);
    network.run_for(TEN_MS).unwrap();
    assert!(received(&network) > before);
}
