//! Measures the published performance figures by running the production state machine in virtual
//! time.
//!
//! To see the results, run `cargo test --lib -- --nocapture performance::membership::`. A failing
//! test also prints its seed.

use std::fmt::Display;
use std::thread;
use std::time::Duration;

use crate::tests::{formed, secs, start_and_converge};
use crate::{
    FaultEffect, FaultRule, LossModel, Network, NetworkOptions, NodeId, ObservedChange,
    plain_options,
};
use phalanx_common::Timestamp;
use phalanx_gossip::member::MemberState;
use phalanx_protocol::MembershipOptions;
use phalanx_test_support::{TestCertificate, assert_doc_table, seeds};
use phalanx_trust::{TlsContext, TlsPem};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) fn print_figure(name: &str, value: impl Display) {
    println!("figure {name}: {value}");
}

pub(super) fn millis(durations: &[Duration]) -> String {
    let each: Vec<_> = durations
        .iter()
        .map(|one| one.as_millis().to_string())
        .collect();
    format!("{} ms", each.join(", "))
}

fn median(durations: &mut [Duration]) -> Duration {
    durations.sort();
    durations[durations.len() / 2]
}

/// Starts `count` nodes evenly over one second, all with the same contact point. Returns how long
/// the views take to converge after the last start.
fn mass_join(count: u32, seed: u64) -> Duration {
    let mut network = Network::new(NetworkOptions::default(), seed);
    let nodes = network.add_plain_nodes(count);
    for node in nodes {
        network.start(node);
        network.run_for(secs(1) / count).unwrap();
    }
    let known = network
        .run_until(secs(60), POLL_INTERVAL, Network::views_are_complete)
        .unwrap();
    known.expect("the views should converge within a minute")
}

