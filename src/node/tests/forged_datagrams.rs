//! Forges datagrams as an attacker who can capture all cluster traffic but holds none of its keys.

use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64;

use crate::DEFAULT_CLUSTER;
use phalanx_gossip::member::{Incarnation, Lifecycle, MemberId, MetadataDigest, MetadataVersion};
use phalanx_gossip::swim::Member;
use phalanx_gossip::wire::datagram::{DatagramHeader, encode_header, parse};
use phalanx_gossip::wire::hash::cluster_hash;
use phalanx_gossip::wire::message::{GossipMessage, encode_message};
use phalanx_gossip::wire::update::{
    AccusationKind, AccusationRef, SIGNATURE_LEN, encode_accusation, encode_record,
};
use phalanx_protocol::crypto::GossipKeyPair;

/// Whether the header says that the datagram ends with a MAC tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HeaderKind {
    Plain,
    Tagged,
}

/// The ways a datagram can be forged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DatagramForgery {
    /// Any message, with a random MAC tag.
    BadTag,
    /// A captured datagram with extra bytes appended.
    Extended,
    /// A captured datagram with one bit flipped.
    Flipped,
    /// Any message, encoded as a node without TLS would send it.
    Plain,
    /// Random bytes.
    Random,
    /// A captured datagram replayed as is, possibly from an earlier generation.
    Replayed,
    /// Any message, with a valid tag under the attacker's own key.
    ForeignKey,
    /// A captured datagram cut short.
    Truncated,
}

impl DatagramForgery {
    pub(super) const ALL: [Self; 8] = [
        Self::BadTag,
        Self::Extended,
        Self::Flipped,
        Self::Plain,
        Self::Random,
        Self::Replayed,
        Self::ForeignKey,
        Self::Truncated,
    ];
}

pub(super) struct DatagramForger {
    pub(super) rng: Pcg64,
    captured: Vec<Vec<u8>>,
    /// All members, as they appear in gossip.
    members: Vec<Member>,
}

impl DatagramForger {
    pub(super) fn new(seed: u64, captured: Vec<Vec<u8>>, members: Vec<Member>) -> Self {
        let last = parse(
            captured
                .last()
                .expect("a datagram should have been captured"),
        )
        .unwrap();
        assert!(
            last.header.is_tagged,
            "a TLS cluster should tag its datagrams"
        );
        Self {
            rng: Pcg64::seed_from_u64(seed),
            captured,
            members,
        }
    }

    pub(super) fn forge(&mut self, forgery: DatagramForgery, to: &MemberId) -> Vec<u8> {
        match forgery {
            DatagramForgery::Plain => self.encode(HeaderKind::Plain, to),
            DatagramForgery::BadTag => {
                let mut datagram = self.encode(HeaderKind::Tagged, to);
                datagram.extend(self.rng.random::<[u8; 16]>());
                datagram
            }
            DatagramForgery::ForeignKey => self.encode_tagged(to),
            DatagramForgery::Random => {
                let len = self.rng.random_range(0..1_400);
                (0..len).map(|_| self.rng.random()).collect()
            }
            DatagramForgery::Extended
            | DatagramForgery::Flipped
            | DatagramForgery::Replayed
            | DatagramForgery::Truncated => self.mutate(forgery),
        }
    }

    /// Picks a captured datagram and tampers with it.
    fn mutate(&mut self, forgery: DatagramForgery) -> Vec<u8> {
        let mut datagram = self.captured[self.rng.random_range(0..self.captured.len())].clone();
        let at = self.rng.random_range(0..datagram.len());
        match forgery {
            DatagramForgery::Extended => datagram.extend_from_within(at..),
            DatagramForgery::Flipped => datagram[at] ^= 1 << self.rng.random_range(0..8),
            DatagramForgery::Truncated => datagram.truncate(at),
            _ => {}
        }
        datagram
    }

    fn encode_tagged(&mut self, to: &MemberId) -> Vec<u8> {
        let mut datagram = self.encode(HeaderKind::Tagged, to);
        let [own, other] = [1, 2].map(|seed| GossipKeyPair::from_seed(&[seed; 32]));
        let pair = own.agree(&other.agreement()).unwrap();
        datagram.extend(pair.tag(&datagram));
        datagram
    }

    /// Encodes a datagram that claims to come from a random member.
    fn encode(&mut self, kind: HeaderKind, to: &MemberId) -> Vec<u8> {
        let sender = self.pick();
        let header = DatagramHeader {
            cluster: cluster_hash(&DEFAULT_CLUSTER.into()),
            is_tagged: kind == HeaderKind::Tagged,
            sender: sender.id().as_str(),
            generation: sender.record().generation,
            recipient: to.as_str(),
            sequence: self.rng.random(),
        };
        let mut datagram = Vec::new();
        encode_header(&header, &mut datagram);
        datagram.extend(self.body(sender.id()));
        datagram
    }

    /// Returns a random message followed by forged updates.
    pub(super) fn body(&mut self, target: &MemberId) -> Vec<u8> {
        let probe = self.rng.random();
        let view = self.rng.random();
        let generation = self.pick().record().generation;
        let target = target.as_str();
        let messages = [
            GossipMessage::Ack {
                probe,
                generation,
                view,
            },
            GossipMessage::Gossip,
            GossipMessage::Nack { probe, generation },
            GossipMessage::Ping { probe, view },
            GossipMessage::PingReq {
                probe,
                target,
                suspected: None,
            },
        ];
        let mut body = Vec::new();
        encode_message(
            &messages[self.rng.random_range(0..messages.len())],
            &mut body,
        );
        for _ in 0..self.rng.random_range(1..4) {
            body.extend(self.false_update());
        }
        body
    }

    /// Returns a forged update about a random member.
    fn false_update(&mut self) -> Vec<u8> {
        let member = self.pick();
        let mut record = member.record().clone();
        record.incarnation = Incarnation::new(record.incarnation.get() + 1);
        match self.rng.random_range(0..8) {
            0 => return accuse(&member, AccusationKind::Dead),
            1 => return accuse(&member, AccusationKind::Suspect),
            2 => return member.encoded().to_vec(),
            3 => record.lifecycle = Lifecycle::Left,
            4 => record.addr.set_port(9),
            5 => record.generation = record.generation.next(),
            6 => record.id = MemberId::new("outsider").unwrap(),
            _ => {
                record.metadata = MetadataVersion {
                    version: 7,
                    digest: Some(MetadataDigest([7; 16])),
                }
            }
        }
        let signature: [u8; SIGNATURE_LEN] = self.rng.random();
        encode_record(&record, &signature)
    }

    pub(super) fn pick(&mut self) -> Member {
        self.members[self.rng.random_range(0..self.members.len())].clone()
    }
}

fn accuse(member: &Member, kind: AccusationKind) -> Vec<u8> {
    encode_accusation(&AccusationRef {
        id: member.id().as_str(),
        generation: member.record().generation,
        incarnation: member.record().incarnation,
        kind,
        accuser: "0",
    })
}
