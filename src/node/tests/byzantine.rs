//! Attacks by an admitted member, sent through its own driver over real sockets.
//!
//! Each test checks that the attack actually arrived, and that the honest nodes keep running with a
//! correct view.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::cluster::{ProxiedCluster, SIZE, wait_until};
use crate::{AdminHandle, DEFAULT_CLUSTER, EventStream, Node, StreamItem};
use phalanx_gossip::member::{Incarnation, Lifecycle, MemberId, MemberRecord, MemberState};
use phalanx_gossip::wire::message::{GossipMessage, encode_message};
use phalanx_gossip::wire::update::{AccusationKind, encode_record, record_body, record_statement};
use phalanx_protocol::byzantine::ByzantineNode;
use phalanx_protocol::{Event, MembershipStats};

/// How long to wait before repeating an attack.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The incarnation used in forged records, far higher than any honest member reaches in a test.
const FORGED_INCARNATION: u32 = 1_000_000;

/// A cluster whose last member is Byzantine.
struct ByzantineCluster {
    cluster: ProxiedCluster,
    /// The honest nodes' event streams.
    events: Vec<EventStream>,
}

impl ByzantineCluster {
    async fn start(udp: bool) -> Self {
        let cluster = ProxiedCluster::form_with(udp).await;
        let events = cluster.nodes[..SIZE - 1].iter().map(Node::events).collect();
        Self { cluster, events }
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

    /// Runs one attack step on the attacker's driver, which then sends whatever it produced.
    async fn run<T: Send + 'static>(
        &self,
        step: impl FnOnce(&mut ByzantineNode<'_>) -> T + Send + 'static,
    ) -> T {
        let result = self
            .attacker()
            .run_on_driver(|core, now| step(&mut ByzantineNode::new(core, now)));
        result.await.expect("the attacker should be running")
    }

    /// Repeats a step until it takes effect, since datagrams can be lost and dials can fail.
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

    /// Borrows the attacker for a call that produces no outputs.
    fn with_attacker<T>(&self, call: impl FnOnce(&mut ByzantineNode<'_>) -> T) -> T {
        let shared = &self.attacker().shared;
        let mut core = shared.core();
        call(&mut ByzantineNode::new(&mut core, shared.clock.now()))
    }

    /// Asserts that the honest nodes are still running and exchanging updates, and that none of
    /// them was ever removed from another's view.
    async fn assert_unharmed(mut self) {
        for node in self.honest() {
            assert!(AdminHandle::new(node).health_check().await);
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
                        Event::MemberDied { member, .. } | Event::MemberLeft(member),
                    ) => assert!(
                        !honest.contains(member.id()),
                        "an honest member was removed: {member:?}"
                    ),
                    StreamItem::Lagged(count) => {
                        panic!("the event stream lagged, leaving {count} events unchecked")
                    }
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
    AdminHandle::new(node).snapshot().stats.membership
}

/// Forges newer records for a member, each with a different false field and signed by the attacker.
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
        let statement = record_statement(&DEFAULT_CLUSTER.into(), &record_body(&record));
        encode_record(&record, &attacker.sign(&statement))
    };
    changes.map(forge).to_vec()
}

#[tokio::test]
async fn forged_records_do_not_change_views() {
    for udp in [true, false] {
        let attack = ByzantineCluster::start(udp).await;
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
    let attack = ByzantineCluster::start(true).await;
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
