//! Four members in two zones discover each other through an application's own registry. They then
//! use the live view to find members by role, place a key, broadcast a message and drain a member.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use phalanx::{LiveView, MemberId, Node, Request};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Stands in for a database table or a cloud provider's API.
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
    for (id, zone, role) in [
        ("1", "east", "store"),
        ("2", "east", "store"),
        ("3", "west", "store"),
        ("4", "west", "api"),
    ] {
        let builder = Node::builder().member_id(id).bind("127.0.0.1:0");
        let builder = builder.metadata("zone", zone).metadata("role", role);
        let node = builder.start().await?;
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
    for member in live.with("role", "store") {
        lines.push(format!("{} stores keys", member.id()));
    }
    let stores = live.filter(|member| member.get("role") == Some("store"));
    let owner = stores.owner("apple").ok_or("no store is live")?;
    lines.push(format!("{} owns the apple", owner.id()));
    for member in replicas(&stores, "apple", 2) {
        lines.push(format!("{member} has a copy of the apple"));
    }

    let changes = [("state", Some("leader")), ("follows", None)];
    node.update_metadata(changes).await?;
    let has_leader = |live: &LiveView| live.with("state", "leader").count() == 1;
    nodes[3].wait_until(has_leader).await?;
    lines.push("4 knows the leader".to_owned());

    let west = live.with("zone", "west");
    let outcomes = node.messenger().broadcast(west, "invalidate", "apple");
    for (member, outcome) in outcomes.join_all().await {
        lines.push(format!("{member}: {outcome:?}"));
    }

    // A real store would hand over its keys between draining and leaving.
    nodes[1].drain(TIMEOUT).await;
    let live = node.live();
    let stores = live.filter(|member| member.get("role") == Some("store"));
    let owner = stores.owner("apple").ok_or("no store is live")?;
    lines.push(format!("{} owns the apple after 2 has drained", owner.id()));

    for node in &nodes {
        node.leave(TIMEOUT).await;
    }
    Ok(lines)
}

/// Polls the registry and updates the node's contact points until the node stops.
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

/// Picks up to `count` members to store a key, each in a different zone.
fn replicas<'a>(live: &'a LiveView, key: &str, count: usize) -> Vec<&'a MemberId> {
    let mut zones = BTreeSet::new();
    let ranked = live.owners(key, live.len()).into_iter();
    let first_of_zone = ranked.filter(|member| zones.insert(member.get("zone")));
    first_of_zone.take(count).map(|it| it.id()).collect()
}
