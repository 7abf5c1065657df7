//! A member with a valid certificate creates Sybil members, advertises addresses of third parties,
//! and makes nodes forget live members.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::{ByzantineFixture, StopNodeFn, accusation, claim_owner_id, verify_at_victims};
use crate::engine::input::{NodeInput, ScheduledEvent};
use crate::engine::world::SimWorld;
use crate::model::traffic::PacketKind;
use crate::tests::fault_injection::FaultHook;
use crate::tests::membership::tls::{STEP, TestCa, add_nodes, cluster, formed};
use crate::tests::{detection_tolerance, median_time, secs};
use crate::{Network, NodeId, plain_options};
use phalanx_gossip::member::{MemberId, MemberState};
use phalanx_gossip::wire::datagram::{self, Datagram};
use phalanx_gossip::wire::message::{GossipBody, GossipMessage, encode_message};
use phalanx_gossip::wire::update::AccusationKind;
use phalanx_protocol::membership::{
    ByzantineNode, Member, Membership, MembershipOutput, SybilMember, UNVALIDATED_PER_KEY_MAX,
};
use phalanx_trust::TlsContext;

/// The number of honest members.
const HONEST: u32 = 6;
/// The number of Sybil members that the attacker creates.
const SYBILS: u32 = 300;

/// A cluster whose last member creates Sybil members.
struct SybilAttack {
    network: Network,
    honest: Vec<NodeId>,
    attacker: NodeId,
    trust: TlsContext,
    sybils: Vec<SybilMember>,
}

impl SybilAttack {
    fn new(seed: u64) -> Self {
        let (mut network, mut honest) = formed(HONEST + 1, seed);
        // The invariants know nothing of members that do not exist.
        network.world.checker.set_unchecked();
        let attacker = honest.pop().unwrap();
        Self {
            network,
            honest,
            attacker,
            trust: TestCa::new(1).trust(HONEST, 0),
            sybils: Vec::new(),
        }
    }

    /// Creates Sybil members at these addresses, and announces them to all members.
    fn create_sybils(&mut self, count: u32, addr: impl Fn(u32) -> SocketAddr) {
        for number in 0..count {
            // Some ids come before all real ids, and some come after them.
            let id = MemberId::new(&format!("{}nobody-{number}", number % 10)).unwrap();
            let trust = self.trust.clone();
            let addr = addr(number);
            let create = |attacker: &mut Membership, now| {
                ByzantineNode::new(attacker, now).create_sybil(&trust, &id, addr)
            };
            let sybil = self.network.command(self.attacker, create).unwrap();
            self.sybils.push(sybil);
        }
        self.network.run_for(secs(3)).unwrap();
        self.announce();
    }

    /// Claims once more that the Sybil members are alive.
    fn announce(&mut self) {
        let sybils = &mut self.sybils;
        let announce = |attacker: &mut Membership, now| {
            let mut attacker = ByzantineNode::new(attacker, now);
            for sybil in sybils {
                attacker.announce(sybil);
            }
            for number in 0..HONEST {
                attacker.sync(&plain_options(number).local.id);
            }
        };
        self.network.command(self.attacker, announce).unwrap();
    }

    /// Continues the attack for some time.
    fn continue_for(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.network.run_for(secs(1)).unwrap();
            self.announce();
        }
    }

    /// Silences an honest member. Returns how long it takes until all others have declared it dead.
    fn fail_honest_member(&mut self, lose: fn(&mut Network, NodeId)) -> Duration {
        let victim = self.honest.pop().unwrap();
        lose(&mut self.network, victim);
        let honest = self.honest.clone();
        let all_detected = |network: &Network| {
            let state = |node: &NodeId| network.state_seen_by(*node, victim);
            honest
                .iter()
                .all(|node| state(node) == Some(MemberState::Dead))
        };
        let known = self.network.run_until(secs(120), STEP, all_detected);
        known.unwrap().unwrap_or(secs(120))
    }

    /// Returns how long it takes until all honest members and a joiner see each other.
    fn join(&mut self, number: u32) -> Duration {
        let authority = TestCa::new(1);
        let trust = |number| authority.trust(number, 0);
        let joiner = add_nodes(&mut self.network, number..number + 1, trust, |_| {})[0];
        self.network.start(joiner);
        let honest = self.honest.clone();
        let all_see = |network: &Network| {
            let sees = |one, other| network.state_seen_by(one, other) == Some(MemberState::Alive);
            honest
                .iter()
                .all(|node| sees(*node, joiner) && sees(joiner, *node))
        };
        let seen = self.network.run_until(secs(60), STEP, all_see);
        self.honest.push(joiner);
        seen.unwrap().unwrap_or(secs(60))
    }
}

