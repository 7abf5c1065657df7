//! Keeps certificate verification from starving the event loop.
//!
//! A node may have dozens of identities to verify, and a hostile chain takes tens of
//! milliseconds. Tokio runs dozens of ready tasks before it checks its sockets and timers, so on a
//! single-threaded runtime, verifying them all back to back would make probes fail.

use tokio::sync::Mutex;
use tokio::task::yield_now;

/// Runs a node's verifications one at a time, in order.
#[derive(Debug, Default)]
pub(crate) struct VerifyQueue(Mutex<()>);

impl VerifyQueue {
    /// Calls `verify` on the current task, once the earlier verifications have finished and tokio
    /// has had a chance to check for I/O.
    pub(crate) async fn run<T>(&self, verify: impl FnOnce() -> T) -> T {
        let _turn = self.0.lock().await;
        yield_now().await;
        verify()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::net::UdpSocket;

    use super::*;

    #[tokio::test]
    async fn ping_is_read_during_a_backlog() {
        const BACKLOG: usize = 1_000;
        const PING_DURING: usize = 3;
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let addr = socket.local_addr().unwrap();
        let queue = Arc::new(VerifyQueue::default());
        let finished = Arc::new(AtomicUsize::new(0));
        let seen = Arc::clone(&finished);
        let event_loop = tokio::spawn(async move {
            socket.recv(&mut [0; 4]).await.unwrap();
            seen.load(Ordering::Relaxed)
        });

        for _ in 0..BACKLOG {
            let (queue, finished) = (Arc::clone(&queue), Arc::clone(&finished));
            let verify = move || {
                if finished.fetch_add(1, Ordering::Relaxed) + 1 == PING_DURING {
                    let peer = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
                    peer.send_to(b"ping", addr).unwrap();
                }
            };
            tokio::spawn(async move { queue.run(verify).await });
        }

        let waited_for = event_loop.await.unwrap() - PING_DURING;
        assert!(waited_for <= 1, "waited for {waited_for} verifications");
    }
}
