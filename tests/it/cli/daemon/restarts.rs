//! Tests killing, pausing, stopping and restarting brokers with Zeebe's default timings.
//!
//! Real timings depend on the machine, so these tests only print them. The scenarios in
//! `simulations/basics` enforce limits in virtual time.

use std::env;
use std::time::{Duration, Instant};

use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, alive, all_but, request, wait_for_view,
};
use crate::support::wait_until;

/// The variable that sets the number of runs.
const RUNS: &str = "PHALANX_KILL_RUNS";

#[test]
fn killed_daemon_is_declared_dead_and_rejoins() {
    let runs = env::var(RUNS).map_or(2, |runs| runs.parse().unwrap());
    let fixture = BrokerFixture::new(3);
    let security = fixture.certificates();
    let mut brokers = fixture.start_cluster(&security);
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
            for kind in ["MemberSuspected", "MemberDied"] {
                // Events are recorded by another task, so they may lag behind the view.
                wait_until(&format!("{kind} is reported"), TIMEOUT, || {
                    let events = other.events(kind);
                    let id = victim.to_string();
                    let is_reported = events.iter().any(|event| event["member"] == id);
                    is_reported
                        .then_some(())
                        .ok_or_else(|| format!("{events:?}"))
                });
            }
        }

        let started = now();
        brokers[victim] = fixture.start(victim, &security[victim]);
        wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..3));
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

/// With these settings, a lost host would be declared dead 1 s after becoming suspect.
#[test]
fn stopped_process_outlasts_suspicion_floor() {
    let fixture = BrokerFixture::new(2);
    let security = fixture.certificates();
    let brokers = [0, 1].map(|id| {
        let mut variables = fixture.variables(id, &security[id], &[0]);
        let settings = [
            ("ZEEBE_BROKER_CLUSTER_MEMBERSHIP_FAILURETIMEOUT", "10m"),
            ("ZEEBE_BROKER_CLUSTER_MEMBERSHIP_PROBEINTERVAL", "300ms"),
            ("ZEEBE_BROKER_CLUSTER_MEMBERSHIP_SUSPICIONFLOOR", "1s"),
        ];
        variables.extend(settings.map(|(name, value)| (name, value.to_owned())));
        fixture.start_with_env(id, &variables)
    });
    let [observer, paused] = &brokers;
    wait_for_view(&[observer, paused], &alive(0..2));

    paused.process.stop();
    seen_by_all(&[observer], 1, &["suspect", "dead"], now());
    let suspected = now();
    wait_until("two seconds have passed", TIMEOUT, || passed(suspected, 2));
    paused.signal("CONT");
    wait_for_view(&[observer, paused], &alive(0..2));
    for broker in &brokers {
        let deaths = broker.events("MemberDied");
        assert!(deaths.is_empty(), "nobody should die: {deaths:?}");
    }
}

/// A machine is paused for a few seconds during a migration, and someone starts a copy of it.
#[test]
fn cloned_node_cannot_take_id_of_paused_member() {
    wait_until("a pause ends in time", TIMEOUT, expect_copy_refused);
}

/// Pauses a member, starts a copy of it and expects the copy to be refused.
///
/// Returns an error if a slow machine stretched the pause so far that the copy is entitled to the
/// id.
fn expect_copy_refused() -> Result<(), String> {
    /// A contact point gives a member 4 s to defend its id, and the member needs some of that time
    /// to respond.
    const PAUSE_MAX: Duration = Duration::from_millis(3_500);
    let fixture = BrokerFixture::new(4);
    let security = fixture.certificates();
    let brokers = [0, 1, 2].map(|id| {
        let mut variables = fixture.variables(id, &security[id], &[0]);
        // A slow machine can make the pause last longer, and the member would lose its id if it
        // were declared dead.
        variables.extend([
            (
                "ZEEBE_BROKER_CLUSTER_MEMBERSHIP_FAILURETIMEOUT",
                "60s".to_owned(),
            ),
            (
                "ZEEBE_BROKER_CLUSTER_MEMBERSHIP_SUSPICIONFLOOR",
                "60s".to_owned(),
            ),
        ]);
        fixture.start_with_env(id, &variables)
    });
    let all: Vec<&BrokerProcess> = brokers.iter().collect();
    wait_for_view(&all, &alive(0..3));
    let mut variables = fixture.variables(3, &security[2], &[0]);
    let mut id = variables
        .iter_mut()
        .filter(|(name, _)| *name == "ZEEBE_BROKER_CLUSTER_NODEID");
    id.next().unwrap().1 = "2".to_owned();

    brokers[2].process.stop();
    let stopped = now();
    let mut copy = fixture.start_with_env(3, &variables);
    wait_until("three seconds have passed", TIMEOUT, || passed(stopped, 3));
    brokers[2].signal("CONT");
    // A response shows that the process has resumed. The process won't respond if it has lost its
    // id.
    let _ = brokers[2].states();
    let pause = stopped.elapsed();
    let status = wait_until("the copy ends or joins", TIMEOUT, || {
        if let Some(status) = copy.process.exit_status() {
            return Ok(Some(status));
        }
        let states = copy.states()?;
        states
            .contains_key("0")
            .then_some(None)
            .ok_or_else(|| format!("{states:?}"))
    });
    let log = copy.process.stderr();
    let Some(status) = status else {
        assert!(
            pause >= PAUSE_MAX,
            "the duplicate node should be refused: {log}"
        );
        return Err(format!("the pause took {pause:?}"));
    };
    assert_eq!(status.code(), Some(4), "{log}");
    assert!(log.contains("MemberIdInUse"), "{log}");
    wait_for_view(&all, &alive(0..3));
    Ok(())
}

