//! Attacks by outsiders and by lying members on the core that also runs in production. A liar is an
//! admitted member. It has the gossip keys, and signs with its own key.

mod detection;
mod invented;
mod keys;

use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64;

use super::tls::{Authority, STEP, formed};
use crate::{Change, Effect, Loss, Network, NodeId, Rule, plain_options};
use phalanx_gossip::member::{
    Generation, Incarnation, MemberId, MemberRecord, MemberState, Metadata, MetadataStamp,
    MetadataTag, Participation, Role,
};
use phalanx_gossip::wire::datagram::{DatagramGroup, DatagramHeader, KeyId, encode_header};
use phalanx_gossip::wire::frame::{Frame, PageEntry, WireVerdict};
use phalanx_gossip::wire::hello::{Introduction, IntroductionFields};
use phalanx_gossip::wire::message::{GossipMessage, encode_message};
use phalanx_gossip::wire::metadata::SealedMetadata;
use phalanx_gossip::wire::refusal::Code;
use phalanx_gossip::wire::update::{
    AccusationKind, AccusationRef, decode_record, encode_accusation, encode_record, record_body,
    record_statement,
};
use phalanx_protocol::membership::*;
use phalanx_protocol::seal::{Secrets, Seed};

const SEED: u64 = 11;

/// Four members. One is the owner of the attacked id, one lies, and two are its victims.
struct Story {
    network: Network,
    owner: NodeId,
    liar: NodeId,
    victims: [NodeId; 2],
}

impl Story {
    fn new() -> Self {
        let (mut network, nodes) = formed(4, SEED);
        network.run_for(Duration::from_secs(5)).unwrap();
        Self {
            network,
            owner: nodes[1],
            liar: nodes[2],
            victims: [nodes[0], nodes[3]],
        }
    }

    fn id(&self, node: NodeId) -> MemberId {
        let number = u32::try_from(node.index()).unwrap();
        plain_options(number).local.id
    }

    fn at(&self, node: NodeId) -> &Membership {
        self.network.membership(node).unwrap()
    }

    /// Returns a node's record of the owner.
    fn held_by(&self, node: NodeId) -> Member {
        self.at(node).member(&self.id(self.owner)).unwrap().clone()
    }

    /// Sends these updates from the liar to both victims.
    fn tell(&mut self, updates: &[Vec<u8>]) {
        let mut body = Vec::new();
        encode_message(&GossipMessage::Gossip, &mut body);
        updates.iter().for_each(|update| body.extend(update));
        for victim in self.victims {
            let to = self.id(victim);
            let from = self.at(self.liar).local().record().addr;
            let seal =
                |liar: &mut Membership, now| Hostile::new(liar, now).seal_datagram(&to, &body);
            let payload = self.network.command(self.liar, seal).unwrap();
            self.network
                .inject(victim, from, &payload)
                .unwrap()
                .unwrap();
        }
    }

    /// Returns a record with the liar's signature.
    fn sign(&mut self, record: &MemberRecord) -> Vec<u8> {
        let statement = record_statement(&plain_options(0).cluster, &record_body(record));
        let sign = |liar: &mut Membership, now| Hostile::new(liar, now).sign(&statement);
        let signature = self.network.command(self.liar, sign).unwrap();
        encode_record(record, &signature)
    }

    /// Sends a victim a sync page with this record from the liar. Returns `None` if that ends the
    /// sync.
    fn show(&mut self, record: &[u8], verdict: Option<WireVerdict>) -> Option<Option<PageEntry>> {
        let liar = self.id(self.liar);
        let entry = PageEntry {
            record: record.to_vec(),
            verdict,
        };
        let take = |victim: &mut Membership, now| Hostile::new(victim, now).take_entry(liar, entry);
        self.network.command(self.victims[0], take).unwrap()
    }

    fn records(&self, node: NodeId) -> RecordStats {
        self.at(node).stats().records
    }

    fn run(&mut self, millis: u64) {
        self.network.run_for(Duration::from_millis(millis)).unwrap();
    }
}

