//! Tests that rate-limiting the log lines about a flapping member doesn't drop any of its events.

use std::fs;
use std::time::Duration;

use phalanx::options::SwimConfig;
use phalanx::simulation::for_each_seed;
use phalanx::{Event, StreamItem};
use tokio::time::timeout;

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
        let node = |id| network.node(id).membership(SwimConfig::local());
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
        assert!(elapsed.as_secs() < 60, "the limit has reset: {elapsed:?}");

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
