//! Measures how quickly failures are detected, and how often healthy members are declared dead.
//!
//! Run it with `cargo bench --bench papers -- verdicts [ROW…] [--seeds N] [--from SEED] [--short]`.
//!
//! Each row of [`BENCHMARKS`] is run with many seeds, and the output shows its result, its limit
//! and whether it passed. Select rows by name or prefix. `--short` skips the 1,000-member rows and
//! caps the rest at [`SHORT_RUNS_MAX`] seeds. `--from` sets the first seed, which is useful for
//! checking that a limit also holds for other seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::Duration;

use phalanx_gossip::member::MemberState;
use phalanx_simulation::{
    FaultEffect, FaultRule, InvariantViolation, LinkSet, LossModel, Network, NetworkOptions,
    NodeId, ObservedChange, TrafficCount, plain_options,
};

use super::parallel;
use super::scale::add_tls_nodes;

const SECOND: Duration = Duration::from_secs(1);
/// The maximum runs per row with `--short`, enough to cover all 176 cells of `grid`.
const SHORT_RUNS_MAX: u64 = 200;

/// A measurement and the limit it must meet.
struct DetectionBenchmark {
    name: &'static str,
    description: &'static str,
    /// The number of runs, each with a different seed.
    runs: u64,
    measure: MeasureFn,
    limit: BenchmarkLimit,
}

/// Simulates one seed and returns the measured value.
type MeasureFn = fn(u64) -> Result<f64, InvariantViolation>;

/// A limit on the combined results of a row's runs.
#[derive(Clone, Copy)]
enum BenchmarkLimit {
    /// The results must add up to at most this value. The limit is scaled down proportionally if
    /// fewer seeds are run.
    Sum(f64),
    /// The given percentage of results must be at or below the given value.
    Percent(u32, f64),
}

use BenchmarkLimit::{Percent, Sum};

