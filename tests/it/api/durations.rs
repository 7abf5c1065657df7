//! Tests that no duration makes a node panic: it is either refused, or survives a round of failures.

use std::time::Duration;

use phalanx::members::Role;
use phalanx::simulation::{Testbed, for_each_seed};
use phalanx::{Node, NodeBuilder, NodeConfig, StartError};
use phalanx_config::{ValueKind, schema};
use phalanx_test_support::seeds;
use regex_lite::Regex;
use tokio::time::{sleep, timeout};

const TICK: Duration = Duration::from_nanos(1);
const DAY: Duration = Duration::from_secs(86_400);
const EXTREMES: [Duration; 6] = [
    Duration::ZERO,
    TICK,
    Duration::from_millis(1),
    DAY,
    // Still fits in a timestamp, but overflows when added to the current time.
    Duration::from_micros(u64::MAX),
    Duration::MAX,
];

/// Changes a setting, along with any other that must be longer or shorter.
type Setter = fn(&mut NodeConfig, Duration);

const SETTINGS: [(&str, Setter); 13] = [
    ("failure_timeout", |it, value| {
        it.membership.failure_timeout = value;
    }),
    ("gossip_interval", |it, value| {
        it.membership.gossip_interval = value;
    }),
    ("handshake_timeout", |it, value| {
        it.handshake_timeout = value;
    }),
    ("heartbeat_interval", |it, value| {
        it.messaging.heartbeat_interval = value.min(Duration::MAX - TICK);
        let timeout = &mut it.messaging.heartbeat_timeout;
        *timeout = value.saturating_add(TICK).max(*timeout);
    }),
    ("heartbeat_timeout", |it, value| {
        it.messaging.heartbeat_timeout = value;
        let interval = &mut it.messaging.heartbeat_interval;
        *interval = value.saturating_sub(TICK).min(*interval);
    }),
    ("idle_timeout", |it, value| {
        it.messaging.idle_timeout = value;
    }),
    ("probe_interval", |it, value| {
        it.membership.probe_interval = value;
    }),
    ("probe_timeout", |it, value| {
        it.membership.probe_timeout = value;
    }),
    ("reload_interval", |it, value| it.reload_interval = value),
    ("request_timeout", |it, value| {
        it.messaging.request_timeout = value;
    }),
    ("suspicion_floor", |it, value| {
        it.membership.suspicion_floor = Some(value);
        it.membership.failure_timeout = value.max(it.membership.failure_timeout);
    }),
    ("sync_interval", |it, value| {
        it.membership.sync_interval = value;
    }),
    ("tombstone_ttl", |it, value| {
        it.membership.tombstone_ttl = value;
    }),
];

fn defaults() -> NodeConfig {
    Node::builder().member_id("1").config().unwrap()
}

fn is_accepted(config: &NodeConfig) -> bool {
    match NodeBuilder::from(config.clone()).config() {
        Ok(_) => true,
        Err(StartError::Invalid { .. }) => false,
        Err(error) => panic!("{error:?}"),
    }
}

#[test]
fn every_library_duration_is_listed() {
    let config = format!("{:#?}", defaults());
    let duration = Regex::new(r"(\w+): [\d.]+(ns|µs|ms|s),").unwrap();
    let mut found = Vec::from_iter(duration.captures_iter(&config).map(|it| it[1].to_owned()));
    // This one is unset by default.
    found.push("suspicion_floor".to_owned());
    found.sort();
    assert_eq!(found, SETTINGS.map(|(name, _)| name));
}

#[test]
fn no_library_duration_panics() {
    for (name, set) in SETTINGS {
        for value in EXTREMES {
            let mut config = defaults();
            set(&mut config, value);
            if is_accepted(&config) {
                println!("{name} = {value:?}");
                for_each_seed([1], async |network| {
                    run_failures(&network, &config, value).await;
                    Ok(())
                });
            }
        }
    }
}

