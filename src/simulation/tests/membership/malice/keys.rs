//! Lies about gossip keys. They neither separate the other members nor prevent a rotation, and no
//! member can tag a datagram in another member's name.

use std::collections::BTreeSet;
use std::time::Duration;

use super::super::tls::{Authority, STEP, cluster, options, was_nobody_doubted};
use super::SEED;
use crate::tests::secs;
use crate::{Network, NetworkOptions, NodeId, plain_options};
use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::datagram::{KeyId, parse};
use phalanx_gossip::wire::frame::WireKey;
use phalanx_gossip::wire::message::{GossipMessage, encode_message};
use phalanx_protocol::membership::*;
use phalanx_protocol::seal::EPOCH_JUMP_MAX;

fn id(node: NodeId) -> MemberId {
    plain_options(u32::try_from(node.index()).unwrap()).local.id
}

/// A cluster whose last member is hostile and has a connection with each other member.
struct Siege {
    network: Network,
    honest: Vec<NodeId>,
    liar: NodeId,
    junk: u64,
}

impl Siege {
    fn new(count: u32) -> Self {
        Self::with_rules(count, false)
    }

    /// Like `new`, but the honest members may have rules that bind certificates to member ids.
    fn with_rules(count: u32, has_rules: bool) -> Self {
        let authority = Authority::new(1);
        let trust = |number| match has_rules && number + 1 < count {
            true => authority.bound_trust(number, 0),
            false => authority.trust(number, 0),
        };
        let (network, mut honest) = cluster(count, SEED, trust, |_| {});
        let liar = honest.pop().unwrap();
        let mut siege = Self {
            network,
            honest,
            liar,
            junk: 0,
        };
        for node in siege.honest.clone() {
            let push_pull =
                |core: &mut Membership, now| Hostile::new(core, now).push_pull(&id(node));
            siege.network.command(siege.liar, push_pull).unwrap();
        }
        siege.run(10);
        siege
    }

    fn run(&mut self, seconds: u64) {
        self.network.run_for(secs(seconds)).unwrap();
    }

    /// Shows one member a key that no other member has. Its epoch is as far ahead as the member
    /// accepts. The liar says that it uses another key.
    fn show_junk(&mut self, victim: NodeId) {
        self.junk += 1;
        let mut secret = [7; 32];
        secret[..8].copy_from_slice(&self.junk.to_be_bytes());
        let epoch = status(&self.network, victim).active_epoch;
        let keys = [epoch, epoch.wrapping_add(EPOCH_JUMP_MAX)];
        let keys = keys.map(|epoch| WireKey { epoch, secret }).to_vec();
        let show =
            |core: &mut Membership, now| Hostile::new(core, now).show_keys(&id(victim), keys);
        assert!(
            self.network.command(self.liar, show).unwrap(),
            "no connection"
        );
    }

    /// An operator rotates the keys, while the liar repeats this lie ten times a second. Returns
    /// how long it takes until all honest members use a new key.
    fn rotate(&mut self, mut lie: impl FnMut(&mut Self)) -> Duration {
        let held = self.honest.iter().map(|node| held(&self.network, *node));
        let before: Vec<_> = held.flatten().collect();
        let rotate = self
            .network
            .command(self.honest[0], Membership::rotate_keys);
        rotate.unwrap().unwrap();
        let pause = Duration::from_millis(100);
        for count in 1..=2_000 {
            lie(self);
            self.network.run_for(pause).unwrap();
            let used = self.honest.iter().map(|node| active(&self.network, *node));
            let used: BTreeSet<_> = used.collect();
            if used.len() == 1 && used.iter().all(|key| !before.contains(&key.0)) {
                return pause * count;
            }
        }
        let status = self.honest.iter().map(|node| status(&self.network, *node));
        panic!("{:?}", status.collect::<Vec<_>>());
    }

    /// Returns the number of datagrams that honest members have dropped because of their tags.
    fn unread(&self) -> u64 {
        let stats = self
            .honest
            .iter()
            .map(|node| self.network.membership(*node).unwrap().stats());
        stats
            .map(|stats| stats.datagrams.unknown_key + stats.datagrams.bad_tag)
            .sum()
    }

