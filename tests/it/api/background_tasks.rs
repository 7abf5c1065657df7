//! Tests that a node's background tasks can't fail, hang or panic unnoticed.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use phalanx::admin::{AdminConfig, AdminServer};
use phalanx::options::TokenSource;
use phalanx::simulation::for_each_seed;
use phalanx::testing::wait_converged;
use phalanx::{Node, StopReason};
use phalanx_node::{AdminHandle, ProblemCode};
use phalanx_test_support::seeds;
use tokio::time::sleep;

use super::faulty_runtime::{Fault, FaultyRuntime};
use super::revocation::key_hash;
use crate::support::{NodeFixture, node_tests, until, with_timeout};

node_tests!(Simulated, [plaintext, tls]: invalid_token_fails_requested_reload);
node_tests!(Sockets, [plaintext, tls]: reloader_panic_stops_the_node);
node_tests!(Sockets, [plaintext]: accept_loop_panic_stops_the_node,
    management_reloader_panic_stops_the_node,
    connection_panic_spares_the_node,
);

fn write_token(fixture: &NodeFixture) -> PathBuf {
    let [file, _] = fixture.files("token");
    fs::write(&file, "8d6bff1b2c0e4a7f93").unwrap();
    file
}

async fn start(fixture: &NodeFixture, token: Option<PathBuf>) -> (Node, Arc<FaultyRuntime>) {
    fixture.issue("1");
    let runtime = FaultyRuntime::new(fixture.runtime("1"));
    let builder = fixture.builder("1").runtime(runtime.clone());
    let builder = builder.configure(|config| config.token = token.map(TokenSource::File));
    let node = builder.start().await.unwrap();
    node.ready().await.unwrap();
    (node, runtime)
}

async fn invalid_token_fails_requested_reload(fixture: NodeFixture) {
    let token = write_token(&fixture);
    let (node, _) = start(&fixture, Some(token.clone())).await;
    fs::write(token, "").unwrap();
    for result in [
        node.reload_tls().await,
        node.reload_tls_without_overlap().await,
    ] {
        let error = result.unwrap_err().to_string();
        assert!(error.contains("the join token"), "{error}");
    }
}

#[test]
fn hung_reads_are_reported_until_they_return() {
    const HANG: Duration = Duration::from_secs(100);
    for_each_seed(seeds([1]), async |network| {
        let mut fixture = NodeFixture::tls();
        fixture.network = Some(network);
        let (node, runtime) = start(&fixture, Some(write_token(&fixture))).await;
        let problems = || Vec::from_iter(node.diagnosis().problems.iter().map(|it| it.code));
        sleep(Duration::from_secs(1)).await;

        runtime.inject(Fault::SlowWork(HANG));
        sleep(Duration::from_secs(29)).await;
        assert_eq!(problems(), []);
        sleep(Duration::from_secs(12)).await;
        assert_eq!(problems(), [ProblemCode::ReloadFailed; 2]);
        assert!(with_timeout(node.reload_tls()).await.is_err());
        sleep(HANG / 2).await;
        assert_eq!(runtime.hits(), 2, "hung reads should not be retried");

        runtime.inject(Fault::None);
        until(|| problems().is_empty()).await;
        node.reload_tls().await?;
        Ok(())
    });
}

#[test]
fn node_keeps_running_at_thread_limit() {
    for_each_seed(seeds([1]), async |network| {
        let mut fixture = NodeFixture::tls();
        fixture.network = Some(network);
        fixture.issue("1");
        let (token, [list, _]) = (write_token(&fixture), fixture.files("revoked"));
        fs::write(&list, "# No keys yet.\n")?;
        let runtime = FaultyRuntime::new(fixture.runtime("1"));
        let with_token = |id| {
            let token = Some(TokenSource::File(token.clone()));
            fixture.builder(id).configure(|config| config.token = token)
        };
        let one = with_token("1").runtime(runtime.clone());
        let one = one.configure(|config| config.tls.revoked_certificates = Some(list.clone()));
        let one = one.start().await?;
        let problems = || Vec::from_iter(one.diagnosis().problems.iter().map(|it| it.code));

        runtime.inject(Fault::NoThreads);
        fixture.issue("2");
        let two = with_token("2").contact_point(one.addr()).start().await?;
        wait_converged(&[&one, &two]).await;
        let [chain, _] = fixture.files("2");
        fs::write(&list, key_hash(&fs::read_to_string(chain)?))?;
        until(|| problems() == [ProblemCode::ReloadFailed; 3]).await;
        let error = format!("{:?}", one.reload_tls().await.unwrap_err());
        assert!(error.contains("raise the task limit"), "{error}");
        assert!(one.live().get("2").is_some());

        runtime.inject(Fault::None);
        until(|| one.live().get("2").is_none()).await;
        until(|| !problems().contains(&ProblemCode::ReloadFailed)).await;
        Ok(())
    });
}

async fn assert_stops_after_panic(node: &Node) {
    assert_eq!(with_timeout(node.stopped()).await, StopReason::Panicked);
    assert!(!node.is_ready());
}

/// The node watches either its certificates or, without TLS, its token.
async fn reloader_panic_stops_the_node(fixture: NodeFixture) {
    let token = fixture.ca_pem().is_none().then(|| write_token(&fixture));
    let (node, runtime) = start(&fixture, token).await;
    runtime.inject(Fault::WorkPanics);
    assert!(node.reload_tls().await.is_err());
    assert_stops_after_panic(&node).await;
}

async fn accept_loop_panic_stops_the_node(fixture: NodeFixture) {
    let (node, runtime) = start(&fixture, None).await;
    runtime.inject(Fault::AcceptPanics);
    let _joiner = fixture.start("2", Some(&node)).await;
    assert_stops_after_panic(&node).await;
}

async fn management_reloader_panic_stops_the_node(fixture: NodeFixture) {
    let (node, runtime) = start(&fixture, None).await;
    let mut config = AdminConfig::default();
    config.port = Some(0);
    config.token = Some(TokenSource::File(write_token(&fixture)));
    let admin = AdminServer::bind(&config).await.unwrap();
    tokio::spawn(admin.serve(node.clone(), node.events()));
    runtime.inject(Fault::WorkPanics);
    assert_stops_after_panic(&node).await;
}

async fn connection_panic_spares_the_node(fixture: NodeFixture) {
    let (node, runtime) = start(&fixture, None).await;
    runtime.inject(Fault::DialPanics);
    let _joiner = fixture.start("2", Some(&node)).await;
    until(|| runtime.hits() > 0).await;
    assert!(AdminHandle::new(&node).health_check().await);
    assert!(node.is_ready());
}
