//! Tests the events that a node reports about deaths, pauses, quorum and reachability.

use std::fs;
use std::time::Duration;

use phalanx::members::DeathCause;
use phalanx::options::SwimConfig;
use phalanx::simulation::{Testbed, for_each_seed};
use phalanx::{Event, EventStream, Node, StreamItem};
use phalanx_node::AdminHandle;
use phalanx_test_support::{quick_or_full, seeds};
use tokio::io::AsyncWriteExt;
use tokio::time::{sleep, timeout};
use tracing_subscriber::filter::LevelFilter;

#[test]
fn aborted_inbound_handshake_is_not_a_refusal() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(LevelFilter::DEBUG)
        .with_writer(file.reopen().unwrap())
        .finish();
    let _default = tracing::subscriber::set_default(subscriber);
    for_each_seed([1], async |network| {
        let node = network.node("1").start().await?;
        let client = network.node("client").config()?.runtime.unwrap();
        // The start of a TLS record, and the start of a plaintext frame.
        for bytes in [&[0x16, 3, 1][..], b"P"] {
            let mut stream = client.connect(node.addr(), [0; 4].into()).await?;
            stream.write_all(bytes).await?;
            stream.shutdown().await?;
            sleep(Duration::from_secs(2)).await;
        }
        assert_eq!(AdminHandle::new(&node).snapshot().refusals, []);
        Ok(())
    });
    let log = fs::read_to_string(file.path()).unwrap();
    let lines = log.matches("incoming connection was lost during the handshake");
    assert_eq!(lines.count(), 2, "{log}");
    assert!(!log.contains("Unreachable"), "{log}");
}

#[test]
fn log_rate_limit_drops_no_member_events() {
    const ROUNDS: usize = 15;
    let file = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt()
        .with_ansi(false)
        .with_writer(file.reopen().unwrap())
        .finish();
    let _default = tracing::subscriber::set_default(subscriber);
    for_each_seed([1], async |network| {
        let node = |id| {
            network
                .node(id)
                .configure(|config| config.membership = SwimConfig::local())
        };
        let one = node("1").start().await?;
        let _two = network.spawn("2", node("2").start()).await??;
        one.wait_until(|live| live.len() == 2).await?;
        let mut events = one.events();
        for _ in 0..ROUNDS {
            network.pause("2");
            one.wait_until(|live| live.len() == 1).await?;
            network.resume("2");
            one.wait_until(|live| live.len() == 2).await?;
        }
        let elapsed = network.elapsed();
        assert!(
            elapsed.as_secs() < 60,
            "all rounds should fit in one rate limit window, took {elapsed:?}"
        );

        let mut changes = Vec::new();
        while let Ok(Some(item)) = timeout(Duration::from_millis(1), events.next()).await {
            match item {
                StreamItem::Event(Event::MemberDied { .. }) => changes.push("died"),
                StreamItem::Event(Event::MemberJoined(_)) => changes.push("joined"),
                _ => {}
            }
        }
        assert_eq!(changes, ["died", "joined"].repeat(ROUNDS));
        Ok(())
    });
    let log = fs::read_to_string(file.path()).unwrap();
    for message in ["member died", "member joined"] {
        let is_match = |line: &&str| line.contains(message) && line.contains("member=2");
        assert_eq!(log.lines().filter(is_match).count(), 10, "{log}");
    }
}

/// Long enough to detect a failure or recover from one.
const SETTLE: Duration = Duration::from_secs(20);

/// Starts one of three voters in a process of its own.
async fn start(network: &Testbed, id: &str) -> Node {
    let node = network.node(id).voters(["1", "2", "3"]);
    network.spawn(id, node.start()).await.unwrap().unwrap()
}

async fn start_three(network: &Testbed) -> [Node; 3] {
    let nodes = [
        start(network, "1").await,
        start(network, "2").await,
        start(network, "3").await,
    ];
    sleep(SETTLE).await;
    nodes
}