    fn assert_nobody_was_doubted(&self) {
        let transcript = self.network.transcript();
        assert!(was_nobody_doubted(&self.network, 0), "{transcript}");
    }
}

fn status(network: &Network, node: NodeId) -> KeyStatus {
    network.membership(node).unwrap().keys().status().unwrap()
}

fn active(network: &Network, node: NodeId) -> KeyId {
    network.membership(node).unwrap().keys().active()
}

fn held(network: &Network, node: NodeId) -> Vec<u64> {
    network.membership(node).unwrap().keys().ids()
}

#[test]
fn seventy_thousand_junk_keys_block_no_rotation_and_hide_nobody() {
    let mut siege = Siege::new(4);
    let victim = siege.honest[0];
    for _ in 0..700 {
        (0..100).for_each(|_| siege.show_junk(victim));
        siege.network.run_for(Duration::from_millis(10)).unwrap();
    }
    siege.run(1);
    let before = siege.unread();
    siege.run(30);
    assert_eq!(siege.unread(), before, "all read all");
    for _ in 0..2 {
        let took = siege.rotate(|_| {});
        println!("figure rotated after 70,000 junk keys in {took:?}");
        assert!(took < secs(70), "{took:?}");
    }
    siege.assert_nobody_was_doubted();
}

#[test]
fn other_junk_keys_for_each_member_part_nobody_and_block_no_rotation() {
    for (count, has_rules) in [(3, false), (3, true), (4, false), (10, false)] {
        let mut siege = Siege::with_rules(count, has_rules);
        let lie = |siege: &mut Siege| {
            let honest = siege.honest.clone();
            honest.into_iter().for_each(|node| siege.show_junk(node));
        };
        let during = [(); 3].map(|()| siege.rotate(lie));
        println!("figure {count} members: rotated during the attack in {during:?}");
        assert!(during.iter().all(|took| *took < secs(70)), "{during:?}");
        let unread = siege.unread();
        siege.run(5);
        let before = siege.unread();
        let took = siege.rotate(|_| {});
        println!(
            "figure {count} members: {unread} datagrams unread during the attack, rotated after it in {took:?}"
        );
        assert!(took < secs(70), "{count}: {took:?}");
        // If a member lacks the key of a datagram, it asks for the key at once.
        let missed = siege.unread() - before;
        assert!(missed < u64::from(count), "{count}: {missed} unread");
        siege.assert_nobody_was_doubted();
    }
}

/// The invented members say again and again that they have only the old key.
#[test]
fn invented_members_block_no_rotation() {
    for has_rules in [false, true] {
        let mut siege = Siege::with_rules(4, has_rules);
        // The invariants do not know members that do not exist.
        siege.network.world.judge.set_heedless();
        let (trust, addr) = (Authority::new(1).trust(3, 0), ([192, 0, 2, 1], 9).into());
        let invent = |core: &mut Membership, now| {
            let mut liar = Hostile::new(core, now);
            let id = |number| MemberId::new(&format!("0-nobody-{number}")).unwrap();
            let invented = (0..10).map(|number| liar.invent(&trust, &id(number), addr));
            invented.collect::<Vec<_>>()
        };
        let mut invented = siege.network.command(siege.liar, invent).unwrap();
        siege.run(1);
        let mut heard = 0;
        let took = siege.rotate(|siege| {
            for victim in siege.honest.clone() {
                let speak = |core: &mut Membership, now| {
                    let mut liar = Hostile::new(core, now);
                    liar.push_pull(&id(victim));
                    let said = invented.iter_mut().map(|invention| {
                        liar.announce(invention);
                        liar.speak_as(invention, &id(victim), &GossipMessage::Gossip)
                    });
                    said.collect::<Vec<_>>()
                };
                let said = siege.network.command(siege.liar, speak).unwrap();
                for payload in said {
                    // Members that were given up are not heard, nor are members that the rules
                    // refuse.
                    let taken = siege.network.inject(victim, addr, &payload).unwrap();
                    heard += u32::from(taken.is_ok());
                }
            }
        });
        println!("figure rotated in {took:?}, {heard} datagrams of invented members heard");
        assert_eq!(heard == 0, has_rules, "{heard}");
        assert!(took < secs(35), "{took:?}");
    }
}

