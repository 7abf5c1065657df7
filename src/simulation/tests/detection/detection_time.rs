//! Tests how quickly members detect a failure, and that they don't suspect healthy members.
//!
//! Each case only runs a few times here. For thousands of runs, use
//! `cargo bench --bench papers -- verdicts`.

use std::collections::BTreeSet;

use crate::model::traffic::PacketKind;
use crate::tests::*;
use crate::{FaultEffect, FaultRule, LinkSet, LossModel, NodeSet};
use phalanx_gossip::member::MemberState;
use phalanx_gossip::swim::SwimConfig;
use phalanx_test_support::seeds;

/// Returns an idle cluster whose age varies with the seed, so that tests start at different points
/// in a probe round.
fn idle_cluster(count: u32, seed: u64) -> (Network, Vec<NodeId>) {
    let (mut network, nodes) = formed(count, NetworkOptions::default(), seed);
    let phase = Duration::from_millis(seed * 370);
    network.run_for(secs(10) + phase).unwrap();
    (network, nodes)
}

/// Takes down the last `gone` nodes simultaneously and returns how long it takes every survivor to
/// notice.
fn detection_time(lose: fn(&mut Network, NodeId), count: u32, gone: usize, seed: u64) -> Duration {
    let (mut network, nodes) = idle_cluster(count, seed);
    let (left, gone) = nodes.split_at(nodes.len() - gone);
    for node in gone {
        lose(&mut network, *node);
    }
    let is_known = |network: &Network| {
        left.iter()
            .all(|node| network.live_members_seen_by(*node) == left.len())
    };
    let took = network.run_until(secs(120), TEN_MS, is_known).unwrap();
    took.unwrap_or_else(|| panic!("the failure should be detected\n{}", network.transcript()))
}

/// Returns the nodes other than `but` that have declared any of `subjects` dead.
fn death_declarers(network: &Network, subjects: &[NodeId], but: NodeId) -> Vec<NodeId> {
    let changes = network.transcript().changes();
    changes
        .filter(|change| {
            change.to.state == MemberState::Dead
                && change.observer != but
                && subjects.contains(&change.subject)
        })
        .map(|death| death.observer)
        .collect()
}

#[test]
fn crashes_are_detected_within_second() {
    for (count, gone, limit) in [(2, 1, 500), (3, 1, 500), (30, 1, 500), (30, 27, 1_000)] {
        for seed in seeds(1..=3) {
            let took = detection_time(Network::crash, count, gone, seed);
            let limit = Duration::from_millis(limit);
            assert!(
                took <= limit,
                "seed {seed}: detection of {gone} of {count} took {took:?}, over {limit:?}"
            );
        }
    }
}

/// The outage raises every node's local health score, which slows down its probes.
#[test]
fn host_lost_after_network_outage_is_detected_in_time() {
    for count in [3, 4, 5] {
        for (outage, gap) in [(3, 0), (5, 0), (5, 2), (5, 5), (6, 0), (7, 0)] {
            for seed in seeds(1..=20) {
                let (mut network, nodes) = idle_cluster(count, seed);
                let cut = network.add_rule(FaultRule::everywhere(None, FaultEffect::Cut));
                network.run_for(secs(outage)).unwrap();
                network.remove_rule(cut);
                network.run_for(secs(gap)).unwrap();
                let (lost, survivors) = nodes.split_last().unwrap();
                let id = network.membership(*lost).unwrap().local().id().clone();
                network.vanish(*lost);
                let is_detected = |network: &Network| {
                    survivors.iter().all(|node| {
                        let member = network
                            .membership(*node)
                            .unwrap()
                            .swim()
                            .member(id.as_str());
                        member.is_some_and(|member| member.state() == MemberState::Dead)
                    })
                };
                let took = network.run_until(secs(60), TEN_MS, is_detected).unwrap();
                assert!(
                    took.is_some_and(|took| took < secs(15)),
                    "{count} members should detect a loss {gap} s after a {outage} s outage \
                     within 15 s, but took {took:?}"
                );
            }
        }
    }
}

