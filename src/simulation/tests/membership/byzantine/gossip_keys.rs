//! Attacks on gossip keys. They neither partition the other members nor prevent a rotation, and no
//! member can authenticate a datagram in another member's name.

use std::collections::BTreeSet;
use std::time::Duration;

use super::SEED;
use crate::tests::membership::tls::{STEP, TestCa, cluster, had_no_suspicions, options};
use crate::tests::secs;
use crate::{Network, NetworkOptions, NodeId, plain_options};
use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::datagram::{KeyId, parse};
use phalanx_gossip::wire::frame::WireKey;
use phalanx_gossip::wire::message::{GossipMessage, encode_message};
use phalanx_protocol::crypto::EPOCH_JUMP_MAX;
use phalanx_protocol::membership::*;

fn id(node: NodeId) -> MemberId {
    plain_options(u32::try_from(node.index()).unwrap()).local.id
}

/// A cluster whose last member is Byzantine and has a connection with each other member.
struct KeyAttack {
    network: Network,
    honest: Vec<NodeId>,
    attacker: NodeId,
    junk: u64,
}

impl KeyAttack {
    fn new(count: u32) -> Self {
        Self::with_rules(count, false)
    }

    /// Like `new`, but the honest members may have rules that bind certificates to member ids.
    fn with_rules(count: u32, has_rules: bool) -> Self {
        let authority = TestCa::new(1);
        let trust = |number| {
            if has_rules && number + 1 < count {
                authority.bound_trust(number, 0)
            } else {
                authority.trust(number, 0)
            }
        };
        let (network, mut honest) = cluster(count, SEED, trust, |_| {});
        let attacker = honest.pop().unwrap();
        let mut attack = Self {
            network,
            honest,
            attacker,
            junk: 0,
        };
        for node in attack.honest.clone() {
            let sync = |core: &mut Membership, now| ByzantineNode::new(core, now).sync(&id(node));
            attack.network.command(attack.attacker, sync).unwrap();
        }
        attack.run(10);
        attack
    }

    fn run(&mut self, seconds: u64) {
        self.network.run_for(secs(seconds)).unwrap();
    }

    /// Advertises to one member a key that no other member has. Its epoch is as far ahead as the
    /// member accepts. The attacker reports that it uses another key.
    fn advertise_junk_key(&mut self, victim: NodeId) {
        self.junk += 1;
        let mut secret = [7; 32];
        secret[..8].copy_from_slice(&self.junk.to_be_bytes());
        let epoch = status(&self.network, victim).active_epoch;
        let keys = [epoch, epoch.wrapping_add(EPOCH_JUMP_MAX)];
        let keys = keys.map(|epoch| WireKey { epoch, secret }).to_vec();
        let show =
            |core: &mut Membership, now| ByzantineNode::new(core, now).send_keys(&id(victim), keys);
        assert!(
            self.network.command(self.attacker, show).unwrap(),
            "no connection"
        );
    }

    /// An operator rotates the keys, while the attacker repeats `step` ten times a second. Returns
    /// how long it takes until all honest members use a new key.
    fn rotate(&mut self, mut step: impl FnMut(&mut Self)) -> Duration {
        let before: Vec<_> = self
            .honest
            .iter()
            .flat_map(|node| key_ids(&self.network, *node))
            .collect();
        let rotate = self
            .network
            .command(self.honest[0], Membership::rotate_keys);
        rotate.unwrap().unwrap();
        let pause = Duration::from_millis(100);
        for count in 1..=2_000 {
            step(self);
            self.network.run_for(pause).unwrap();
            let used: BTreeSet<_> = self
                .honest
                .iter()
                .map(|node| active(&self.network, *node))
                .collect();
            if used.len() == 1 && used.iter().all(|key| !before.contains(&key.0)) {
                return pause * count;
            }
        }
        let status = self.honest.iter().map(|node| status(&self.network, *node));
        panic!("{:?}", status.collect::<Vec<_>>());
    }

    /// Returns the number of datagrams that honest members have dropped because of their tags.
    fn dropped_datagrams(&self) -> u64 {
        let stats = self
            .honest
            .iter()
            .map(|node| self.network.membership(*node).unwrap().stats());
        stats
            .map(|stats| stats.datagrams.unknown_key + stats.datagrams.bad_tag)
            .sum()
    }

