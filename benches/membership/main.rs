//! Compares the cost of handling one input with foca 2. Run it with
//! `cargo bench --bench membership`.
//!
//! Only the state machines are measured, without sockets. For Phalanx, that means
//! `Membership::handle_datagram` and `handle_timeout` on plaintext datagrams, draining the outputs
//! after each call. For foca, it means `Foca::handle_data` and `gossip` with the postcard codec.
//!
//! Both sides know the same number of members and gossip to two of them per tick. They receive the
//! same sequence of updates, with the same number of updates in each datagram. A datagram holds up
//! to 1,400 bytes. The two sides take turns, and each comparison prints one line:
//!
//! ```text
//! ratio NAME MEDIAN [P10 P90]     foca's time divided by ours, for each round: above 1, ours is faster
//! ```

mod foca_node;
mod phalanx_node;
mod rounds;
mod workload;

use std::alloc::System;
use std::time::Duration;

use cap::Cap;

use foca_node::FocaNode;
use phalanx_node::PhalanxNode;
use rounds::{BenchComparison, time};
use workload::{BATCH, DATAGRAM_LEN_MAX, GossipWorkload};

#[global_allocator]
static ALLOCATOR: Cap<System> = Cap::new(System, usize::MAX);

const SIZES: [usize; 3] = [100, 1_000, 10_000];

fn main() {
    let updates = phalanx_node::updates_per_datagram();
    println!("{updates} updates a datagram");
    let comparisons: Vec<_> = SIZES
        .into_iter()
        .flat_map(|members| compare(members, updates))
        .collect();
    let known = |size: usize| &comparisons[4 * size];
    let growth = known(2).our_median().as_secs_f64() / known(0).our_median().as_secs_f64();
    println!("growth known-updates from 100 to 10000 members: {growth:.2}");
    phalanx_node::print_mac_cost();
    for members in SIZES {
        print_memory(members);
    }
    for comparison in &comparisons {
        println!("{}", comparison.ratio());
    }
}

/// Runs every comparison for one cluster size.
fn compare(members: usize, updates: usize) -> [BenchComparison; 4] {
    let workload = GossipWorkload::new(members, updates);
    let mut ours = PhalanxNode::new(members);
    let mut theirs = FocaNode::new(members);
    assert_eq!((ours.members(), theirs.members()), (members, members));
    let compared = [
        known_updates(&workload, &mut ours, &mut theirs),
        ping(&workload, &mut ours, &mut theirs),
        new_updates(&workload, &mut ours, &mut theirs),
        gossip_tick(&workload, &mut ours, &mut theirs),
    ];
    for comparison in &compared {
        println!("{comparison}");
    }
    compared
}

/// Measures handling a full datagram of updates that are already known.
fn known_updates(
    workload: &GossipWorkload,
    ours: &mut PhalanxNode,
    theirs: &mut FocaNode,
) -> BenchComparison {
    let our_data: Vec<_> = workload
        .subjects
        .iter()
        .map(|subjects| phalanx_node::gossip(subjects, 0))
        .collect();
    let their_data: Vec<_> = workload
        .subjects
        .iter()
        .map(|subjects| foca_node::gossip(subjects, 0))
        .collect();
    let our_len = our_data[0].len();
    let their_len = their_data[0].len();
    assert!(
        our_len.max(their_len) <= DATAGRAM_LEN_MAX,
        "both payloads should fit in a datagram, got {our_len} and {their_len} bytes"
    );
    println!(
        "     {} members: datagrams of {our_len} and {their_len} bytes",
        workload.members
    );
    BenchComparison::run(
        format!("known-updates-{}", workload.members),
        &mut || {
            time(8 * BATCH, |index| {
                ours.handle_datagram(&our_data[index % BATCH])
            })
        },
        &mut || {
            time(8 * BATCH, |index| {
                theirs.handle_datagram(&their_data[index % BATCH])
            })
        },
    )
}