#[test]
fn crash_on_busy_host_is_detected_within_second() {
    let options = NetworkOptions {
        closing_time: Duration::from_millis(300),
        ..NetworkOptions::default()
    };
    for count in [2, 5, 12] {
        for seed in seeds(1..=10) {
            let (mut network, nodes) = formed(count, options.clone(), seed);
            network.run_for(secs(15)).unwrap();
            let (killed, left) = nodes.split_last().unwrap();
            network.crash(*killed);
            network.run_for(secs(1)).unwrap();
            let declarers = death_declarers(&network, &[*killed], *killed);
            assert_eq!(declarers.len(), left.len(), "{count} members, seed {seed}");
        }
    }
}

/// Pauses a process for a second and then kills it. Returns each survivor's detection time, in
/// ascending order.
fn detection_times_after_stall(count: u32, seed: u64) -> Vec<Duration> {
    let (mut network, nodes) = idle_cluster(count, seed);
    // Give the members time to connect and to close any surplus connections.
    network.run_for(secs(30)).unwrap();
    let killed = *nodes.last().unwrap();
    network.pause(killed);
    network.run_for(secs(1)).unwrap();
    let killed_at = network.now();
    network.crash(killed);
    network.run_for(secs(15)).unwrap();
    let times: Vec<_> = network
        .transcript()
        .changes()
        .filter(|change| change.subject == killed && change.to.state == MemberState::Dead)
        .map(|death| death.at.saturating_since(killed_at))
        .collect();
    assert_eq!(times.len(), nodes.len() - 1, "seed {seed}");
    times
}

#[test]
fn small_cluster_detects_kill_after_stall_at_once() {
    for seed in seeds(1..=20) {
        let times = detection_times_after_stall(7, seed);
        assert!(
            times.iter().all(|it| *it <= secs(1)),
            "seed {seed}: detection should take at most 1 s: {times:?}"
        );
    }
}

/// If a member sent anything to the process during the stall, the kernel resets that member's only
/// connection instead of closing it cleanly.
#[test]
fn few_members_detect_kill_after_stall_late() {
    assert_few_members_detect_kill_late(12);
}

#[test]
#[ignore = "large cluster"]
fn few_members_of_large_cluster_detect_kill_after_stall_late() {
    assert_few_members_detect_kill_late(50);
}

fn assert_few_members_detect_kill_late(count: u32) {
    for seed in seeds(1..=20) {
        let times = detection_times_after_stall(count, seed);
        let late = &times[times.partition_point(|it| *it <= secs(1))..];
        println!("{count} members, seed {seed}: {late:.1?}");
        assert!(
            late.len() <= 6,
            "seed {seed}: too many late detections: {late:?}"
        );
        assert!(
            late.iter().all(|it| *it <= secs(6)),
            "seed {seed}: detection should take at most 6 s: {late:?}"
        );
    }
}

