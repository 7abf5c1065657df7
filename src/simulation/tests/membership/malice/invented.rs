//! A member with a valid certificate invents other members, names addresses of third parties, and
//! makes nodes forget live members.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::{Ending, Story, accusation, claim_of_the_owners_id, introduce};
use crate::input::{Input, Occurrence};
use crate::tests::interference::Interference;
use crate::tests::membership::tls::{Authority, STEP, add_nodes, cluster, formed};
use crate::tests::secs;
use crate::traffic::Kind;
use crate::world::World;
use crate::{Network, NodeId, plain_options};
use phalanx_gossip::member::{MemberId, MemberState};
use phalanx_gossip::wire::datagram::{self, Datagram};
use phalanx_gossip::wire::message::{GossipBody, GossipMessage, encode_message};
use phalanx_gossip::wire::update::AccusationKind;
use phalanx_protocol::membership::{Hostile, Invention, Member, Membership, Output, UNREACHED_MAX};
use phalanx_trust::Trust;

/// The number of honest members.
const HONEST: u32 = 6;
/// The number of members that the hostile one invents.
const INVENTED: u32 = 300;

/// A cluster whose last member invents others.
struct Attack {
    network: Network,
    honest: Vec<NodeId>,
    liar: NodeId,
    trust: Trust,
    inventions: Vec<Invention>,
}

impl Attack {
    fn new(seed: u64) -> Self {
        let (mut network, mut honest) = formed(HONEST + 1, seed);
        // The invariants know nothing of members that do not exist.
        network.world.judge.set_heedless();
        let liar = honest.pop().unwrap();
        Self {
            network,
            honest,
            liar,
            trust: Authority::new(1).trust(HONEST, 0),
            inventions: Vec::new(),
        }
    }

    /// Invents members at these addresses, and tells all members about them.
    fn invent(&mut self, count: u32, addr: impl Fn(u32) -> SocketAddr) {
        for number in 0..count {
            // Some ids come before all real ids, and some come after them.
            let id = MemberId::new(&format!("{}nobody-{number}", number % 10)).unwrap();
            let (trust, addr) = (self.trust.clone(), addr(number));
            let invent =
                |liar: &mut Membership, now| Hostile::new(liar, now).invent(&trust, &id, addr);
            let invention = self.network.command(self.liar, invent).unwrap();
            self.inventions.push(invention);
        }
        self.network.run_for(secs(3)).unwrap();
        self.announce();
    }

    /// Claims once more that the invented members are alive.
    fn announce(&mut self) {
        let inventions = &mut self.inventions;
        let announce = |liar: &mut Membership, now| {
            let mut liar = Hostile::new(liar, now);
            for invention in inventions {
                liar.announce(invention);
            }
            for number in 0..HONEST {
                liar.push_pull(&plain_options(number).local.id);
            }
        };
        self.network.command(self.liar, announce).unwrap();
    }

    /// Goes on with the attack for some time.
    fn go_on(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.network.run_for(secs(1)).unwrap();
            self.announce();
        }
    }

    /// Silences an honest member. Returns how long it takes until all others have declared it dead.
    fn lose_one(&mut self, lose: fn(&mut Network, NodeId)) -> Duration {
        let victim = self.honest.pop().unwrap();
        lose(&mut self.network, victim);
        let honest = self.honest.clone();
        let all_know = |network: &Network| {
            let state = |node: &NodeId| network.state_seen_by(*node, victim);
            honest
                .iter()
                .all(|node| state(node) == Some(MemberState::Dead))
        };
        let known = self.network.run_until(secs(120), STEP, all_know);
        known.unwrap().unwrap_or(secs(120))
    }

    /// Returns how long it takes until all honest members and a newcomer see each other.
    fn join(&mut self, number: u32) -> Duration {
        let authority = Authority::new(1);
        let trust = |number| authority.trust(number, 0);
        let newcomer = add_nodes(&mut self.network, number..number + 1, trust, |_| {})[0];
        self.network.start(newcomer);
        let honest = self.honest.clone();
        let all_see = |network: &Network| {
            let sees = |one, other| network.state_seen_by(one, other) == Some(MemberState::Alive);
            let mut others = honest.iter();
            others.all(|node| sees(*node, newcomer) && sees(newcomer, *node))
        };
        let seen = self.network.run_until(secs(60), STEP, all_see);
        self.honest.push(newcomer);
        seen.unwrap().unwrap_or(secs(60))
    }
}

fn nowhere(number: u32) -> SocketAddr {
    let [_, _, c, d] = number.to_be_bytes();
    SocketAddr::from(([192, 0, c, d], 26_502))
}

fn median(mut all: Vec<Duration>) -> Duration {
    all.sort_unstable();
    all[all.len() / 2]
}

