//! Measures the connections between members. Start it on each machine. Each process serves the
//! others' requests. A process with a contact point measures its connection with each of them, and
//! leaves.

use std::error::Error;
use std::time::Duration;

use phalanx::{MemberId, MessageError, Messenger, Node, Request, TlsConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, sink};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The time for each figure.
const DURATION: Duration = Duration::from_secs(1);
/// The number of simultaneous requests.
const REQUESTS: u32 = 64;

/// Serves the other members as long as the node runs.
pub(crate) fn serve(messenger: &Messenger) {
    let echo = async |request: Request| request.into_payload();
    messenger.handle("echo", echo).forever();
    let count = messenger.handle_streams("count", async |stream| {
        let mut stream = stream.accept();
        let count = copy(&mut stream, &mut sink()).await?;
        stream.write_u64(count).await?;
        Ok(stream.shutdown().await?)
    });
    count.forever();
}

/// Returns the mean round trip, the requests per second, and the bytes per second of one stream.
pub(crate) async fn measure(
    messenger: &Messenger,
    to: &MemberId,
) -> Result<(Duration, u64, u64), Box<dyn Error>> {
    let one_by_one = send_requests(messenger.clone(), to.clone()).await?;
    let mut senders = JoinSet::new();
    for _ in 0..REQUESTS {
        senders.spawn(send_requests(messenger.clone(), to.clone()));
    }
    let replies: Result<Vec<u32>, _> = senders.join_all().await.into_iter().collect();

    let mut stream = messenger.open_stream(to, "count").await?;
    let start = Instant::now();
    while start.elapsed() < DURATION {
        stream.write_all(&[7; 64 * 1024]).await?;
    }
    stream.shutdown().await?;
    let bytes = stream.read_u64().await? as f64 / start.elapsed().as_secs_f64();
    let requests = replies?.into_iter().map(u64::from).sum::<u64>() / DURATION.as_secs();
    Ok((DURATION / one_by_one, requests, bytes as u64))
}

/// Sends requests of 128 bytes one after another. Returns the number of replies.
async fn send_requests(messenger: Messenger, to: MemberId) -> Result<u32, MessageError> {
    let start = Instant::now();
    let mut replies = 0;
    while replies == 0 || start.elapsed() < DURATION {
        messenger.request(&to, "echo", vec![0; 128]).await?;
        replies += 1;
    }
    Ok(replies)
}

#[tokio::main]
#[allow(dead_code, reason = "a test calls the rest")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [id, address, contacts @ ..] = &arguments[..] else {
        return Err("usage: measure ID ADDRESS [CONTACT...]".into());
    };
    let mut node = Node::builder().member_id(id).bind(address).tls(TlsConfig {
        certificate_chain: format!("certificates/node{id}.pem").into(),
        private_key: format!("certificates/node{id}.key").into(),
        ..TlsConfig::default()
    });
    for contact in contacts {
        node = node.contact_point(contact);
    }
    let node = node.start().await?;
    let messenger = node.messenger();
    serve(&messenger);
    if contacts.is_empty() {
        tokio::signal::ctrl_c().await?;
    } else {
        let live = node.wait_until(|live| live.len() > 1).await?;
        for member in live.iter().filter(|member| member.id().as_str() != id) {
            let (round_trip, requests, bytes) = measure(&messenger, member.id()).await?;
            let mebibytes = bytes >> 20;
            let id = member.id();
            println!("{id}: {round_trip:?}, {requests} requests/s, {mebibytes} MiB/s");
        }
    }
    node.leave(Duration::from_secs(5)).await;
    Ok(())
}