#[test]
fn local_preset_detects_silent_host_within_second() {
    for (count, seed) in [(2, 1), (2, 2), (3, 3), (10, 4)] {
        let mut network = Network::new(NetworkOptions::default(), seed);
        let contact = plain_options(0).local.advertised;
        let nodes: Vec<_> = (0..count)
            .map(|number| {
                let mut options = plain_options(number);
                options.membership = SwimConfig::local();
                network.add_node(options, None, vec![contact.into()])
            })
            .collect();
        network.start_all();
        network.run_for(secs(5)).unwrap();
        assert!(
            network.views_are_complete(),
            "seed {seed}: the views should have converged"
        );
        let (silent, left) = nodes.split_last().unwrap();
        network.vanish(*silent);
        network.run_for(secs(1)).unwrap();
        for node in left {
            assert_eq!(
                network.live_members_seen_by(*node),
                left.len(),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn silent_hosts_are_detected_in_bounded_time() {
    for (count, gone, limit) in [
        (2, 1, 5_500),
        (3, 1, 7_000),
        (10, 7, 20_000),
        (30, 27, 30_000),
    ] {
        for seed in seeds(1..=3) {
            let took = detection_time(Network::vanish, count, gone, seed);
            let limit = Duration::from_millis(limit);
            assert!(
                took <= limit,
                "seed {seed}: detection of {gone} of {count} took {took:?}, over {limit:?}"
            );
        }
    }
}

#[test]
fn lost_rack_changes_view_at_most_twice() {
    for seed in seeds(1..=3) {
        let (mut network, nodes) = idle_cluster(30, seed);
        let (left, rack) = nodes.split_at(20);
        for node in rack {
            network.vanish(*node);
        }
        network.run_for(Duration::from_millis(8_500)).unwrap();
        for node in left {
            assert_eq!(network.live_members_seen_by(*node), 20, "seed {seed}");
            let changes = network.transcript().changes();
            let moments: BTreeSet<_> = changes
                .filter(|change| change.observer == *node && change.to.state == MemberState::Dead)
                .map(|death| death.at)
                .collect();
            assert!(
                moments.len() <= 2,
                "seed {seed}: deaths should come in at most two batches: {moments:?}"
            );
        }
    }
}

#[test]
fn rack_survives_pause_of_six_seconds() {
    let (mut network, nodes) = idle_cluster(30, 1);
    let rack = &nodes[20..];
    for node in rack {
        network.pause(*node);
    }
    network.run_for(Duration::from_millis(6_300)).unwrap();
    for node in rack {
        network.resume(*node);
    }
    network.run_for(secs(12)).unwrap();
    let mut changes = network.transcript().changes();
    assert_eq!(
        changes.find(|change| change.to.state == MemberState::Dead),
        None
    );
}

#[test]
fn partition_gets_short_final_checks() {
    let (mut network, nodes) = idle_cluster(40, 1);
    let (left, right) = nodes.split_at(20);
    network.add_rule(FaultRule::partition(&[left, right]));
    // By now every suspicion has been confirmed, but none has reached its final check.
    network.run_for(secs(5)).unwrap();
    let ping_reqs = |network: &Network| {
        let traffic = left.iter().map(|node| network.traffic(*node));
        traffic
            .map(|it| it.sent(PacketKind::PingReq).packets)
            .sum::<u64>()
    };
    let before = ping_reqs(&network);
    network.run_for(secs(5)).unwrap();
    assert!(
        left.iter()
            .all(|node| network.live_members_seen_by(*node) == 20)
    );
    // A full final check would send two ping-reqs per pair.
    let sent = ping_reqs(&network) - before;
    assert!(sent < 20 * 20, "too many ping-reqs sent: {sent}");
}

#[test]
fn one_bad_link_causes_no_false_positives() {
    let lossy = FaultEffect::Lose(LossModel::percent(80));
    let out: fn(NodeSet) -> LinkSet = LinkSet::OutOf;
    let faults = [
        ("lossy outwards", out, lossy),
        ("lossy inwards", LinkSet::Into, lossy),
        ("mute", LinkSet::OutOf, FaultEffect::Cut),
        ("deaf", LinkSet::Into, FaultEffect::Cut),
    ];
    for (name, path, effect) in faults {
        for (count, seed) in [(3, 1), (5, 2), (10, 3)] {
            let (mut network, nodes) = idle_cluster(count, seed);
            let rule = network.add_rule(FaultRule {
                links: path(nodes[0].into()),
                protocol: None,
                effect,
            });
            network.run_for(secs(60)).unwrap();
            network.remove_rule(rule);
            network.run_for(secs(15)).unwrap();
            let declarers = death_declarers(&network, &nodes[1..], nodes[0]);
            assert_eq!(declarers, [], "{name}, {count} members");
        }
    }
}

#[test]
fn idle_member_sends_two_datagrams_per_second() {
    let (mut network, nodes) = idle_cluster(10, 1);
    let sent = |network: &Network| {
        nodes
            .iter()
            .map(|node| network.traffic(*node))
            .map(|traffic| traffic.datagrams_sent().packets)
            .sum::<u64>()
    };
    let before = sent(&network);
    network.run_for(secs(100)).unwrap();
    let during = sent(&network) - before;
    assert!(
        during.abs_diff(2 * 10 * 100) <= 20,
        "expected about 2,000 datagrams, got {during}"
    );
}