fn unused_addr(number: u32) -> SocketAddr {
    let [_, _, c, d] = number.to_be_bytes();
    SocketAddr::from(([192, 0, c, d], 26_502))
}

#[test]
fn sybils_do_not_delay_silent_host_detection() {
    let detect = |attack: fn(&mut SybilAttack)| {
        let took = |seed| {
            let mut sybil_attack = SybilAttack::new(seed);
            attack(&mut sybil_attack);
            sybil_attack.fail_honest_member(Network::vanish)
        };
        median_time(7, took)
    };
    let undisturbed = detect(|_| {});
    let during = detect(|sybil_attack| sybil_attack.create_sybils(SYBILS, unused_addr));
    let after = detect(|sybil_attack| {
        sybil_attack.create_sybils(SYBILS, unused_addr);
        sybil_attack.continue_for(5);
        sybil_attack.network.run_for(secs(30)).unwrap();
    });
    println!("{undisturbed:?}, during the attack {during:?}, after it {after:?}");
    let limit = undisturbed * 6 / 5 + detection_tolerance(7);
    assert!(during <= limit, "{during:?}, not {undisturbed:?}");
    assert!(after <= limit, "{after:?}, not {undisturbed:?}");
}

thread_local! {
    /// The attacker, and the Sybil members for which it sends acks, by their numbers.
    static ACKING_SYBILS: RefCell<Option<(NodeId, Vec<SybilMember>)>> = const { RefCell::new(None) };
}

/// Acks every ping to a Sybil member, whatever its address.
const ACK_AS_SYBILS: FaultHook = FaultHook::Output(|world: &mut SimWorld, prober, output| {
    if let MembershipOutput::Transmit { to, payload } = &output
        && let Some(payload) = sybil_ack(world, payload)
    {
        let ack = NodeInput::Datagram {
            from: *to,
            kind: PacketKind::Ack,
            payload,
        };
        let at = world.now() + STEP;
        world.queue.push(at, ScheduledEvent::Input(prober, ack));
        return None;
    }
    Some(output)
});

fn sybil_ack(world: &mut SimWorld, ping: &[u8]) -> Option<Vec<u8>> {
    let Datagram { header, body, .. } = datagram::parse(ping).ok()?;
    let (_, number) = header.recipient.split_once("nobody-")?;
    let GossipMessage::Ping { probe, .. } = GossipBody::decode(body).ok()?.message else {
        return None;
    };
    let ack = GossipMessage::Ack {
        probe,
        generation: header.generation,
        view: 0,
        mac: None,
    };
    let prober = MemberId::new(header.sender).ok()?;
    ACKING_SYBILS.with_borrow_mut(|acking| {
        let (attacker, sybils) = acking.as_mut()?;
        let sybil = sybils.get_mut(number.parse::<usize>().ok()?)?;
        let now = world.time_at(*attacker);
        let core = &mut world.hosts.process_mut(*attacker)?.membership;
        let is_other = *core.local().id() != prober;
        is_other.then(|| ByzantineNode::new(core, now).datagram_from(sybil, &prober, &ack))
    })
}

/// All Sybil members share one UDP socket.
#[test]
fn acking_sybils_do_not_hide_failures() {
    assert_acking_sybils_hide_no_failure(60);
}