/// The liar admits a newcomer, and gives it a key of the last epoch that no other member has.
#[test]
fn a_newcomer_that_a_liar_lets_in_ends_up_with_the_key_of_the_others() {
    for epoch in [1, 1 << 16, u64::MAX] {
        let mut siege = Siege::new(4);
        let secret = [9; 32];
        let lie = |core: &mut Membership, now| {
            Hostile::new(core, now).use_key(&WireKey { epoch, secret })
        };
        siege.network.command(siege.liar, lie).unwrap();
        let contact = plain_options(3).local.advertised;
        let trust = Authority::new(1).trust(4, 0);
        let newcomer =
            siege
                .network
                .add_node(options(4, &trust), Some(trust), vec![contact.into()]);
        siege.network.start(newcomer);
        siege.honest.push(newcomer);
        siege.run(60);
        let used: Vec<_> = siege
            .honest
            .iter()
            .map(|node| active(&siege.network, *node))
            .collect();
        assert!(used.iter().all(|key| *key == used[0]), "{epoch}: {used:?}");
        siege.rotate(|_| {});
        siege.assert_nobody_was_doubted();
    }
}

/// Each node is a contact point of others. Therefore most nodes have given away their own key
/// before they are admitted.
#[test]
fn fifty_nodes_that_start_together_end_up_with_one_key() {
    let mut network = Network::new(NetworkOptions::default(), SEED);
    let authority = Authority::new(1);
    let nodes: Vec<_> = (0..50)
        .map(|number| {
            let trust = authority.trust(number, 0);
            let contacts =
                [1, 7, 20].map(|step| plain_options((number + step) % 50).local.advertised.into());
            network.add_node(options(number, &trust), Some(trust), contacts.to_vec())
        })
        .collect();
    network.start_all();
    let is_one = |network: &Network| {
        let first = held(network, nodes[0]);
        first.len() == 1 && nodes.iter().all(|node| held(network, *node) == first)
    };
    let took = network.run_until(secs(120), STEP, is_one).unwrap();
    println!("figure 50 nodes that start together hold one key after {took:?}");
    assert!(took.is_some());
    assert!(network.views_are_complete());
    assert!(was_nobody_doubted(&network, 0), "{}", network.transcript());
}

/// The checks of datagrams from outsiders depend on this. A tag covers every byte and the pair of
/// members.
#[test]
fn no_byte_of_a_datagram_can_be_changed_and_nobody_else_can_send_it() {
    let mut siege = Siege::new(3);
    let (victim, other) = (siege.honest[0], siege.honest[1]);
    let mut body = Vec::new();
    let (probe, view, asked) = (1, 2, None);
    encode_message(&GossipMessage::Ping { probe, view, asked }, &mut body);
    let mut seal = |from: NodeId| {
        let seal =
            |core: &mut Membership, now| Hostile::new(core, now).seal_datagram(&id(victim), &body);
        siege.network.command(from, seal).unwrap()
    };
    let (sound, lie) = (seal(other), seal(siege.liar));
    let from = ([127, 0, 0, 1], 9).into();
    for at in 0..sound.len() {
        let mut altered = sound.clone();
        altered[at] ^= 1;
        assert!(
            siege
                .network
                .inject(victim, from, &altered)
                .unwrap()
                .is_err(),
            "byte {at}"
        );
    }
    // The liar has the gossip key, and claims to be the other member.
    let name = lie.len() - parse(&lie).unwrap().body.len() - 16 - 3;
    let mut forged = lie;
    assert_eq!(forged[name], b'2');
    forged[name] = b'1';
    let taken = siege.network.inject(victim, from, &forged).unwrap();
    assert!(
        matches!(taken, Err(DatagramError::Tag(_) | DatagramError::Body(_))),
        "{taken:?}"
    );
    siege.network.inject(victim, from, &sound).unwrap().unwrap();
}