#[test]
fn no_combination_of_durations_panics() {
    for_each_seed(seeds(1..=50), async |network| {
        let draw = || EXTREMES[network.random(EXTREMES.len() as u64) as usize];
        let mut config = defaults();
        for (_, set) in SETTINGS {
            let mut changed = config.clone();
            set(&mut changed, draw());
            if network.random(2) == 0 && is_accepted(&changed) {
                config = changed;
            }
        }
        println!("{config:?}");
        run_failures(&network, &config, draw()).await;
        Ok(())
    });
}

#[test]
fn no_daemon_duration_panics() {
    for key in schema::keys() {
        let ValueKind::Duration { min, max } = key.spec.kind else {
            continue;
        };
        let role = key.section.unwrap_or(Role::Broker);
        let load = |value: Duration| {
            let text = format!("{}ns", value.as_nanos());
            let environment = [(key.variable.clone(), text)];
            phalanx_config::load(role, None, environment.into_iter())
        };
        for value in EXTREMES {
            let is_in_range = (min..=max).contains(&value);
            assert!(is_in_range || load(value).is_err(), "{}", key.path);
        }
        // The roles share their code, so a gateway only needs to run the settings that brokers lack.
        if role == Role::Gateway
            && schema::keys_of(Role::Broker).any(|it| it.spec.name == key.spec.name)
        {
            continue;
        }
        // A limit may be refused too, if it contradicts another setting's default.
        let accepted = Vec::from_iter([min, max].into_iter().flat_map(load));
        assert!(!accepted.is_empty(), "{} refuses both limits", key.path);
        for loaded in accepted {
            println!("{}: {:?}", key.path, loaded.node);
            for_each_seed([1], async |network| {
                run_failures(&network, &loaded.node, DAY).await;
                Ok(())
            });
        }
    }
}

/// Runs four nodes with the durations from `config`. One is partitioned and returns, one crashes and
/// one leaves. `limit` is passed to the calls that take a timeout.
///
/// The durations may well keep the cluster from working, so only a panic fails the run.
async fn run_failures(network: &Testbed, config: &NodeConfig, limit: Duration) {
    let step = step_duration(config);
    network.set_timer_slack(Duration::from_millis(step.as_secs().max(1)));
    let mut nodes = Vec::new();
    for id in 1..=4 {
        let builder = network.node(id).configure(|it| {
            it.handshake_timeout = config.handshake_timeout;
            it.membership = config.membership.clone();
            it.messaging = config.messaging.clone();
            it.reload_interval = config.reload_interval;
        });
        let started = network.spawn(id, builder.start()).await;
        nodes.push(started.unwrap().unwrap());
    }
    let _echo = nodes[1].messenger().handle("echo", async |_| ());
    let observe = async || {
        let messenger = nodes[0].messenger();
        let request = messenger.request("2", "echo", "");
        let limited = messenger.request_with_timeout(limit, "2", "echo", "");
        let requests = timeout(step, async { tokio::join!(request, limited) });
        let _ = tokio::join!(requests, sleep(step));
        for node in &nodes[..2] {
            let _ = node.diagnosis();
        }
    };

    observe().await;
    let partition = network.partition(&[&[1, 3, 4], &[2]]);
    observe().await;
    network.remove_rule(partition);
    observe().await;
    network.crash(4);
    observe().await;
    let _ = timeout(step, nodes[1].drain(limit)).await;
    let _ = timeout(step, nodes[1].leave(limit)).await;
}

/// Returns how long to watch each failure: long enough to detect it with the default settings, but
/// no more than a few hundred rounds of the shortest interval.
fn step_duration(config: &NodeConfig) -> Duration {
    let intervals = [
        config.membership.effective_probe_interval(),
        config.membership.sync_interval,
        config.messaging.heartbeat_interval,
        config.reload_interval,
    ];
    let shortest = intervals.into_iter().min().unwrap();
    shortest.clamp(Duration::from_millis(1), Duration::from_millis(75)) * 200
}
