//! A Byzantine member tries to delay the detection of a death. Each attack runs before, during and
//! after the death of a member. The others must detect the death about as soon as without the
//! attack.

use std::thread;
use std::time::Duration;

use crate::engine::input::NodeInput;
use crate::engine::world::SimWorld;
use crate::model::traffic::PacketKind;
use crate::tests::fault_injection::{FaultHook, accuses, accuses_recipient};
use crate::tests::membership::tls::{STEP, formed};
use crate::tests::{detection_tolerance, median_time};
use crate::{Network, NodeId, plain_options};
use phalanx_gossip::member::{MemberId, MemberState};
use phalanx_gossip::wire::datagram;
use phalanx_gossip::wire::message::{GossipBody, GossipMessage};
use phalanx_gossip::wire::update::AccusationKind;
use phalanx_protocol::membership::*;

/// The number of the attacker in every cluster.
const ATTACKER: usize = 1;
/// The time between two rounds of an attack.
const ROUND: Duration = Duration::from_millis(100);
/// The rounds before a member dies. They last longer than a suspicion, so that a slow attack on the
/// local health of all members would show.
const ROUNDS: u32 = 150;

/// One way to delay the detection.
struct DetectionAttack {
    name: &'static str,
    /// One round of the attack. It receives the member that will die.
    round: fn(&mut ByzantineNode<'_>, &MemberId),
    /// The changes to its responses to other members.
    fault_hooks: &'static [FaultHook],
    /// True if its connections are lost once a second.
    resets: bool,
}

const NONE: DetectionAttack = DetectionAttack {
    name: "does nothing",
    round: |_, _| {},
    fault_hooks: &[],
    resets: false,
};

const ATTACKS: [DetectionAttack; 10] = [
    DetectionAttack {
        name: "accuses everybody of being suspect",
        round: |attacker, victim| attacker.accuse_all_but(victim, AccusationKind::Suspect),
        ..NONE
    },
    DetectionAttack {
        name: "accuses everybody of being dead",
        round: |attacker, victim| attacker.accuse_all_but(victim, AccusationKind::Dead),
        ..NONE
    },
    DetectionAttack {
        name: "provokes refutations and shows them later",
        round: |attacker, victim| attacker.force_refutation(victim),
        ..NONE
    },
    DetectionAttack {
        name: "asks for too much",
        round: |attacker, _| attacker.flood_ping_reqs(),
        ..NONE
    },
    DetectionAttack {
        name: "acks no ping",
        fault_hooks: &[FaultHook::Output(drop_acks)],
        ..NONE
    },
    DetectionAttack {
        name: "is silent as a relay",
        fault_hooks: &[FaultHook::Input(ignore_ping_reqs)],
        ..NONE
    },
    DetectionAttack {
        name: "says nothing of the dead",
        fault_hooks: &[FaultHook::Output(drop_accusations)],
        ..NONE
    },
    DetectionAttack {
        name: "forges acks for the dead",
        fault_hooks: &[FaultHook::Input(forge_indirect_acks)],
        ..NONE
    },
    DetectionAttack {
        name: "loses its connections",
        resets: true,
        ..NONE
    },
    DetectionAttack {
        name: "does most of this",
        round: |attacker, victim| {
            attacker.accuse_all_but(victim, AccusationKind::Suspect);
            attacker.force_refutation(victim);
            attacker.flood_ping_reqs();
        },
        fault_hooks: &[
            FaultHook::Output(drop_acks),
            FaultHook::Input(forge_indirect_acks),
        ],
        ..NONE
    },
];

fn is_attacker(node: NodeId) -> bool {
    node.index() == ATTACKER
}

fn drop_acks(_: &mut SimWorld, node: NodeId, output: MembershipOutput) -> Option<MembershipOutput> {
    let is_ack = match &output {
        MembershipOutput::Transmit { payload, .. } => {
            PacketKind::of_datagram(payload) == PacketKind::Ack
        }
        _ => false,
    };
    (!(is_attacker(node) && is_ack)).then_some(output)
}

fn drop_accusations(
    _: &mut SimWorld,
    node: NodeId,
    output: MembershipOutput,
) -> Option<MembershipOutput> {
    let does_accuse = match &output {
        // Its pings to the dead member have the accusation too, and they hide nothing.
        MembershipOutput::Transmit { payload, .. } => {
            let body = datagram::parse(payload).ok()?.body;
            accuses(body, None) && !accuses_recipient(payload)
        }
        _ => false,
    };
    (!(is_attacker(node) && does_accuse)).then_some(output)
}

fn ignore_ping_reqs(_: &mut SimWorld, node: NodeId, input: NodeInput) -> Option<NodeInput> {
    let is_request = match &input {
        NodeInput::Datagram { payload, .. } => parse_ping_req(payload).is_some(),
        _ => false,
    };
    (!(is_attacker(node) && is_request)).then_some(input)
}

/// Forges an ack as soon as a member requests an indirect probe.
fn forge_indirect_acks(world: &mut SimWorld, node: NodeId, input: NodeInput) -> Option<NodeInput> {
    if let NodeInput::Datagram { payload, .. } = &input
        && is_attacker(node)
        && let Some((requester, probe)) = parse_ping_req(payload)
    {
        let now = world.time_at(node);
        let core = &mut world.hosts.process_mut(node)?.membership;
        let generation = core.member(&requester)?.record().generation;
        let ack = |mac| GossipMessage::Ack {
            probe,
            generation,
            view: 0,
            mac,
        };
        for mac in [None, Some([7; 16])] {
            ByzantineNode::new(core, now).send_message(&requester, &ack(mac), &[]);
        }
        return None;
    }
    Some(input)
}

/// Returns the sender of a ping-req, and the sequence number of its probe.
fn parse_ping_req(payload: &[u8]) -> Option<(MemberId, u64)> {
    let datagram = datagram::parse(payload).ok()?;
    let requester = MemberId::new(datagram.header.sender).ok()?;
    match GossipBody::decode(datagram.body).ok()?.message {
        GossipMessage::PingReq { probe, .. } => Some((requester, probe)),
        _ => None,
    }
}

/// Attacks a cluster for a while, and then silences its last member. Returns how long it takes
/// until all honest members know that.
fn detection_time(
    attack: &DetectionAttack,
    lose: fn(&mut Network, NodeId),
    count: u32,
    seed: u64,
    continues: bool,
) -> Duration {
    let (mut network, nodes) = formed(count, seed);
    network
        .run_for(Duration::from_millis(5_000 + seed * 370))
        .unwrap();
    network.add_fault_hooks(attack.fault_hooks);
    let victim = *nodes.last().unwrap();
    let attacker = nodes[ATTACKER];
    let round = |network: &mut Network, number: u32| {
        let act = |core: &mut Membership, now| {
            (attack.round)(
                &mut ByzantineNode::new(core, now),
                &plain_options(count - 1).local.id,
            );
        };
        network.command(attacker, act);
        if attack.resets && number.is_multiple_of(10) {
            network.reset_connections(attacker);
        }
    };
    for number in 0..ROUNDS {
        round(&mut network, number);
        network.run_for(ROUND).unwrap();
    }
    lose(&mut network, victim);
    let lost_at = network.now();
    let is_known = |network: &Network| {
        nodes
            .iter()
            .filter(|node| !is_attacker(**node) && **node != victim)
            .all(|node| network.state_seen_by(*node, victim) == Some(MemberState::Dead))
    };
    for number in 0..600 {
        if continues {
            round(&mut network, number);
        }
        if network.run_until(ROUND, STEP, is_known).unwrap().is_some() {
            return network.now().saturating_since(lost_at);
        }
    }
    Duration::from_secs(60)
}

/// This test prints the median for every attack.
#[test]
fn byzantine_member_barely_delays_silent_host_detection() {
    let [first, .., last] = &ATTACKS;
    let until_the_end = ATTACKS.iter().map(|attack| (attack, true));
    assert_barely_delayed(4, 11, until_the_end.chain([(first, false), (last, false)]));
}

/// Times differ less from seed to seed in a larger cluster, so fewer runs are enough.
#[test]
#[ignore = "large cluster"]
fn byzantine_member_barely_delays_detection_among_ten() {
    let [.., last] = &ATTACKS;
    assert_barely_delayed(10, 5, [(last, true)]);
}

/// Each attack comes with whether it continues after the host has fallen silent.
fn assert_barely_delayed<'a>(
    count: u32,
    runs: u64,
    attacks: impl IntoIterator<Item = (&'a DetectionAttack, bool)>,
) {
    let measure = |attack: &DetectionAttack, continues| {
        let took = |seed| detection_time(attack, Network::vanish, count, seed, continues);
        let median = median_time(runs, took);
        println!(
            "figure {count} members, the attacker {}, until the end {continues}: {median:?}",
            attack.name
        );
        median
    };
    let limit = measure(&NONE, false) * 6 / 5 + detection_tolerance(runs);
    // With all seeds and on one thread, this test would end long after the others.
    thread::scope(|scope| {
        for (attack, continues) in attacks {
            scope.spawn(move || {
                let took = measure(attack, continues);
                assert!(took <= limit, "{}: {took:?}, not {limit:?}", attack.name);
            });
        }
    });
}

#[test]
fn crash_detection_stays_fast_despite_byzantine_member() {
    assert_crash_detection_stays_fast(4);
}

#[test]
#[ignore = "large cluster"]
fn crash_detection_among_ten_stays_fast_despite_byzantine_member() {
    assert_crash_detection_stays_fast(10);
}

fn assert_crash_detection_stays_fast(count: u32) {
    for attack in &ATTACKS {
        let took = detection_time(attack, Network::crash, count, 1, true);
        assert!(
            took < Duration::from_secs(1),
            "{count}, {}: {took:?}",
            attack.name
        );
    }
}

/// The attacker accuses all others ten times a second, and is the silent member of each burst.
#[test]
fn byzantine_member_causes_one_burst_in_ten_intervals() {
    let nobody = MemberId::new("nobody").unwrap();
    let (mut network, nodes) = formed(10, 1);
    network.add_fault_hooks(&[FaultHook::Output(drop_acks)]);
    for _ in 0..250 {
        let accuse = |core: &mut Membership, now| {
            ByzantineNode::new(core, now).accuse_all_but(&nobody, AccusationKind::Suspect);
        };
        network.command(nodes[ATTACKER], accuse);
        network.run_for(ROUND).unwrap();
    }
    for node in nodes.into_iter().filter(|node| !is_attacker(*node)) {
        let bursts = network.membership(node).unwrap().stats().swim.probe_bursts;
        assert!((1..=3).contains(&bursts), "{bursts} bursts in 25 s");
    }
}

#[test]
fn forged_suspicions_do_not_suppress_later_burst() {
    let nobody = MemberId::new("nobody").unwrap();
    let (mut network, nodes) = formed(12, 1);
    network.run_for(Duration::from_secs(5)).unwrap();
    let accuse = |core: &mut Membership, now| {
        ByzantineNode::new(core, now).accuse_all_but(&nobody, AccusationKind::Suspect);
    };
    network.command(nodes[ATTACKER], accuse);
    network.run_for(Duration::from_secs(1)).unwrap();
    let (left, gone) = nodes.split_at(4);
    let bursts = |network: &Network| -> u64 {
        let left = left.iter().map(|node| network.membership(*node).unwrap());
        left.map(|node| node.stats().swim.probe_bursts).sum()
    };
    let false_alarms = bursts(&network);
    assert!(false_alarms >= 3, "{false_alarms}");
    for node in gone {
        network.vanish(*node);
    }
    network.run_for(Duration::from_secs(8)).unwrap();
    assert!(bursts(&network) > false_alarms);
}

/// All members are accused ten times a second, in the names of several members. One member is
/// paused, and cannot refute.
#[test]
fn false_accusations_do_not_kill_paused_member() {
    assert_paused_member_survives(AccusationKind::Dead, 4, 1);
    assert_paused_member_survives(AccusationKind::Suspect, 4, 2);
    assert_paused_member_survives(AccusationKind::Forgotten, 4, 5);
}

#[test]
#[ignore = "large cluster"]
fn false_accusations_do_not_kill_paused_member_among_ten() {
    assert_paused_member_survives(AccusationKind::Dead, 10, 3);
    assert_paused_member_survives(AccusationKind::Forgotten, 10, 4);
}

fn assert_paused_member_survives(kind: AccusationKind, count: u32, seed: u64) {
    let nobody = MemberId::new("nobody").unwrap();
    let (mut network, nodes) = formed(count, seed);
    let paused = *nodes.last().unwrap();
    for number in 0..ROUNDS + 60 {
        match number {
            ROUNDS => network.pause(paused),
            _ if number == ROUNDS + 20 => network.resume(paused),
            _ => {}
        }
        let accuse = |core: &mut Membership, now| {
            ByzantineNode::new(core, now).accuse_all_but(&nobody, kind);
        };
        network.command(nodes[ATTACKER], accuse);
        network.run_for(ROUND).unwrap();
    }
    let mut changes = network.transcript().changes();
    let death = changes.find(|change| change.to.state == MemberState::Dead);
    assert_eq!(death, None, "{kind:?}, {count} members, seed {seed}");
}
