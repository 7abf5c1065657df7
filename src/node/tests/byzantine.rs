//! An admitted member attacks real nodes, through its own driver and real sockets. Each test shows
//! that the attack has arrived, and that the honest nodes keep running with a correct view.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::net::UdpSocket;
use tokio::time::{sleep, timeout};

use super::cluster::{ProxiedCluster, ProxiedClusterOptions, SIZE, TEST_TIMEOUT, wait_until};
use crate::{AdminHandle, DEFAULT_CLUSTER, EventStream, Node, StreamItem};
use phalanx_gossip::member::{Incarnation, Lifecycle, MemberId, MemberRecord, MemberState};
use phalanx_gossip::wire::datagram::parse;
use phalanx_gossip::wire::frame::WireKey;
use phalanx_gossip::wire::message::{GossipBody, GossipMessage, MessageKind, encode_message};
use phalanx_gossip::wire::update::{AccusationKind, encode_record, record_body, record_statement};
use phalanx_protocol::crypto::{EPOCH_JUMP_MAX, GossipKey};
use phalanx_protocol::membership::{
    ByzantineNode, Event, MembershipStats, SybilMember, UNVALIDATED_PER_KEY_MAX,
};

/// The delay before an attack is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The incarnation of forged records. No honest member refutes that often in a test.
const FORGED_INCARNATION: u32 = 1_000_000;

/// A cluster whose last member is Byzantine.
struct ByzantineCluster {
    cluster: ProxiedCluster,
    /// The events of the honest nodes.
    events: Vec<EventStream>,
}

impl ByzantineCluster {
    async fn start(options: ProxiedClusterOptions) -> Self {
        let cluster = ProxiedCluster::form_with(options).await;
        let events = cluster.nodes[..SIZE - 1].iter().map(Node::events).collect();
        let attack = Self { cluster, events };
        let nodes = &attack.cluster.nodes;
        let are_validated = || {
            nodes.iter().all(|node| {
                let members = node.members();
                members[1..].iter().all(|member| member.is_validated())
            })
        };
        wait_until("all addresses are validated", are_validated, || {
            attack.describe()
        })
        .await;
        attack
    }

    fn honest(&self) -> &[Node] {
        &self.cluster.nodes[..SIZE - 1]
    }

    fn attacker(&self) -> &Node {
        &self.cluster.nodes[SIZE - 1]
    }

    fn describe(&self) -> String {
        let stats: Vec<_> = self.honest().iter().map(stats).collect();
        format!("{:?}, {stats:?}", self.cluster.views())
    }

    /// Runs one step of an attack in the attacker's driver, which then sends the outputs.
    async fn run<T: Send + 'static>(
        &self,
        step: impl FnOnce(&mut ByzantineNode<'_>) -> T + Send + 'static,
    ) -> T {
        let result = self
            .attacker()
            .run_on_driver(|core, now| step(&mut ByzantineNode::new(core, now)));
        result.await.expect("the attacker runs")
    }

