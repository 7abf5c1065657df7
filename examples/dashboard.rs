//! Two nodes that exchange messages. One of them has a management port with `/metrics`, `/members`
//! and the dashboard, like the binary.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use phalanx::admin::{AdminConfig, AdminServer, ReloadableConfig};
use phalanx::{MemberId, Node, NodeBuilder, Request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Starts a node and its management port, which is a free port of loopback.
pub(crate) async fn start_with_admin(
    node: NodeBuilder,
) -> Result<(Node, SocketAddr), Box<dyn Error>> {
    let options = AdminConfig {
        port: Some(0),
        ..AdminConfig::default()
    };
    // The management port is opened first, because a node that cannot start must not join.
    let admin = AdminServer::bind(&options).await?;
    let addr = admin.addr().ok_or("it has a port")?;
    let (node, events) = Node::start_with_events(node.config()?).await?;
    let configuration = Arc::<ReloadableConfig>::default();
    tokio::spawn(admin.serve(node.clone(), events, configuration));
    Ok((node, addr))
}

/// Returns the response that a scraper would get.
pub(crate) async fn scrape(addr: SocketAddr) -> Result<String, Box<dyn Error>> {
    let mut stream = TcpStream::connect(addr).await?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
    let mut metrics = String::new();
    stream.read_to_string(&mut metrics).await?;
    Ok(metrics)
}

#[tokio::main]
#[allow(dead_code, reason = "a test uses the rest")]
async fn main() -> Result<(), Box<dyn Error>> {
    let node = |id| Node::builder().member_id(id).bind("127.0.0.1:0");
    let (one, admin_addr) = start_with_admin(node("1")).await?;
    let two = node("2").contact_point(one.addr()).start().await?;
    one.wait_until(|live| live.len() == 2).await?;

    let _echo = two
        .messenger()
        .handle("echo", async |request: Request| request.into_payload());
    for _ in 0..10 {
        let to = MemberId::new("2")?;
        one.messenger().request(&to, "echo", "hello").await?;
    }
    println!("http://{admin_addr}/metrics, among others:");
    for line in scrape(admin_addr).await?.lines() {
        if line.starts_with("phalanx_messaging_") && !line.contains("_bucket") {
            println!("{line}");
        }
    }
    two.leave(Duration::from_secs(5)).await;
    one.leave(Duration::from_secs(5)).await;
    Ok(())
}