/// The benchmark table. Times are in seconds from the fault.
const BENCHMARKS: &[DetectionBenchmark] = &[
    DetectionBenchmark {
        name: "grid",
        description: "one of 3 to 30 members has a bad link: runs in which others declare each other dead",
        runs: 10_000,
        measure: grid,
        limit: Sum(0.0),
    },
    DetectionBenchmark {
        name: "bad-links",
        description: "the same, with two and three bad links among 5 and 10 members",
        runs: 160,
        measure: bad_links,
        limit: Sum(0.0),
    },
    DetectionBenchmark {
        name: "reject-3",
        description: "a firewall rejects 3 of 10 members towards one other: runs with false deaths",
        runs: 40,
        measure: |seed| reject(10, 3, seed),
        limit: Sum(0.0),
    },
    DetectionBenchmark {
        name: "reject-7",
        description: "the same with 7 of 10",
        runs: 40,
        measure: |seed| reject(10, 7, seed),
        limit: Sum(0.0),
    },
    DetectionBenchmark {
        name: "noise",
        description: "20 members, 40 % loss on every link: runs with false deaths",
        runs: 48,
        measure: |seed| noise(20, 40, 200 * SECOND, seed),
        limit: Sum(0.0),
    },
    DetectionBenchmark {
        name: "loss-100",
        description: "100 members, 20 % loss for ten minutes: runs with false deaths",
        runs: 20,
        measure: |seed| noise(100, 20, 600 * SECOND, seed),
        limit: Sum(0.0),
    },
    DetectionBenchmark {
        name: "crash-2",
        description: "one of 2 processes killed: the other knows",
        runs: 40,
        measure: |seed| detection_time(Network::crash, 2, 1, seed),
        limit: Percent(100, 0.5),
    },
    DetectionBenchmark {
        name: "crash-3",
        description: "one of 3 killed: all know",
        runs: 40,
        measure: |seed| detection_time(Network::crash, 3, 1, seed),
        limit: Percent(100, 0.5),
    },
    DetectionBenchmark {
        name: "crash-100",
        description: "one of 100 killed",
        runs: 10,
        measure: |seed| detection_time(Network::crash, 100, 1, seed),
        limit: Percent(100, 0.5),
    },
    DetectionBenchmark {
        name: "crash-1000",
        description: "one of 1,000 killed",
        runs: 2,
        measure: |seed| detection_time(Network::crash, 1_000, 1, seed),
        limit: Percent(100, 1.0),
    },
    DetectionBenchmark {
        name: "crash-27-of-30",
        description: "27 of 30 killed at once",
        runs: 40,
        measure: |seed| detection_time(Network::crash, 30, 27, seed),
        limit: Percent(100, 1.0),
    },
    DetectionBenchmark {
        name: "crash-900-of-1000",
        description: "900 of 1,000 killed at once",
        runs: 2,
        measure: |seed| detection_time(Network::crash, 1_000, 900, seed),
        // A killed process with no connection to a survivor looks like a silent host.
        limit: Percent(100, 30.0),
    },
    DetectionBenchmark {
        name: "vanish-2",
        description: "one of 2 hosts falls silent: the other knows",
        runs: 40,
        measure: |seed| detection_time(Network::vanish, 2, 1, seed),
        limit: Percent(100, 5.5),
    },
    DetectionBenchmark {
        name: "vanish-3",
        description: "one of 3 falls silent: all know",
        runs: 100,
        measure: |seed| detection_time(Network::vanish, 3, 1, seed),
        limit: Percent(50, 5.0),
    },
    DetectionBenchmark {
        name: "vanish-10",
        description: "one of 10 falls silent",
        runs: 1_000,
        measure: |seed| detection_time(Network::vanish, 10, 1, seed),
        limit: Percent(50, 5.9),
    },
    DetectionBenchmark {
        name: "vanish-30",
        description: "one of 30 falls silent",
        runs: 60,
        measure: |seed| detection_time(Network::vanish, 30, 1, seed),
        limit: Percent(50, 7.0),
    },
    DetectionBenchmark {
        name: "vanish-100",
        description: "one of 100 falls silent",
        runs: 200,
        measure: |seed| detection_time(Network::vanish, 100, 1, seed),
        limit: Percent(50, 8.5),
    },
    DetectionBenchmark {
        name: "vanish-1000",
        description: "one of 1,000 falls silent",
        runs: 2,
        measure: |seed| detection_time(Network::vanish, 1_000, 1, seed),
        limit: Percent(100, 18.0),
    },
    DetectionBenchmark {
        name: "vanish-2-of-5",
        description: "2 of 5 fall silent at once",
        runs: 200,
        measure: |seed| detection_time(Network::vanish, 5, 2, seed),
        limit: Percent(50, 6.5),
    },
    DetectionBenchmark {
        name: "vanish-3-of-7",
        description: "3 of 7 fall silent at once",
        runs: 200,
        measure: |seed| detection_time(Network::vanish, 7, 3, seed),
        limit: Percent(50, 7.9),
    },
    DetectionBenchmark {
        name: "vanish-7-of-10",
        description: "7 of 10 fall silent at once",
        runs: 40,
        measure: |seed| detection_time(Network::vanish, 10, 7, seed),
        limit: Percent(100, 20.0),
    },
    DetectionBenchmark {
        name: "vanish-27-of-30",
        description: "27 of 30 fall silent at once",
        runs: 40,
        measure: |seed| detection_time(Network::vanish, 30, 27, seed),
        limit: Percent(100, 30.0),
    },
    DetectionBenchmark {
        name: "vanish-47-of-50",
        description: "47 of 50 fall silent at once",
        runs: 200,
        measure: |seed| detection_time(Network::vanish, 50, 47, seed),
        // About 2% of seeds take 30 to 37 s.
        limit: Percent(95, 30.0),
    },
    DetectionBenchmark {
        name: "vanish-90-of-100",
        description: "90 of 100 fall silent at once",
        runs: 10,
        measure: |seed| detection_time(Network::vanish, 100, 90, seed),
        limit: Percent(100, 30.0),
    },
    DetectionBenchmark {
        name: "rack-30-time",
        description: "10 of 30 fall silent at once: all know",
        runs: 40,
        measure: |seed| Ok(lost_rack(30, 10, Security::Plaintext, seed)?.seconds),
        limit: Percent(100, 9.5),
    },
    DetectionBenchmark {
        name: "rack-30-changes",
        description: "the same runs: mean changes of a node's live view",
        runs: 40,
        measure: |seed| Ok(lost_rack(30, 10, Security::Plaintext, seed)?.view_changes),
        limit: Percent(50, 2.0),
    },
    DetectionBenchmark {
        name: "rack-30-tls-time",
        description: "10 of 30 fall silent at once, with TLS: all know",
        runs: 40,
        measure: |seed| Ok(lost_rack(30, 10, Security::Tls, seed)?.seconds),
        limit: Percent(100, 9.5),
    },
    DetectionBenchmark {
        name: "rack-30-tls-changes",
        description: "the same runs: mean changes of a node's live view",
        runs: 40,
        measure: |seed| Ok(lost_rack(30, 10, Security::Tls, seed)?.view_changes),
        limit: Percent(50, 2.0),
    },
    DetectionBenchmark {
        name: "rack-100-time",
        description: "20 of 100 fall silent at once: all know",
        runs: 20,
        measure: |seed| Ok(lost_rack(100, 20, Security::Plaintext, seed)?.seconds),
        limit: Percent(100, 11.0),
    },
    DetectionBenchmark {
        name: "rack-100-changes",
        description: "the same runs: mean changes of a node's live view",
        runs: 20,
        measure: |seed| Ok(lost_rack(100, 20, Security::Plaintext, seed)?.view_changes),
        limit: Percent(50, 2.0),
    },
    DetectionBenchmark {
        name: "rack-100-tls-time",
        description: "20 of 100 fall silent at once, with TLS: all know",
        runs: 5,
        measure: |seed| Ok(lost_rack(100, 20, Security::Tls, seed)?.seconds),
        limit: Percent(100, 11.0),
    },
    DetectionBenchmark {
        name: "rack-100-tls-changes",
        description: "the same runs: mean changes of a node's live view",
        runs: 5,
        measure: |seed| Ok(lost_rack(100, 20, Security::Tls, seed)?.view_changes),
        limit: Percent(50, 2.0),
    },
    DetectionBenchmark {
        name: "rack-1000-time",
        description: "40 of 1,000 fall silent at once: all know",
        runs: 3,
        measure: |seed| Ok(lost_rack(1_000, 40, Security::Plaintext, seed)?.seconds),
        limit: Percent(100, 14.0),
    },
    DetectionBenchmark {
        name: "rack-1000-changes",
        description: "the same runs: mean changes of a node's live view",
        runs: 3,
        measure: |seed| Ok(lost_rack(1_000, 40, Security::Plaintext, seed)?.view_changes),
        limit: Percent(50, 2.0),
    },
    DetectionBenchmark {
        name: "rack-1000-tls-time",
        description: "40 of 1,000 fall silent at once, with TLS: all know",
        runs: 1,
        measure: |seed| Ok(lost_rack(1_000, 40, Security::Tls, seed)?.seconds),
        limit: Percent(100, 14.0),
    },
    DetectionBenchmark {
        name: "rack-1000-tls-changes",
        description: "the same runs: mean changes of a node's live view",
        runs: 1,
        measure: |seed| Ok(lost_rack(1_000, 40, Security::Tls, seed)?.view_changes),
        limit: Percent(50, 2.0),
    },
    DetectionBenchmark {
        name: "partition-1000",
        description: "1,000 members are partitioned into halves for 20 s: datagrams of a member",
        runs: 1,
        measure: |seed| partition_traffic(1_000, seed),
        limit: Percent(100, 1_500.0),
    },
    DetectionBenchmark {
        name: "frozen-3",
        description: "one of 3 processes freezes for good: all know",
        runs: 100,
        measure: |seed| detection_time(Network::pause, 3, 1, seed),
        limit: Percent(50, 12.0),
    },
    DetectionBenchmark {
        name: "frozen-30",
        description: "one of 30 freezes for good",
        runs: 40,
        measure: |seed| detection_time(Network::pause, 30, 1, seed),
        limit: Percent(50, 13.0),
    },
    DetectionBenchmark {
        name: "pause-3",
        description: "one of 3 processes pauses for 9.99 s: runs in which it is declared dead",
        runs: 1_000,
        measure: |seed| pause(3, 1, seed),
        limit: Sum(0.0),
    },
    DetectionBenchmark {
        name: "pause-30",
        description: "one of 30 pauses for 9.99 s",
        runs: 20,
        measure: |seed| pause(30, 1, seed),
        limit: Sum(0.0),
    },
    DetectionBenchmark {
        name: "pause-100",
        description: "one of 100 pauses for 9.99 s",
        runs: 6,
        measure: |seed| pause(100, 1, seed),
        limit: Sum(0.0),
    },
    DetectionBenchmark {
        name: "pause-3-of-10",
        description: "3 of 10 pause together for 9.99 s",
        runs: 200,
        measure: |seed| pause(10, 3, seed),
        limit: Sum(0.0),
    },
    DetectionBenchmark {
        name: "pause-10-of-30",
        description: "10 of 30 pause together for 9.99 s",
        runs: 20,
        measure: |seed| pause(30, 10, seed),
        limit: Sum(0.0),
    },
    DetectionBenchmark {
        name: "pause-20-of-100",
        description: "20 of 100 pause together for 9.99 s",
        runs: 6,
        measure: |seed| pause(100, 20, seed),
        limit: Sum(0.0),
    },
    DetectionBenchmark {
        name: "churn",
        description: "100 members died earlier, then 2 and 2 are parted for a minute: whole again",
        runs: 20,
        measure: churn,
        limit: Percent(90, 5.0),
    },
    DetectionBenchmark {
        name: "rest-datagrams-3",
        description: "3 members at rest: datagrams a second and member",
        runs: 4,
        measure: |seed| idle_traffic(3, seed, |sent| sent.packets),
        limit: Percent(50, 2.005),
    },
    DetectionBenchmark {
        name: "rest-bytes-3",
        description: "3 members at rest: bytes of datagrams a second and member",
        runs: 4,
        measure: |seed| idle_traffic(3, seed, |sent| sent.bytes),
        limit: Percent(50, 107.5),
    },
    DetectionBenchmark {
        name: "rest-datagrams-100",
        description: "100 members at rest: datagrams",
        runs: 4,
        measure: |seed| idle_traffic(100, seed, |sent| sent.packets),
        limit: Percent(50, 2.005),
    },
    DetectionBenchmark {
        name: "rest-bytes-100",
        description: "100 members at rest: bytes",
        runs: 4,
        measure: |seed| idle_traffic(100, seed, |sent| sent.bytes),
        limit: Percent(50, 111.5),
    },
    DetectionBenchmark {
        name: "rest-voters-packets-3",
        description: "3 voters at rest: datagrams and TCP frames a second and member",
        runs: 4,
        measure: |seed| idle_voter_traffic(3, seed, |sent| sent.packets),
        limit: Percent(50, 7.3),
    },
    DetectionBenchmark {
        name: "rest-voters-bytes-3",
        description: "3 voters at rest: their bytes",
        runs: 4,
        measure: |seed| idle_voter_traffic(3, seed, |sent| sent.bytes),
        limit: Percent(50, 377.0),
    },
    DetectionBenchmark {
        name: "rest-voters-packets-7",
        description: "7 voters at rest: datagrams and TCP frames",
        runs: 4,
        measure: |seed| idle_voter_traffic(7, seed, |sent| sent.packets),
        limit: Percent(50, 16.8),
    },
    DetectionBenchmark {
        name: "rest-voters-bytes-7",
        description: "7 voters at rest: their bytes",
        runs: 4,
        measure: |seed| idle_voter_traffic(7, seed, |sent| sent.bytes),
        limit: Percent(50, 884.0),
    },
];

