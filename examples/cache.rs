//! A cache that shards its keys across the cluster.
//!
//! Any member can look up any key, and forwards the lookup to the key's owner, so each value is
//! normally computed and stored only once. When a member leaves, only its own keys move.
//!
//! Members can disagree about a key's owner while the cluster is changing. Since the values here
//! never change, the worst outcome is that one is computed twice.
//!
//! Requires the `messaging` feature. Run with `cargo run --example cache`.

use std::collections::HashMap;
use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use phalanx::{MemberId, Node, NodeBuilder, StartError};

const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let builder = |id| Node::builder().member_id(id).bind("127.0.0.1:0");
    let one = Cache::start(builder("1")).await?;
    let two = Cache::start(builder("2").contact_point(one.node.addr())).await?;
    for cache in [&one, &two] {
        cache.node.wait_until(|live| live.len() == 2).await?;
    }

    // The second member's lookups find the values already cached.
    for cache in [&one, &two] {
        for key in ["apple", "pear"] {
            let value = cache.get(key).await?;
            println!("member {} got {value}", cache.node.id());
        }
    }

    two.node.leave(LEAVE_TIMEOUT).await;
    println!("member 2 left");
    for key in ["apple", "pear"] {
        println!("member 1 got {}", one.get(key).await?);
    }

    one.node.leave(LEAVE_TIMEOUT).await;
    Ok(())
}

/// One member's handle to the cluster-wide cache.
struct Cache {
    node: Node,
}

impl Cache {
    /// Starts a node that serves its share of the keys.
    async fn start(builder: NodeBuilder) -> Result<Self, StartError> {
        // Register the handler before joining, since lookups can arrive immediately afterwards.
        let (node, ()) = builder.start_with(Shard::serve).await?;
        Ok(Self { node })
    }

    /// Fetches a value from the key's owner, which may be this member.
    async fn get(&self, key: &str) -> Result<String, Box<dyn Error>> {
        let live = self.node.live();
        let owner = live.owner(key).ok_or("no live members")?;
        let messenger = self.node.messenger();
        let value = messenger.request(owner, "get", key.to_owned()).await?;
        Ok(String::from_utf8(value.into())?)
    }
}

/// The entries stored on one member. A real cache would also evict them.
struct Shard {
    member: MemberId,
    entries: Mutex<HashMap<String, String>>,
}

impl Shard {
    /// Answers `get` requests for as long as the node runs.
    fn serve(node: &Node) {
        let shard = Arc::new(Self {
            member: node.id().clone(),
            entries: Mutex::default(),
        });
        node.messenger()
            .handle_with("get", shard, async |shard, request| {
                let key = str::from_utf8(request.payload())?;
                Ok(shard.get_or_compute(key))
            })
            .forever();
    }

    fn get_or_compute(&self, key: &str) -> String {
        let mut entries = self.entries.lock().expect("lock should not be poisoned");
        let value = entries.entry(key.to_owned()).or_insert_with(|| {
            println!("cache miss for {key} on member {}", self.member);
            key.to_uppercase()
        });
        value.clone()
    }
}