#[test]
fn invented_members_do_not_delay_the_detection_of_a_silent_host() {
    let detect = |attack: fn(&mut Attack)| {
        let took = |seed| {
            let mut story = Attack::new(seed);
            attack(&mut story);
            story.lose_one(Network::vanish)
        };
        median((1..=7).map(took).collect())
    };
    let undisturbed = detect(|_| {});
    let during = detect(|story| story.invent(INVENTED, nowhere));
    let after = detect(|story| {
        story.invent(INVENTED, nowhere);
        story.go_on(5);
        story.network.run_for(secs(30)).unwrap();
    });
    println!("{undisturbed:?}, during the attack {during:?}, after it {after:?}");
    assert!(
        during <= undisturbed * 6 / 5,
        "{during:?}, not {undisturbed:?}"
    );
    assert!(
        after <= undisturbed * 6 / 5,
        "{after:?}, not {undisturbed:?}"
    );
}

thread_local! {
    /// The liar, and the invented members for which it answers, by their numbers.
    static ANSWERING: RefCell<Option<(NodeId, Vec<Invention>)>> = const { RefCell::new(None) };
}

/// Answers every ping to an invented member, whatever its address.
const ANSWER: Interference = Interference::Output(|world: &mut World, prober, output| {
    if let Output::Transmit { to, payload } = &output
        && let Some(payload) = answer(world, payload)
    {
        let ack = Input::Datagram {
            from: *to,
            kind: Kind::Ack,
            payload,
        };
        let at = world.now() + STEP;
        world.queue.push(at, Occurrence::Input(prober, ack));
        return None;
    }
    Some(output)
});

fn answer(world: &mut World, ping: &[u8]) -> Option<Vec<u8>> {
    let Datagram { header, body, .. } = datagram::parse(ping).ok()?;
    let (_, number) = header.recipient.split_once("nobody-")?;
    let GossipMessage::Ping { probe, .. } = GossipBody::decode(body).ok()?.message else {
        return None;
    };
    let ack = GossipMessage::Ack {
        probe,
        generation: header.generation,
        view: 0,
        proof: None,
    };
    let prober = MemberId::new(header.sender).ok()?;
    ANSWERING.with_borrow_mut(|answering| {
        let (liar, inventions) = answering.as_mut()?;
        let invention = inventions.get_mut(number.parse::<usize>().ok()?)?;
        let now = world.time_at(*liar);
        let core = &mut world.hosts.process_mut(*liar)?.membership;
        let is_other = *core.local().id() != prober;
        is_other.then(|| Hostile::new(core, now).speak_as(invention, &prober, &ack))
    })
}

/// All invented members share one UDP socket.
#[test]
fn invented_members_that_answer_hide_no_death() {
    let detect = |lose: fn(&mut Network, NodeId), invented: u32, runs| {
        let took = |seed| {
            let mut story = Attack::new(seed);
            story.network.interfere(&[ANSWER]);
            story.invent(invented, |_| nowhere(1));
            ANSWERING.set(Some((story.liar, story.inventions.clone())));
            story.go_on(15);
            let first = story.network.membership(story.honest[0]).unwrap();
            let reached = first.swim().view().reached_len();
            assert!(reached >= (HONEST + 1 + invented / 3) as usize, "{reached}");
            story.lose_one(lose)
        };
        median((1..=runs).map(took).collect())
    };
    let silent = Network::vanish;
    let (usual, during) = (detect(silent, 0, 3), detect(silent, INVENTED, 3));
    println!("figure a silent host: {usual:?}, and {during:?} among invented members");
    assert!(during <= usual * 3 / 2);
    let during = detect(Network::crash, INVENTED, 1);
    println!("figure a killed process among invented members: {during:?}");
    assert!(during <= Duration::from_millis(500));
}

#[test]
fn all_see_newcomers_although_members_are_invented() {
    let mut story = Attack::new(1);
    story.invent(INVENTED, nowhere);
    let during = story.join(HONEST + 1);
    story.go_on(5);
    let later = story.join(HONEST + 2);
    story.network.run_for(secs(60)).unwrap();
    let after = story.join(HONEST + 3);
    println!("{during:?}, {later:?}, {after:?}");
    assert!(
        during.max(later).max(after) < secs(5),
        "{during:?}, {later:?}, {after:?}"
    );
}

#[test]
fn a_killed_node_is_known_dead_within_a_second_although_members_are_invented() {
    let mut story = Attack::new(1);
    story.invent(INVENTED, nowhere);
    let during = story.lose_one(Network::crash);
    story.go_on(10);
    let after = story.lose_one(Network::crash);
    assert!(during.max(after) < secs(1), "{during:?}, {after:?}");
}

/// The traffic to one address.
#[derive(Clone, Copy, Debug, Default)]
struct Sent {
    datagrams: u32,
    bytes: usize,
    dials: u32,
}

thread_local! {
    static SENT: RefCell<BTreeMap<(NodeId, SocketAddr), Sent>> = const { RefCell::new(BTreeMap::new()) };
}

