//! Four members in two zones find each other through a registry of the application. One of them
//! places copies of a key in both zones, changes its metadata, and broadcasts a message.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use phalanx::{LiveView, MemberId, Node, Request};

/// Stands in for a database table, or for the API of a cloud.
type AddressRegistry = Arc<Mutex<Vec<String>>>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    for line in run().await? {
        println!("{line}");
    }
    Ok(())
}

pub(crate) async fn run() -> Result<Vec<String>, Box<dyn Error>> {
    let registry = AddressRegistry::default();
    let mut nodes = Vec::new();
    for (id, zone) in [("1", "east"), ("2", "east"), ("3", "west"), ("4", "west")] {
        let builder = Node::builder().member_id(id).bind("127.0.0.1:0");
        let node = builder.metadata("zone", zone).start().await?;
        let invalidate = async |_: Request| {};
        node.messenger().handle("invalidate", invalidate).forever();
        let addr = node.addr().to_string();
        registry.lock().expect("no holder panics").push(addr);
        tokio::spawn(discover(node.clone(), Arc::clone(&registry)));
        nodes.push(node);
    }
    for node in &nodes {
        node.wait_until(|live| live.len() == 4).await?;
    }

    let node = &nodes[0];
    let live = node.live();
    let mut lines = Vec::new();
    for member in replicas(&live, "apple", 2) {
        lines.push(format!("{member} has a copy of the apple"));
    }

    let changes = [("role", Some("leader")), ("follows", None)];
    node.update_metadata(changes).await?;
    let has_leader = |live: &LiveView| live.with("role", "leader").count() == 1;
    nodes[3].wait_until(has_leader).await?;
    lines.push("4 knows the leader".to_owned());

    let west = live.with("zone", "west");
    let outcomes = node.messenger().broadcast(west, "invalidate", "apple");
    for (member, outcome) in outcomes.join_all().await {
        lines.push(format!("{member}: {outcome:?}"));
    }

    for node in &nodes {
        node.leave(Duration::from_secs(10)).await;
    }
    Ok(lines)
}

/// Gives the addresses in the registry to a node, until it stops.
async fn discover(node: Node, registry: AddressRegistry) {
    loop {
        let addrs = registry.lock().expect("no holder panics").clone();
        if let Err(error) = node.set_contact_points(addrs).await {
            eprintln!("the registry has an invalid address: {error}");
        }
        tokio::select! {
            _ = node.stopped() => return,
            () = tokio::time::sleep(Duration::from_secs(1)) => {}
        }
    }
}

/// Returns up to `count` members for a key, each in another zone.
fn replicas<'a>(live: &'a LiveView, key: &str, count: usize) -> Vec<&'a MemberId> {
    let mut zones = BTreeSet::new();
    let ranked = live.owners(key, live.len()).into_iter();
    let first_of_zone = ranked.filter(|member| zones.insert(member.get("zone")));
    first_of_zone.take(count).map(|it| it.id()).collect()
}
