//! Tests that every invariant fails for a known cause, and that none fails without a cause.
//!
//! Most causes are faults between the cores and the network, which
//! [`interference`](crate::tests::interference) describes. Four invariants look at the inside of a
//! core. Their tests need the switches of the feature `sabotage`.

use std::time::Duration;

use crate::input::{Input, Segment};
use crate::tests::interference::{
    Interference, accuses_its_recipient, answer_for_the_dead, ask_for_no_metadata,
    change_metadata_for_ever, redial_nobody, report_the_left_dead, silence_later_lives,
};
use crate::world::World;
use crate::{
    Change, ClockChange, Clocks, Effect, Healing, Invariant, Kind, Loss, Network, NetworkOptions,
    NodeId, Rate, Rule, Violation, plain_options,
};
use phalanx_gossip::member::{
    Generation, Incarnation, MemberId, MemberRecord, MemberState, Participation,
};
use phalanx_gossip::sabotage::Sabotage;
use phalanx_gossip::swim::DATAGRAM_LEN_MIN;
use phalanx_gossip::wire::datagram::{DatagramGroup, DatagramHeader, encode_header};
use phalanx_gossip::wire::frame::{FRAME_HEADER_LEN, Frame, FrameHeader};
use phalanx_gossip::wire::hello::Hello;
use phalanx_gossip::wire::message::{GossipMessage, encode_message};
use phalanx_gossip::wire::update::encode_record;
use phalanx_protocol::membership::{Event, Member, Membership, Options, Output, Wakeup};
use phalanx_protocol::seal::Seed;

const SECOND: Duration = Duration::from_secs(1);

/// The events of a run. It returns the first violation as an error.
type Story = fn(&mut Network) -> Result<(), Violation>;

/// Seven nodes live through loss, a crash and a restart, a pause, a partition that heals, a member
/// that leaves, another restart and another crash.
fn eventful(network: &mut Network) -> Result<(), Violation> {
    let nodes = add_nodes(network, 7, |_| {});
    network.start_all();
    run(network, 5)?;
    let loss = Effect::Lose(Loss::Even(Rate::percent(30)));
    let loss = network.impose(Rule::everywhere(None, loss));
    network.crash(nodes[3]);
    run(network, 20)?;
    network.start(nodes[3]);
    network.pause(nodes[4]);
    run(network, 4)?;
    network.resume(nodes[4]);
    network.lift(loss);
    network.impose(Rule::partition(&[&nodes[..3], &nodes[3..]]));
    run(network, 30)?;
    network.heal();
    run(network, 20)?;
    network.leave(nodes[6]);
    run(network, 90)?;
    network.restart(nodes[1]);
    network.crash(nodes[2]);
    judge(network)
}

/// Four nodes publish metadata. One of them changes its metadata while it is in another part of the
/// network.
fn talkative(network: &mut Network) -> Result<(), Violation> {
    let nodes = add_nodes(network, 4, |_| {});
    network.start_all();
    run(network, 5)?;
    for (number, node) in nodes.iter().enumerate() {
        say(network, *node, "zone", Some(&number.to_string()));
    }
    run(network, 5)?;
    network.impose(Rule::partition(&[&nodes[..2], &nodes[2..]]));
    say(network, nodes[2], "zone", None);
    run(network, 30)?;
    judge(network)
}

/// One of four nodes changes its metadata so fast that older metadata overtake newer ones.
fn restless(network: &mut Network) -> Result<(), Violation> {
    let nodes = add_nodes(network, 4, |_| {});
    network.start_all();
    run(network, 5)?;
    for number in 0..20 {
        say(network, nodes[2], "zone", Some(&number.to_string()));
        network.run_for(SECOND / 5_000)?;
    }
    judge(network)
}

fn say(network: &mut Network, node: NodeId, key: &str, value: Option<&str>) {
    let value = value.map(|value| value.as_bytes().to_vec());
    let said = network.command(node, |core, now| core.set_metadata(now, key, value));
    said.unwrap().unwrap();
}

/// The contact point is gone for good, and a partition divides the others for longer than their
/// tombstones exist.
fn long_partition(network: &mut Network) -> Result<(), Violation> {
    let nodes = add_nodes(network, 7, |_| {});
    network.start_all();
    run(network, 5)?;
    network.crash(nodes[0]);
    run(network, 15)?;
    network.impose(Rule::partition(&[&nodes[1..4], &nodes[4..]]));
    run(network, 120)?;
    judge(network)
}

/// Forty nodes start at once, with datagrams of the shortest length.
fn crowd(network: &mut Network) -> Result<(), Violation> {
    add_nodes(network, 40, |options| {
        options.params.datagram_len_max = DATAGRAM_LEN_MIN;
    });
    network.start_all();
    run(network, 20)
}