/// Measures acking a ping that carries no updates.
fn ping(
    workload: &GossipWorkload,
    ours: &mut PhalanxNode,
    theirs: &mut FocaNode,
) -> BenchComparison {
    ours.drain_backlog();
    theirs.drain_backlog();
    ours.handle_datagram(&phalanx_node::ping(0));
    let view = phalanx_node::view_of_ack(&ours.take_sent()[0].1);
    let our_ping = phalanx_node::ping(view);
    let their_ping = foca_node::ping();
    theirs.take_sent();
    let count = 64 * BATCH;
    BenchComparison::run(
        format!("ping-{}", workload.members),
        &mut || {
            // Drop each ack once it is sent, as a real driver and the foca side do.
            let mut sent = 0;
            let elapsed = time(count, |_| {
                ours.handle_datagram(&our_ping);
                sent += ours.drop_sent();
            });
            assert_eq!(sent, count);
            elapsed
        },
        &mut || {
            let elapsed = time(count, |_| theirs.handle_datagram(&their_ping));
            assert_eq!(theirs.take_sent(), count);
            elapsed
        },
    )
}

/// Measures handling a full datagram of new updates.
fn new_updates(
    workload: &GossipWorkload,
    ours: &mut PhalanxNode,
    theirs: &mut FocaNode,
) -> BenchComparison {
    let mut our_updates = workload.new_updates(1);
    let mut their_updates = workload.new_updates(1);
    BenchComparison::run(
        format!("new-updates-{}", workload.members),
        &mut || {
            let batch: Vec<_> = our_updates.by_ref().take(BATCH).collect();
            let data: Vec<_> = batch
                .iter()
                .map(|(subjects, incarnation)| {
                    phalanx_node::gossip(subjects, (*incarnation).into())
                })
                .collect();
            time(data.len(), |index| ours.handle_datagram(&data[index]))
        },
        &mut || {
            let data: Vec<_> = their_updates
                .by_ref()
                .take(BATCH)
                .map(|(subjects, incarnation)| foca_node::gossip(subjects, incarnation))
                .collect();
            time(data.len(), |index| theirs.handle_datagram(&data[index]))
        },
    )
}

/// Measures a gossip tick that sends a full datagram to each of two members.
///
/// Every few ticks, the backlog is drained and a datagram of new updates is delivered, so both
/// sides always have the same updates to send.
fn gossip_tick(
    workload: &GossipWorkload,
    ours: &mut PhalanxNode,
    theirs: &mut FocaNode,
) -> BenchComparison {
    let mut our_updates = workload.new_updates(LATER_INCARNATION);
    let mut their_updates = workload.new_updates(LATER_INCARNATION);
    BenchComparison::run(
        format!("gossip-tick-{}", workload.members),
        &mut || {
            let ticks = our_updates
                .by_ref()
                .take(BATCH)
                .map(|(subjects, incarnation)| {
                    ours.drain_backlog();
                    ours.handle_datagram(&phalanx_node::gossip(subjects, incarnation.into()));
                    ours.time_gossip_ticks(MEASURED_TICKS)
                });
            mean(ticks)
        },
        &mut || {
            let ticks = their_updates
                .by_ref()
                .take(BATCH)
                .map(|(subjects, incarnation)| {
                    theirs.drain_backlog();
                    theirs.handle_datagram(&foca_node::gossip(subjects, incarnation));
                    theirs.take_sent();
                    let elapsed = mean((0..MEASURED_TICKS).map(|_| time(1, |_| theirs.gossip())));
                    assert_eq!(theirs.take_sent(), MEASURED_TICKS * GossipWorkload::FAN_OUT);
                    elapsed
                });
            mean(ticks)
        },
    )
}

fn mean(times: impl Iterator<Item = Duration>) -> Duration {
    let times: Vec<_> = times.collect();
    times.iter().sum::<Duration>()
        / u32::try_from(times.len()).expect("the count should fit in a u32")
}

/// Prints the memory used per known member.
fn print_memory(members: usize) {
    let before = ALLOCATOR.allocated();
    let ours = PhalanxNode::new(members);
    let with_ours = ALLOCATOR.allocated();
    let theirs = FocaNode::new(members);
    let with_theirs = ALLOCATOR.allocated();
    let our_bytes = with_ours - before;
    let their_bytes = with_theirs - with_ours;
    println!(
        "memory {members} members: ours {} bytes each, foca {}",
        our_bytes / members,
        their_bytes / members
    );
    drop((ours, theirs));
}

/// How many ticks are measured after each datagram of new updates. Updates are retransmitted for
/// more ticks than this.
const MEASURED_TICKS: usize = 3;
/// Higher than any incarnation used by the earlier comparisons.
const LATER_INCARNATION: u16 = 8_192;