fn accusation(of: &Member, ahead: u32, verdict: AccusationKind) -> Vec<u8> {
    encode_accusation(&AccusationRef {
        id: of.id().as_str(),
        generation: of.record().generation,
        incarnation: Incarnation::new(of.record().incarnation.get() + ahead),
        verdict,
        accuser: "3",
    })
}

/// A change that a liar makes to another member's record.
type Lie = fn(&mut MemberRecord);

const LIES: [(&str, Lie); 7] = [
    ("moves it", |record| record.addr.set_port(9)),
    ("raises its incarnation", |_| {}),
    ("takes its datagrams away", |record| record.udp = false),
    ("changes its role", |record| record.role = Role::Gateway),
    ("raises its metadata version", |record| {
        record.metadata = MetadataStamp {
            version: 7,
            commitment: Some(MetadataTag([7; 16])),
        };
    }),
    ("has it leave", |record| {
        record.participation = Participation::Left
    }),
    ("begins a life for it", |record| {
        record.generation = record.generation.next();
    }),
];

/// Returns a lie about the owner in every form that a liar can give it. One is unsigned, and one
/// has the owner's last signature. The others have the liar's signature, and name the owner's
/// introduction, the liar's own, or none.
fn forgeries(story: &mut Story, lie: Lie) -> [Vec<u8>; 5] {
    let held = story.held_by(story.victims[0]);
    let mut record = held.record().clone();
    record.incarnation = record.incarnation.next().unwrap();
    lie(&mut record);
    let mut of_liars_introduction = record.clone();
    of_liars_introduction.introduction = story.at(story.liar).local().record().introduction;
    let mut without_introduction = record.clone();
    without_introduction.introduction = None;
    let owners_signature = decode_record(held.encoded()).unwrap().signature;
    [
        encode_record(&record, &[]),
        encode_record(&record, owners_signature),
        story.sign(&record),
        story.sign(&of_liars_introduction),
        story.sign(&without_introduction),
    ]
}

#[test]
fn a_liar_cannot_speak_for_another_member() {
    let mut story = Story::new();
    let held = story.victims.map(|victim| story.held_by(victim));
    for (what, lie) in LIES {
        let forgeries = forgeries(&mut story, lie);
        let before = story.victims.map(|victim| story.records(victim).forged);
        for forgery in &forgeries {
            story.tell(std::slice::from_ref(forgery));
        }
        story.run(500);
        for (n, victim) in story.victims.into_iter().enumerate() {
            let now = story.held_by(victim);
            assert_eq!(now.record(), held[n].record(), "{what}");
            assert_eq!(now.state(), MemberState::Alive, "{what}");
            let forged = story.records(victim).forged - before[n];
            assert_eq!(forged, forgeries.len() as u64, "{what}");
        }
    }
}

/// The same lie fails in a sync or a join, because a page with a forged record ends the exchange.
#[test]
fn a_liar_cannot_speak_for_another_member_in_a_page() {
    let mut story = Story::new();
    let held = story.held_by(story.victims[0]);
    for (what, lie) in LIES {
        for forgery in forgeries(&mut story, lie) {
            for verdict in [None, Some(WireVerdict::Suspect), Some(WireVerdict::Dead)] {
                assert_eq!(story.show(&forgery, verdict), None, "{what}");
                let now = story.held_by(story.victims[0]);
                assert_eq!(
                    (now.record(), now.state()),
                    (held.record(), MemberState::Alive)
                );
            }
        }
    }
}

