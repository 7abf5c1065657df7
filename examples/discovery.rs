//! Finds the cluster through your own service registry instead of a fixed list of contact points.
//!
//! Run with `cargo run --example discovery`.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use phalanx::Node;
use tokio::sync::Mutex;
use tokio::time::sleep;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let registry = Registry::default();

    let mut nodes = Vec::new();
    for id in 1..=3 {
        let node = Node::builder()
            .member_id(id)
            .bind("127.0.0.1:0")
            .start()
            .await?;
        registry.register(node.addr()).await;
        println!("member {id} registered its address");
        tokio::spawn(poll_registry(node.clone(), registry.clone()));
        nodes.push(node);
    }

    for node in &nodes {
        node.wait_until(|live| live.len() == 3).await?;
        println!("member {} found the other two", node.id());
    }

    for node in nodes {
        node.leave(Duration::from_secs(5)).await;
    }
    Ok(())
}

/// Keeps the node's contact points in sync with the registry until the node stops.
async fn poll_registry(node: Node, registry: Registry) {
    loop {
        // It's fine for the list to include the node's own address.
        if let Err(error) = node.set_contact_points(registry.addresses().await).await {
            eprintln!("failed to update the contact points: {error}");
        }
        tokio::select! {
            _ = node.stopped() => return,
            () = sleep(Duration::from_secs(1)) => {}
        }
    }
}

/// Stands in for a database table or a cloud provider's API.
#[derive(Clone, Default)]
struct Registry(Arc<Mutex<Vec<SocketAddr>>>);

impl Registry {
    async fn register(&self, addr: SocketAddr) {
        self.0.lock().await.push(addr);
    }

    async fn addresses(&self) -> Vec<SocketAddr> {
        self.0.lock().await.clone()
    }
}
