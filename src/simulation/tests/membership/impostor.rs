//! A process has the id of a member, but another key. The cluster's CA has signed its certificate,
//! but the id belongs to the member's key. Members dial the process, because it has the member's
//! address or the address of a contact point. It must learn nothing from them.

use std::net::SocketAddr;
use std::time::Duration;

use super::tls::{Authority, STEP, cluster, formed};
use crate::{Network, NodeId, plain_options};
use phalanx_gossip::wire::frame::PageEntry;
use phalanx_gossip::wire::hello::Introduction;
use phalanx_gossip::wire::refusal::Code;
use phalanx_protocol::admission::Peer;
use phalanx_protocol::membership::*;
use phalanx_trust::Trust;

const SEED: u64 = 12;

/// An action of a member. It receives the impostor's address.
type Deed = fn(Hostile<'_>, SocketAddr);

/// Three members know a fourth one. An impostor has just started in its place.
struct Story {
    network: Network,
    impostor: NodeId,
    members: [NodeId; 3],
    /// The gossip keys of the cluster.
    keys: Vec<u64>,
}

impl Story {
    fn new(addr: SocketAddr) -> Self {
        let (mut network, nodes) = formed(4, SEED);
        network.run_for(Duration::from_secs(5)).unwrap();
        let impostor = nodes[3];
        let keys = network.membership(nodes[0]).unwrap().keys().ids();
        network.set_trust(impostor, Authority::new(1).trust(3, 1));
        network.restart_at(impostor, addr);
        Self {
            network,
            impostor,
            members: [nodes[0], nodes[1], nodes[2]],
            keys,
        }
    }

    fn at(&self, node: NodeId) -> &Membership {
        self.network.membership(node).unwrap()
    }

    /// Gives a member the impostor's introduction, as if the member had met the impostor.
    fn introduce(&mut self, member: NodeId) -> Introduction {
        self.network.run_for(Duration::from_millis(100)).unwrap();
        let introduction = introduction_of(self.at(self.impostor)).unwrap();
        let introduction = introduction.clone();
        verify(&mut self.network, member, introduction.clone());
        introduction
    }

    /// Makes the impostor know the first member, as if the impostor had once been a member itself.
    fn acquaint(&mut self) {
        let member = self.at(self.members[0]);
        let introduction = introduction_of(member).unwrap().clone();
        let (id, record) = (member.local().id().clone(), member.local().encoded());
        let entry = PageEntry {
            record: record.to_vec(),
            verdict: None,
        };
        verify(&mut self.network, self.impostor, introduction);
        let take =
            |impostor: &mut Membership, now| Hostile::new(impostor, now).take_entry(id, entry);
        let taken = self.network.command(self.impostor, take).unwrap();
        assert_eq!(taken, Some(None));
    }

    /// A member repeats an action while the id still belongs to its owner. Nothing may change.
    fn after(mut self, what: &str, does: Deed) {
        let addr = self.at(self.impostor).local().record().addr;
        let known = self.at(self.impostor).members().count();
        for _ in 0..3 {
            let act = |member: &mut Membership, now| does(Hostile::new(member, now), addr);
            self.network.command(self.members[0], act).unwrap();
            self.network.run_for(Duration::from_secs(1)).unwrap();
            let impostor = self.at(self.impostor);
            assert_eq!(impostor.members().count(), known, "{what}");
            let got = impostor.keys().ids();
            assert!(!got.iter().any(|id| self.keys.contains(id)), "{what}");
            for member in self.members {
                assert_eq!(self.at(member).keys().ids(), self.keys, "{what}");
            }
        }
        let refusals = self.at(self.members[0]).connections().refusals();
        let is_refused = |refusal: &Refusal| refusal.code == Code::MemberIdInUse;
        assert!(refusals.iter().any(is_refused), "{what}: {refusals:?}");
    }
}

fn verify(network: &mut Network, node: NodeId, introduction: Introduction) {
    let verify = |node: &mut Membership, now| Hostile::new(node, now).verify(introduction);
    network.command(node, verify).unwrap();
    network.run_for(Duration::from_millis(100)).unwrap();
}

fn held_addr() -> SocketAddr {
    plain_options(3).local.advertised
}

fn elsewhere() -> SocketAddr {
    plain_options(9).local.advertised
}

#[test]
fn a_member_does_not_join_through_an_impostor() {
    for addr in [held_addr(), elsewhere()] {
        Story::new(addr).after("join", |mut member, addr| member.join(addr));
    }
}

/// The impostor says that it knows the member, so neither needs to join first.
#[test]
fn a_member_does_not_talk_to_an_impostor() {
    let jobs: [(&str, Deed); 3] = [
        ("push-pull", |mut member, _| {
            member.push_pull(&plain_options(3).local.id);
        }),
        ("gossip", |mut member, _| {
            member.gossip(&plain_options(3).local.id, vec![0; 64]);
        }),
        ("join", |mut member, addr| member.join(addr)),
    ];
    for (what, does) in jobs {
        let mut story = Story::new(held_addr());
        story.acquaint();
        story.after(what, does);
    }
}

/// The joiner was admitted while its id was free. Before its join was complete, another node has
/// proven that the id belongs to it.
#[test]
fn a_joiner_that_has_become_an_impostor_is_not_taken_in_and_its_keys_neither() {
    let mut story = Story::new(held_addr());
    let member = story.members[0];
    let introduction = story.introduce(member);
    let impostor = story.at(story.impostor);
    let peer = Peer {
        addr: held_addr(),
        id: impostor.local().id().clone(),
        generation: impostor.local().version().generation,
        introduction: Some(introduction.hash()),
        leaf: None,
        key_ids: impostor.keys().ids(),
        lineage: None,
    };
    let record = impostor.local().encoded().to_vec();
    let bring = |impostor: &mut Membership, now| Hostile::new(impostor, now).hand_out_keys();
    let ring = story.network.command(story.impostor, bring).unwrap();
    let held = story.at(member).member(&peer.id).unwrap().clone();
    let commit = |member: &mut Membership, now| {
        Hostile::new(member, now).commit_joiner(&peer, &record, &ring);
    };
    story.network.command(member, commit).unwrap();
    let member = story.at(member);
    assert_eq!(member.member(&peer.id).unwrap().record(), held.record());
    assert_eq!(member.keys().ids(), story.keys);
}

/// The impostor may be the same host, restored without its key. It does not prevent the death of
/// the earlier generation, although a process answers at the address. It is admitted after the
/// member has been dead for long enough.
#[test]
fn who_was_an_impostor_is_let_in_once_the_id_is_free() {
    let Story {
        mut network,
        impostor,
        ..
    } = Story::new(held_addr());
    let wait = 2 * plain_options(0).params.failure_timeout;
    let has_company = |network: &Network| network.live_members_seen_by(impostor) > 1;
    let early = network.run_until(wait, STEP, has_company).unwrap();
    assert_eq!(early, None, "{}", network.transcript());
    let late = network.run_until(3 * wait, STEP, Network::views_are_complete);
    assert!(late.unwrap().is_some(), "{}", network.transcript());
}

/// Starts a node with this certificate. Returns whether a member admits it within this time.
fn is_let_in(
    network: &mut Network,
    (node, addr): (NodeId, SocketAddr),
    trust: Trust,
    within: Duration,
) -> bool {
    network.set_trust(node, trust);
    network.restart_at(node, addr);
    let has_company = |network: &Network| network.live_members_seen_by(node) > 1;
    let let_in = network.run_until(within, STEP, has_company);
    let_in.unwrap().is_some()
}

/// The member has left, and an impostor asks for its id until the member is back.
#[test]
fn a_member_that_restarts_in_good_order_keeps_its_id() {
    let authority = Authority::new(1);
    for addr in [held_addr(), elsewhere()] {
        let (mut network, nodes) = formed(4, SEED);
        let member = nodes[3];
        network.leave(member);
        network.run_for(Duration::from_secs(2)).unwrap();
        let (at, wait) = ((member, addr), Duration::from_secs(15));
        assert!(!is_let_in(&mut network, at, authority.trust(3, 1), wait));
        network.crash(member);
        let (at, soon) = ((member, held_addr()), Duration::from_secs(1));
        assert!(is_let_in(&mut network, at, authority.trust(3, 0), soon));
    }
}

/// The member has a new certificate at each start.
#[test]
fn a_rule_lets_a_member_with_a_new_key_back_at_once_and_no_other_certificate_ever() {
    let authority = Authority::new(1);
    let trust = |number| authority.bound_trust(number, 0);
    let (mut network, nodes) = cluster(4, SEED, trust, |_| {});
    let member = (nodes[3], held_addr());
    for (end, serial) in [
        (Network::leave as fn(&mut Network, NodeId), 1),
        (Network::crash, 2),
    ] {
        end(&mut network, nodes[3]);
        network.run_for(Duration::from_secs(2)).unwrap();
        let (soon, long) = (Duration::from_secs(1), Duration::from_secs(30));
        let other = authority.bound_trust(2, serial);
        assert!(!is_let_in(&mut network, member, other, long));
        network.crash(nodes[3]);
        let renewed = authority.bound_trust(3, serial);
        assert!(is_let_in(&mut network, member, renewed, soon));
    }
}