/// The liar sends metadata in the owner's name, without a request. The victim closes the
/// connection, and ignores the metadata.
#[test]
fn metadata_that_nobody_asked_for_ends_the_connection_it_came_on() {
    let mut story = Story::new();
    let (liar, owner) = (story.id(story.liar), story.id(story.owner));
    let take = |victim: &mut Membership, now| {
        let mut links = victim
            .connections()
            .members()
            .filter(|(_, id)| **id == liar);
        let link = links.next().map(|(link, _)| link)?;
        drop(links);
        let sealed = SealedMetadata::new([7; 32], &Metadata::default());
        let frame = Frame::Metadata {
            entries: vec![sealed],
            last: true,
        };
        let refused = victim.handle_frame(now, link, frame).unwrap_err();
        let is_open = victim.connections().members().any(|(open, _)| open == link);
        Some((refused.code, is_open))
    };
    let mut taken = Vec::new();
    for victim in story.victims {
        taken.extend(story.network.command(victim, take).unwrap());
    }
    assert!(!taken.is_empty(), "nobody has a connection to the liar");
    assert!(
        taken
            .iter()
            .all(|end| *end == (Code::ProtocolViolation, false))
    );
    assert!(story.at(story.victims[0]).metadata(&owner).is_none());
}

#[test]
fn a_liars_verdict_in_a_page_makes_nobody_suspect() {
    let mut story = Story::new();
    let held = story.held_by(story.victims[0]);
    for verdict in [WireVerdict::Suspect, WireVerdict::Dead] {
        for _ in 0..20 {
            assert!(story.show(held.encoded(), Some(verdict)).is_some());
            story.run(100);
        }
    }
    let doubts = |change: &&Change| change.to.state != MemberState::Alive;
    assert_eq!(story.network.transcript().changes().find(doubts), None);
}

#[test]
fn a_liar_cannot_raise_the_incarnation_of_whom_it_lies_to() {
    let mut story = Story::new();
    let own = story.victims.map(|victim| story.at(victim).local().clone());
    for ahead in [1, 1 << 20, u32::MAX] {
        let updates = own.clone().map(|own| {
            let ahead = ahead.min(u32::MAX - own.record().incarnation.get());
            accusation(&own, ahead, AccusationKind::Suspect)
        });
        story.tell(&updates);
        let mut record = own[0].record().clone();
        record.incarnation = Incarnation::new(record.incarnation.get() + 5);
        let forged = [encode_record(&record, &[]), story.sign(&record)];
        story.tell(&forged);
    }
    for (victim, own) in story.victims.into_iter().zip(own) {
        assert_eq!(story.at(victim).local().record(), own.record());
    }
}

/// In a larger cluster, three of ten datagrams are lost, and the liar accuses one member after the
/// other for five minutes. Each record still has only its owner's data, and all members are alive
/// as soon as the liar stops.
#[test]
fn a_liar_in_a_lossy_cluster_changes_nothing_that_lasts() {
    let (mut network, nodes) = formed(10, SEED);
    let (liar, others) = nodes.split_last().unwrap();
    let loss = network.impose(Rule::everywhere(None, Effect::Lose(Loss::percent(30))));
    let mut rng = Pcg64::seed_from_u64(SEED);
    for _ in 0..60 {
        let [victim, accused] = [(); 2].map(|()| others[rng.random_range(0..others.len())]);
        let of = network.membership(accused).unwrap().local().clone();
        let to = network.membership(victim).unwrap().local().id().clone();
        let mut body = Vec::new();
        encode_message(&GossipMessage::Gossip, &mut body);
        body.extend(accusation(&of, 0, AccusationKind::Dead));
        let seal = |liar: &mut Membership, now| Hostile::new(liar, now).seal_datagram(&to, &body);
        let payload = network.command(*liar, seal).unwrap();
        let from = network.membership(*liar).unwrap().local().record().addr;
        network.inject(victim, from, &payload).unwrap().unwrap();
        network.run_for(Duration::from_secs(5)).unwrap();
    }
    network.lift(loss);
    // The last refutation may not have arrived yet.
    let are_records_right = |network: &Network| {
        let member = |node: &NodeId| network.membership(*node).unwrap();
        let is_known = |own: &Member, observer: &NodeId| {
            let held = member(observer).member(own.id());
            held.is_some_and(|held| held.record() == own.record())
        };
        let mut owners = nodes.iter().map(|owner| member(owner).local());
        owners.all(|own| nodes.iter().all(|observer| is_known(own, observer)))
    };
    let is_back = |network: &Network| network.views_are_complete() && are_records_right(network);
    let back = network.run_until(Duration::from_secs(15), STEP, is_back);
    assert!(back.unwrap().is_some(), "seed {SEED}");
}

