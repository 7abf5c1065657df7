//! The Phalanx side of the comparison, a manually driven `Membership` numbered 0 that knows members
//! 1 to n.
//!
//! During setup, it joins member 1 on a simulated network, learns about the rest through gossip and
//! passes those updates on. Its outputs are collected as a driver would collect them. Pings are
//! acked between measurements so that no member becomes suspect.

use std::net::SocketAddr;
use std::time::Duration;

use phalanx_common::Timestamp;
use phalanx_gossip::member::{
    Generation, Incarnation, Lifecycle, MemberId, MemberRecord, MetadataVersion, ProtocolRange,
    Role,
};
use phalanx_gossip::wire::datagram::{self, DatagramHeader};
use phalanx_gossip::wire::hash::cluster_hash;
use phalanx_gossip::wire::message::{GossipBody, GossipMessage, encode_message};
use phalanx_gossip::wire::update::encode_record;
use phalanx_protocol::crypto::GossipKeyPair;
use phalanx_protocol::{Membership, MembershipOutput};
use phalanx_simulation::{Network, NetworkOptions, plain_options};

use super::rounds::time;
use super::workload::{DATAGRAM_LEN_MAX, GossipWorkload, addr};

/// The `Membership` being measured.
pub(crate) struct PhalanxNode {
    membership: Membership,
    now: Timestamp,
    wakeup: Option<Timestamp>,
    outbox: Vec<(SocketAddr, Vec<u8>)>,
}

impl PhalanxNode {
    pub(crate) fn new(members: usize) -> Self {
        let (membership, now) = joined_membership();
        let mut ours = Self {
            membership,
            now,
            wakeup: None,
            outbox: Vec::new(),
        };
        ours.drain();
        let others: Vec<_> = (2..=members).collect();
        for subjects in others.chunks(updates_per_datagram()) {
            ours.handle_datagram(&gossip(subjects, 0));
        }
        ours.drain_backlog();
        ours
    }

    /// Returns the number of live members, excluding this node.
    pub(crate) fn members(&self) -> usize {
        let live = self
            .membership
            .members()
            .filter(|member| member.state().is_live());
        live.count() - 1
    }

    /// Handles a datagram and drains the outputs, as a driver would.
    pub(crate) fn handle_datagram(&mut self, payload: &[u8]) {
        let result = self.membership.handle_datagram(self.now, payload);
        result.expect("the datagram should be accepted");
        self.drain();
    }

    /// Advances time until there are no updates left to send.
    pub(crate) fn drain_backlog(&mut self) {
        while self.membership.stats().updates_queued > 0 {
            self.tick(self.wakeup.expect("a probe should be scheduled"));
            self.ack_pings();
        }
    }

    /// Returns the mean time of the next `count` gossip ticks. A tick only counts if it sends
    /// exactly one datagram to each of [`GossipWorkload::FAN_OUT`] members.
    pub(crate) fn time_gossip_ticks(&mut self, count: usize) -> Duration {
        let mut sum = Duration::ZERO;
        let mut timed = 0;
        while timed < count {
            let queued = self.membership.stats().updates_queued;
            assert!(
                queued > 0,
                "the update backlog should last for {count} ticks"
            );
            let wakeup = self.wakeup.expect("a probe should be scheduled");
            let elapsed = time(1, |_| self.tick(wakeup));
            if self.outbox.len() == GossipWorkload::FAN_OUT && self.has_sent_only_gossip() {
                sum += elapsed;
                timed += 1;
            }
            self.ack_pings();
        }
        sum / u32::try_from(count).expect("the count should fit in a u32")
    }

    /// Returns the datagrams sent since the last call.
    pub(crate) fn take_sent(&mut self) -> Vec<(SocketAddr, Vec<u8>)> {
        std::mem::take(&mut self.outbox)
    }

    /// Drops the sent datagrams and returns how many there were.
    pub(crate) fn drop_sent(&mut self) -> usize {
        self.outbox.drain(..).count()
    }

    fn has_sent_only_gossip(&self) -> bool {
        self.outbox.iter().all(|(_, payload)| {
            let sent = datagram::parse(payload).expect("the datagram should parse");
            let body = GossipBody::decode(sent.body).expect("the body should decode");
            matches!(body.message, GossipMessage::Gossip)
        })
    }

    fn tick(&mut self, at: Timestamp) {
        self.now = self.now.max(at);
        self.membership.handle_timeout(self.now);
        self.drain();
    }

    fn drain(&mut self) {
        loop {
            match self.membership.poll_output() {
                MembershipOutput::Transmit { to, payload } => self.outbox.push((to, payload)),
                MembershipOutput::Wait(wakeup) => {
                    self.wakeup = wakeup;
                    return;
                }
                _ => {}
            }
        }
    }