/// Runs the rows matching `prefixes`, or every row if there are none. Fails if any row misses its
/// limit.
pub(crate) fn run(
    prefixes: &[&str],
    first_seed: u64,
    runs: Option<u64>,
    is_short: bool,
) -> ExitCode {
    let is_chosen = |row: &&DetectionBenchmark| {
        let mut prefixes = prefixes.iter();
        prefixes.len() == 0 || prefixes.any(|word| row.name.starts_with(word))
    };
    println!("| row | runs | figure | limit | | least, median, largest | took | |");
    println!("|---|---|---|---|---|---|---|---|");
    let mut pass = true;
    for row in BENCHMARKS.iter().filter(is_chosen) {
        if !is_short {
            pass &= row.run(first_seed, runs.unwrap_or(row.runs));
        } else if !row.name.contains("1000") {
            pass &= row.run(first_seed, runs.unwrap_or(row.runs).min(SHORT_RUNS_MAX));
        }
    }
    if pass {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

impl DetectionBenchmark {
    /// Runs and prints the row, listing the offending seeds if it fails. Returns whether it passed.
    fn run(&self, first_seed: u64, runs: u64) -> bool {
        #[expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]
        let start = std::time::Instant::now();
        let seeds: Vec<_> = (first_seed..first_seed + runs).collect();
        let outcomes = parallel::map(&seeds, |seed| (self.measure)(*seed));
        let mut figures: Vec<_> = outcomes.iter().flatten().copied().collect();
        figures.sort_by(f64::total_cmp);
        let percentile = |percent: u32| {
            let index = (figures.len().saturating_sub(1) * percent as usize).div_ceil(100);
            figures.get(index).copied().unwrap_or(f64::NAN)
        };
        let (figure, limit, outlier_threshold) = match self.limit {
            Sum(limit) => {
                let share = runs as f64 / self.runs as f64;
                (figures.iter().sum(), (limit * share).floor(), 0.0)
            }
            Percent(percent, limit) => (percentile(percent), limit, limit),
        };
        let has_violation = figures.len() < outcomes.len();
        let passes = !has_violation && figure <= limit;
        let verdict = if passes { "pass" } else { "FAIL" };
        let name = self.name;
        let description = self.description;
        let spread = [0, 50, 100].map(|percent| format!("{:.2}", percentile(percent)));
        let spread = spread.join(", ");
        let took = start.elapsed();
        println!(
            "| {name} | {runs} | {figure:.2} | {limit} | {verdict} | {spread} | {took:.0?} | {description} |"
        );
        if !passes {
            for (seed, outcome) in seeds.iter().zip(&outcomes) {
                match outcome {
                    Ok(figure) if *figure > outlier_threshold => {
                        println!("  seed {seed}: {figure:.2}")
                    }
                    Ok(_) => {}
                    Err(violation) => println!("  {violation}"),
                }
            }
        }
        passes
    }
}

/// Returns a formed, idle cluster. Its age varies with the seed, so that faults start at different
/// points in a probe round.
fn cluster(
    members: u32,
    seed: u64,
    quiet: Duration,
) -> Result<(Network, Vec<NodeId>), InvariantViolation> {
    let mut network = Network::new(NetworkOptions::default(), seed);
    let nodes = network.add_plain_nodes(members);
    form(&mut network, seed, quiet)?;
    Ok((network, nodes))
}

/// Starts all nodes, waits for the cluster to form and then lets it idle.
fn form(network: &mut Network, seed: u64, quiet: Duration) -> Result<(), InvariantViolation> {
    network.start_all();
    let formed = network.run_until(120 * SECOND, SECOND / 2, Network::views_are_complete)?;
    assert!(formed.is_some(), "seed {seed}: the cluster should form");
    let phase = Duration::from_millis(seed * 37 % 2_000);
    network.run_for(quiet + phase)
}

/// Splits off `count` nodes, chosen by the seed, from the rest.
fn split_nodes(nodes: &[NodeId], count: usize, seed: u64) -> (Vec<NodeId>, Vec<NodeId>) {
    let first = usize::try_from(seed).expect("the seed should fit in a usize") * 7 % nodes.len();
    let mut rotated = nodes.to_vec();
    rotated.rotate_left(first);
    let others = rotated.split_off(count);
    (rotated, others)
}

/// Returns the changes since `start_index` in which an observer declared a subject dead.
fn deaths<'a>(
    network: &'a Network,
    start_index: usize,
    observers: &'a [NodeId],
    subjects: &'a [NodeId],
) -> impl Iterator<Item = &'a ObservedChange> {
    let changes = network.transcript().changes_since(start_index);
    changes.filter(move |change| {
        change.to.state == MemberState::Dead
            && observers.contains(&change.observer)
            && subjects.contains(&change.subject)
    })
}