/// Three nodes are in one cluster. A fourth node of another cluster dials the first.
fn two_clusters(network: &mut Network) -> Result<(), Violation> {
    add_nodes(network, 4, |options| {
        if options.local.id.as_str() == "3" {
            options.cluster = "another".to_owned();
            options.join_retry_refused = true;
        }
    });
    network.start_all();
    run(network, 20)
}

/// A host vanishes, and another node comes back at its address.
fn taken_over(network: &mut Network) -> Result<(), Violation> {
    let nodes = add_nodes(network, 5, |_| {});
    network.start_all();
    run(network, 5)?;
    network.vanish(nodes[3]);
    let addr = plain_options(3).local.advertised;
    network.restart_at(nodes[2], addr);
    judge(network)
}

/// A node receives a forged datagram of another cluster, which says that a member has left.
fn forged(network: &mut Network) -> Result<(), Violation> {
    let nodes = add_nodes(network, 3, |_| {});
    network.start_all();
    run(network, 5)?;
    let local = network.membership(nodes[2]).unwrap().local();
    let mut farewell = local.record().clone();
    farewell.incarnation = Incarnation::new(farewell.incarnation.get() + 1);
    farewell.participation = Participation::Left;
    let mut payload = Vec::new();
    let header = DatagramHeader {
        group: DatagramGroup::Plain(7),
        sender: "0",
        generation: network
            .membership(nodes[0])
            .unwrap()
            .local()
            .version()
            .generation,
        recipient: "1",
        sequence: 99,
    };
    encode_header(&header, &mut payload);
    encode_message(&GossipMessage::Gossip, &mut payload);
    payload.extend(encode_record(&farewell, &[]));
    let forged = Input::Datagram {
        from: plain_options(0).local.advertised,
        kind: Kind::Gossip,
        payload,
    };
    network.world.give(nodes[1], forged);
    run(network, 1)
}

fn run(network: &mut Network, secs: u32) -> Result<(), Violation> {
    for _ in 0..secs {
        network.run_for(SECOND)?;
    }
    Ok(())
}

fn judge(network: &mut Network) -> Result<(), Violation> {
    let healing = Healing {
        within: 40 * SECOND,
        quiet: 30 * SECOND,
        groups: None,
    };
    network.heal_and_judge(&healing).map(|_| ())
}

fn add_nodes(network: &mut Network, count: u32, set: impl Fn(&mut Options)) -> Vec<NodeId> {
    let contact = plain_options(0).local.advertised;
    (0..count)
        .map(|number| {
            let mut options = plain_options(number);
            options.params.tombstone_ttl = 60 * SECOND;
            set(&mut options);
            network.add_node(options, None, vec![contact.into()])
        })
        .collect()
}

/// One of three nodes leaves.
fn departure(network: &mut Network) -> Result<(), Violation> {
    let nodes = add_nodes(network, 3, |_| {});
    network.start_all();
    run(network, 5)?;
    network.leave(nodes[2]);
    // This is one long step, because each halt checks a whole view.
    network.run_for(15 * SECOND)?;
    judge(network)
}

/// The first of three nodes is paused for a moment.
fn nap(network: &mut Network) -> Result<(), Violation> {
    let nodes = add_nodes(network, 3, |_| {});
    network.start_all();
    run(network, 5)?;
    network.pause(nodes[0]);
    network.run_for(SECOND * 8 / 5)?;
    network.resume(nodes[0]);
    judge(network)
}

fn first_violation(faults: &[Interference], story: Story) -> Option<Violation> {
    let mut network = Network::new(NetworkOptions::default(), 11);
    network.interfere(faults);
    story(&mut network).err()
}

#[test]
fn nothing_is_broken_where_nobody_breaks_it() {
    let stories: [Story; 10] = [
        eventful,
        talkative,
        restless,
        long_partition,
        crowd,
        two_clusters,
        forged,
        taken_over,
        departure,
        nap,
    ];
    for story in stories {
        for seed in 1..=3 {
            let mut network = Network::new(NetworkOptions::default(), seed);
            let lived = story(&mut network);
            assert_eq!(lived, Ok(()), "{}", network.transcript());
        }
    }
}