#[test]
fn daemon_leaves_cluster_gracefully_on_signal() {
    for signal in ["TERM", "INT"] {
        let fixture = BrokerFixture::new(3);
        let mut brokers = fixture.start_cluster(&fixture.certificates());
        let signalled = now();
        brokers[0].signal(signal);
        wait_for_view(&others(&brokers, 0), &all_but(0..3, 0, "left"));
        let left = signalled.elapsed();
        println!("left as seen by all {left:.1?} after SIG{signal}");
        assert_eq!(brokers[0].wait().code(), Some(0));
    }
}

#[test]
fn second_sigint_stops_daemon_immediately() {
    assert_eq!(exit_code_after_signalling_twice("INT"), Some(130));
}

#[test]
fn second_sigterm_lets_daemon_finish_leaving() {
    assert_eq!(exit_code_after_signalling_twice("TERM"), Some(0));
}

fn exit_code_after_signalling_twice(signal: &str) -> Option<i32> {
    let fixture = BrokerFixture::new(2);
    let security = fixture.certificates();
    let mut brokers = [0, 1].map(|id| {
        let mut variables = fixture.variables(id, &security[id], &[0, 1]);
        // A leave gives up after five probe timeouts, so make sure the second signal arrives before
        // then.
        variables.extend([
            (
                "ZEEBE_BROKER_CLUSTER_MEMBERSHIP_PROBETIMEOUT",
                "1s".to_owned(),
            ),
            (
                "ZEEBE_BROKER_CLUSTER_MEMBERSHIP_PROBEINTERVAL",
                "3s".to_owned(),
            ),
        ]);
        fixture.start_with_env(id, &variables)
    });
    wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..2));
    // Pause the other broker so that it can't acknowledge the leave.
    brokers[1].process.stop();
    brokers[0].signal(signal);
    let leaving = "leaving the cluster; press Ctrl-C to exit immediately";
    brokers[0].process.wait_for_stderr(leaving);
    brokers[0].signal(signal);
    brokers[0].wait().code()
}

#[test]
fn unresolvable_contact_point_does_not_block_readiness() {
    let fixture = BrokerFixture::new(1);
    let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[]);
    variables.push((
        "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS_0_",
        "nobody.invalid:26502".to_owned(),
    ));
    variables.retain(|(name, _)| *name != "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS");
    let mut broker = fixture.start_with_env(0, &variables);
    let status = |path| {
        let head = request(fixture.admin_port(0), "GET", path).map(|(head, _)| head);
        head.map_or_else(|error| error, |head| head[9..12].to_owned())
    };
    wait_until("the node is ready", TIMEOUT, || {
        match status("/ready").as_str() {
            "200" => Ok(()),
            other => Err(other.to_owned()),
        }
    });
    assert_eq!(
        (status("/startup"), status("/health")),
        ("200".into(), "200".into())
    );
    broker.process.wait_for_stderr("nobody.invalid:26502");
    let (head, _) = request(fixture.admin_port(0), "POST", "/members").unwrap();
    assert!(head.starts_with("HTTP/1.0 405"), "{head}");
    broker.signal("TERM");
    assert_eq!(broker.wait().code(), Some(0));
}

fn others(brokers: &[BrokerProcess], one: usize) -> Vec<&BrokerProcess> {
    brokers.iter().filter(|broker| broker.id != one).collect()
}

/// Waits until all `brokers` see `member` in one of the `wanted` states, and returns the time
/// elapsed since `since`.
fn seen_by_all(
    brokers: &[&BrokerProcess],
    member: usize,
    wanted: &[&str],
    since: Instant,
) -> Duration {
    let what = format!("{member} is {wanted:?} at all others");
    wait_until(&what, TIMEOUT, || {
        brokers.iter().try_for_each(|broker| {
            let states = broker.states()?;
            let state = states.get(&member.to_string()).ok_or("member not listed")?;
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