/// Returns 1 if any healthy member declared another healthy member dead, and 0 otherwise.
fn has_false_deaths(network: &Network, start_index: usize, healthy: &[NodeId]) -> f64 {
    let deaths = deaths(network, start_index, healthy, healthy).count();
    f64::from(u8::from(deaths > 0))
}

fn one_way(from: &[NodeId], to: &[NodeId], effect: FaultEffect) -> FaultRule {
    let mut rule = FaultRule::everywhere(None, effect);
    rule.links = LinkSet::OneWay {
        from: from.into(),
        to: to.into(),
    };
    rule
}

/// Runs one cell in a grid of cluster sizes and single-member faults.
fn grid(run: u64) -> Result<f64, InvariantViolation> {
    const MEMBERS: [u32; 8] = [3, 4, 5, 7, 10, 14, 20, 30];
    const LOSSES: [u32; 7] = [30, 40, 50, 60, 70, 80, 90];
    const CUTS: [u64; 6] = [5, 8, 12, 20, 35, 60];
    let pick = |count: usize, of: u64| {
        usize::try_from(of % count as u64).expect("the index should fit in a usize")
    };
    let members = MEMBERS[pick(MEMBERS.len(), run)];
    let fault = pick(
        2 * LOSSES.len() + 2 + CUTS.len(),
        run / MEMBERS.len() as u64,
    );
    let all_lost = FaultEffect::Cut;
    match fault {
        0..7 => bad_link(members, 1, [Some(lost(LOSSES[fault])), None], run),
        7..14 => bad_link(members, 1, [Some(lost(LOSSES[fault - 7])); 2], run),
        14 => bad_link(members, 1, [Some(all_lost), None], run),
        15 => bad_link(members, 1, [None, Some(all_lost)], run),
        _ => cut_off(members, CUTS[fault - 16], run),
    }
}

