//! Joins the brokers of the README, and prints which members come and go. The arguments are the
//! contact points.

use phalanx::members::LiveChange;
use phalanx::{Node, TlsConfig};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder()
        .member_id("app")
        .bind("127.0.0.1:0")
        .contact_points(std::env::args().skip(1))
        .tls(TlsConfig {
            certificate_chain: "certs/dev.pem".into(),
            private_key: "certs/dev.key".into(),
            ..TlsConfig::default()
        })
        .start()
        .await?;
    let mut views = node.watch();
    let mut before = std::sync::Arc::default();
    loop {
        views.changed().await?;
        let live = views.borrow_and_update();
        for change in live.changes_since(&before) {
            match change {
                LiveChange::Added(member) => println!("{} is live", member.id()),
                LiveChange::Removed(member) => println!("{} is gone", member.id()),
                _ => {}
            }
        }
        before = live;
    }
}