    fn ack_pings(&mut self) {
        for (_, payload) in self.take_sent() {
            let request = datagram::parse(&payload).expect("the datagram should parse");
            let body = GossipBody::decode(request.body).expect("the body should decode");
            if let GossipMessage::Ping { probe, view, .. } = body.message {
                let generation = request.header.generation;
                let ack = GossipMessage::Ack {
                    probe,
                    generation,
                    view,
                };
                let ack = seal(request.header.recipient, &ack, &[]);
                let result = self.membership.handle_datagram(self.now, &ack);
                result.expect("the ack should be accepted");
                self.drain();
            }
        }
    }
}

/// Returns member 0's state machine after it has formed a cluster with member 1 on a simulated
/// network.
fn joined_membership() -> (Membership, Timestamp) {
    let mut network = Network::new(NetworkOptions::default(), 1);
    let nodes = network.add_plain_nodes(2);
    network.start_all();
    network
        .run_for(Duration::from_secs(5))
        .expect("invariants should hold");
    assert!(network.views_are_complete());
    let now = network.now();
    (
        network
            .take_membership(nodes[0])
            .expect("the node should be running"),
        now,
    )
}

/// Returns how many updates fit in a datagram.
pub(crate) fn updates_per_datagram() -> usize {
    // The node must be able to forward the updates to a member whose id is longer than the node's
    // own.
    let len_max = DATAGRAM_LEN_MAX - ("00000".len() - "0".len());
    let mut subjects = vec![9_999];
    while gossip(&subjects, u16::MAX.into()).len() <= len_max {
        subjects.push(9_999);
    }
    subjects.len() - 1
}

/// Builds a gossip datagram from member 1 with an update for each of `subjects`.
pub(crate) fn gossip(subjects: &[usize], incarnation: u32) -> Vec<u8> {
    let records: Vec<_> = subjects
        .iter()
        .map(|number| record(*number, incarnation))
        .collect();
    seal("1", &GossipMessage::Gossip, &records)
}

/// Builds a ping from member 1 with the given view digest.
pub(crate) fn ping(view: u64) -> Vec<u8> {
    seal("1", &GossipMessage::Ping { probe: 7, view }, &[])
}

/// Extracts the view digest from an ack.
pub(crate) fn view_of_ack(ack: &[u8]) -> u64 {
    let body = GossipBody::decode(
        datagram::parse(ack)
            .expect("the datagram should parse")
            .body,
    );
    match body.expect("the body should decode").message {
        GossipMessage::Ack { view, .. } => view,
        other => panic!("expected an ack, got {other:?}"),
    }
}

/// Prints the cost of computing and verifying a datagram's MAC, and of the one-off key agreement
/// between two members.
pub(crate) fn print_mac_cost() {
    let [own, other] = [1, 2].map(|seed| GossipKeyPair::from_seed(&[seed; 32]));
    let agreement = other.agreement();
    let agreement_time = time(1_000, |_| {
        std::hint::black_box(own.agree(std::hint::black_box(&agreement)));
    });
    let pair = own.agree(&agreement).expect("key agreement should succeed");
    let datagram = vec![7; DATAGRAM_LEN_MAX];
    let tag = pair.tag(&datagram);
    let sign_time = time(10_000, |_| {
        std::hint::black_box(pair.tag(std::hint::black_box(&datagram)));
    });
    let verify_time = time(10_000, |_| {
        assert!(pair.verify(std::hint::black_box(&datagram), &tag));
    });
    println!("tag {DATAGRAM_LEN_MAX} bytes: made in {sign_time:.2?}, checked in {verify_time:.2?}");
    println!("pair secret: agreed on in {agreement_time:.2?}");
}

/// Builds a member record. Ids are zero-padded so that full datagrams are the same size for every
/// cluster size.
fn record(number: usize, incarnation: u32) -> MemberRecord {
    MemberRecord {
        id: MemberId::new(&format!("{number:05}")).expect("the id should be valid"),
        generation: generation(),
        incarnation: Incarnation::new(incarnation),
        lifecycle: Lifecycle::Active,
        addr: addr(number),
        udp: true,
        role: Role::Broker,
        protocols: ProtocolRange::CURRENT,
        metadata: MetadataVersion::default(),
        identity: None,
        accepts_announcements: true,
        voters: None,
    }
}

fn seal(sender: &str, message: &GossipMessage<'_>, updates: &[MemberRecord]) -> Vec<u8> {
    let header = DatagramHeader {
        cluster: cluster_hash(&plain_options(0).cluster),
        is_tagged: false,
        sender,
        generation: generation(),
        recipient: "0",
        sequence: 1,
    };
    let mut bytes = Vec::new();
    datagram::encode_header(&header, &mut bytes);
    encode_message(message, &mut bytes);
    for update in updates {
        bytes.extend(encode_record(update, &[]));
    }
    bytes
}

/// Returns the generation shared by all members, which is the simulation's start time.
fn generation() -> Generation {
    Generation::new(NetworkOptions::default().start.as_millis())
}
