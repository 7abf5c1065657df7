//! Tests that panics, hangs and ineffective faults fail a testbed run, and that the failure message
//! explains why.

use std::fs;
use std::future::pending;
use std::io;
use std::panic::{self, AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, mpsc};
use std::thread;

use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::tests::{TestResult, secs};
use crate::{FaultEffect, FaultRule, LossModel, Testbed, for_each_seed};
use phalanx_node::{Node, Request};
use phalanx_test_support::in_own_process;

/// An action that fails the run, and text that the failure message must contain.
type Case = (fn(&Testbed), &'static str);

/// Runs a test that is expected to fail with seed 1, and returns the failure message.
#[track_caller]
pub(super) fn failure_of(test: impl AsyncFn(Testbed) -> TestResult) -> String {
    let failed = catch_unwind(AssertUnwindSafe(|| for_each_seed([1], test)));
    *failed
        .expect_err("the inner test should fail")
        .downcast()
        .unwrap()
}

#[track_caller]
pub(super) fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "expected {part:?} in:\n{text}");
    }
}

/// Starts member `a` on the test's runtime and member `b` in its own process.
async fn pair(network: &Testbed) -> TestResult<[Node; 2]> {
    let a = network.node("a").start().await?;
    let b = network.spawn("b", network.node("b").start()).await??;
    for node in [&a, &b] {
        node.wait_until(|live| live.len() == 2).await?;
    }
    Ok([a, b])
}

fn explode() {
    panic!("planted panic");
}

#[test]
fn panic_in_any_task_fails_seed() {
    let starts: [Case; 5] = [
        (|_| drop(tokio::spawn(async { explode() })), "s, at "),
        (|_| drop(spawn_blocking(explode)), "s, at "),
        (
            |network| drop(network.spawn("b", async { explode() })),
            "in member b, at ",
        ),
        (
            |network| drop(network.spawn("b", async { drop(tokio::spawn(async { explode() })) })),
            "in member b, at ",
        ),
        (
            |network| drop(network.spawn("b", async { drop(spawn_blocking(explode)) })),
            "s, at ",
        ),
    ];
    for (start, place) in starts {
        let text = failure_of(async |network| {
            let _nodes = pair(&network).await?;
            start(&network);
            sleep(secs(1)).await;
            Ok(())
        });
        assert_contains(&text, &["seed 1: planted panic\n", place, file!()]);
    }
}

#[test]
fn panic_in_handler_fails_seed() {
    let text = failure_of(async |network| {
        let [a, b] = pair(&network).await?;
        let _handler = b.messenger().handle("boom", async |_: Request| explode());
        let _ = a.messenger().request(b.local().id(), "boom", "").await;
        Ok(())
    });
    assert_contains(&text, &["seed 1: planted panic\n"]);
}

struct ExplodesOnDrop;

impl Drop for ExplodesOnDrop {
    fn drop(&mut self) {
        explode();
    }
}

#[test]
fn panic_during_shutdown_fails_seed() {
    async fn hold<T>(_value: T) {
        pending().await
    }
    let starts: [fn(&Testbed); 3] = [
        |_| drop(tokio::spawn(hold(ExplodesOnDrop))),
        |network| drop(network.spawn("a", hold(ExplodesOnDrop))),
        |_| {
            // This blocking work is already running, and carries on while the runtime drops its
            // tasks.
            let (sender, receiver) = mpsc::sync_channel(0);
            spawn_blocking(move || {
                while receiver.recv().is_ok() {}
                explode();
            });
            sender.send(()).unwrap();
            tokio::spawn(hold(sender));
        },
    ];
    for start in starts {
        let text = failure_of(async |network| {
            drop(network.node("a"));
            start(&network);
            Ok(())
        });
        assert_contains(&text, &["seed 1: planted panic\n"]);
    }
}

#[test]
fn replaced_panic_hook_hides_no_panic() {
    async fn explode_in_task(_: Testbed) -> TestResult {
        let _ = tokio::spawn(async { explode() }).await;
        Ok(())
    }
    let replace_hook = || panic::set_hook(Box::new(|info| println!("{info}")));
    in_own_process(|| {
        for_each_seed([1], async |_| Ok(()));
        replace_hook();
        assert_contains(&failure_of(explode_in_task), &["planted panic"]);
        let text = failure_of(async |network| {
            replace_hook();
            explode_in_task(network).await
        });
        assert_contains(&text, &["the panic hook was replaced"]);
    });
}

#[test]
fn logging_panic_hook_does_not_deadlock() {
    in_own_process(|| {
        panic::set_hook(Box::new(|info| tracing::error!("{info}")));
        let faults: [Case; 3] = [
            (|network| network.crash("c"), "unknown member c"),
            (|network| _ = network.cut_one_way("a", "a"), "affects no"),
            (
                |network| {
                    let cut = network.add_rule(FaultRule::everywhere(None, FaultEffect::Cut));
                    (0..2).for_each(|_| network.remove_rule(cut));
                },
                "has already been removed",
            ),
        ];
        for (fault, expected) in faults {
            let text = failure_of(async |network| {
                drop(network.node("a"));
                fault(&network);
                Ok(())
            });
            assert_contains(&text, &[expected]);
        }
    });
}

#[test]
#[should_panic(expected = "needs at least one seed")]
fn empty_seed_range_panics() {
    for_each_seed(1..1, async |_| Ok(()));
}