    fn assert_no_suspicions(&self) {
        let transcript = self.network.transcript();
        assert!(had_no_suspicions(&self.network, 0), "{transcript}");
    }
}

fn status(network: &Network, node: NodeId) -> GossipKeyStatus {
    network.membership(node).unwrap().keys().status().unwrap()
}

fn active(network: &Network, node: NodeId) -> KeyId {
    network.membership(node).unwrap().keys().active()
}

fn key_ids(network: &Network, node: NodeId) -> Vec<u64> {
    network.membership(node).unwrap().keys().ids()
}

#[test]
fn flood_of_bogus_gossip_keys_cannot_block_rotation() {
    let mut attack = KeyAttack::new(4);
    let victim = attack.honest[0];
    for _ in 0..700 {
        (0..100).for_each(|_| attack.advertise_junk_key(victim));
        attack.network.run_for(Duration::from_millis(10)).unwrap();
    }
    attack.run(1);
    let before = attack.dropped_datagrams();
    attack.run(30);
    assert_eq!(attack.dropped_datagrams(), before, "all read all");
    for _ in 0..2 {
        let took = attack.rotate(|_| {});
        println!("figure rotated after 70,000 junk keys in {took:?}");
        assert!(took < secs(70), "{took:?}");
    }
    attack.assert_no_suspicions();
}

#[test]
fn sending_members_different_bogus_keys_cannot_block_rotation() {
    for (count, has_rules) in [(3, false), (3, true), (4, false), (10, false)] {
        let mut attack = KeyAttack::with_rules(count, has_rules);
        let advertise_junk = |attack: &mut KeyAttack| {
            let honest = attack.honest.clone();
            honest
                .into_iter()
                .for_each(|node| attack.advertise_junk_key(node));
        };
        let during = [(); 3].map(|()| attack.rotate(advertise_junk));
        println!("figure {count} members: rotated during the attack in {during:?}");
        assert!(during.iter().all(|took| *took < secs(70)), "{during:?}");
        let dropped = attack.dropped_datagrams();
        attack.run(5);
        let before = attack.dropped_datagrams();
        let took = attack.rotate(|_| {});
        println!(
            "figure {count} members: {dropped} datagrams unread during the attack, rotated after it in {took:?}"
        );
        assert!(took < secs(70), "{count}: {took:?}");
        // If a member lacks the key of a datagram, it requests the key immediately.
        let missed = attack.dropped_datagrams() - before;
        assert!(missed < u64::from(count), "{count}: {missed} unread");
        attack.assert_no_suspicions();
    }
}

/// The Sybil members say again and again that they have only the old key.
#[test]
fn sybils_do_not_block_key_rotation() {
    for has_rules in [false, true] {
        let mut attack = KeyAttack::with_rules(4, has_rules);
        // The invariants do not know members that do not exist.
        attack.network.world.checker.set_unchecked();
        let trust = TestCa::new(1).trust(3, 0);
        let addr = ([192, 0, 2, 1], 9).into();
        let create = |core: &mut Membership, now| {
            let mut attacker = ByzantineNode::new(core, now);
            let id = |number| MemberId::new(&format!("0-nobody-{number}")).unwrap();
            (0..10)
                .map(|number| attacker.create_sybil(&trust, &id(number), addr))
                .collect::<Vec<_>>()
        };
        let mut sybils = attack.network.command(attack.attacker, create).unwrap();
        attack.run(1);
        let mut accepted = 0;
        let took = attack.rotate(|attack| {
            for victim in attack.honest.clone() {
                let speak = |core: &mut Membership, now| {
                    let mut attacker = ByzantineNode::new(core, now);
                    attacker.sync(&id(victim));
                    sybils
                        .iter_mut()
                        .map(|sybil| {
                            attacker.announce(sybil);
                            attacker.datagram_from(sybil, &id(victim), &GossipMessage::Gossip)
                        })
                        .collect::<Vec<_>>()
                };
                let payloads = attack.network.command(attack.attacker, speak).unwrap();
                for payload in payloads {
                    // Datagrams of evicted members are dropped, and so are those of members that
                    // the identity rules refuse.
                    let result = attack.network.inject(victim, addr, &payload).unwrap();
                    accepted += u32::from(result.is_ok());
                }
            }
        });
        println!("figure rotated in {took:?}, {accepted} datagrams of sybils heard");
        assert_eq!(accepted == 0, has_rules, "{accepted}");
        assert!(took < secs(35), "{took:?}");
    }
}

