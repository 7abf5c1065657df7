//! A service with its own metrics. One registry has these and the metrics of its node, and an axum
//! route serves them.

use std::error::Error;
use std::net::SocketAddr;

use axum::{Router, routing::get};
use phalanx::Node;
use prometheus::{IntCounter, Registry, TextEncoder};

/// Serves the metrics of a registry at `/metrics`, on a free port of loopback.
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

    let node = Node::builder()
        .member_id("1")
        .bind("127.0.0.1:0")
        .start()
        .await?;
    registry.register(Box::new(node.collector()))?;

    orders.inc();
    let addr = serve(registry).await?;
    println!("http://{addr}/metrics; press Ctrl-C to end");
    tokio::signal::ctrl_c().await?;
    node.leave(std::time::Duration::from_secs(5)).await;
    Ok(())
}