fn bad_links(run: u64) -> Result<f64, InvariantViolation> {
    let members = if run.is_multiple_of(2) { 5 } else { 10 };
    let bad = if (run / 2).is_multiple_of(2) { 2 } else { 3 };
    let loss = lost([50, 80][usize::from((run / 4).is_multiple_of(2))]);
    let back = (run / 8).is_multiple_of(2).then_some(loss);
    bad_link(members, bad, [Some(loss), back], run)
}

fn lost(percent: u32) -> FaultEffect {
    FaultEffect::Lose(LossModel::percent(percent))
}

/// Applies outbound and inbound packet loss to `bad` members for two minutes.
fn bad_link(
    members: u32,
    bad: usize,
    [outward, inward]: [Option<FaultEffect>; 2],
    seed: u64,
) -> Result<f64, InvariantViolation> {
    let (mut network, nodes) = cluster(members, seed, 15 * SECOND)?;
    let start_index = network.transcript().entries().len();
    let (bad, healthy) = split_nodes(&nodes, bad, seed);
    if let Some(effect) = outward {
        network.add_rule(one_way(&bad, &nodes, effect));
    }
    if let Some(effect) = inward {
        network.add_rule(one_way(&healthy, &bad, effect));
    }
    network.run_for(120 * SECOND)?;
    Ok(has_false_deaths(&network, start_index, &healthy))
}