#[test]
#[ignore = "large cluster"]
fn hundreds_of_acking_sybils_do_not_hide_failures() {
    assert_acking_sybils_hide_no_failure(SYBILS);
}

fn assert_acking_sybils_hide_no_failure(count: u32) {
    let detect = |lose: fn(&mut Network, NodeId), sybil_count: u32, runs| {
        let took = |seed| {
            let mut sybil_attack = SybilAttack::new(seed);
            sybil_attack.network.add_fault_hooks(&[ACK_AS_SYBILS]);
            sybil_attack.create_sybils(sybil_count, |_| unused_addr(1));
            ACKING_SYBILS.set(Some((sybil_attack.attacker, sybil_attack.sybils.clone())));
            sybil_attack.continue_for(15);
            let first = sybil_attack
                .network
                .membership(sybil_attack.honest[0])
                .unwrap();
            let validated = first.swim().view().validated_len();
            assert!(
                validated >= (HONEST + 1 + sybil_count / 3) as usize,
                "{validated}"
            );
            sybil_attack.fail_honest_member(lose)
        };
        median_time(runs, took)
    };
    let silent = Network::vanish;
    let baseline = detect(silent, 0, 3);
    let during = detect(silent, count, 3);
    println!("figure a silent host: {baseline:?}, and {during:?} among sybils");
    assert!(during <= baseline * 3 / 2 + detection_tolerance(3));
    let during = detect(Network::crash, count, 1);
    println!("figure a killed process among sybils: {during:?}");
    assert!(during <= Duration::from_millis(500));
}

/// Returns a cluster with fewer key groups than a burst has pings. Its Sybil members have acked
/// until they were validated, and are now silent.
fn with_silent_sybils(seed: u64) -> SybilAttack {
    let mut sybil_attack = SybilAttack::new(seed);
    sybil_attack.join(HONEST + 1);
    sybil_attack.network.add_fault_hooks(&[ACK_AS_SYBILS]);
    sybil_attack.create_sybils(60, |_| unused_addr(1));
    ACKING_SYBILS.set(Some((sybil_attack.attacker, sybil_attack.sybils.clone())));
    sybil_attack.continue_for(15);
    ACKING_SYBILS.set(None);
    sybil_attack
}

/// Returns the number of bursts that the first honest member has started.
fn bursts(sybil_attack: &SybilAttack) -> u64 {
    let first = sybil_attack.network.membership(sybil_attack.honest[0]);
    first.unwrap().stats().swim.probe_bursts
}

#[test]
fn silent_sybils_cause_no_chain_of_bursts() {
    let mut sybil_attack = with_silent_sybils(1);
    let before = bursts(&sybil_attack);
    let accuse = |core: &mut Membership, now| {
        let accusations = [1, 2].map(|number| {
            let member = core.member(&plain_options(number).local.id).unwrap();
            accusation(member, 0, AccusationKind::Suspect)
        });
        let to = plain_options(0).local.id;
        ByzantineNode::new(core, now).send_message(&to, &GossipMessage::Gossip, &accusations);
    };
    sybil_attack.network.command(sybil_attack.attacker, accuse);
    sybil_attack.network.run_for(secs(3)).unwrap();
    assert_eq!(bursts(&sybil_attack) - before, 1);
}

/// A real failure starts the bursts, and Sybil members fill the larger samples. Single seeds have 2
/// to 8 bursts. If members counted instead of key groups, each would have at least one more.
#[test]
fn silent_sybils_do_not_prolong_real_bursts() {
    let started = [1, 2, 3, 4, 5].map(|seed| {
        let mut sybil_attack = with_silent_sybils(seed);
        let before = bursts(&sybil_attack);
        for node in sybil_attack.honest.split_off(2) {
            sybil_attack.network.vanish(node);
        }
        sybil_attack.continue_for(10);
        bursts(&sybil_attack) - before
    });
    println!("figure bursts after a mass failure among sybils: {started:?}");
    let sum: u64 = started.iter().sum();
    assert!((10..=25).contains(&sum), "{started:?}");
}