/// Counts the outputs of each node's core, by address.
const COUNT: Interference = Interference::Output(|_: &mut World, node, output| {
    let sent = match &output {
        Output::Transmit { to, payload } => Some((*to, payload.len(), 1, 0)),
        Output::CheckPort { addr, .. } | Output::Open { addr, .. } => Some((*addr, 0, 0, 1)),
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

/// Asserts that only the hostile node has sent more than a few packets to a third party that never
/// answered.
fn assert_spared(liar: NodeId, third_party: SocketAddr) {
    SENT.with_borrow(|all| {
        for ((node, addr), sent) in all {
            let is_few = sent.datagrams <= 10 && sent.bytes <= 2_000 && sent.dials <= 5;
            assert!(
                is_few || *node == liar || *addr != third_party,
                "{node:?} has sent {sent:?}"
            );
        }
    });
}

#[test]
fn a_third_party_that_is_named_as_a_member_gets_next_to_nothing() {
    let third_party = nowhere(1);
    let mut story = Attack::new(2);
    story.network.interfere(&[COUNT]);
    story.invent(100, |_| third_party);
    for _ in 0..60 {
        story.go_on(1);
        // All honest members are asked to answer the invented members, and to probe them for
        // others.
        for number in 0..HONEST {
            let to = plain_options(number).local.id;
            let victim = story.honest[number as usize];
            let inventions = &mut story.inventions[..10];
            let speak = |liar: &mut Membership, now| {
                let mut liar = Hostile::new(liar, now);
                let mut payloads = Vec::new();
                for invention in inventions {
                    let ping = GossipMessage::Ping {
                        probe: 1,
                        view: 1,
                        asked: None,
                    };
                    payloads.push(liar.speak_as(invention, &to, &ping));
                    payloads.push(liar.speak_as(invention, &to, &GossipMessage::Gossip));
                }
                for target in ["0nobody-0", "1nobody-1"] {
                    let mut body = Vec::new();
                    encode_message(&GossipMessage::PingReq { probe: 1, target }, &mut body);
                    payloads.push(liar.seal_datagram(&to, &body));
                }
                payloads
            };
            let payloads = story.network.command(story.liar, speak).unwrap();
            let from = plain_options(HONEST).local.advertised;
            for payload in payloads {
                // The datagram is refused if its sender was given up or is unknown.
                let _ = story.network.inject(victim, from, &payload).unwrap();
            }
        }
    }
    assert_spared(story.liar, third_party);
    // Among the members with the hostile member's certificate, only that member itself was reached.
    let held_max = HONEST as usize + 1 + UNREACHED_MAX + 2;
    for node in &story.honest {
        let held = story.network.membership(*node).unwrap().members().count();
        assert!(held <= held_max, "{held} members");
    }
}

/// The limit on members with one key must not exclude members that really run.
#[test]
fn a_hundred_members_may_share_one_certificate() {
    let trust = Authority::new(1).trust(0, 0);
    cluster(100, 4, |_| trust.clone(), |_| {});
}

/// The liar tells the victims that the owner is dead and forgotten. Then it claims the owner's id.
#[test]
fn the_id_of_a_member_cannot_be_taken_by_having_it_forgotten() {
    let mut story = Story::new();
    for round in 0..20 {
        let held = story.held_by(story.victims[0]);
        story.tell(&[
            accusation(&held, 0, AccusationKind::Dead),
            accusation(&held, 0, AccusationKind::Forgotten),
        ]);
        story.run(100 * round);
        let (introduction, record) = claim_of_the_owners_id(&story, 1_000);
        introduce(&mut story, &introduction);
        story.tell(&[record]);
        for victim in story.victims {
            let now = story.held_by(victim);
            assert_eq!(now.record().generation, held.record().generation);
        }
    }
    story.run(3_000);
    for victim in story.victims {
        assert_eq!(story.held_by(victim).state(), MemberState::Alive);
    }
}

/// The member has crashed or left, and will start again. Its id still belongs to it.
#[test]
fn a_restarting_members_id_cannot_be_taken_by_having_it_forgotten() {
    let endings: [(Ending, MemberState); 2] = [
        (Network::crash, MemberState::Dead),
        (Network::leave, MemberState::Left),
    ];
    for (end, gone) in endings {
        let mut story = Story::new();
        let held = story.held_by(story.victims[0]);
        end(&mut story.network, story.owner);
        story.run(3_000);
        for _ in 0..37 {
            let victim = story.at(story.victims[0]);
            let state = victim.member(&story.id(story.owner)).map(Member::state);
            assert_eq!(state, Some(gone));
            story.tell(&[accusation(&held, 9, AccusationKind::Forgotten)]);
            story.run(300);
            let (introduction, record) = claim_of_the_owners_id(&story, 1_000);
            introduce(&mut story, &introduction);
            story.tell(&[record]);
        }
        let owner = story.owner;
        story.network.restart(owner);
        story.run(3_000);
        for victim in story.victims {
            assert_eq!(story.held_by(victim).state(), MemberState::Alive);
        }
    }
}
