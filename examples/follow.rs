//! Joins a cluster and prints members as they come and go. Leaves on Ctrl-C or SIGTERM.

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
    leave_on_signal(node.clone())?;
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

/// Leaves the cluster on Ctrl-C or on SIGTERM, the signal that Docker, systemd and Kubernetes use
/// to stop a process.
fn leave_on_signal(node: Node) -> std::io::Result<()> {
    #[cfg(unix)]
    let (mut interrupt, mut terminate) = {
        use tokio::signal::unix::{SignalKind, signal};
        (
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
        )
    };
    #[cfg(windows)]
    let (mut interrupt, mut terminate) = (
        tokio::signal::windows::ctrl_c()?,
        tokio::signal::windows::ctrl_close()?,
    );
    tokio::spawn(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        node.leave(std::time::Duration::from_secs(5)).await;
    });
    Ok(())
}
