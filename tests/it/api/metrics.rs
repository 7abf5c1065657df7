//! Tests that an application's registry can hold metrics from several nodes alongside its own.

use std::time::Duration;

use phalanx::Node;
use phalanx::metrics::MetricValue;
use prometheus::{IntCounter, Registry, TextEncoder};

use crate::support::{NodeFixture, node_tests};

node_tests!(Simulated, [plaintext]:
    prometheus_registry_collects_several_nodes,
    metrics_text_matches_metric_values,
);

async fn start(fixture: &NodeFixture, id: &str) -> Node {
    let node = fixture.start(id, None).await;
    node.ready().await.unwrap();
    node
}

fn gather(registry: &Registry) -> String {
    let encoder = TextEncoder::new();
    encoder.encode_to_string(&registry.gather()).unwrap()
}

async fn prometheus_registry_collects_several_nodes(fixture: NodeFixture) {
    let registry = Registry::new();
    let orders = IntCounter::new("shop_orders_total", "Orders.").unwrap();
    registry.register(Box::new(orders.clone())).unwrap();
    let one = start(&fixture, "1").await;
    let two = start(&fixture, "2").await;
    for node in [&one, &two] {
        registry.register(Box::new(node.collector())).unwrap();
    }
    orders.inc();

    let text = gather(&registry);
    for line in [
        "shop_orders_total 1",
        "phalanx_ready{member=\"1\"} 1",
        "phalanx_ready{member=\"2\"} 1",
        "phalanx_cluster_size{member=\"1\"} 1",
        "phalanx_members{member=\"1\",state=\"alive\"} 1",
        "phalanx_messaging_call_seconds_bucket{member=\"2\",le=\"+Inf\"} 0",
    ] {
        assert!(
            text.lines().any(|it| it == line),
            "expected {line} in:\n{text}"
        );
    }

    // The registry doesn't keep a node alive, and stops reporting it once it has stopped.
    drop(two);
    let timeout = Duration::from_secs(10);
    let gone = async {
        while gather(&registry).contains("member=\"2\"") {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(timeout, gone).await.unwrap();
    assert!(gather(&registry).contains("member=\"1\""));
}

async fn metrics_text_matches_metric_values(fixture: NodeFixture) {
    let node = start(&fixture, "1").await;
    let ready = node.metrics().find(|metric| metric.name == "phalanx_ready");
    assert_eq!(ready.unwrap().value, MetricValue::Gauge(1.0));
    let text = node.metrics_text();
    assert!(text.lines().any(|it| it == "phalanx_ready 1"), "{text}");
    assert!(text.contains("# TYPE phalanx_messaging_call_seconds histogram"));
}
