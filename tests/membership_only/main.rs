//! A cluster member built without the `messaging` feature, run by
//! `tests/it/api/membership_only.rs`.
//!
//! It has a package of its own because Cargo unifies features within a build. It joins as `lean`,
//! reports what it sees on standard output, and leaves on Ctrl-C.

use std::error::Error;
use std::time::Duration;

use phalanx::{Credentials, MemberChange, Node};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, contact, chain, key] = &args[..] else {
        return Err("usage: membership_only CONTACT CHAIN KEY".into());
    };
    let node = Node::builder()
        .member_id("lean")
        .bind("127.0.0.1:0")
        .contact_point(contact)
        .voters(["lean", "voter"])
        .credentials(Credentials::files(chain, key))
        .start()
        .await?;
    node.ready().await?;
    node.set_metadata("role", "observer").await?;

    let mut members = node.member_changes();
    let mut quorum = node.watch_quorum();
    let mut interrupt = std::pin::pin!(tokio::signal::ctrl_c());
    loop {
        tokio::select! {
            biased;
            interrupted = &mut interrupt => break interrupted?,
            Some(change) = members.next() => match change {
                MemberChange::Up(member) => println!("up {} {:?}", member.id(), member.get("role")),
                MemberChange::Updated { .. } => {}
                MemberChange::Down(member) => println!("down {}", member.id()),
            },
            Ok(()) = quorum.changed() => println!("quorum {:?}", quorum.borrow_and_update()),
        }
    }
    println!("{:?}", node.leave(Duration::from_secs(30)).await);
    Ok(())
}