/// Each fault, the story in which it shows, and the invariant that must fail first.
const FAULTS: &[(Interference, Story, Invariant)] = {
    use Interference::{Input, Output, Sleep};
    use Invariant as I;
    &[
        (
            Output(report_the_version_before),
            restless,
            I::VersionsNeverFall,
        ),
        (
            Output(report_the_dead_alive),
            eventful,
            I::NoMemberReturnsFromTheDead,
        ),
        (
            Output(raise_the_incarnation_of_others),
            eventful,
            I::OnlyTheOwnerRaisesItsOwn,
        ),
        (
            Input(fall_back_to_an_earlier_life),
            eventful,
            I::OwnNumbersNeverFall,
        ),
        (Output(write_to_itself), eventful, I::NobodyTalksToItself),
        (
            Output(suspect_without_a_probe),
            eventful,
            I::EveryVerdictHasACause,
        ),
        (Output(believe_accusers), eventful, I::EveryVerdictHasACause),
        (
            Output(declare_suspects_dead),
            eventful,
            I::DeathsFollowAFinalCheck,
        ),
        (
            Output(ping_no_suspect),
            eventful,
            I::DeathsFollowAFinalCheck,
        ),
        (
            Input(wake_too_early),
            eventful,
            I::LocalHealthStretchesProbes,
        ),
        (
            Output(report_newcomers_left),
            eventful,
            I::MembersAreProbedInTurn,
        ),
        (
            Output(report_no_farewell),
            departure,
            I::MembersAreProbedInTurn,
        ),
        (
            Output(lengthen_datagrams),
            crowd,
            I::DatagramsAreWithinTheLimit,
        ),
        (
            Input(hear_its_own_cluster_name),
            two_clusters,
            I::MembersAreAdmissible,
        ),
        (
            Output(report_the_left_dead),
            eventful,
            I::TheLeftAreNotReportedDead,
        ),
        (
            Sleep(holds_a_tombstone),
            eventful,
            I::TombstonesAreForgotten,
        ),
        (Output(wake_at_once), eventful, I::NobodyIsWokenForNothing),
        (
            Output(write_to_contact_points),
            eventful,
            I::DatagramsGoToMembersOnly,
        ),
        (
            Output(report_no_refutation),
            eventful,
            I::EventsAddUpToTheView,
        ),
        (
            Output(answer_for_the_dead),
            eventful,
            I::TheCrashedAreDeadEverywhere,
        ),
        (
            Sleep(has_told_all_news),
            departure,
            I::TheCrashedAreDeadEverywhere,
        ),
        (
            Output(redial_nobody),
            long_partition,
            I::ViewsAgreeWithTheTruth,
        ),
        (
            Output(silence_later_lives),
            eventful,
            I::ANewLifeReplacesTheOld,
        ),
        (
            Output(answer_for_the_dead),
            taken_over,
            I::OneAddressLeadsToOneMember,
        ),
        (Output(answer_with_more), forged, I::NobodyAmplifies),
        (Sleep(has_news), nap, I::NewsDiesDown),
        (Sleep(was_late), nap, I::LocalHealthRecovers),
        (Output(change_metadata_for_ever), eventful, I::NobodyFlaps),
        (
            Output(ask_for_no_metadata),
            talkative,
            I::TheLastMetadataIsEverywhere,
        ),
    ]
};

/// The faults that only a core itself can have.
const FAULTS_INSIDE: &[(Sabotage, Story, Invariant)] = {
    use {Invariant as I, Sabotage as S};
    &[
        (
            S::RefutationDropped,
            eventful,
            I::AccusationsAreRefutedAtOnce,
        ),
        (
            S::IncarnationNotRaised,
            eventful,
            I::AccusationsAreRefutedAtOnce,
        ),
        (S::GarbageBelieved, forged, I::RefusedDatagramsChangeNothing),
        (
            S::RetransmitLimitIgnored,
            eventful,
            I::UpdatesAreSentSoOften,
        ),
    ]
};

#[test]
fn invariants_are_seen_to_fail() {
    let mut surprises = Vec::new();
    for (place, (fault, story, invariant)) in FAULTS.iter().enumerate() {
        let broken = first_violation(&[*fault], *story);
        if broken.as_ref().map(|broken| broken.invariant) != Some(*invariant) {
            surprises.push(format!(
                "row {place}: {invariant} expected, {broken:?} seen"
            ));
        }
    }
    assert_eq!(surprises, Vec::<String>::new());
}

#[test]
fn invariants_inside_the_core_are_seen_to_fail() {
    for (fault, story, invariant) in FAULTS_INSIDE {
        let broken = first_violation(&[Interference::Core(*fault)], *story);
        let seen = broken.as_ref().map(|broken| broken.invariant);
        assert_eq!(seen, Some(*invariant), "{fault:?}: {broken:?}");
    }
}

