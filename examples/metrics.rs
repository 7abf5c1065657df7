//! Monitors an embedded node through your application's Prometheus registry and the built-in
//! dashboard.
//!
//! Requires the `admin` feature. Run with `cargo run --example metrics`, then open the URLs that it
//! prints.

use std::error::Error;
use std::time::Duration;

use axum::{Router, extract::State, http::StatusCode, routing::get};
use phalanx::Node;
use phalanx::admin::{AdminConfig, AdminServer};
use prometheus::{IntCounter, Registry, TextEncoder};
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let builder = Node::builder().member_id("1").bind("127.0.0.1:0");
    let mut config = AdminConfig::default();
    config.port = Some(0);

    // Bind first, so that a port conflict is reported before the node joins the cluster.
    let admin = AdminServer::bind(&config).await?;
    let addr = admin.addr().ok_or("the management port is disabled")?;
    let (node, events) = builder.start_with(Node::events).await?;
    tokio::spawn(admin.serve(node.clone(), events));
    println!("dashboard: http://{addr}/");

    // The node's metrics appear alongside the application's own.
    let orders = IntCounter::new("shop_orders_total", "Orders taken.")?;
    let registry = Registry::new();
    registry.register(Box::new(orders))?;
    registry.register(Box::new(node.collector()))?;

    let router = Router::new()
        .route("/metrics", get(metrics))
        .with_state(registry);
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!("metrics: http://{}/metrics", listener.local_addr()?);
    println!("press Ctrl-C to exit");
    tokio::select! {
        result = axum::serve(listener, router) => result?,
        result = tokio::signal::ctrl_c() => result?,
    }

    node.leave(Duration::from_secs(5)).await;
    Ok(())
}

async fn metrics(State(registry): State<Registry>) -> Result<String, (StatusCode, String)> {
    TextEncoder::new()
        .encode_to_string(&registry.gather())
        .map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
}
