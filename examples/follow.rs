//! Joins a cluster and prints members as they come and go. For a real service, start from
//! `service.rs` instead.

use phalanx::{Credentials, MemberChange, Node};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, id, address, contact] = &args[..] else {
        return Err("usage: follow ID ADDRESS CONTACT".into());
    };
    let node = Node::builder()
        .member_id(id)
        .bind(address)
        .contact_point(contact)
        .credentials(Credentials::files("certs/dev.pem", "certs/dev.key"))
        .start()
        .await?;
    let leaving = node.clone();
    tokio::spawn(async move {
        if tokio::signal::ctrl_c().await.is_ok() {
            leaving.leave(std::time::Duration::from_secs(5)).await;
        }
    });
    node.ready().await?;
    if node.live().len() == 1 {
        eprintln!("found no other member at {contact} yet");
    }

    let mut changes = node.member_changes();
    while let Some(change) = changes.next().await {
        match change {
            MemberChange::Up(member) => println!("{} is live", member.id()),
            MemberChange::Updated { current, .. } => println!("{} has new metadata", current.id()),
            MemberChange::Down(member) => println!("{} is gone", member.id()),
        }
    }
    println!("stopped: {}", node.stopped().await);
    Ok(())
}
