//! Tests that a node doesn't depend on its application's threads or other runtimes.

use std::fs;
use std::sync::mpsc;

use phalanx::testing::wait_converged;
use tokio::runtime::{Builder, Runtime};

use super::revocation::key_hash;
use crate::support::{NodeFixture, with_timeout};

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
fn node_works_without_spare_threads() {
    use phalanx_test_support::{assert_child_passes, child_test, is_child_test};

    if !is_child_test() {
        let stack_len = (1_u64 << 60).to_string();
        return assert_child_passes(child_test(&[]).env("RUST_MIN_STACK", stack_len));
    }
    assert!(std::thread::Builder::new().spawn(|| ()).is_err());
    runtime().block_on(with_timeout(join_and_revoke()));
}

/// Returns a runtime with no workers, and room for a single blocking task.
fn runtime() -> Runtime {
    let mut builder = Builder::new_current_thread();
    let runtime = builder.max_blocking_threads(1).enable_all().build();
    runtime.unwrap()
}

/// Exercises each kind of blocking work: reading files, resolving a name and verifying identities.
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
