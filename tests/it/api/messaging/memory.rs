//! Measures how much one connection buffers when every default limit is exhausted.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use phalanx::{ByteStream, IncomingStream, MessagingConfig};
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::fixture::{ConnectedNodes, NodeFixture, open, with_timeout};
use crate::support::node_tests;

node_tests!(Simulated, [plaintext, #[ignore = "takes seconds without --release"] quic]: full_connection_buffers_at_most_100_mib);

const MIB: usize = 1 << 20;
/// The window for in-flight replies. A test can't keep this window full, since replies are always
/// read.
const REPLY_WINDOW: usize = 8 * MIB;

/// Both ends open as many streams as they can, but only the client writes.
///
/// Every byte written but not yet read sits in the client's send buffers or the server's receive
/// windows. Connections are symmetric, so the total equals what one end would hold if both were
/// writing.
async fn full_connection_buffers_at_most_100_mib(fixture: NodeFixture) {
    let mut options = MessagingConfig::default();
    options.handlers_max = NonZeroUsize::MIN;
    options.request_timeout = Duration::MAX;
    let mut pair = ConnectedNodes::start(&fixture, options.clone()).await;
    let (client, server) = (
        pair.client.messenger().clone(),
        pair.server.messenger().clone(),
    );
    let (sender, mut accepted) = mpsc::unbounded_channel();
    let _accept = client.handle_streams("back", move |stream: IncomingStream| {
        let _ = sender.send(stream.accept());
        async {}
    });

    // On a fast network, windows don't grow until 100 ms after the call that connected the nodes.
    sleep(Duration::from_secs(1)).await;
    let buffered = Arc::new(AtomicUsize::new(0));
    let mut readers = JoinSet::new();
    for _ in 0..options.streams_max.get() {
        let forward = pair.stream().await;
        let reader = open(&pair.server, "1", "back").await.unwrap();
        let backward = (with_timeout(accepted.recv()).await.unwrap(), reader);
        for (writer, reader) in [forward, backward] {
            tokio::spawn(write_and_count(writer, Arc::clone(&buffered)));
            readers.spawn(grow_window(reader, options.stream_window.get() as usize));
        }
    }
    let unread = with_timeout(readers.join_all()).await;
    let read: usize = unread.iter().map(|(_, len)| len).sum();

    // It takes more than one subject to fill the request window.
    let subjects = ["a", "b", "c"];
    let _stuck = subjects.map(|it| server.handle(it, |_| std::future::pending::<()>()));
    let payload = Bytes::from(vec![0; MIB]);
    let mut requests = JoinSet::new();
    for subject in subjects.repeat(16) {
        let (client, to, payload) = (client.clone(), pair.server_id(), payload.clone());
        requests.spawn(async move { client.request(&to, subject, payload).await });
    }

    let usage = || (buffered.load(Ordering::Relaxed), server.stats().calls);
    let (written, calls) = with_timeout(async {
        loop {
            let before = usage();
            sleep(Duration::from_secs(1)).await;
            if usage() == before {
                break before;
            }
        }
    })
    .await;
    // One request per subject has been handed to the application.
    let total = written - read + (calls - subjects.len()) * MIB + REPLY_WINDOW;
    println!("{:.1} MiB", total as f64 / MIB as f64);
    assert!(
        total >= 75 * MIB,
        "the buffers should be full, got {total} bytes"
    );
    assert!(
        total <= 100 * MIB,
        "expected at most 100 MiB, got {total} bytes"
    );
}

async fn write_and_count(mut stream: ByteStream, written: Arc<AtomicUsize>) {
    let chunk = Bytes::from(vec![7; 32 << 10]);
    while stream.write_bytes(chunk.clone()).await.is_ok() {
        written.fetch_add(chunk.len(), Ordering::Relaxed);
    }
}

/// Reads enough to grow the stream's window to `window`, and returns the stream and the number of
/// bytes read.
///
/// A window starts small and grows with every byte read.
async fn grow_window(mut stream: ByteStream, window: usize) -> (ByteStream, usize) {
    let mut buffer = vec![0; window / 2];
    for _ in 0..2 {
        stream.read_exact(&mut buffer).await.unwrap();
    }
    // Credit is returned in batches. To return all of the credit, finish with one large read from a
    // full buffer.
    sleep(Duration::from_secs(1)).await;
    stream.read_exact(&mut buffer).await.unwrap();
    (stream, 3 * buffer.len())
}
