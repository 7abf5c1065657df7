//! Tests how calls use tokio's cooperative budget. A loop of failing calls must let other tasks
//! run, while successful calls must start on their first poll.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{join_all, select_all};
use phalanx::http::host;
use phalanx::simulation::for_each_seed;
use phalanx::testing::wait_converged;
use phalanx::{MessageError, MessagingConfig, Messenger};
use phalanx_common::RefusalCode;
use phalanx_test_support::seeds;
use tokio::time::sleep;

use super::fixture::{ConnectedNodes, NodeFixture, TIMEOUT, send_request, until, with_timeout};
use crate::support::node_tests;

node_tests!(Simulated, [plaintext]:
    calls_on_stopped_node_yield,
    calls_to_invalid_id_yield,
    fan_outs_to_nobody_yield,
    failing_metadata_changes_yield,
    sends_polled_before_leave_arrive,
    waiting_fan_outs_do_not_hide_finished_one,
);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Asserts that other tasks keep running while `attempt` is repeated. Every attempt must return
/// `true` to confirm that it failed.
///
/// The attempts are counted because no timeout can interrupt a task that never yields.
async fn assert_yields(name: &str, attempt: impl AsyncFn() -> bool) {
    const ATTEMPTS_MAX: usize = 10_000;
    // One round isn't enough, since the first attempt might wait for some other reason.
    for _ in 0..3 {
        let other_task = tokio::spawn(async {});
        let mut attempts = 0;
        while !other_task.is_finished() {
            assert!(attempts < ATTEMPTS_MAX, "`{name}` never yielded");
            assert!(attempt().await, "`{name}` should have failed");
            attempts += 1;
        }
    }
}

/// Repeats each kind of call to a member that can't currently be called.
async fn assert_failing_calls_yield(messenger: &Messenger, to: &str) {
    let request = async || messenger.request(to, "echo", "").await.is_err();
    assert_yields("request", request).await;
    let send = async || messenger.send(to, "echo", "").await.is_err();
    assert_yields("send", send).await;
    let open_stream = async || messenger.open_stream(to, "echo").await.is_err();
    assert_yields("open_stream", open_stream).await;

    let client = messenger.http_client("http");
    let uri = format!("http://{}/", host(to));
    let get = async || client.get(uri.parse().unwrap()).await.is_err();
    assert_yields("HttpClient::get", get).await;

    assert_failing_fan_outs_yield(messenger, &[to]).await;
}

async fn assert_failing_fan_outs_yield(messenger: &Messenger, to: &[&str]) {
    assert_yields("request_all", async || {
        let replies = messenger.request_all(to, "echo", "").await;
        replies.iter().all(|(_, reply)| reply.is_err())
    })
    .await;
    assert_yields("request_each", async || {
        let first = messenger.request_each(to, "echo", "").next().await;
        first.is_none_or(|(_, reply)| reply.is_err())
    })
    .await;
    assert_yields("broadcast", async || {
        let outcomes = messenger.broadcast(to, "echo", "").join_all().await;
        outcomes.iter().all(|(_, outcome)| outcome.is_err())
    })
    .await;
}

async fn calls_on_stopped_node_yield(fixture: NodeFixture) {
    let (node, _peer) = fixture.pair().await;
    with_timeout(node.leave(TIMEOUT)).await;
    assert_failing_calls_yield(node.messenger(), "2").await;
}

/// Calls fail instantly with `Busy` once too many callers are waiting for a connection.
#[test]
fn calls_to_paused_member_yield() {
    const WAITERS_MAX: usize = 4_096;
    for_each_seed(seeds([1]), async |network| {
        let node = network.node(1).start().await?;
        let peer = network.node(2).contact_point(node.addr());
        let peer = network.spawn(2, peer.start()).await??;
        wait_converged(&[&node, &peer]).await;
        network.pause(2);

        let messenger = node.messenger();
        for _ in 0..WAITERS_MAX {
            let messenger = messenger.clone();
            tokio::spawn(async move { messenger.request("2", "echo", "").await });
        }
        sleep(POLL_INTERVAL).await;
        let busy = MessageError::refused(RefusalCode::Busy);
        assert_eq!(messenger.request("2", "echo", "").await, Err(busy));
        assert_failing_calls_yield(messenger, "2").await;
        Ok(())
    });
}

