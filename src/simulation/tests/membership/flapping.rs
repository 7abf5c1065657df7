//! A link fails again and again. The tests check the events that applications receive.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::tests::secs;
use crate::{FaultRule, Network, NetworkOptions, NodeId};
use phalanx_gossip::member::MemberId;
use phalanx_test_support::seeds;
use phalanx_time::Timestamp;

const SEEDS: u64 = 2;
/// The shortest time between two deaths or two warnings of one member.
const FLAP_WINDOW: Duration = secs(600);
/// The events of a member behind such a link that an application receives, in this order.
const FLAP_EVENTS: [&str; 4] = [
    "MemberDied",
    "MemberJoined",
    "MemberFlapping",
    "MemberStable",
];

/// Events of one member, with their times.
type TimedEvents = Vec<(Timestamp, &'static str)>;

/// Returns five members that have just met.
fn formed(seed: u64) -> (Network, Vec<NodeId>) {
    let mut network = Network::new(NetworkOptions::default(), seed);
    let nodes = network.add_plain_nodes(5);
    network.start_all();
    network.run_for(secs(30)).unwrap();
    assert!(network.views_are_complete());
    for node in &nodes {
        take_events_by_member(&mut network, *node);
    }
    (network, nodes)
}

/// Returns the events that an application has received since the last call, by member.
fn take_events_by_member(network: &mut Network, node: NodeId) -> BTreeMap<MemberId, TimedEvents> {
    let mut events = BTreeMap::<MemberId, TimedEvents>::new();
    for (at, event) in network.take_events(node) {
        let name = event.name();
        if let Some(id) = event
            .details()
            .member
            .filter(|_| FLAP_EVENTS.contains(&name))
        {
            events.entry(id.clone()).or_default().push((at, name));
        }
    }
    events
}

fn id(network: &Network, node: NodeId) -> MemberId {
    network.membership(node).unwrap().local().id().clone()
}

fn is_flapping(network: &Network, observer: NodeId, subject: NodeId) -> bool {
    let observer = network.membership(observer).unwrap();
    let subject = observer.member(&id(network, subject)).unwrap();
    subject.is_flapping()
}

#[test]
fn repeated_partitions_emit_bounded_membership_events() {
    assert_events_are_bounded(2 * FLAP_WINDOW);
}

#[test]
#[ignore = "it simulates several hours"]
fn hour_of_partitions_emits_bounded_membership_events() {
    assert_events_are_bounded(secs(3_600));
}

/// The last node is cut off and comes back, again and again for this time. Each side declares the
/// other dead and sees it return.
fn assert_events_are_bounded(duration: Duration) {
    for (off, on) in [(20, 20), (60, 60), (8, 30)] {
        for seed in seeds(1..=SEEDS) {
            let (mut network, nodes) = formed(seed);
            let (last, others) = nodes.split_last().unwrap();
            let mut was_flapping = false;
            for _ in 0..duration.as_secs() / (off + on) {
                let cut = network.add_rule(FaultRule::partition(&[&[*last], others]));
                network.run_for(secs(off)).unwrap();
                network.remove_rule(cut);
                network.run_for(secs(on)).unwrap();
                was_flapping |= is_flapping(&network, nodes[0], *last);
            }
            assert!(was_flapping || off == 8, "{off}/{on}, seed {seed}");
            // Only events are held back. Views are up to date.
            assert!(network.views_are_complete(), "{off}/{on}, seed {seed}");
            network.run_for(FLAP_WINDOW + secs(10)).unwrap();
            for node in &nodes {
                let mut others = nodes.iter();
                assert!(!others.any(|other| is_flapping(&network, *node, *other)));
                for (about, events) in take_events_by_member(&mut network, *node) {
                    let what = format!("{off}/{on}, seed {seed}: {node:?} of {about}: {events:?}");
                    for name in FLAP_EVENTS {
                        let times: Vec<_> = events
                            .iter()
                            .filter(|(_, events)| *events == name)
                            .map(|(at, _)| *at)
                            .collect();
                        // After a death that was reported, the return is reported as soon as it
                        // happens.
                        let apart = match name {
                            "MemberJoined" => FLAP_WINDOW - secs(2),
                            _ => FLAP_WINDOW,
                        };
                        let is_spaced = |pair: &[Timestamp]| pair[0] + apart <= pair[1];
                        assert!(times.windows(2).all(is_spaced), "{what}");
                    }
                    // Eight seconds are not always enough for a death. The node that is cut off
                    // looks for the fault at itself.
                    if about == id(&network, *last) && off > 8 {
                        let names = events.iter().map(|(_, name)| *name);
                        assert!(names.eq(FLAP_EVENTS), "{what}");
                    }
                }
            }
        }
    }
}

/// Each process of the member dies only once.
#[test]
fn repeated_restarts_are_not_flapping() {
    for seed in seeds(1..=SEEDS) {
        let (mut network, nodes) = formed(seed);
        let (last, others) = nodes.split_last().unwrap();
        const KILLS: usize = 10;
        for _ in 0..KILLS {
            network.crash(*last);
            network.run_for(secs(30)).unwrap();
            network.restart(*last);
            network.run_for(secs(30)).unwrap();
        }
        let id = id(&network, *last);
        for node in others {
            let events = take_events_by_member(&mut network, *node)
                .remove(&id)
                .unwrap_or_default();
            let count = |name| events.iter().filter(|(_, events)| *events == name).count();
            assert_eq!(count("MemberFlapping"), 0, "{events:?}");
            assert_eq!(
                (count("MemberDied"), count("MemberJoined")),
                (KILLS, KILLS),
                "{events:?}"
            );
        }
    }
}
