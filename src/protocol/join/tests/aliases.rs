//! Tests that partition healing leaves an address alone once it has led to a live member.

use std::time::Duration;

use super::harness::{AdmissionNetwork, ip};
use super::*;
use phalanx_gossip::swim::DeathCause;

/// Long enough for the next healing attempt to be due.
const TURN: Duration = Duration::from_millis(7_500);
const TURNS_PER_MINUTE: usize = 8;

/// Joins node 1 to node 0, and gives node 1 contact points that all lead to node `leads_to`.
fn add_aliases(world: &mut AdmissionNetwork, count: u8, leads_to: usize) {
    world.join(1, 0);
    let alias = |n| SocketAddr::new(ip(100 + n), 26_502);
    let aliases: Vec<_> = (0..count).map(alias).collect();
    let diversions = aliases.iter().map(|addr| (*addr, leads_to));
    world.diverted.extend(diversions);
    let points: Vec<ContactPoint> = aliases.into_iter().map(Into::into).collect();
    world.with(1, |node| node.join(node.context.now, &points));
    world.run();
}

/// Runs node 1's partition healing, and returns the names of the frames that the node sends.
fn heal(world: &mut AdmissionNetwork, minutes: usize) -> Vec<&'static str> {
    world.frames.clear();
    for _ in 0..minutes * TURNS_PER_MINUTE {
        world.now += TURN;
        world.with(1, |node| {
            let steps = node.discovery.heal(&mut node.context, false, |_| false);
            node.dispatch_discovery(steps);
        });
        world.run();
    }
    world.sent(1)
}

fn count(frames: &[&str], name: &str) -> usize {
    frames.iter().filter(|frame| **frame == name).count()
}

#[test]
fn aliases_share_one_handshake_per_minute() {
    for aliases in [1, 20] {
        for mut world in AdmissionNetwork::both(2) {
            add_aliases(&mut world, aliases, 0);
            heal(&mut world, 5);
            let sent = heal(&mut world, 3);
            assert_eq!(count(&sent, "Hello"), 3, "{aliases} aliases");
            assert_eq!(count(&sent, "JoinRequest"), 0, "{aliases} aliases");
        }
    }
}

#[test]
fn own_alias_is_dialed_once_per_minute() {
    let mut world = AdmissionNetwork::plain(2);
    add_aliases(&mut world, 1, 1);
    heal(&mut world, 5);
    let before = world.outcomes(1).len();
    heal(&mut world, 3);
    assert_eq!(world.outcomes(1).len() - before, 3);
}

#[test]
fn moved_alias_is_joined_within_a_minute() {
    for mut world in AdmissionNetwork::both(3) {
        add_aliases(&mut world, 1, 0);
        heal(&mut world, 20);
        world.diverted.values_mut().for_each(|node| *node = 2);
        heal(&mut world, 1);
        assert_eq!(world.committed(2), [world.id(1)]);
    }
}

/// A newcomer can take over an address before its previous owner is declared dead.
#[test]
fn dead_address_of_live_member_is_joined_once() {
    for mut world in AdmissionNetwork::both(2) {
        world.join(1, 0);
        let mut dead = world.nodes[0].membership.local().record().clone();
        dead.id = MemberId::new("predecessor").unwrap();
        world.with(1, |node| {
            node.discovery.handle_dead(
                &mut node.context,
                &node.identities,
                &dead,
                DeathCause::Unresponsive,
            )
        });
        assert_eq!(count(&heal(&mut world, 3), "JoinRequest"), 1);
    }
}
