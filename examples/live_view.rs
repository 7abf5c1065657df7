//! Three members, of which two store keys. The third one waits for the others, finds them by their
//! role, and looks up the owner of a key. Then one of them drains and leaves.

use std::error::Error;
use std::time::Duration;

use phalanx::Node;

/// A time that is longer than each step of this program.
const TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let node = |id| Node::builder().member_id(id).bind("127.0.0.1:0");
    let one = node("1").metadata("role", "store").start().await?;
    let two = node("2")
        .metadata("role", "store")
        .contact_point(one.addr())
        .start()
        .await?;
    let client = node("3").contact_point(one.addr()).start().await?;

    let is_complete = |live: &phalanx::LiveView| live.with("role", "store").count() == 2;
    let live = client.wait_until(is_complete).await?;
    for member in live.with("role", "store") {
        println!("{} stores keys", member.id());
    }

    let stores = live.filter(|member| member.get("role") == Some("store"));
    let owner = stores.owner("apple").ok_or("nobody stores keys")?;
    println!("{} owns the apple", owner.id());

    let drained = two.drain(TIMEOUT).await;
    println!("{} members know that 2 drains", drained.acknowledged);
    // A real program would hand over its keys here.
    two.leave(TIMEOUT).await;

    let stores = client
        .live()
        .filter(|member| member.get("role") == Some("store"));
    let owner = stores.owner("apple").ok_or("nobody stores keys")?;
    println!("{} owns the apple now", owner.id());
    Ok(())
}
