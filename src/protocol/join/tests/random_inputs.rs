//! Interferes at random with handshakes and joins that are under way.

use std::time::Duration;

use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::handshake::example_frames;
use super::harness::{AdmissionNetwork, QueuedLinkEvent};
use super::*;
use crate::join::TRANSFER_TIME_MAX;
use phalanx_test_support::seeds;

const NODES: usize = 3;

#[test]
fn random_frames_and_closes_never_panic() {
    for seed in seeds(1..=100) {
        let mut rng = Pcg64::seed_from_u64(seed);
        let mut admitted = 0;
        for mut world in (0..10).flat_map(|_| AdmissionNetwork::both(NODES)) {
            world.checks_secrecy = false;
            world.nodes[0].defers_verification = true;
            for _ in 0..500 {
                if rng.random_ratio(1, 6) || !world.step() {
                    interfere(&mut world, &mut rng);
                }
            }
            world.advance(TRANSFER_TIME_MAX);
            for n in 0..NODES {
                admitted += world.committed(n).len();
                // A node that has left never gets around to its deferred joins.
                if world.nodes[n].membership.context.local.is_running() {
                    world.assert_idle(n);
                }
            }
        }
        assert!(admitted > 0, "some joins should have passed every stage");
    }
}

fn interfere(world: &mut AdmissionNetwork, rng: &mut Pcg64) {
    let now = world.now;
    let [n, peer] = [(); 2].map(|()| rng.random_range(0..NODES));
    let peer_id = world.id(peer);
    let links = world.nodes[n].membership.context.links.ids();
    let link = links.choose(rng).copied().unwrap_or(LinkId::dialed(0));
    match rng.random_range(0..200) {
        0..40 => world.start_join(n, peer),
        40..50 => world.with(n, |node| node.connect(now, &peer_id)),
        50..60 => drop(world.with(n, |node| node.context.links_mut().dial_member(&peer_id))),
        60..110 => {
            let mut frames = example_frames();
            let recent = world.frames.iter().rev().take(30);
            frames.extend(recent.map(|(_, frame)| frame.clone()));
            let frame = QueuedLinkEvent::Frame(frames.choose(rng).unwrap().clone());
            world.queue.push_front((n, link, frame));
        }
        110..130 => {
            let overtaken = rng.random_range(0..=world.queue.len());
            world.queue.rotate_left(overtaken);
        }
        130..140 => world.with(n, |node| node.handle_link(now, link, LinkChange::Ended)),
        140..145 => world.with(n, |node| node.disconnect(now, link)),
        145..155 => {
            world.now += Duration::from_secs(rng.random_range(1..8));
            world.with(n, |node| node.handle_timeout(node.context.now));
        }
        155..158 => world.with(n, |node| {
            let next = node.context.local.generation().next();
            node.as_joiner().raise_generation(next);
        }),
        158..162 => world.with(n, |node| node.reload_tls(now)),
        162 => world.leave(n),
        _ => {
            if let Some((id, identity)) = world.nodes[0].verifications.pop() {
                world.verify(0, id, &identity);
            }
        }
    }
}