/// A description paired with a function that takes the measurement and checks it against its
/// limits.
type PerformanceCheck = (&'static str, fn() -> String);

/// The rows of the convergence table in `docs/explanation/measured-results.md`.
const MEASUREMENTS: [PerformanceCheck; 5] = [
    (
        "100 nodes join through one contact point within 1 s",
        measure_mass_join,
    ),
    (
        "100 nodes are partitioned into two halves for 10 minutes, then the network heals",
        || {
            let whole = partition_heal_time(1, plain_options);
            format!(
                "all views are complete after {}, without false suspicions within either half",
                format_secs(whole)
            )
        },
    ),
    ("the same, after the tombstones have expired", || {
        let forgetful = |number| {
            let mut options = plain_options(number);
            options.membership.tombstone_ttl = secs(60);
            options
        };
        format_secs(partition_heal_time(2, forgetful))
    }),
    (
        "100 nodes lose 20 % of all datagrams for 10 minutes",
        measure_packet_loss,
    ),
    ("one of three nodes crashes", measure_crash_detection),
];

#[ignore = "it takes more than a minute of processor time"]
#[test]
fn docs_performance_table_matches_measurements() {
    let results = thread::scope(|scope| {
        MEASUREMENTS
            .map(|(description, measure)| (description, scope.spawn(measure)))
            .map(|(description, run)| format!("| {description} | {} |\n", run.join().unwrap()))
    });
    let rows = results.concat();
    let table = format!("\n| what happens | result |\n|---|---|\n{rows}\n");
    assert_doc_table("docs/explanation/measured-results.md", "figures", &table);
}

fn format_secs(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

fn measure_mass_join() -> String {
    let mut known: Vec<_> = (1..=7).map(|seed| mass_join(100, seed)).collect();
    let median = median(&mut known);
    print_figure(
        "100 nodes join within 1 s, all pairs known after, seven seeds",
        millis(&known),
    );
    assert!(
        median <= Duration::from_millis(1_500),
        "expected a median of at most 1.5 s, got {median:?}"
    );
    assert!(
        known.iter().all(|one| *one <= secs(15)),
        "expected at most 15 s, took {known:?}"
    );
    format!(
        "all pairs know each other after {} (median of seven seeds)",
        format_secs(median)
    )
}

/// Splits 100 nodes in half for 10 minutes, and returns how long the views take to converge once
/// the partition heals.
fn partition_heal_time(seed: u64, options: impl Fn(u32) -> MembershipOptions) -> Duration {
    let mut network = Network::new(NetworkOptions::default(), seed);
    let contact = options(0).local.advertised;
    let add = |number| network.add_node(options(number), None, vec![contact.into()]);
    let nodes: Vec<_> = (0..100).map(add).collect();
    start_and_converge(&mut network, secs(60));
    let (left, right) = nodes.split_at(50);
    let before = network.transcript().entries().len();
    let cut = network.add_rule(FaultRule::partition(&[left, right]));
    network.run_for(secs(600)).unwrap();
    for node in &nodes {
        assert_eq!(network.live_members_seen_by(*node), 50);
    }
    network.remove_rule(cut);
    let heal_time = network
        .run_until(secs(120), POLL_INTERVAL, Network::views_are_complete)
        .unwrap();
    network.run_for(secs(30)).unwrap();
    assert!(network.views_are_complete());
    let is_left = |node: NodeId| node.index() < 50;
    let own: Vec<&ObservedChange> = network
        .transcript()
        .changes_since(before)
        .filter(|change| is_left(change.observer) == is_left(change.subject))
        .filter(|change| change.to.state != MemberState::Alive)
        .collect();
    assert_eq!(
        own,
        Vec::<&ObservedChange>::new(),
        "members on the same side should keep seeing each other alive"
    );
    let heal_time = heal_time.expect("the partition should heal within two minutes");
    print_figure(
        &format!("halves of 100, cut for 10 min, seed {seed}, whole after"),
        millis(&[heal_time]),
    );
    assert!(
        heal_time <= secs(15),
        "expected at most 15 s, took {heal_time:?}"
    );
    heal_time
}

/// Returns the longest that any node has considered another dead so far.
pub(super) fn longest_death(network: &Network) -> Duration {
    let mut died = std::collections::BTreeMap::new();
    let mut longest = Duration::ZERO;
    for change in network.transcript().changes() {
        let pair = (change.observer, change.subject);
        match change.to.state {
            MemberState::Dead => {
                died.insert(pair, change.at);
            }
            _ => {
                if let Some(since) = died.remove(&pair) {
                    longest = longest.max(change.at.saturating_since(since));
                }
            }
        }
    }
    died.values()
        .map(|since| network.now().saturating_since(*since))
        .max()
        .unwrap_or_default()
        .max(longest)
}

fn measure_packet_loss() -> String {
    let (mut network, _) = formed(100, NetworkOptions::default(), 1);
    let loss = network.add_rule(FaultRule::everywhere(
        None,
        FaultEffect::Lose(LossModel::percent(20)),
    ));
    network.run_for(secs(600)).unwrap();
    let count = |state| {
        let changes = network.transcript().changes();
        changes.filter(|change| change.to.state == state).count()
    };
    let suspected = count(MemberState::Suspect);
    let died = count(MemberState::Dead);
    let longest = longest_death(&network);
    print_figure("20 % loss for 600 s, 100 nodes: suspicions", suspected);
    print_figure("20 % loss for 600 s, 100 nodes: deaths", died);
    print_figure(
        "20 % loss for 600 s, 100 nodes: longest death",
        millis(&[longest]),
    );
    assert!(longest <= secs(5));
    network.remove_rule(loss);
    let complete = network
        .run_until(secs(15), POLL_INTERVAL, Network::views_are_complete)
        .unwrap();
    print_figure(
        "20 % loss for 600 s, 100 nodes: complete after",
        format!("{complete:?}"),
    );
    assert!(complete.is_some());
    match died {
        0 => "no live member is declared dead".to_owned(),
        _ => format!("false deaths: {died}, for {longest:.1?} at most"),
    }
}

pub(super) fn shared_tls_context(now: Timestamp) -> TlsContext {
    let TestCertificate { chain, key, .. } = TestCertificate::self_signed(&[42; 32]);
    let pem = TlsPem {
        certificate_chain: chain.as_bytes(),
        private_key: key.as_bytes(),
        ..TlsPem::default()
    };
    TlsContext::from_pem(&pem, now).unwrap().0
}

/// Crashes one of three nodes and returns how long the other two take to declare it dead.
fn detection_time(seed: u64) -> Duration {
    let (mut network, nodes) = formed(3, NetworkOptions::default(), seed);
    network.run_for(secs(5)).unwrap();
    network.crash(nodes[1]);
    let sees_it = |network: &Network, observer| {
        network.state_seen_by(observer, nodes[1]) == Some(MemberState::Dead)
    };
    let both = |network: &Network| sees_it(network, nodes[0]) && sees_it(network, nodes[2]);
    let detected = network.run_until(secs(30), POLL_INTERVAL, both).unwrap();
    detected.expect("the failure should be detected within 30 s")
}

fn measure_crash_detection() -> String {
    let mut times: Vec<_> = (1..=10).map(detection_time).collect();
    let middle = median(&mut times);
    print_figure(
        "crash of one of three detected by both, ten seeds",
        millis(&times),
    );
    let config = plain_options(0).membership;
    assert!(times[9] <= config.failure_timeout + 3 * config.probe_interval);
    assert!(middle <= secs(5));
    format!(
        "both others declare it dead after {} (median of ten seeds)",
        format_secs(middle)
    )
}

#[test]
fn restarted_node_rejoins_within_2s() {
    let restarts = |seed, down: u64| {
        let (mut network, nodes) = formed(3, NetworkOptions::default(), seed);
        network.crash(nodes[1]);
        network.run_for(secs(down)).unwrap();
        network.start(nodes[1]);
        let back = network
            .run_until(secs(30), POLL_INTERVAL, Network::views_are_complete)
            .unwrap();
        back.expect("the node should rejoin within 30 s")
    };
    for down in [0, 2, 30] {
        let times: Vec<_> = seeds(1..=5).map(|seed| restarts(seed, down)).collect();
        print_figure(
            &format!("restart {down} s after a crash, a member everywhere after"),
            millis(&times),
        );
        assert!(times.iter().all(|time| *time <= secs(2)));
    }
}

/// Pauses one of three nodes. Returns the network and how long the views took to converge after the
/// node resumed.
fn pause(seed: u64, pause: Duration) -> (Network, Duration) {
    let (mut network, nodes) = formed(3, NetworkOptions::default(), seed);
    network.run_for(secs(5)).unwrap();
    network.pause(nodes[2]);
    network.run_for(pause).unwrap();
    network.resume(nodes[2]);
    let healed = network
        .run_until(secs(30), POLL_INTERVAL, Network::views_are_complete)
        .unwrap();
    network.run_for(secs(20)).unwrap();
    assert!(
        network.views_are_complete(),
        "seed {seed}: the views should have converged\n{}",
        network.transcript()
    );
    (
        network,
        healed.expect("the views should recover within 30 s"),
    )
}

#[test]
fn short_pause_causes_no_false_death() {
    let floor = plain_options(0).membership.suspicion_floor_or_default();
    for seed in seeds(1..=10) {
        let (network, _) = pause(seed, floor - POLL_INTERVAL);
        let died = |change: &&ObservedChange| change.to.state == MemberState::Dead;
        assert_eq!(
            network.transcript().changes().find(died),
            None,
            "{}",
            network.transcript()
        );
    }
}

#[test]
fn cluster_converges_within_5s_after_long_pause() {
    for length in [secs(8), secs(14), secs(30), secs(120)] {
        let times: Vec<_> = seeds(1..=5).map(|seed| pause(seed, length).1).collect();
        print_figure(
            &format!("paused for {length:?}, healed after"),
            millis(&times),
        );
        assert!(times.iter().all(|time| *time <= secs(5)));
    }
}