/// Isolates one member for `secs` seconds, then reconnects it.
fn cut_off(members: u32, secs: u64, seed: u64) -> Result<f64, InvariantViolation> {
    let (mut network, nodes) = cluster(members, seed, 8 * SECOND)?;
    let start_index = network.transcript().entries().len();
    let (bad, healthy) = split_nodes(&nodes, 1, seed);
    let partition = network.add_rule(FaultRule::partition(&[&bad, &healthy]));
    network.run_for(Duration::from_secs(secs))?;
    network.remove_rule(partition);
    network.run_for(60 * SECOND)?;
    Ok(has_false_deaths(&network, start_index, &healthy))
}

/// Simulates a firewall that rejects connections between several members and one target. For odd
/// seeds, the target's existing connections are reset too.
fn reject(members: u32, rejected: usize, seed: u64) -> Result<f64, InvariantViolation> {
    let (mut network, nodes) = cluster(members, seed, 15 * SECOND)?;
    let start_index = network.transcript().entries().len();
    let (accused, others) = split_nodes(&nodes, 1, seed);
    let mut rule = FaultRule::everywhere(None, FaultEffect::Reject);
    rule.links = LinkSet::Between(others[..rejected].into(), accused[..].into());
    network.add_rule(rule);
    if seed % 2 == 1 {
        network.reset_connections(accused[0]);
    }
    network.run_for(120 * SECOND)?;
    Ok(has_false_deaths(&network, start_index, &nodes))
}

