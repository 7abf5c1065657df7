//! Shows four ways for members to communicate: a request and reply, a one-way message, a byte
//! stream and a typed request.
//!
//! The three nodes run in one process and use TLS with development certificates.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use phalanx::{HandlerError, HandlerGuard, MemberId, Messenger, Node, Request, testing};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;

/// Runs three nodes and returns the results, one per line.
pub(crate) async fn run() -> Result<Vec<String>, Box<dyn Error>> {
    let nodes = testing::cluster(3).await;
    let [one, two, three] = &nodes[..] else {
        unreachable!("three were started");
    };
    let results = exchange_messages(one, two, three).await?;
    for node in &nodes {
        node.leave(Duration::from_secs(5)).await;
    }
    Ok(results)
}

async fn exchange_messages(
    one: &Node,
    two: &Node,
    three: &Node,
) -> Result<Vec<String>, Box<dyn Error>> {
    // The handler receives the shared state along with the request, which identifies its sender.
    let total = Arc::new(AtomicI64::new(40));
    let adding = two.messenger();
    let _adds = adding.handle_with("add", total, async |total, request| {
        let number: i64 = str::from_utf8(request.payload())?.parse()?;
        let sum = total.fetch_add(number, Ordering::Relaxed) + number;
        Ok(format!("{sum}, dear {}", request.sender()))
    });
    let to = MemberId::new("2")?;
    let reply = one.messenger().request(&to, "add", "2").await?;
    let failed = three.messenger().request(&to, "add", "two").await;
    let mut results = vec![
        String::from_utf8(reply.to_vec())?,
        failed.expect_err("that is no number").to_string(),
    ];

    // A one-way message has no reply. `send` returns once the receiver has accepted it.
    let (sender, mut received) = mpsc::unbounded_channel();
    let receiver = three.messenger();
    let _news = receiver.handle_with("news", sender, async |sender, request| {
        Ok(sender.send(request.into_payload())?)
    });
    let to = MemberId::new("3")?;
    two.messenger().send(&to, "news", "it rains").await?;
    let news = received.recv().await.ok_or("nothing was heard")?;
    results.push(String::from_utf8(news.to_vec())?);

    // A stream is an ordered, bidirectional flow of bytes that can stay open as long as you like.
    let _log = receiver.handle_streams("log", async |stream| {
        let mut stream = stream.accept();
        let mut log = String::new();
        stream.read_to_string(&mut log).await?;
        let lines = format!("{} lines", log.lines().count());
        stream.write_all(lines.as_bytes()).await?;
        Ok(stream.shutdown().await?)
    });
    let mut log = one.messenger().open_stream(&to, "log").await?;
    for line in ["x = 1\n", "y = 2\n", "z = 3\n"] {
        log.write_all(line.as_bytes()).await?;
    }
    log.shutdown().await?;
    let mut summary = String::new();
    log.read_to_string(&mut summary).await?;
    results.push(summary);

    // Typed requests only take a thin wrapper. See `call` and `serve` below.
    let sum = |numbers: Vec<i64>| async move { Ok(numbers.iter().sum::<i64>()) };
    let _sum = serve(&three.messenger(), "sum", sum);
    let sum: i64 = call(&one.messenger(), three.id(), "sum", &[1, 2, 3]).await?;
    results.push(format!("the sum is {sum}"));
    Ok(results)
}

async fn call<T: Serialize, R: DeserializeOwned>(
    messenger: &Messenger,
    to: &MemberId,
    subject: &str,
    request: &T,
) -> Result<R, Box<dyn Error>> {
    let payload = serde_json::to_vec(request)?;
    let reply = messenger.request(to, subject, payload).await?;
    Ok(serde_json::from_slice(&reply)?)
}

fn serve<T, R, F>(messenger: &Messenger, subject: &str, handler: fn(T) -> F) -> HandlerGuard
where
    T: DeserializeOwned + Send + 'static,
    R: Serialize,
    F: Future<Output = Result<R, HandlerError>> + Send + 'static,
{
    messenger.handle(subject, move |request: Request| async move {
        let request = serde_json::from_slice(request.payload())?;
        Ok(serde_json::to_vec(&handler(request).await?)?)
    })
}

#[tokio::main]
#[allow(dead_code, reason = "a test runs the rest")]
async fn main() -> Result<(), Box<dyn Error>> {
    for line in run().await? {
        println!("{line}");
    }
    Ok(())
}
