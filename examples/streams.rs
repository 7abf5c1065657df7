//! Uploads bulk data to another member over a byte stream, which works much like a socket.
//!
//! Requires the `messaging` and `testing` features. Run with `cargo run --example streams`.

use std::error::Error;
use std::time::Duration;

use phalanx::{HandlerError, IncomingStream, testing};
use tokio::io::{self, AsyncReadExt, AsyncWriteExt};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let nodes = testing::cluster(2).await;
    let (server, client) = (&nodes[0], &nodes[1]);
    let _uploads = server.messenger().handle_streams("upload", receive_upload);

    // Any `AsyncRead` will do, such as a `tokio::fs::File`.
    let mut data = io::repeat(0).take(10_000_000);
    let messenger = client.messenger();
    let mut stream = messenger.open_stream(server.id(), "upload").await?;
    let len = io::copy(&mut data, &mut stream).await?;
    stream.shutdown().await?;
    println!("sent {len} bytes");

    // Writes complete as soon as they're queued, so only the reply proves that the data arrived.
    let mut reply = String::new();
    stream.read_to_string(&mut reply).await?;
    println!("reply: {reply}");

    for node in nodes {
        node.leave(Duration::from_secs(5)).await;
    }
    Ok(())
}

async fn receive_upload(incoming: IncomingStream) -> Result<(), HandlerError> {
    let mut stream = incoming.accept();
    let len = io::copy(&mut stream, &mut io::sink()).await?;
    let reply = format!("received {len} bytes");
    stream.write_all(reply.as_bytes()).await?;
    stream.shutdown().await?;
    Ok(())
}