/// Returns an introduction for the owner's id with the liar's certificate, as valid as the liar can
/// make it, and a matching record.
fn claim_of_the_owners_id(story: &Story, later: i64) -> (Introduction, Vec<u8>) {
    let held = story.held_by(story.victims[0]).record().clone();
    let generation = held.generation.get().checked_add_signed(later).unwrap();
    let generation = Generation::new(generation);
    let trust = Authority::new(1).trust(2, 0);
    let gossip = Secrets::new(Seed::new([9; 32])).gossip_key_pair();
    let options = plain_options(2);
    let fields = IntroductionFields {
        cluster: options.cluster.clone(),
        cluster_id: None,
        id: held.id.clone(),
        generation,
        serial: 1,
        gossip_key: gossip.public(),
        agreement_key: gossip.agreement(),
        advertised: options.local.advertised.to_string(),
        leaf: *trust.leaf_sha256().as_bytes(),
        quic: None,
    };
    let introduction = sign_introduction(&trust, &fields);
    let record = MemberRecord {
        generation,
        incarnation: Incarnation::new(held.incarnation.get() + 1),
        addr: options.local.advertised,
        participation: Participation::Active,
        introduction: Some(introduction.hash().tag()),
        ..held
    };
    let statement = record_statement(&options.cluster, &record_body(&record));
    let record = encode_record(&record, &gossip.sign(&statement));
    (introduction, record)
}

/// The way in which a generation ends.
type Ending = fn(&mut Network, NodeId);

/// Gives the victims the introduction, as if they had fetched it.
fn introduce(story: &mut Story, introduction: &Introduction) {
    for victim in story.victims {
        let introduction = introduction.clone();
        let verify = |node: &mut Membership, now| Hostile::new(node, now).verify(introduction);
        story.network.command(victim, verify).unwrap();
    }
    story.run(100);
}

#[test]
fn a_liar_cannot_take_a_members_id_with_its_own_key() {
    for later in [0, 1, 1_000] {
        let mut story = Story::new();
        let before = story.held_by(story.victims[0]);
        let (introduction, record) = claim_of_the_owners_id(&story, later);
        introduce(&mut story, &introduction);
        story.tell(&[record]);
        for victim in story.victims {
            assert_eq!(story.held_by(victim).record(), before.record());
            assert_eq!(story.records(victim).other_key, 1, "{later} later");
        }
    }
}

#[test]
fn an_id_is_free_for_another_key_once_its_holder_has_been_gone_for_long_enough() {
    let wait = 2 * plain_options(0).params.failure_timeout;
    let rows: [(Ending, MemberState, Duration, bool); 4] = [
        (Network::crash, MemberState::Dead, wait * 9 / 10, false),
        (Network::crash, MemberState::Dead, wait, true),
        (Network::leave, MemberState::Left, wait * 9 / 10, false),
        (Network::leave, MemberState::Left, wait, true),
    ];
    for (end, state, waited, is_free) in rows {
        let mut story = Story::new();
        end(&mut story.network, story.owner);
        let victim = story.victims[0];
        let is_over = |network: &Network| network.state_seen_by(victim, story.owner) == Some(state);
        let step = Duration::from_millis(10);
        let over = story
            .network
            .run_until(Duration::from_secs(30), step, is_over);
        assert!(over.unwrap().is_some());
        story.network.run_for(waited).unwrap();
        let (introduction, record) = claim_of_the_owners_id(&story, 1_000);
        introduce(&mut story, &introduction);
        story.tell(&[record]);
        let state = story.held_by(victim).state();
        assert_eq!(state == MemberState::Alive, is_free, "{waited:?} later");
    }
}

