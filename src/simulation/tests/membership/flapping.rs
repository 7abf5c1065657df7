//! A link fails again and again. The tests check the events that applications receive.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::tests::secs;
use crate::{Network, NetworkOptions, NodeId, Rule};
use phalanx_gossip::member::MemberId;
use phalanx_time::Timestamp;

const SEEDS: u64 = 2;
/// The shortest time between two deaths or two warnings of one member.
const CALM: Duration = secs(600);
/// The events of a member behind such a link that an application receives, in this order.
const ENDS: [&str; 4] = [
    "MemberDied",
    "MemberJoined",
    "MemberUnstable",
    "MemberSteady",
];

/// Events of one member, with their times.
type Told = Vec<(Timestamp, &'static str)>;

/// Returns five members that have just met.
fn formed(seed: u64) -> (Network, Vec<NodeId>) {
    let mut network = Network::new(NetworkOptions::default(), seed);
    let nodes = network.add_plain_nodes(5);
    network.start_all();
    network.run_for(secs(30)).unwrap();
    assert!(network.views_are_complete());
    for node in &nodes {
        hear(&mut network, *node);
    }
    (network, nodes)
}

/// Returns the events that an application has received since the last call, by member.
fn hear(network: &mut Network, node: NodeId) -> BTreeMap<MemberId, Told> {
    let mut heard = BTreeMap::<MemberId, Told>::new();
    for (at, event) in network.take_told(node) {
        let name = event.name();
        if let Some(id) = event.details().member.filter(|_| ENDS.contains(&name)) {
            heard.entry(id.clone()).or_default().push((at, name));
        }
    }
    heard
}

fn id(network: &Network, node: NodeId) -> MemberId {
    network.membership(node).unwrap().local().id().clone()
}

fn is_unstable(network: &Network, observer: NodeId, subject: NodeId) -> bool {
    let observer = network.membership(observer).unwrap();
    let subject = observer.member(&id(network, subject)).unwrap();
    subject.is_unstable()
}

/// The last node is cut off and comes back, again and again for an hour. Each side declares the
/// other dead and sees it return.
#[test]
fn a_flapping_link_causes_one_death_one_return_and_one_warning() {
    for (off, on) in [(20, 20), (60, 60), (8, 30)] {
        for seed in 1..=SEEDS {
            let (mut network, nodes) = formed(seed);
            let (last, others) = nodes.split_last().unwrap();
            let mut was_unstable = false;
            for _ in 0..3_600 / (off + on) {
                let cut = network.impose(Rule::partition(&[&[*last], others]));
                network.run_for(secs(off)).unwrap();
                network.lift(cut);
                network.run_for(secs(on)).unwrap();
                was_unstable |= is_unstable(&network, nodes[0], *last);
            }
            assert!(was_unstable || off == 8, "{off}/{on}, seed {seed}");
            // Only events are held back. Views are up to date.
            assert!(network.views_are_complete(), "{off}/{on}, seed {seed}");
            network.run_for(CALM + secs(10)).unwrap();
            for node in &nodes {
                let mut others = nodes.iter();
                assert!(!others.any(|other| is_unstable(&network, *node, *other)));
                for (about, told) in hear(&mut network, *node) {
                    let what = format!("{off}/{on}, seed {seed}: {node:?} of {about}: {told:?}");
                    for name in ENDS {
                        let times = told.iter().filter(|(_, told)| *told == name);
                        let times: Vec<_> = times.map(|(at, _)| *at).collect();
                        // After a death that was reported, the return is reported as soon as it
                        // happens.
                        let apart = match name {
                            "MemberJoined" => CALM - secs(2),
                            _ => CALM,
                        };
                        let is_calm = |pair: &[Timestamp]| pair[0] + apart <= pair[1];
                        assert!(times.windows(2).all(is_calm), "{what}");
                    }
                    // Eight seconds are not always enough for a death. The node that is cut off
                    // looks for the fault at itself.
                    if about == id(&network, *last) && off > 8 {
                        let names = told.iter().map(|(_, name)| *name);
                        assert!(names.eq(ENDS), "{what}");
                    }
                }
            }
        }
    }
}

/// Each process of the member dies only once.
#[test]
fn a_process_that_is_killed_and_restarted_is_never_unstable() {
    for seed in 1..=SEEDS {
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
            let told = hear(&mut network, *node).remove(&id).unwrap_or_default();
            let count = |name| told.iter().filter(|(_, told)| *told == name).count();
            assert_eq!(count("MemberUnstable"), 0, "{told:?}");
            assert_eq!(
                (count("MemberDied"), count("MemberJoined")),
                (KILLS, KILLS),
                "{told:?}"
            );
        }
    }
}
