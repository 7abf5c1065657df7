//! One member of a cluster, as a process of its own. It runs until Ctrl-C or SIGTERM, then leaves.

use std::error::Error;
use std::time::Duration;

use phalanx::{Node, TlsConfig};
#[cfg(unix)]
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, id, address, contact] = &arguments[..] else {
        return Err("usage: member ID ADDRESS CONTACT".into());
    };
    let node = Node::builder()
        .member_id(id)
        .bind(address)
        .contact_point(contact)
        .tls(TlsConfig {
            certificate_chain: format!("certificates/node{id}.pem").into(),
            private_key: format!("certificates/node{id}.key").into(),
            ..TlsConfig::default()
        })
        .start()
        .await?;

    // Containers, systemd and Kubernetes end a program with SIGTERM.
    #[cfg(unix)]
    let (mut interrupt, mut terminate) = (
        signal(SignalKind::interrupt())?,
        signal(SignalKind::terminate())?,
    );
    #[cfg(windows)]
    let (mut interrupt, mut terminate) = (
        tokio::signal::windows::ctrl_c()?,
        tokio::signal::windows::ctrl_close()?,
    );
    let mut view = node.watch();
    loop {
        let live = view.borrow_and_update().clone();
        println!(
            "live: {:?}",
            live.iter().map(|it| it.id()).collect::<Vec<_>>()
        );
        tokio::select! {
            changed = view.changed() => changed?,
            _ = interrupt.recv() => break,
            _ = terminate.recv() => break,
        }
    }
    node.leave(Duration::from_secs(5)).await;
    Ok(())
}