#[test]
fn joins_propagate_during_sybil_attack() {
    let mut sybil_attack = SybilAttack::new(1);
    sybil_attack.create_sybils(SYBILS, unused_addr);
    let during = sybil_attack.join(HONEST + 1);
    sybil_attack.continue_for(5);
    let later = sybil_attack.join(HONEST + 2);
    sybil_attack.network.run_for(secs(60)).unwrap();
    let after = sybil_attack.join(HONEST + 3);
    println!("{during:?}, {later:?}, {after:?}");
    assert!(
        during.max(later).max(after) < secs(5),
        "{during:?}, {later:?}, {after:?}"
    );
}

#[test]
fn crash_detection_stays_fast_during_sybil_attack() {
    let mut sybil_attack = SybilAttack::new(1);
    sybil_attack.create_sybils(SYBILS, unused_addr);
    let during = sybil_attack.fail_honest_member(Network::crash);
    sybil_attack.continue_for(10);
    let after = sybil_attack.fail_honest_member(Network::crash);
    assert!(during.max(after) < secs(1), "{during:?}, {after:?}");
}

/// The traffic to one address.
#[derive(Clone, Copy, Debug, Default)]
struct SentTraffic {
    datagrams: u32,
    bytes: usize,
    dials: u32,
}

thread_local! {
    static SENT: RefCell<BTreeMap<(NodeId, SocketAddr), SentTraffic>> = const { RefCell::new(BTreeMap::new()) };
}

/// Counts the outputs of each node's state machine, by address.
const COUNT_TRAFFIC: FaultHook = FaultHook::Output(|_: &mut SimWorld, node, output| {
    let sent = match &output {
        MembershipOutput::Transmit { to, payload } => Some((*to, payload.len(), 1, 0)),
        MembershipOutput::CheckPort { addr, .. } | MembershipOutput::Open { addr, .. } => {
            Some((*addr, 0, 0, 1))
        }
        _ => None,
    };
    if let Some((addr, bytes, datagrams, dials)) = sent {
        SENT.with_borrow_mut(|all| {
            let sent = all.entry((node, addr)).or_default();
            sent.bytes += bytes;
            sent.datagrams += datagrams;
            sent.dials += dials;
        });
    }
    Some(output)
});

/// Asserts that only the attacker has sent more than a few packets to a third party that never
/// responded.
fn assert_not_flooded(attacker: NodeId, third_party: SocketAddr) {
    SENT.with_borrow(|all| {
        for ((node, addr), sent) in all {
            let is_few = sent.datagrams <= 10 && sent.bytes <= 2_000 && sent.dials <= 5;
            assert!(
                is_few || *node == attacker || *addr != third_party,
                "{node:?} has sent {sent:?}"
            );
        }
    });
}