/// The attacker admits a joiner, and gives it a key of the last epoch that no other member has.
#[test]
fn joiner_via_attacker_converges_on_cluster_key() {
    for epoch in [1, 1 << 16, u64::MAX] {
        let mut attack = KeyAttack::new(4);
        let secret = [9; 32];
        let use_own_key = |core: &mut Membership, now| {
            ByzantineNode::new(core, now).use_key(&WireKey { epoch, secret })
        };
        attack
            .network
            .command(attack.attacker, use_own_key)
            .unwrap();
        let contact = plain_options(3).local.advertised;
        let trust = TestCa::new(1).trust(4, 0);
        let joiner = attack
            .network
            .add_node(options(4, &trust), Some(trust), vec![contact.into()]);
        attack.network.start(joiner);
        attack.honest.push(joiner);
        attack.run(60);
        let used: Vec<_> = attack
            .honest
            .iter()
            .map(|node| active(&attack.network, *node))
            .collect();
        assert!(used.iter().all(|key| *key == used[0]), "{epoch}: {used:?}");
        attack.rotate(|_| {});
        attack.assert_no_suspicions();
    }
}

/// Each node is a contact point of others. Therefore most nodes have given away their own key
/// before they are admitted.
#[test]
fn concurrent_bootstrap_converges_on_one_gossip_key() {
    assert_bootstrap_converges_on_one_key(12);
}

#[test]
#[ignore = "large cluster"]
fn large_concurrent_bootstrap_converges_on_one_gossip_key() {
    assert_bootstrap_converges_on_one_key(50);
}

fn assert_bootstrap_converges_on_one_key(count: u32) {
    let mut network = Network::new(NetworkOptions::default(), SEED);
    let authority = TestCa::new(1);
    let nodes: Vec<_> = (0..count)
        .map(|number| {
            let trust = authority.trust(number, 0);
            let contacts = [1, 7, 20].map(|step| {
                plain_options((number + step) % count)
                    .local
                    .advertised
                    .into()
            });
            network.add_node(options(number, &trust), Some(trust), contacts.to_vec())
        })
        .collect();
    network.start_all();
    let is_one = |network: &Network| {
        let first = key_ids(network, nodes[0]);
        first.len() == 1 && nodes.iter().all(|node| key_ids(network, *node) == first)
    };
    let took = network.run_until(secs(120), STEP, is_one).unwrap();
    println!("figure {count} nodes that start together hold one key after {took:?}");
    assert!(took.is_some());
    assert!(network.views_are_complete());
    assert!(had_no_suspicions(&network, 0), "{}", network.transcript());
}

/// The checks of datagrams from outsiders depend on this. A tag covers every byte and the pair of
/// members.
#[test]
fn datagram_mac_rejects_tampering_and_spoofing() {
    let mut attack = KeyAttack::new(3);
    let victim = attack.honest[0];
    let other = attack.honest[1];
    let mut body = Vec::new();
    let probe = 1;
    let view = 2;
    let origin = None;
    encode_message(
        &GossipMessage::Ping {
            probe,
            view,
            origin,
        },
        &mut body,
    );
    let mut seal = |from: NodeId| {
        let seal = |core: &mut Membership, now| {
            ByzantineNode::new(core, now).seal_datagram(&id(victim), &body)
        };
        attack.network.command(from, seal).unwrap()
    };
    let valid = seal(other);
    let of_attacker = seal(attack.attacker);
    let from = ([127, 0, 0, 1], 9).into();
    for at in 0..valid.len() {
        let mut altered = valid.clone();
        altered[at] ^= 1;
        assert!(
            attack
                .network
                .inject(victim, from, &altered)
                .unwrap()
                .is_err(),
            "byte {at}"
        );
    }
    // The attacker has the gossip key, and claims to be the other member.
    let name = of_attacker.len() - parse(&of_attacker).unwrap().body.len() - 16 - 3;
    let mut forged = of_attacker;
    assert_eq!(forged[name], b'2');
    forged[name] = b'1';
    let result = attack.network.inject(victim, from, &forged).unwrap();
    assert!(
        matches!(result, Err(DatagramError::Tag(_) | DatagramError::Body(_))),
        "{result:?}"
    );
    attack
        .network
        .inject(victim, from, &valid)
        .unwrap()
        .unwrap();
}