/// An earlier generation has no claim, even if the id is free because its owner has begun a later
/// one.
#[test]
fn an_earlier_life_of_another_key_has_no_claim_to_an_id() {
    for (later, claim) in [(-1, IdClaim::Refused), (1, IdClaim::Granted)] {
        let mut story = Story::new();
        story.network.leave(story.owner);
        story.run(25_000);
        let (introduction, _) = claim_of_the_owners_id(&story, later);
        introduce(&mut story, &introduction);
        let victim = story.at(story.victims[0]);
        assert_eq!(story.held_by(story.victims[0]).state(), MemberState::Left);
        assert_eq!(
            victim
                .certificates()
                .claim_of_introduction(&introduction.hash().tag()),
            claim
        );
    }
}

#[test]
fn nothing_an_outsider_sends_changes_anything() {
    let mut story = Story::new();
    let victim = story.victims[0];
    let view = |story: &Story| -> Vec<_> {
        let members = story.at(victim).members();
        members
            .map(|member| (member.record().clone(), member.state()))
            .collect()
    };
    let before = view(&story);
    let key = story.at(victim).keys().active();
    let held = story.held_by(victim);
    let to = story.id(victim);
    let captured: Vec<Vec<u8>> = (0..20)
        .map(|_| {
            let mut body = Vec::new();
            encode_message(
                &GossipMessage::Ping {
                    probe: 1,
                    view: 2,
                    asked: None,
                },
                &mut body,
            );
            let seal =
                |owner: &mut Membership, now| Hostile::new(owner, now).seal_datagram(&to, &body);
            story.network.command(story.owner, seal).unwrap()
        })
        .collect();
    let take = |story: &mut Story, payload: &[u8]| {
        let from = ([127, 0, 0, 1], 9).into();
        story.network.inject(victim, from, payload).unwrap()
    };
    for payload in &captured {
        take(&mut story, payload).unwrap();
    }
    let mut rng = Pcg64::seed_from_u64(SEED);
    for round in 0..500 {
        let forged = forge(&held, &to, key, &mut rng);
        for payload in captured.iter().chain(&forged) {
            let taken = take(&mut story, payload);
            assert!(taken.is_err(), "round {round}: {payload:02x?}");
        }
    }
    assert_eq!(view(&story), before);
    assert_eq!(story.records(victim).waiting, 0);
    let stats = story.at(victim).stats().datagrams;
    assert_eq!(stats.replayed, 500 * 20);
    story.run(5_000);
    assert!(story.network.views_are_complete());
}

/// Returns one datagram of each kind in the owner's name. The attacker has seen others, but has no
/// key.
fn forge(owner: &Member, to: &MemberId, key: KeyId, rng: &mut Pcg64) -> Vec<Vec<u8>> {
    let generation = owner.record().generation;
    let (probe, view) = (rng.random(), rng.random());
    let messages = [
        GossipMessage::Gossip,
        GossipMessage::Ping {
            probe,
            view,
            asked: None,
        },
        GossipMessage::Ack {
            probe,
            generation,
            view,
            proof: None,
        },
        GossipMessage::Nack { probe, generation },
        GossipMessage::PingReq { probe, target: "3" },
    ];
    let updates = [
        accusation(owner, 0, AccusationKind::Dead),
        accusation(owner, 0, AccusationKind::Suspect),
        owner.encoded().to_vec(),
    ];
    let newest = key;
    let plain = DatagramGroup::Plain(phalanx_gossip::wire::hash::cluster_hash("zeebe-cluster"));
    let mut all = Vec::new();
    for group in [DatagramGroup::Tagged { key, newest }, plain] {
        for message in &messages {
            let mut datagram = Vec::new();
            let header = DatagramHeader {
                group,
                sender: owner.id().as_str(),
                generation,
                recipient: to.as_str(),
                sequence: rng.random(),
            };
            encode_header(&header, &mut datagram);
            encode_message(message, &mut datagram);
            datagram.extend(&updates[rng.random_range(0..updates.len())]);
            datagram.extend(rng.random::<[u8; 16]>());
            all.push(datagram);
        }
    }
    all
}
