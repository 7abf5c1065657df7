//! Tests an application's messaging metrics by scraping them from the management port.
//!
//! That port is always a real socket, so these tests run in real time.

use std::net::SocketAddr;
use std::sync::Arc;

use phalanx::admin::{AdminConfig, AdminServer};
use phalanx::{HandlerError, IncomingStream, Node, Request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

use super::fixture::{NodeFixture, TIMEOUT, id, open, send_request, wait_converged, with_timeout};
use crate::support::node_tests;

node_tests!(Sockets, [plaintext]: application_registry_includes_node_metrics);
over_all_transports!(Sockets: messaging_metrics_track_calls_and_bytes);

async fn application_registry_includes_node_metrics(fixture: NodeFixture) {
    let node = fixture.start("1", None).await;
    let registry = prometheus::Registry::new();
    registry.register(Box::new(node.collector())).unwrap();
    let encoder = prometheus::TextEncoder::new();
    let text = encoder.encode_to_string(&registry.gather()).unwrap();
    let expected = "phalanx_members{member=\"1\",state=\"alive\"} 1\n";
    assert!(text.contains(expected), "{text}");
}

async fn messaging_metrics_track_calls_and_bytes(fixture: NodeFixture) {
    let two = fixture.start("2", None).await;
    fixture.issue("1");
    let one = fixture.builder("1").contact_point(two.addr());
    let mut config = AdminConfig::default();
    config.port = Some(0);
    let admin = AdminServer::bind(&config).await.unwrap();
    let admin_addr = admin.addr().unwrap();
    let (one, events) = one.start_with(Node::events).await.unwrap();
    tokio::spawn(admin.serve(one.clone(), events));
    wait_converged(&[&one, &two]).await;
    let value = async |name| metric(admin_addr, name).await;
    let [count, sum] =
        ["count", "sum"].map(|part| format!("phalanx_messaging_call_seconds_{part}"));
    let [calls, streams] =
        ["calls", "streams"].map(|what| format!("phalanx_messaging_in_flight{{what=\"{what}\"}}"));
    let [sent, received] =
        ["sent", "received"].map(|what| format!("phalanx_messaging_{what}_bytes_total"));
    for name in [&count, &sum, &calls, &streams, &sent, &received] {
        assert_eq!(value(name).await, 0.0, "{name}");
    }

    let may_end = Arc::new(Semaphore::new(0));
    let _echo = two.messenger().handle("echo", {
        let may_end = Arc::clone(&may_end);
        move |request: Request| {
            let may_end = Arc::clone(&may_end);
            async move {
                may_end.acquire().await?.forget();
                Ok::<_, HandlerError>(request.into_payload())
            }
        }
    });
    let _log = two
        .messenger()
        .handle_streams("log", async |stream: IncomingStream| {
            let mut stream = stream.accept();
            let _ = stream.read_to_end(&mut Vec::new()).await;
        });
    let payload = vec![7; 10_000];
    let call = tokio::spawn({
        let one = one.clone();
        let payload = payload.clone();
        async move { send_request(&one, "2", "echo", payload).await }
    });
    until(admin_addr, &calls, |value| value == 1.0).await;
    let stream = open(&one, "2", "log").await.unwrap();
    until(admin_addr, &streams, |value| value == 1.0).await;
    assert_eq!(
        value(&count).await,
        0.0,
        "a call should not be counted until it completes"
    );

    may_end.add_permits(1);
    assert_eq!(with_timeout(call).await.unwrap().unwrap(), payload);
    drop(stream);
    for name in [&calls, &streams] {
        until(admin_addr, name, |value| value == 0.0).await;
    }
    assert_eq!(value(&count).await, 1.0);
    assert!(value(&sum).await > 0.0);
    for name in [&sent, &received] {
        let bytes = value(name).await;
        assert!(
            (10_000.0..20_000.0).contains(&bytes),
            "{name} should be 10 to 20 kB, got {bytes}"
        );
    }

    let nobody = one.messenger().request(&id("2"), "nobody", "").await;
    assert_eq!(nobody.unwrap_err().name(), "NoHandler");
    let failures = "phalanx_messaging_call_failures_total{error=\"NoHandler\"}";
    assert_eq!(value(failures).await, 1.0);
}

async fn metric(admin_addr: SocketAddr, name: &str) -> f64 {
    let mut stream = TcpStream::connect(admin_addr).await.unwrap();
    let request = b"GET /metrics HTTP/1.0\r\n\r\n";
    stream.write_all(request).await.unwrap();
    let mut metrics = String::new();
    let response = stream.read_to_string(&mut metrics);
    with_timeout(response).await.unwrap();
    let value = metrics
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
        .unwrap_or_else(|| panic!("expected {name} in {metrics}"));
    value.parse().unwrap()
}

/// Polls the metric `name` until it satisfies `condition`.
async fn until(admin_addr: SocketAddr, name: &str, condition: impl Fn(f64) -> bool) {
    let met = async { while !condition(metric(admin_addr, name).await) {} };
    let waited = tokio::time::timeout(TIMEOUT, met).await;
    assert!(
        waited.is_ok(),
        "timed out waiting for {name} to reach the expected value"
    );
}
