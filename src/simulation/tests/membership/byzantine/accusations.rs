//! Tests that a flood of false accusations can't kill a member or overload the cluster.
//!
//! Each node checks a member for itself before declaring it dead, and rate-limits the probe bursts
//! that accusations trigger.

use std::time::Duration;

use crate::engine::world::SimWorld;
use crate::model::traffic::PacketKind;
use crate::tests::fault_injection::FaultHook;
use crate::tests::membership::tls::formed;
use crate::{Network, NodeId};
use phalanx_gossip::member::{MemberId, MemberState};
use phalanx_gossip::wire::update::AccusationKind;
use phalanx_protocol::byzantine::ByzantineNode;
use phalanx_protocol::{Membership, MembershipOutput};

/// The attacker's index in every cluster.
const ATTACKER: usize = 1;
/// The interval between rounds of accusations.
const ROUND: Duration = Duration::from_millis(100);
/// How many rounds to run before pausing a member. This outlasts a suspicion, so any gradual effect
/// on local health would show up.
const ROUNDS: u32 = 150;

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

/// The attacker accuses everyone else ten times a second, and never acks the probe bursts that
/// follow.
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
        assert!(
            (1..=3).contains(&bursts),
            "expected 1 to 3 bursts in 25 s, got {bursts}"
        );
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
    assert!(
        false_alarms >= 3,
        "expected at least 3 false alarms, got {false_alarms}"
    );
    for node in gone {
        network.vanish(*node);
    }
    network.run_for(Duration::from_secs(8)).unwrap();
    assert!(bursts(&network) > false_alarms);
}

/// Everyone is accused ten times a second under several accusers' names, while one member is paused
/// and can't refute.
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
