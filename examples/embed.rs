//! Three nodes form a cluster over TLS, then leave it.
//!
//! Requires the `testing` feature. Run with `cargo run --example embed`.

use phalanx::testing::node;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let one = node("1").start().await?;
    let two = node("2").contact_point(one.addr()).start().await?;
    let three = node("3").contact_point(one.addr()).start().await?;
    for member in one.wait_until(|live| live.len() == 3).await?.iter() {
        println!("member {} is live", member.id());
    }
    for node in [three, two, one] {
        node.leave(std::time::Duration::from_secs(5)).await;
    }
    Ok(())
}