    /// Repeats a step until it has had its effect, because datagrams and dials can fail.
    async fn repeat(
        &self,
        step: impl Fn(&mut ByzantineNode<'_>) + Clone + Send + 'static,
        has_arrived: impl Fn() -> bool,
    ) {
        let repeated = async {
            loop {
                self.run(step.clone()).await;
                sleep(RETRY_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = wait_until("the attack has arrived", has_arrived, || self.describe()) => {}
            () = repeated => {}
        }
    }

    /// Creates a Sybil member with the attacker's certificate, and adds it to the attacker's view.
    async fn create_sybil(&self, name: &str, addr: SocketAddr) -> SybilMember {
        let tls = self.attacker().shared.tls().unwrap();
        let id = MemberId::new(name).unwrap();
        let mut sybil = self.run(move |it| it.create_sybil(&tls, &id, addr)).await;
        let is_verified = || self.with_attacker(|it| it.is_verified(&sybil));
        wait_until("the invention is verified", is_verified, String::new).await;
        self.run(move |attacker| {
            attacker.announce(&mut sybil);
            sybil
        })
        .await
    }

    /// Borrows the attacker for a call that has no outputs.
    fn with_attacker<T>(&self, call: impl FnOnce(&mut ByzantineNode<'_>) -> T) -> T {
        let shared = &self.attacker().shared;
        let mut core = shared.core();
        call(&mut ByzantineNode::new(&mut core, shared.clock.now()))
    }

    /// Asserts that the honest nodes run, that updates spread between them, and that none of them
    /// was ever removed from the view of another one.
    async fn assert_unharmed(mut self) {
        for node in self.honest() {
            assert!(node.health_check().await);
            node.set_metadata("attack", "over").await.unwrap();
        }
        let is_known_to_all = |owner: &Node| {
            let local = owner.local();
            self.honest().iter().all(|node| {
                node.member(local.id()).is_some_and(|member| {
                    member.state() == MemberState::Alive && member.record() == local.record()
                })
            })
        };
        let agree = || self.honest().iter().all(is_known_to_all);
        wait_until("the honest nodes agree", agree, || self.describe()).await;

        let honest: Vec<_> = self.honest().iter().map(id).collect();
        for stream in &mut self.events {
            while let Ok(Some(event)) = timeout(Duration::ZERO, stream.next()).await {
                match event {
                    StreamItem::Event(
                        Event::MemberDied { record, .. } | Event::MemberLeft(record),
                    ) => assert!(!honest.contains(&record.id), "{record:?} was removed"),
                    StreamItem::Lagged(count) => panic!("{count} events were not checked"),
                    _ => {}
                }
            }
        }
        self.cluster.stop().await;
    }
}

fn id(node: &Node) -> MemberId {
    node.local().id().clone()
}

fn stats(node: &Node) -> MembershipStats {
    AdminHandle::new(node).stats().membership
}

/// Returns newer records of a member, each with another lie, signed by the attacker.
fn forge_records(attacker: &ByzantineNode<'_>, original: &MemberRecord) -> Vec<Vec<u8>> {
    let changes: [fn(&mut MemberRecord); 4] = [
        |record| record.lifecycle = Lifecycle::Left,
        |record| record.addr.set_port(9),
        |record| record.udp = false,
        |record| record.generation = record.generation.next(),
    ];
    let forge = |change: fn(&mut MemberRecord)| {
        let mut record = original.clone();
        record.incarnation = Incarnation::new(FORGED_INCARNATION);
        change(&mut record);
        let statement = record_statement(DEFAULT_CLUSTER, &record_body(&record));
        encode_record(&record, &attacker.sign(&statement))
    };
    changes.map(forge).to_vec()
}

#[tokio::test]
async fn forged_records_do_not_change_views() {
    for udp in [true, false] {
        let options = ProxiedClusterOptions {
            udp,
            ..ProxiedClusterOptions::default()
        };
        let attack = ByzantineCluster::start(options).await;
        let victim = &attack.honest()[0];
        let original = attack.honest()[1].local().record().clone();
        let forgeries = attack.with_attacker(|it| forge_records(it, &original));
        let count = forgeries.len() as u64;
        let to = id(victim);
        let send = move |attacker: &mut ByzantineNode<'_>| {
            if udp {
                attacker.send_message(&to, &GossipMessage::Gossip, &forgeries);
            } else {
                let mut body = Vec::new();
                encode_message(&GossipMessage::Gossip, &mut body);
                body.extend(forgeries.concat());
                attacker.gossip(&to, body);
            }
        };
        let are_counted = || stats(victim).records.forged >= count;
        attack.repeat(send, are_counted).await;

        let member = victim.member(&original.id).unwrap();
        assert!(member.record().incarnation.get() < FORGED_INCARNATION);
        assert_eq!(member.record().generation, original.generation);
        attack.assert_unharmed().await;
    }
}

#[tokio::test]
async fn false_accusations_do_not_remove_members() {
    let attack = ByzantineCluster::start(ProxiedClusterOptions::default()).await;
    for kind in [AccusationKind::Suspect, AccusationKind::Dead] {
        let refutations = |node| stats(node).swim.refutations;
        let before: Vec<_> = attack.honest().iter().map(refutations).collect();
        let all_have_refuted = || {
            attack
                .honest()
                .iter()
                .zip(&before)
                .all(|(node, before)| refutations(node) > *before)
        };
        let spared = id(attack.attacker());
        let accuse = move |attacker: &mut ByzantineNode<'_>| attacker.accuse_all_but(&spared, kind);
        attack.repeat(accuse, all_have_refuted).await;
    }
    attack.assert_unharmed().await;
}

#[tokio::test]
async fn sybil_members_stay_within_limit() {
    let attack = ByzantineCluster::start(ProxiedClusterOptions::default()).await;
    let third_party = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let addr = third_party.local_addr().unwrap();
    // The attacker is the only validated member with its key, which allows two more.
    let limit = UNVALIDATED_PER_KEY_MAX + 2;
    let mut sybils = Vec::new();
    for index in 0..limit + 10 {
        sybils.push(
            attack
                .create_sybil(&format!("invented-{index}"), addr)
                .await,
        );
    }
    let sybils = Arc::new(Mutex::new(sybils));
    for victim in attack.honest() {
        let to = id(victim);
        let sybils = Arc::clone(&sybils);
        let announce = move |attacker: &mut ByzantineNode<'_>| {
            // On a slow machine, the attacker's own node may have declared some of them dead.
            if attacker.live().len() < limit + 10 {
                for sybil in sybils.lock().unwrap().iter_mut() {
                    attacker.announce(sybil);
                }
            }
            attacker.sync(&to);
        };
        let is_limit_reached = || stats(victim).records.sybil_limited > 0;
        attack.repeat(announce, is_limit_reached).await;

        let members = victim.members();
        let admitted: Vec<_> = members
            .iter()
            .filter(|it| it.record().addr == addr)
            .collect();
        assert!((1..=limit).contains(&admitted.len()), "{}", admitted.len());
        assert!(admitted.iter().all(|member| !member.is_validated()));
    }
    attack.assert_unharmed().await;
}

/// Returns the number of the first ping that `sender` sends to this socket.
async fn receive_ping(socket: &UdpSocket, sender: &MemberId) -> u64 {
    let mut buffer = [0; 2_048];
    loop {
        let len = socket.recv(&mut buffer).await.unwrap();
        let datagram = parse(&buffer[..len]).unwrap();
        let message = GossipBody::decode(datagram.body).unwrap().message;
        if let GossipMessage::Ping {
            probe,
            origin: None,
            ..
        } = message
            && datagram.header.sender == sender.as_str()
        {
            return probe;
        }
    }
}

#[tokio::test]
async fn guessed_acks_do_not_prove_address_reachable() {
    let attack = ByzantineCluster::start(ProxiedClusterOptions::default()).await;
    let victim = &attack.honest()[0];
    let third_party = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let addr = third_party.local_addr().unwrap();
    let mut sybil = attack.create_sybil("invented", addr).await;
    let sybil_id = MemberId::new("invented").unwrap();
    let to = id(victim);
    let sync = move |attacker: &mut ByzantineNode<'_>| attacker.sync(&to);
    let is_known = || victim.member(&sybil_id).is_some();
    attack.repeat(sync, is_known).await;
    let to = id(victim);
    let secret = timeout(TEST_TIMEOUT, receive_ping(&third_party, &to))
        .await
        .expect("the victim pings a new member");

    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let acks = || stats(victim).datagrams.received_by_kind[MessageKind::Ack as usize].datagrams;
    let mut send_ack = async |probe| {
        let ack = GossipMessage::Ack {
            probe,
            generation: victim.local().record().generation,
            view: 0,
            mac: None,
        };
        let payload = attack.with_attacker(|it| it.datagram_from(&mut sybil, &to, &ack));
        let before = acks();
        let target = attack.cluster.node_addr(0);
        socket.send_to(&payload, target).await.unwrap();
        wait_until("the ack is counted", || acks() > before, String::new).await;
    };
    let is_validated = || victim.member(&sybil_id).unwrap().is_validated();
    for guess in 1..100 {
        send_ack(guess).await;
    }
    assert!(!is_validated());

    // The right number works, so the guesses have failed only because of their numbers.
    send_ack(secret).await;
    wait_until("the address is validated", is_validated, String::new).await;
    attack.assert_unharmed().await;
}

#[tokio::test]
async fn bogus_gossip_keys_do_not_block_key_rotation() {
    // A rotation waits for three sync intervals if a member lies about its keys.
    let options = ProxiedClusterOptions {
        sync_interval: Duration::from_secs(1),
        ..ProxiedClusterOptions::default()
    };
    let attack = ByzantineCluster::start(options).await;
    let active = |node: &Node| node.shared.core().keys().active();
    let admin = AdminHandle::new(&attack.honest()[0]);
    let epoch = admin.gossip_keys().unwrap().active_epoch;
    let mut compromised = vec![active(attack.attacker())];
    for (victim, byte) in attack.honest().iter().zip(1..) {
        let secret = [byte; 32];
        let junk = [epoch, epoch + EPOCH_JUMP_MAX].map(|epoch| WireKey { epoch, secret });
        let ids = junk.each_ref().map(|key| GossipKey::from(key).id());
        compromised.extend(ids);
        let to = id(victim);
        let offer = move |attacker: &mut ByzantineNode<'_>| {
            if !attacker.send_keys(&to, junk.to_vec()) {
                attacker.sync(&to);
            }
        };
        let has_junk = || victim.shared.core().keys().ids().contains(&ids[0].0);
        attack.repeat(offer, has_junk).await;
    }

    admin.rotate_keys().await.unwrap();
    let is_rotated = || {
        let key = active(&attack.honest()[0]);
        !compromised.contains(&key) && attack.honest().iter().all(|node| active(node) == key)
    };
    wait_until("all use a new key", is_rotated, || attack.describe()).await;
    attack.assert_unharmed().await;
}
