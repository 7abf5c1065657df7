//! Two ways to monitor an embedded node: add its metrics to your application's Prometheus registry,
//! or serve the daemon's management port with its dashboard.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use axum::{Router, routing::get};
use phalanx::admin::{AdminConfig, AdminServer};
use phalanx::{Node, NodeBuilder};
use prometheus::{IntCounter, Registry, TextEncoder};

/// Starts a node with its management port on a free loopback port.
pub(crate) async fn start_with_admin(
    node: NodeBuilder,
) -> Result<(Node, SocketAddr), Box<dyn Error>> {
    let mut options = AdminConfig::default();
    options.port = Some(0);
    // Bind first, so that a port conflict is reported before the node joins the cluster.
    let admin = AdminServer::bind(&options).await?;
    let addr = admin.addr().ok_or("the management port is disabled")?;
    let (node, events) = node.start_with(Node::events).await?;
    tokio::spawn(admin.serve(node.clone(), events));
    Ok((node, addr))
}

/// Serves a registry at `/metrics` on a free loopback port.
pub(crate) async fn serve(registry: Registry) -> Result<SocketAddr, Box<dyn Error>> {
    let metrics = async move || {
        let encoder = TextEncoder::new();
        encoder
            .encode_to_string(&registry.gather())
            .map_err(|error| error.to_string())
    };
    let router = Router::new().route("/metrics", get(metrics));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let addr = listener.local_addr()?;
    tokio::spawn(async move { axum::serve(listener, router).await });
    Ok(addr)
}

#[tokio::main]
#[allow(dead_code, reason = "a test uses the rest")]
async fn main() -> Result<(), Box<dyn Error>> {
    let registry = Registry::new();
    let orders = IntCounter::new("shop_orders_total", "Orders taken.")?;
    registry.register(Box::new(orders.clone()))?;

    let builder = Node::builder().member_id("1").bind("127.0.0.1:0");
    let (node, admin_addr) = start_with_admin(builder).await?;
    registry.register(Box::new(node.collector()))?;

    orders.inc();
    let metrics_addr = serve(registry).await?;
    println!("dashboard: http://{admin_addr}/");
    println!("application and node metrics: http://{metrics_addr}/metrics");
    println!("press Ctrl-C to exit");
    tokio::signal::ctrl_c().await?;
    node.leave(Duration::from_secs(5)).await;
    Ok(())
}
