//! Keeps certificate verification from starving the event loop.
//!
//! A node may have dozens of identities to verify, and a hostile chain takes tens of
//! milliseconds. Tokio runs dozens of ready tasks before it checks its sockets and timers, so on a
//! single-threaded runtime, verifying them all back to back would make probes fail.

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::task::yield_now;
use tokio::time::Instant;

/// How long to verify before letting tokio check for I/O. Yielding more often would slow down a join
/// on a busy runtime, which runs dozens of other tasks before it returns to one that has yielded.
const SLICE: Duration = Duration::from_millis(5);

/// Runs a node's verifications one at a time, in order, and tracks the time spent since the last
/// yield.
#[derive(Debug, Default)]
pub(crate) struct VerifyQueue(Mutex<Duration>);

impl VerifyQueue {
    /// Calls `verify` on the current task, once the earlier verifications have finished.
    pub(crate) async fn run<T>(&self, verify: impl FnOnce() -> T) -> T {
        let mut spent = self.0.lock().await;
        if *spent >= SLICE {
            yield_now().await;
            *spent = Duration::ZERO;
        }
        let started = Instant::now();
        let result = verify();
        *spent += started.elapsed();
        result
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
                std::thread::sleep(SLICE);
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

    /// The clock is paused, so the verifications take no time and the count is exact.
    #[tokio::test(start_paused = true)]
    async fn quick_verifications_do_not_wait_for_busy_tasks() {
        const BACKLOG: usize = 400;
        let polls = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&polls);
        tokio::spawn(std::future::poll_fn(move |context| {
            counter.fetch_add(1, Ordering::Relaxed);
            context.waker().wake_by_ref();
            std::task::Poll::<()>::Pending
        }));

        let queue = Arc::new(VerifyQueue::default());
        let mut verifications = tokio::task::JoinSet::new();
        for _ in 0..BACKLOG {
            let queue = Arc::clone(&queue);
            verifications.spawn(async move { queue.run(|| ()).await });
        }
        verifications.join_all().await;

        let polls = polls.load(Ordering::Relaxed);
        assert!(polls < BACKLOG, "the busy task ran {polls} times");
    }
}