#[test]
fn panic_of_other_thread_is_ignored() {
    for_each_seed([1], async |_| {
        assert!(thread::spawn(explode).join().is_err());
        let other_run = thread::spawn(|| failure_of(async |_| panic!("planted panic")));
        assert_contains(&other_run.join().unwrap(), &["planted panic"]);
        Ok(())
    });
}

#[ignore = "takes seconds without --release"]
#[test]
fn fault_without_effect_fails_seed() {
    let faults: [Case; 11] = [
        (|network| network.crash("a"), "a is running outside"),
        (
            |network| {
                drop(network.spawn("a", pending::<()>()));
                network.pause("a");
            },
            "a is running outside",
        ),
        (
            |network| (0..2).for_each(|_| network.crash("b")),
            "b is not running",
        ),
        (
            |network| (0..2).for_each(|_| network.pause("b")),
            "b is already paused",
        ),
        (|network| network.resume("b"), "b is not paused"),
        (|network| network.crash("c"), "c; known members: a, b"),
        (
            |network| _ = network.partition(&[&["a", "b"]]),
            "affects no packet",
        ),
        (
            |network| _ = network.cut_one_way("a", "a"),
            "affects no packet",
        ),
        (
            |network| {
                let no_loss = FaultEffect::Lose(LossModel::percent(0));
                network.add_rule(FaultRule::everywhere(None, no_loss));
            },
            "affects no packet",
        ),
        (
            |network| {
                let cut = network.cut_one_way("a", "b");
                (0..2).for_each(|_| network.remove_rule(cut));
            },
            "has already been removed",
        ),
        (
            |network| (0..2).for_each(|_| network.blackhole("b")),
            "b has no connection",
        ),
    ];
    for (fault, expected) in faults {
        let text = failure_of(async |network| {
            let _nodes = pair(&network).await?;
            fault(&network);
            Ok(())
        });
        assert_contains(&text, &[expected, file!()]);
    }
}

#[test]
fn time_limit_names_waits_views_and_faults() {
    let text = failure_of(async |network| {
        network.set_time_limit(secs(20));
        let [a, _] = pair(&network).await?;
        network.crash("b");
        let b = network.spawn("b", network.node("b").start()).await??;
        b.ready().await?;
        let wait = async move { b.wait_until(|live| live.len() == 3).await };
        drop(network.spawn("b", wait));
        network.partition(&[&["a"], &["b"]]);
        a.wait_until(|live| live.len() == 3).await?;
        Ok(())
    });
    assert_contains(
        &text,
        &[
            "test timed out after 20s of virtual time",
            &format!("the test is waiting in `wait_until` at {}:", file!()),
            &format!("member b is waiting in `wait_until` at {}:", file!()),
            "a sees b dead",
            "packets cut between a | b",
        ],
    );
    assert!(!text.contains("`ready`"), "{text}");
    let (_, after_crash) = text.split_once("b: crashes").unwrap();
    assert_contains(after_crash, &["b: starts"]);
}

#[derive(Clone, Default)]
struct SharedLog(Arc<Mutex<Vec<u8>>>);

impl io::Write for SharedLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn own_subscriber_gets_virtual_time_and_member() {
    let log = SharedLog::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_ansi(false)
        .with_max_level(tracing::Level::DEBUG)
        .with_writer(move || writer.clone());
    tracing::subscriber::with_default(subscriber.finish(), || {
        for_each_seed([1], async |network| {
            drop(network.node("a"));
            sleep(secs(7)).await;
            tracing::info!("it begins");
            network
                .spawn("a", async { tracing::debug!(count = 3, "it works") })
                .await?;
            tracing::trace!("it is filtered");
            Ok(())
        });
    });
    let log = String::from_utf8(log.0.lock().clone()).unwrap();
    assert_contains(
        &log,
        &["7.000s test: it begins", "7.000s a: it works count=3"],
    );
    assert!(!log.contains("filtered"), "{log}");
}

#[test]
fn report_of_hang_skips_idle_end() {
    let text = failure_of(async |network| {
        let node = network.node("a").start().await?;
        sleep(secs(5)).await;
        node.abort().await;
        pending().await
    });
    let file = text.lines().find_map(|line| line.strip_prefix("report: "));
    let page = fs::read_to_string(file.unwrap()).unwrap();
    let (_, rest) = page.split_once(r#""shown_until":"#).unwrap();
    let micros: u64 = rest.split([',', '}']).next().unwrap().parse().unwrap();
    assert_eq!(micros / 1_000_000, 35);
    assert_contains(&text, &["after 600s"]);
}

#[test]
fn report_has_faults_views_quorum_and_logs() {
    let text = failure_of(async |network| {
        let start = |id| network.node(id).voters(["a", "b", "c"]).start();
        let _nodes = (start("a").await?, start("b").await?, start("c").await?);
        sleep(secs(5)).await;
        network.partition(&[&["a", "b"], &["c"]]);
        sleep(secs(20)).await;
        network
            .spawn("c", async { tracing::info!("it is lonely") })
            .await?;
        Err("it went wrong".into())
    });
    let file = text.lines().find_map(|line| line.strip_prefix("report: "));
    let page = fs::read_to_string(file.unwrap()).unwrap();
    assert_contains(
        &page,
        &[
            "it went wrong",
            "packets cut between a, b | c",
            "c was suspect,",
            "is dead (",
            "a sees b alive, c dead (quorum: majority)",
            "quorum is minority",
            r#","minority"]]]"#,
            r#"[25000000,"log","#,
            "INFO it is lonely",
        ],
    );
    assert!(!text.contains("a second run"), "{text}");
}
