//! Tests that a node doesn't depend on its application's threads or other runtimes.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;

use phalanx::testing::wait_converged;
use phalanx::{MessageError, Node};
use phalanx_gossip::member::MemberId;
use tokio::runtime::{Builder, Runtime};

use super::revocation::key_hash;
use crate::support::{NodeFixture, until, with_timeout};

#[test]
fn node_works_beside_full_blocking_pool() {
    let runtime = runtime();
    let (_release, released) = mpsc::channel::<()>();
    runtime.spawn_blocking(move || released.recv());
    runtime.block_on(with_timeout(join_and_revoke()));
}

/// No address space can hold the requested stack, so every spawn fails as it would at the task
/// limit. The test harness copes by running the test on the main thread.
#[cfg(all(target_os = "linux", target_pointer_width = "64"))]
#[test]
fn only_files_and_names_need_threads() {
    use phalanx::options::TokenSource;
    use phalanx_test_support::{assert_child_passes, child_test, is_child_test};

    if !is_child_test() {
        let stack_len = (1_u64 << 60).to_string();
        return assert_child_passes(child_test(&[]).env("RUST_MIN_STACK", stack_len));
    }
    assert!(thread::Builder::new().spawn(|| ()).is_err());
    runtime().block_on(with_timeout(async {
        let fixture = NodeFixture::plaintext();
        let (_one, _two) = fixture.pair().await;

        let named = fixture.builder("3").bind("localhost:0");
        let with_token = fixture.builder("3");
        let with_token =
            with_token.configure(|config| config.token = Some(TokenSource::File("token".into())));
        let tls = NodeFixture::tls();
        tls.issue("3");
        for builder in [named, with_token, tls.builder("3")] {
            let error = format!("{:?}", builder.start().await.unwrap_err());
            assert!(error.contains("failed to start a thread"), "{error}");
            assert!(error.contains("raise the task limit"), "{error}");
        }
    }));
}

#[test]
fn broadcast_is_sent_from_any_thread() {
    let callers: [fn(&Node); 3] = [
        |node| runtime().block_on(async { broadcast(node) }),
        |node| {
            let without_timers = Builder::new_current_thread().build().unwrap();
            without_timers.block_on(async { broadcast(node) });
        },
        broadcast,
    ];
    runtime().block_on(async {
        let (one, two) = NodeFixture::plaintext().pair().await;
        let count = Arc::new(AtomicUsize::new(0));
        let add = async |count: Arc<AtomicUsize>, _| {
            count.fetch_add(1, Ordering::Relaxed);
        };
        let _news = two.messenger().handle_with("news", Arc::clone(&count), add);
        for call in callers {
            thread::scope(|scope| scope.spawn(|| call(&one)).join().unwrap());
        }
        until(|| count.load(Ordering::Relaxed) == callers.len()).await;
    });
}

fn broadcast(node: &Node) {
    node.messenger().broadcast(["2"], "news", "");
}

#[test]
fn every_member_gets_an_outcome_when_node_runtime_ends() {
    let nodes_runtime = runtime();
    let (one, _two) = nodes_runtime.block_on(NodeFixture::plaintext().pair());
    let (messenger, ids) = (one.messenger(), ["2", "1"]);
    let context = nodes_runtime.enter();
    let replies = messenger.request_each(ids, "news", "");
    let outcomes = messenger.broadcast(ids, "news", "");
    drop(context);
    drop(nodes_runtime);
    runtime().block_on(async {
        assert_all_stopped(replies.join_all().await, &ids);
        assert_all_stopped(outcomes.join_all().await, &ids);
        assert_all_stopped(messenger.request_all(ids, "news", "").await, &ids);
    });
}

#[track_caller]
fn assert_all_stopped<T>(results: Vec<(MemberId, Result<T, MessageError>)>, ids: &[&str]) {
    let members: Vec<_> = results.iter().map(|(id, _)| id.as_str()).collect();
    assert_eq!(members, ids);
    for (_, result) in results {
        assert!(matches!(result, Err(MessageError::NodeStopped { .. })));
    }
}

/// Returns a runtime with no workers, and room for a single blocking task.
fn runtime() -> Runtime {
    let mut builder = Builder::new_current_thread();
    let runtime = builder.max_blocking_threads(1).enable_all().build();
    runtime.unwrap()
}

/// Exercises each kind of blocking work: reading files and resolving a name.
async fn join_and_revoke() {
    let fixture = NodeFixture::tls();
    let [chain, _] = fixture.files("2");
    let list = chain.with_file_name("revoked");
    fs::write(&list, "# No keys yet.\n").unwrap();
    fixture.issue("1");
    let builder = fixture.builder("1");
    let builder = builder.configure(|config| config.tls.revoked_certificates = Some(list.clone()));
    let one = builder.start().await.unwrap();

    fixture.issue("2");
    let contact = format!("localhost:{}", one.addr().port());
    let builder = fixture.builder("2").contact_point(contact);
    let two = builder.start().await.unwrap();
    let three = fixture.start("3", Some(&two)).await;
    wait_converged(&[&one, &two, &three]).await;

    fs::write(list, key_hash(&fs::read_to_string(chain).unwrap())).unwrap();
    one.reload_tls().await.unwrap();
    one.wait_until(|live| live.get("2").is_none())
        .await
        .unwrap();
}