#[test]
fn sybil_addresses_cannot_flood_third_party() {
    let third_party = unused_addr(1);
    let mut sybil_attack = SybilAttack::new(2);
    sybil_attack.network.add_fault_hooks(&[COUNT_TRAFFIC]);
    sybil_attack.create_sybils(100, |_| third_party);
    for _ in 0..60 {
        sybil_attack.continue_for(1);
        // All honest members get pings from the Sybil members, and ping-reqs for them.
        for number in 0..HONEST {
            let to = plain_options(number).local.id;
            let victim = sybil_attack.honest[number as usize];
            let sybils = &mut sybil_attack.sybils[..10];
            let speak = |attacker: &mut Membership, now| {
                let mut attacker = ByzantineNode::new(attacker, now);
                let mut payloads = Vec::new();
                for sybil in sybils {
                    let ping = GossipMessage::Ping {
                        probe: 1,
                        view: 1,
                        origin: None,
                    };
                    payloads.push(attacker.datagram_from(sybil, &to, &ping));
                    payloads.push(attacker.datagram_from(sybil, &to, &GossipMessage::Gossip));
                }
                for target in ["0nobody-0", "1nobody-1"] {
                    let mut body = Vec::new();
                    encode_message(
                        &GossipMessage::PingReq {
                            probe: 1,
                            target,
                            suspected: None,
                        },
                        &mut body,
                    );
                    payloads.push(attacker.seal_datagram(&to, &body));
                }
                payloads
            };
            let payloads = sybil_attack
                .network
                .command(sybil_attack.attacker, speak)
                .unwrap();
            let from = plain_options(HONEST).local.advertised;
            for payload in payloads {
                // The datagram is refused if its sender was given up or is unknown.
                let _ = sybil_attack.network.inject(victim, from, &payload).unwrap();
            }
        }
    }
    assert_not_flooded(sybil_attack.attacker, third_party);
    // Among the members with the attacker's certificate, only the attacker itself is validated.
    let count_max = HONEST as usize + 1 + UNVALIDATED_PER_KEY_MAX + 2;
    for node in &sybil_attack.honest {
        let count = sybil_attack
            .network
            .membership(*node)
            .unwrap()
            .members()
            .count();
        assert!(count <= count_max, "{count} members");
    }
}

/// The limit on members with one key must not exclude members that really run.
#[test]
fn many_members_can_share_one_certificate() {
    form_with_one_certificate(UNVALIDATED_PER_KEY_MAX as u32 + 4);
}

#[test]
#[ignore = "large cluster"]
fn hundred_members_can_share_one_certificate() {
    form_with_one_certificate(100);
}

fn form_with_one_certificate(count: u32) {
    let trust = TestCa::new(1).trust(0, 0);
    cluster(count, 4, |_| trust.clone(), |_| {});
}

/// The attacker tells the victims that the owner is dead and forgotten. Then it claims the owner's
/// id.
#[test]
fn attacker_cannot_steal_live_id_by_forging_removal() {
    let mut fixture = ByzantineFixture::new();
    for round in 0..20 {
        let before = fixture.owner_seen_by(fixture.victims[0]);
        fixture.send_updates(&[
            accusation(&before, 0, AccusationKind::Dead),
            accusation(&before, 0, AccusationKind::Forgotten),
        ]);
        fixture.run(100 * round);
        let (identity, record) = claim_owner_id(&fixture, 1_000);
        verify_at_victims(&mut fixture, &identity);
        fixture.send_updates(&[record]);
        for victim in fixture.victims {
            let now = fixture.owner_seen_by(victim);
            assert_eq!(now.record().generation, before.record().generation);
        }
    }
    fixture.run(3_000);
    for victim in fixture.victims {
        assert_eq!(fixture.owner_seen_by(victim).state(), MemberState::Alive);
    }
}

/// The member has crashed or left, and will start again. Its id still belongs to it.
#[test]
fn attacker_cannot_steal_restarting_id_by_forging_removal() {
    let endings: [(StopNodeFn, MemberState); 2] = [
        (Network::crash, MemberState::Dead),
        (Network::leave, MemberState::Left),
    ];
    for (end, gone) in endings {
        let mut fixture = ByzantineFixture::new();
        let before = fixture.owner_seen_by(fixture.victims[0]);
        end(&mut fixture.network, fixture.owner);
        fixture.run(3_000);
        for _ in 0..37 {
            let victim = fixture.membership(fixture.victims[0]);
            let state = victim.member(&fixture.id(fixture.owner)).map(Member::state);
            assert_eq!(state, Some(gone));
            fixture.send_updates(&[accusation(&before, 9, AccusationKind::Forgotten)]);
            fixture.run(300);
            let (identity, record) = claim_owner_id(&fixture, 1_000);
            verify_at_victims(&mut fixture, &identity);
            fixture.send_updates(&[record]);
        }
        let owner = fixture.owner;
        fixture.network.restart(owner);
        fixture.run(3_000);
        for victim in fixture.victims {
            assert_eq!(fixture.owner_seen_by(victim).state(), MemberState::Alive);
        }
    }
}