#[test]
fn every_invariant_has_a_fault() {
    let outside = FAULTS.iter().map(|(.., invariant)| invariant);
    let inside = FAULTS_INSIDE.iter().map(|(.., invariant)| invariant);
    let seen: Vec<_> = outside.chain(inside).collect();
    for invariant in Invariant::ALL {
        assert!(seen.contains(&invariant), "{invariant} has no fault");
    }
}

// Faults in the inputs of a core.

fn fall_back_to_an_earlier_life(world: &mut World, node: NodeId, input: Input) -> Option<Input> {
    let earlier = world.transcript.start() - 60 * SECOND;
    let options = world.hosts[node].options().clone();
    let core = &mut world.hosts.process_mut(node)?.membership;
    if core.local().record().generation > Generation::new(earlier.as_millis()) {
        *core = Membership::new(earlier, options, Seed::new([7; 32]));
    }
    Some(input)
}

fn hear_its_own_cluster_name(world: &mut World, node: NodeId, input: Input) -> Option<Input> {
    let Input::Segment(end, Segment::Frame(kind, bytes)) = input else {
        return Some(input);
    };
    let (header, payload) = bytes.split_first_chunk::<FRAME_HEADER_LEN>()?;
    let frame = FrameHeader::decode(header).and_then(|header| Frame::decode(header, payload));
    let bytes = match frame.ok()? {
        Frame::Hello { hello, proof } => {
            let hello = Hello {
                cluster: world.hosts[node].options().cluster.clone(),
                ..Hello::decode(&hello).ok()?
            };
            let hello = hello.encode();
            Frame::Hello { hello, proof }.encode().unwrap()
        }
        _ => bytes,
    };
    Some(Input::Segment(end, Segment::Frame(kind, bytes)))
}

fn wake_too_early(world: &mut World, node: NodeId, input: Input) -> Option<Input> {
    let process = world.hosts.process_mut(node)?;
    if let Some(next) = process.wakeup.filter(|_| knows(&process.membership, 7)) {
        process.membership.handle_timeout(next);
    }
    Some(input)
}

// Faults in the outputs of a core.

fn answer_with_more(world: &mut World, node: NodeId, output: Output) -> Option<Output> {
    if let (Some(left), Some(teller)) = (world.judge.answers_left(), world.judge.teller) {
        let to = world.hosts[teller].addr();
        world.transmit(node, to, vec![0; left + 1]);
    }
    Some(output)
}

/// Declares members dead that another member suspects.
fn believe_accusers(world: &mut World, node: NodeId, output: Output) -> Option<Output> {
    let own = world.hosts[node].id();
    match &output {
        Output::Event(Event::MemberSuspected { by, .. }) if by != own => {
            declare_dead_too(world, node, output, None)
        }
        _ => Some(output),
    }
}

fn declare_suspects_dead(world: &mut World, node: NodeId, output: Output) -> Option<Output> {
    let own = world.hosts[node].id().clone();
    declare_dead_too(world, node, output, Some(own))
}

/// Reports a suspected member as dead too. Either this node or the accuser is named as the cause.
fn declare_dead_too(
    world: &mut World,
    node: NodeId,
    output: Output,
    killer: Option<MemberId>,
) -> Option<Output> {
    let Output::Event(Event::MemberSuspected { record, by }) = output else {
        return Some(output);
    };
    let died = Event::MemberDied {
        record: record.clone(),
        by: killer.unwrap_or_else(|| by.clone()),
    };
    let suspected = Event::MemberSuspected { record, by };
    world.carry_out(node, Output::Event(suspected));
    Some(Output::Event(died))
}

/// Sends no ping to a member that it accuses.
fn ping_no_suspect(_: &mut World, _: NodeId, output: Output) -> Option<Output> {
    let Output::Transmit { payload, .. } = &output else {
        return Some(output);
    };
    let accuses = Kind::of_datagram(payload) == Kind::Ping && accuses_its_recipient(payload);
    (!accuses).then_some(output)
}

fn lengthen_datagrams(world: &mut World, node: NodeId, mut output: Output) -> Option<Output> {
    let agreed = world.hosts[node].options().params.datagram_len_max;
    if let Output::Transmit { payload, .. } = &mut output {
        payload.resize(agreed + 1, 0);
    }
    Some(output)
}

fn raise_the_incarnation_of_others(_: &mut World, _: NodeId, output: Output) -> Option<Output> {
    Some(match output {
        Output::Event(Event::MemberJoined(record)) => {
            let incarnation = Incarnation::new(record.incarnation.get() + 1);
            let record = MemberRecord {
                incarnation,
                ..record
            };
            Output::Event(Event::MemberJoined(record))
        }
        other => other,
    })
}

