//! Runs the replicas in `examples/notifier.rs` under faults, and counts missed and repeated pages.

#[path = "../../../examples/notifier.rs"]
#[expect(dead_code, reason = "the tests replace the example's `main`")]
mod example;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use phalanx::NodeBuilder;
use phalanx::simulation::{Chaos, FaultKind, Testbed, for_each_seed};
use phalanx_test_support::seeds;
use tokio::sync::{broadcast, mpsc, watch};
use tokio::time::sleep;

use example::{Alert, Log, Notifier};

const ALERTS: u64 = 100;
const ALERT_INTERVAL: Duration = Duration::from_millis(600);
/// How often the monitor repeats an alert that no replica has confirmed.
const RESEND_INTERVAL: Duration = Duration::from_secs(20);
const DURATION: Duration = Duration::from_secs(60);

fn alert(minute: u64, number: u64) -> Alert {
    let name = format!("alert {number}");
    Alert { minute, name }
}

/// Raises alerts throughout the faults and checks that none is missed. Returns how many pages were
/// repeats.
async fn count_repeats(network: &Testbed, chaos: Chaos) -> usize {
    network.set_time_limit(Duration::from_secs(1_000));
    let (pager, mut pages) = mpsc::channel(1_000);
    let alerts = broadcast::Sender::<Alert>::new(1_000);
    let confirmed = watch::Sender::new(BTreeSet::new());
    for number in 0..ALERTS {
        let (alerts, confirmed) = (alerts.clone(), confirmed.clone());
        let alert = alert(number / 10, number);
        tokio::spawn(async move {
            sleep(Duration::from_secs(2) + ALERT_INTERVAL * number as u32).await;
            while !confirmed.borrow().contains(&alert) {
                // No replica may be listening.
                let _ = alerts.send(alert.clone());
                sleep(RESEND_INTERVAL).await;
            }
        });
    }
    let program = |id: String, builder: NodeBuilder| {
        let (pager, alerts, confirmed) = (pager.clone(), alerts.clone(), confirmed.clone());
        async move {
            let notifier = Notifier::start(builder, id[1..].parse::<u32>()? - 1, pager).await?;
            let serving = serve(Arc::clone(&notifier), alerts.subscribe(), confirmed);
            tokio::spawn(serving);
            Ok(notifier)
        }
    };
    let chaos = chaos.duration(DURATION);
    let run = chaos.run_with_shutdown(program, Notifier::leave);
    let _replicas = run.await.unwrap();
    sleep(DURATION + RESEND_INTERVAL).await;

    let mut counts = BTreeMap::<Alert, usize>::new();
    while let Ok((_, alert)) = pages.try_recv() {
        *counts.entry(alert).or_default() += 1;
    }
    assert_eq!(counts.len() as u64, ALERTS, "no page should be missed");
    counts.values().map(|count| count - 1).sum()
}

async fn serve(
    notifier: Arc<Notifier>,
    mut alerts: broadcast::Receiver<Alert>,
    confirmed: watch::Sender<BTreeSet<Alert>>,
) {
    while let Ok(alert) = alerts.recv().await {
        let (notifier, confirmed) = (Arc::clone(&notifier), confirmed.clone());
        tokio::spawn(async move {
            if notifier.notify(&alert).await.is_ok() {
                confirmed.send_if_modified(|confirmed| confirmed.insert(alert));
            }
        });
    }
}

fn assert_no_repeats(faults: &str) {
    for_each_seed(seeds(1..=2), async |network| {
        let chaos = network.chaos(3).replay(faults);
        assert_eq!(count_repeats(&network, chaos).await, 0);
        Ok(())
    });
}

#[test]
fn chaos_misses_no_page() {
    for_each_seed(seeds(1..=3), async |network| {
        let partitions = [FaultKind::Partition, FaultKind::Isolate];
        count_repeats(&network, network.chaos(3).without(partitions)).await;
        Ok(())
    });
}

#[test]
fn broken_link_repeats_no_page() {
    assert_no_repeats("- {at: 5s, for: 50s, cut: {a: n1, b: n2}}");
    assert_no_repeats("- {at: 5s, for: 50s, cut: {a: n1, b: n3}}");
}

#[test]
fn rolling_deploy_repeats_no_page() {
    assert_no_repeats(
        "- {at: 5s, for: 8s, leave: n1}
         - {at: 20s, for: 8s, leave: n2}
         - {at: 35s, for: 8s, leave: n3}",
    );
}

#[test]
fn logs_exchange_only_differing_minutes() {
    let (mut ours, mut theirs, mut expected) = (Log::default(), Log::default(), Log::default());
    ours.insert(alert(1, 1));
    theirs.insert(alert(1, 1));
    assert_eq!(ours.differing_from(&theirs.digest()), Log::default());
    ours.insert(alert(2, 2));
    expected.insert(alert(2, 2));
    assert_eq!(ours.differing_from(&theirs.digest()), expected);
}

#[test]
fn expired_entries_do_not_come_back() {
    let (mut ours, mut theirs) = (Log::default(), Log::default());
    ours.insert(alert(0, 1));
    theirs.insert(alert(0, 1));
    ours.insert(alert(60, 2));
    assert!(ours.contains(&alert(0, 1)));
    ours.insert(alert(61, 3));
    ours.merge(theirs);
    assert!(!ours.contains(&alert(0, 1)));
}