/// Applies the given packet loss to every link.
fn noise(
    members: u32,
    percent: u32,
    lasts: Duration,
    seed: u64,
) -> Result<f64, InvariantViolation> {
    let (mut network, nodes) = cluster(members, seed, 10 * SECOND)?;
    let start_index = network.transcript().entries().len();
    network.add_rule(FaultRule::everywhere(None, lost(percent)));
    network.run_for(lasts)?;
    Ok(has_false_deaths(&network, start_index, &nodes))
}

/// Fails several members simultaneously and returns the seconds until the survivors' views are
/// correct.
fn detection_time(
    lose: fn(&mut Network, NodeId),
    members: u32,
    gone: usize,
    seed: u64,
) -> Result<f64, InvariantViolation> {
    let (mut network, nodes) = cluster(members, seed, 15 * SECOND)?;
    let (gone, left) = split_nodes(&nodes, gone, seed);
    for node in gone {
        lose(&mut network, node);
    }
    wait_until_only(&mut network, &left)
}

/// Returns how many seconds it takes until the given members see only each other as live.
fn wait_until_only(network: &mut Network, left: &[NodeId]) -> Result<f64, InvariantViolation> {
    let is_known = |network: &Network| {
        left.iter()
            .all(|node| network.live_members_seen_by(*node) == left.len())
    };
    let took = network.run_until(400 * SECOND, SECOND / 50, is_known)?;
    Ok(took.map_or(f64::INFINITY, |took| took.as_secs_f64()))
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Security {
    Plaintext,
    /// Each node has its own certificate.
    Tls,
}

/// The results of a run in which many hosts fall silent simultaneously.
#[derive(Clone, Copy)]
struct LostRack {
    /// How long it took for every survivor to notice.
    seconds: f64,
    /// How many separate times a node declared members dead, averaged over the survivors.
    view_changes: f64,
}

/// Silences several members simultaneously. Results are cached because two rows share each run.
fn lost_rack(
    members: u32,
    gone: usize,
    security: Security,
    seed: u64,
) -> Result<LostRack, InvariantViolation> {
    type Run = (u32, usize, Security, u64);
    static CACHE: Mutex<BTreeMap<Run, LostRack>> = Mutex::new(BTreeMap::new());
    let cache = || CACHE.lock().expect("the lock should not be poisoned");
    let run = (members, gone, security, seed);
    if let Some(figures) = cache().get(&run) {
        return Ok(*figures);
    }
    let mut network = Network::new(NetworkOptions::default(), seed);
    let nodes = match security {
        Security::Plaintext => network.add_plain_nodes(members),
        Security::Tls => add_tls_nodes(&mut network, members),
    };
    form(&mut network, seed, 15 * SECOND)?;
    let start_index = network.transcript().entries().len();
    let (gone, left) = split_nodes(&nodes, gone, seed);
    for node in gone {
        network.vanish(node);
    }
    let seconds = wait_until_only(&mut network, &left)?;
    let moments: BTreeSet<_> = deaths(&network, start_index, &left, &nodes)
        .map(|death| (death.observer, death.at))
        .collect();
    let figures = LostRack {
        seconds,
        view_changes: moments.len() as f64 / left.len() as f64,
    };
    cache().insert(run, figures);
    Ok(figures)
}

/// Splits the cluster in half and returns the mean number of datagrams sent per member over the
/// first 20 s.
fn partition_traffic(members: u32, seed: u64) -> Result<f64, InvariantViolation> {
    let (mut network, nodes) = cluster(members, seed, 15 * SECOND)?;
    let sent = |network: &Network| -> u64 {
        let traffic = nodes.iter().map(|node| network.traffic(*node));
        traffic
            .map(|traffic| traffic.datagrams_sent().packets)
            .sum()
    };
    let before = sent(&network);
    let (left, right) = nodes.split_at(nodes.len() / 2);
    network.add_rule(FaultRule::partition(&[left, right]));
    network.run_for(20 * SECOND)?;
    Ok((sent(&network) - before) as f64 / f64::from(members))
}

/// Pauses several processes simultaneously for just under the failure timeout. Returns 1 if any of
/// them is declared dead, and 0 otherwise.
fn pause(members: u32, paused: usize, seed: u64) -> Result<f64, InvariantViolation> {
    let (mut network, nodes) = cluster(members, seed, 10 * SECOND)?;
    let start_index = network.transcript().entries().len();
    let (paused, others) = split_nodes(&nodes, paused, seed);
    for node in &paused {
        network.pause(*node);
    }
    network.run_for(Duration::from_millis(9_990))?;
    for node in &paused {
        network.resume(*node);
    }
    network.run_for(20 * SECOND)?;
    let deaths = deaths(&network, start_index, &others, &paused).count();
    Ok(f64::from(u8::from(deaths > 0)))
}

/// Measures how long four survivors take to reconnect after a partition that occurs about a quarter
/// of an hour after 100 other members died.
fn churn(seed: u64) -> Result<f64, InvariantViolation> {
    let (mut network, nodes) = cluster(104, seed, 15 * SECOND)?;
    for node in &nodes[4..] {
        network.vanish(*node);
    }
    network.run_for(970 * SECOND)?;
    let partition = network.add_rule(FaultRule::partition(&[&nodes[..2], &nodes[2..4]]));
    network.run_for(60 * SECOND)?;
    network.remove_rule(partition);
    let took = network.run_until(240 * SECOND, SECOND / 20, Network::views_are_complete)?;
    Ok(took.map_or(f64::INFINITY, |took| took.as_secs_f64()))
}

/// Returns the datagram traffic per member per second in an idle cluster.
fn idle_traffic(
    members: u32,
    seed: u64,
    count: fn(TrafficCount) -> u64,
) -> Result<f64, InvariantViolation> {
    const SECS: u64 = 120;
    let (mut network, nodes) = cluster(members, seed, 15 * SECOND)?;
    let sent = |network: &Network| {
        let traffic = nodes.iter().map(|node| network.traffic(*node));
        count(traffic.map(|traffic| traffic.datagrams_sent()).sum())
    };
    let before = sent(&network);
    network.run_for(Duration::from_secs(SECS))?;
    let during = sent(&network) - before;
    Ok(during as f64 / (u64::from(members) * SECS) as f64)
}

/// Returns the combined UDP and TCP traffic per member per second in an idle cluster where every
/// member is a voter.
fn idle_voter_traffic(
    members: u32,
    seed: u64,
    count: fn(TrafficCount) -> u64,
) -> Result<f64, InvariantViolation> {
    const SECS: u64 = 120;
    let mut network = Network::new(NetworkOptions::default(), seed);
    let contact = plain_options(0).local.advertised;
    for number in 0..members {
        let mut options = plain_options(number);
        options.voters = (0..members).map(|it| plain_options(it).local.id).collect();
        network.add_node(options, None, vec![contact.into()]);
    }
    form(&mut network, seed, 15 * SECOND)?;
    let sent = |network: &Network| {
        let nodes = network.nodes().into_iter();
        count(nodes.map(|node| network.traffic(node).all_sent()).sum())
    };
    let before = sent(&network);
    network.run_for(Duration::from_secs(SECS))?;
    Ok((sent(&network) - before) as f64 / (u64::from(members) * SECS) as f64)
}
