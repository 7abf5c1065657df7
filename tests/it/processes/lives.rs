//! Brokers die, pause, leave and come back, with Zeebe's default timings.
//!
//! These tests print their times and do not limit them, because real times depend on the machine.
//! The scenarios in `simulations/basics` limit them in virtual time.

use std::env;
use std::time::{Duration, Instant};

use super::broker::{Broker, PATIENCE, Security, Site, alive, all_but, all_see, request};
use crate::support::wait_until;

/// The number of runs. The figures in `docs/RESULTS.md` need 10.
const RUNS: &str = "PHALANX_KILL_RUNS";

#[test]
fn a_killed_broker_is_suspected_then_dead_and_back_at_once() {
    let runs = env::var(RUNS).map_or(2, |runs| runs.parse().unwrap());
    let site = Site::new(3);
    let security = site.certificates();
    let mut brokers = site.form(&security);
    let mut deaths = Vec::new();
    for run in 0..runs {
        let victim = run % 3;
        let killed = now();
        brokers[victim].signal("KILL");
        brokers[victim].wait();
        let others = others(&brokers, victim);
        let suspected = seen_by_all(&others, victim, &["suspect", "dead"], killed);
        let dead = seen_by_all(&others, victim, &["dead"], killed);
        for other in others {
            let log = other.process.stderr();
            let line = |what: &str| {
                let wanted = format!("member {what} member={victim} addr=127.0.0.1:");
                log.lines().any(|line| line.contains(&wanted))
            };
            assert!(line("suspected") && line("died"), "{log}");
        }

        let started = now();
        brokers[victim] = site.start(victim, &security[victim]);
        all_see(&brokers.iter().collect::<Vec<_>>(), &alive(0..3));
        let back = started.elapsed();
        println!(
            "run {run}: suspect at both after {suspected:.1?}, dead {dead:.1?}; back after {back:.1?}"
        );
        deaths.push(dead);
    }
    deaths.sort();
    println!(
        "dead at both others: median {:.1?} of {runs} runs",
        deaths[deaths.len() / 2]
    );
}

/// A machine is paused for some seconds while it is moved, and somebody starts a copy of it.
#[test]
fn a_copy_does_not_take_the_id_of_a_member_that_pauses() {
    let site = Site::new(4);
    let security = site.certificates();
    let brokers: Vec<_> = (0..3)
        .map(|id| site.start_with(id, &security[id], &[0]))
        .collect();
    let all: Vec<&Broker> = brokers.iter().collect();
    all_see(&all, &alive(0..3));
    let mut variables = site.variables(3, &security[2], &[0]);
    let id = variables.iter_mut();
    let mut id = id.filter(|(name, _)| *name == "ZEEBE_BROKER_CLUSTER_NODEID");
    id.next().expect("it is always set").1 = "2".to_owned();

    brokers[2].signal("STOP");
    let mut copy = site.start_as(3, &variables);
    let stopped = now();
    wait_until("three seconds have passed", PATIENCE, || passed(stopped, 3));
    brokers[2].signal("CONT");
    let status = copy.wait();
    let log = copy.process.stderr();
    assert_eq!(status.code(), Some(4), "{log}");
    assert!(log.contains("MemberIdInUse"), "{log}");
    all_see(&all, &alive(0..3));
}

#[test]
fn a_broker_told_to_stop_says_goodbye() {
    for signal in ["TERM", "INT"] {
        let site = Site::new(3);
        let mut brokers = site.form(&site.certificates());
        let told = now();
        brokers[0].signal(signal);
        all_see(&others(&brokers, 0), &all_but(0..3, 0, "left"));
        let left = told.elapsed();
        println!("left as seen by all {left:.1?} after SIG{signal}");
        assert_eq!(brokers[0].wait().code(), Some(0));
    }
}

#[test]
fn a_second_signal_stops_at_once() {
    let site = Site::new(2);
    let mut brokers = site.form(&site.certificates());
    // The paused broker does not confirm that the other one leaves.
    brokers[1].signal("STOP");
    brokers[0].signal("TERM");
    let leaving = "leaving the cluster; a second signal stops the process at once";
    wait_until("it is leaving", PATIENCE, || {
        let log = brokers[0].process.stderr();
        log.contains(leaving).then_some(()).ok_or(log)
    });
    brokers[0].signal("TERM");
    assert_eq!(brokers[0].wait().code(), Some(130));
}

#[test]
fn a_contact_point_that_does_not_resolve_is_tried_again_and_keeps_nobody_from_being_ready() {
    let site = Site::new(1);
    let mut variables = site.variables(0, &Security::Plain, &[]);
    variables.push((
        "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS_0_",
        "nobody.invalid:26502".to_owned(),
    ));
    variables.retain(|(name, _)| *name != "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS");
    let mut broker = site.start_as(0, &variables);
    let status = |path| {
        let head = request(site.admin_port(0), "GET", path).map(|(head, _)| head);
        head.map_or_else(|error| error, |head| head[9..12].to_owned())
    };
    wait_until("it is ready", PATIENCE, || {
        match status("/ready").as_str() {
            "204" => Ok(()),
            other => Err(other.to_owned()),
        }
    });
    assert_eq!(
        (status("/startup"), status("/health")),
        ("204".into(), "204".into())
    );
    let log = broker.process.stderr();
    assert!(log.contains("nobody.invalid:26502"), "{log}");
    let (head, _) = request(site.admin_port(0), "POST", "/members").unwrap();
    assert!(head.starts_with("HTTP/1.0 405"), "{head}");
    broker.signal("TERM");
    assert_eq!(broker.wait().code(), Some(0));
}

fn others(brokers: &[Broker], one: usize) -> Vec<&Broker> {
    brokers.iter().filter(|broker| broker.id != one).collect()
}

/// Returns the time from `since` until all `brokers` see `member` in one of the states `wanted`.
fn seen_by_all(brokers: &[&Broker], member: usize, wanted: &[&str], since: Instant) -> Duration {
    let what = format!("{member} is {wanted:?} at all others");
    wait_until(&what, PATIENCE, || {
        brokers.iter().try_for_each(|broker| {
            let states = broker.states()?;
            let state = states.get(&member.to_string()).ok_or("not there")?;
            let is_wanted = wanted.contains(&state.as_str());
            is_wanted.then_some(()).ok_or_else(|| format!("{states:?}"))
        })
    });
    since.elapsed()
}

fn passed(since: Instant, secs: u64) -> Result<(), String> {
    let elapsed = since.elapsed();
    (elapsed >= Duration::from_secs(secs))
        .then_some(())
        .ok_or_else(|| format!("{elapsed:?}"))
}

#[expect(
    clippy::disallowed_methods,
    reason = "real processes run on the real clock"
)]
fn now() -> Instant {
    Instant::now()
}