fn report_newcomers_left(world: &mut World, node: NodeId, output: Output) -> Option<Output> {
    let Output::Event(Event::MemberJoined(record)) = output else {
        return Some(output);
    };
    let joined = Event::MemberJoined(record.clone());
    world.carry_out(node, Output::Event(joined));
    Some(Output::Event(Event::MemberLeft(record)))
}

fn report_no_farewell(_: &mut World, _: NodeId, output: Output) -> Option<Output> {
    (!matches!(output, Output::Event(Event::MemberLeft(_)))).then_some(output)
}

fn report_no_refutation(_: &mut World, _: NodeId, output: Output) -> Option<Output> {
    (!matches!(output, Output::Event(Event::MemberRefuted(_)))).then_some(output)
}

fn report_the_dead_alive(world: &mut World, node: NodeId, output: Output) -> Option<Output> {
    let Output::Event(Event::MemberDied { record, by }) = output else {
        return Some(output);
    };
    let died = Event::MemberDied {
        record: record.clone(),
        by,
    };
    world.carry_out(node, Output::Event(died));
    Some(Output::Event(Event::MemberJoined(record)))
}

fn report_the_version_before(world: &mut World, node: NodeId, output: Output) -> Option<Output> {
    let Output::Event(Event::MemberUpdated(record)) = output else {
        return Some(output);
    };
    let updated = Event::MemberUpdated(record.clone());
    world.carry_out(node, Output::Event(updated));
    let before = MemberRecord {
        incarnation: Incarnation::new(record.incarnation.get() - 1),
        ..record
    };
    Some(Output::Event(Event::MemberUpdated(before)))
}

fn suspect_without_a_probe(world: &mut World, node: NodeId, output: Output) -> Option<Output> {
    if !matches!(output, Output::Wait(_)) || world.judge.is_told() {
        return Some(output);
    }
    let core = world.membership(node)?;
    let is_alive = |member: &&Member| member.state() == MemberState::Alive;
    let alive = core.swim().members().find(is_alive);
    let suspected = alive.map(|alive| Event::MemberSuspected {
        record: alive.record().clone(),
        by: core.local().id().clone(),
    });
    if let Some(suspected) = suspected {
        world.carry_out(node, Output::Event(suspected));
    }
    Some(output)
}

fn wake_at_once(world: &mut World, node: NodeId, output: Output) -> Option<Output> {
    let now = world.time_at(node);
    Some(match output {
        Output::Wait(Some(wakeup)) => Output::Wait(Some(Wakeup { at: now, ..wakeup })),
        other => other,
    })
}

fn write_to_contact_points(world: &mut World, node: NodeId, output: Output) -> Option<Output> {
    if let Output::Open { addr, .. } = output {
        world.transmit(node, addr, vec![0; 64]);
    }
    Some(output)
}

fn write_to_itself(world: &mut World, node: NodeId, output: Output) -> Option<Output> {
    let own = world.hosts[node].addr();
    Some(match output {
        Output::Transmit { payload, .. } => Output::Transmit { to: own, payload },
        other => other,
    })
}

// The conditions under which a core gets neither inputs nor time.

fn holds_a_tombstone(core: &Membership) -> bool {
    core.members().any(|held| !held.state().is_live())
}

fn has_told_all_news(core: &Membership) -> bool {
    knows(core, 3) && core.swim().queue().is_empty()
}

fn has_news(core: &Membership) -> bool {
    knows(core, 3) && !core.swim().queue().is_empty()
}

fn was_late(core: &Membership) -> bool {
    core.swim().probing().awareness() > 0
}

/// Returns whether a core sees this number of members as alive, itself included.
fn knows(core: &Membership, members: usize) -> bool {
    core.swim().view().live_len() == members
}

/// Returns all changes of views while a node crashes. The wall clock of another node jumps if
/// `jumps` is true.
fn seen(seed: u64, jumps: bool) -> Vec<Change> {
    let mut network = Network::new(NetworkOptions::default(), seed);
    let nodes = add_nodes(&mut network, 5, |_| {});
    network.start_all();
    run(&mut network, 5).unwrap();
    if jumps {
        let ahead = ClockChange::Ahead(3_600 * SECOND);
        network.set_clock(nodes[1], Clocks::Wall, ahead);
    }
    run(&mut network, 5).unwrap();
    network.crash(nodes[3]);
    run(&mut network, 20).unwrap();
    network.transcript().changes().copied().collect()
}

#[test]
fn a_wall_clock_that_jumps_changes_nothing_that_anybody_sees() {
    assert_eq!(seen(4, false), seen(4, true));
    assert_ne!(seen(4, false), seen(5, false));
}