/// Returns what `select` picks from the events published so far.
async fn drain<T>(events: &mut EventStream, select: fn(Event) -> Option<T>) -> Vec<T> {
    let mut selected = Vec::new();
    while let Ok(Some(item)) = timeout(Duration::from_millis(1), events.next()).await {
        if let StreamItem::Event(event) = item {
            selected.extend(select(event));
        }
    }
    selected
}

fn death_cause(event: Event) -> Option<DeathCause> {
    match event {
        Event::MemberDied { cause, .. } => Some(cause),
        _ => None,
    }
}

#[test]
fn death_cause_follows_the_evidence() {
    use DeathCause::{ProcessExited, Replaced, Unresponsive};
    for_each_seed(seeds([1]), async |network| {
        let [one, _two, _three] = start_three(&network).await;
        let mut events = one.events();
        let mut causes = async || {
            sleep(SETTLE).await;
            (
                drain(&mut events, death_cause).await,
                one.members()[2].death_cause(),
            )
        };

        network.pause("3");
        assert_eq!(causes().await, (vec![Unresponsive], Some(Unresponsive)));
        network.resume("3");
        assert_eq!(causes().await, (vec![], None));
        network.crash("3");
        let _three = start(&network, "3").await;
        assert_eq!(causes().await, (vec![Replaced], None));
        network.crash("3");
        assert_eq!(causes().await, (vec![ProcessExited], Some(ProcessExited)));
        Ok(())
    });
}

#[test]
fn pause_is_reported_whenever_it_was_fatal() {
    for_each_seed(seeds([1]), async |network| {
        network.set_time_limit(Duration::from_secs(1_000));
        let [one, _two, three] = start_three(&network).await;
        let (mut observed, mut own) = (one.events(), three.events());
        let mut deaths = 0;
        for pause in (2_000..14_000)
            .step_by(quick_or_full(5_600, 400))
            .map(Duration::from_millis)
        {
            network.pause("3");
            sleep(pause).await;
            network.resume("3");
            sleep(SETTLE).await;
            let reported = drain(&mut own, |event| match event {
                Event::Paused { duration, .. } => Some(duration),
                _ => None,
            })
            .await;
            if !drain(&mut observed, death_cause).await.is_empty() {
                deaths += 1;
                assert!(
                    matches!(reported[..], [it] if it.abs_diff(pause) < Duration::from_secs(1)),
                    "a pause of {pause:?} should be reported once, got {reported:?}"
                );
            } else if pause < Duration::from_secs(3) {
                assert!(
                    reported.is_empty(),
                    "a harmless pause should not be reported"
                );
            }
        }
        assert!(deaths > 0, "the longer pauses should be fatal");
        Ok(())
    });
}

#[test]
fn quorum_changes_are_events() {
    for_each_seed(seeds([1]), async |network| {
        let [one, _two, _three] = start_three(&network).await;
        let mut events = one.events();
        let partition = network.partition(&[&["1"], &["2", "3"]]);
        sleep(SETTLE).await;
        network.remove_rule(partition);
        sleep(SETTLE).await;
        let mut names = drain(&mut events, |event| Some(event.name())).await;
        names.retain(|name| name.starts_with("Quorum"));
        assert_eq!(names, ["QuorumLost", "QuorumGained"]);
        Ok(())
    });
}

#[test]
fn reachability_changes_are_events() {
    for_each_seed(seeds([1]), async |network| {
        let one = network.node("1").voters(["1", "2", "3"]);
        let (one, mut events) = one.start_with(Node::events).await?;
        let _others = (start(&network, "2").await, start(&network, "3").await);
        one.wait_until(|live| live.len() == 3).await?;
        sleep(SETTLE).await;
        let partition = network.partition(&[&["1"], &["2", "3"]]);
        sleep(SETTLE).await;
        network.remove_rule(partition);
        sleep(SETTLE).await;
        let texts = drain(&mut events, |event| {
            let is_wanted = event.name().starts_with("Reachability");
            is_wanted.then(|| event.to_string())
        });
        let expected = [
            "this node is connected",
            "this node is cut off: most of its voters or expected members are silent",
            "this node is no longer cut off",
        ];
        assert_eq!(texts.await, expected);
        Ok(())
    });
}