async fn calls_to_invalid_id_yield(fixture: NodeFixture) {
    let node = fixture.start("1", None).await;
    assert_failing_calls_yield(node.messenger(), "not a valid id").await;
}

async fn fan_outs_to_nobody_yield(fixture: NodeFixture) {
    let node = fixture.start("1", None).await;
    assert_failing_fan_outs_yield(node.messenger(), &[]).await;
}

async fn failing_metadata_changes_yield(fixture: NodeFixture) {
    let node = fixture.start("1", None).await;
    let set_empty_key = async || node.set_metadata("", "value").await.is_err();
    assert_yields("set_metadata", set_empty_key).await;

    with_timeout(node.leave(TIMEOUT)).await;
    let set = async || node.set_metadata("key", "value").await.is_err();
    assert_yields("set_metadata", set).await;
    let remove = async || node.remove_metadata("key").await.is_err();
    assert_yields("remove_metadata", remove).await;
}

/// The first poll must admit a send, even if the task has already started many more calls than its
/// budget allows.
async fn sends_polled_before_leave_arrive(fixture: NodeFixture) {
    const SENDS: usize = 1_000;
    let pair = ConnectedNodes::start(&fixture, MessagingConfig::default()).await;
    let received = Arc::new(AtomicUsize::new(0));
    let server = pair.server.messenger();
    let _count = server.handle_with("count", Arc::clone(&received), async |received, _| {
        received.fetch_add(1, Ordering::SeqCst);
    });

    let client = pair.client.messenger();
    let send = |_| Box::pin(client.send("2", "count", ""));
    let mut sends: Vec<_> = (0..SENDS).map(send).collect();
    for send in &mut sends {
        assert_eq!(send.now_or_never(), None);
    }
    let finish_sends = async {
        // Don't poll them again until the node has started refusing new calls.
        while send_request(&pair.client, "2", "echo", "").await.is_ok() {
            sleep(POLL_INTERVAL).await;
        }
        join_all(sends).await
    };
    let both = async { tokio::join!(pair.client.leave(TIMEOUT), finish_sends) };
    let (_, outcomes) = with_timeout(both).await;
    assert_eq!(outcomes.iter().filter(|it| it.is_ok()).count(), SENDS);
    until(|| received.load(Ordering::SeqCst) == SENDS).await;
}

/// `select_all` always polls from the start of its list, so it would never reach the last call if
/// waiting used up the budget.
async fn waiting_fan_outs_do_not_hide_finished_one(fixture: NodeFixture) {
    const WAITING: usize = 200;
    let mut options = MessagingConfig::default();
    options.request_timeout = Duration::MAX;
    let pair = ConnectedNodes::start(&fixture, options).await;
    let server = pair.server.messenger();
    let _never = server.handle("never", |_| std::future::pending::<()>());

    let client = pair.client.messenger();
    let subjects = ["never"; WAITING].into_iter().chain(["echo"]);
    let calls = subjects.map(|subject| Box::pin(client.request_all(["2"], subject, "x")));
    let mut first = select_all(calls);
    // Awaiting `first` would hang on failure, because a task that is out of budget never goes idle
    // and so stops virtual time.
    let mut finished = None;
    until(|| {
        finished = (&mut first).now_or_never();
        finished.is_some()
    })
    .await;
    let (replies, index, _) = finished.unwrap();
    assert_eq!(index, WAITING);
    assert_eq!(replies, [(pair.server_id(), Ok("x".into()))]);
}
