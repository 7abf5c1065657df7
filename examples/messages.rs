//! Sends requests, one-way messages and broadcasts to other members, addressing them by id.
//!
//! Requires the `messaging` and `testing` features. Run with `cargo run --example messages`.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use phalanx::{HandlerError, Request, testing};
use serde::{Deserialize, Serialize};

#[derive(Deserialize, Serialize)]
struct Order {
    item: String,
    quantity: u32,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let nodes = testing::cluster(2).await;
    let (shop, customer) = (&nodes[0], &nodes[1]);

    // Each handler stays registered until its guard is dropped.
    let next_id = Arc::new(AtomicU64::new(1));
    let _orders = shop.messenger().handle_with("order", next_id, take_order);
    let _reviews = shop.messenger().handle("review", print_message);
    let _offers = customer.messenger().handle("offer", print_message);

    // A request waits for the handler's reply.
    let messenger = customer.messenger();
    let order = serde_json::to_vec(&Order {
        item: "apples".to_owned(),
        quantity: 3,
    })?;
    let reply = messenger.request(shop.id(), "order", order).await?;
    println!("reply: {}", str::from_utf8(&reply)?);

    // If the handler fails, the caller receives its error.
    if let Err(error) = messenger.request(shop.id(), "order", "{}").await {
        println!("invalid order: {error}");
    }

    // A one-way message only waits until the receiver has accepted it.
    messenger.send(shop.id(), "review", "very crisp").await?;

    // A broadcast sends the same one-way message to any number of members.
    let live = shop.live();
    let others = live.iter().filter(|member| member.id() != shop.id());
    let results = shop.messenger().broadcast(others, "offer", "free pears");
    for (member, result) in results.join_all().await {
        if let Err(error) = result {
            eprintln!("failed to send the offer to member {member}: {error}");
        }
    }

    // Leaving waits for any handlers that are still running.
    for node in nodes {
        node.leave(Duration::from_secs(5)).await;
    }
    Ok(())
}

async fn take_order(next_id: Arc<AtomicU64>, request: Request) -> Result<String, HandlerError> {
    let Order { item, quantity } = serde_json::from_slice(request.payload())?;
    println!("member {} ordered {quantity} {item}", request.sender());
    let id = next_id.fetch_add(1, Ordering::Relaxed);
    Ok(format!("order {id} confirmed"))
}

async fn print_message(request: Request) {
    let (subject, sender) = (request.subject(), request.sender());
    let text = String::from_utf8_lossy(request.payload());
    println!("{subject} from member {sender}: {text}");
}
