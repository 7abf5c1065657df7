//! Runs blocking work on threads of its own.
//!
//! Tokio's blocking pool belongs to the application, which may have filled it. A runtime also waits
//! for that pool when dropped, so a hung read or lookup there would keep the process from exiting.

use std::io;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use tokio::sync::{RwLock, oneshot};
use tokio::time::sleep;

/// How long a lookup waits before trying again to start a thread.
const SPAWN_RETRY_DELAY: Duration = Duration::from_millis(100);

type Work = Box<dyn FnOnce() + Send>;

/// Runs `work` on a detached thread, or in place if the process can't start one.
pub(super) fn run(work: Work) {
    if let Err(work) = try_spawn("phalanx-work", work) {
        work();
    }
}

/// Like [`run`], but prefers waiting for another lookup's thread to running in place.
///
/// During a DNS outage, slow lookups could otherwise use up the process's threads and then block
/// the node's workers as well.
pub(super) async fn look_up<T: Send + 'static>(
    lookup: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    /// Shared by the lookups that have a thread, and held exclusively to run one in place.
    static LOOKUPS: RwLock<()> = RwLock::const_new(());

    let (sender, result) = oneshot::channel();
    let mut work: Work = Box::new(move || drop(sender.send(lookup())));
    let _running = loop {
        let running = LOOKUPS.read().await;
        match try_spawn("phalanx-dns", work) {
            Ok(()) => break Some(running),
            Err(returned) => work = returned,
        }
        drop(running);
        if let Ok(_alone) = LOOKUPS.try_write() {
            work();
            break None;
        }
        sleep(SPAWN_RETRY_DELAY).await;
    };
    result.await.map_err(io::Error::other)?
}

/// Starts `work` on a detached thread, or hands it back if no thread can be started.
fn try_spawn(name: &str, work: Work) -> Result<(), Work> {
    // A failed spawn drops its closure, so only pass the work on once the thread exists.
    let (sender, receiver) = mpsc::sync_channel::<Work>(1);
    let thread = thread::Builder::new().name(name.to_owned());
    match thread.spawn(move || receiver.recv().map(|work| work())) {
        Ok(_) => sender.send(work).map_err(|unsent| unsent.0),
        Err(_) => Err(work),
    }
}

/// These tests use the real clock, since they exercise operating system threads.
#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::system::SystemRuntime;
    use crate::runtime::traits::NodeRuntime;

    type Hang = Box<dyn FnOnce() -> io::Result<()> + Send>;

    #[test]
    fn runtime_drop_does_not_wait_for_lookup() {
        assert_runtime_drop_ignores(|hang| async { drop(look_up(hang).await) });
    }

    #[test]
    fn runtime_drop_does_not_wait_for_hung_read() {
        assert_runtime_drop_ignores(|hang| async {
            let system: &dyn NodeRuntime = &SystemRuntime::default();
            drop(system.unblock(hang).await);
        });
    }

    fn assert_runtime_drop_ignores<F>(start: impl FnOnce(Hang) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        let (started, has_started) = oneshot::channel();
        let (release, released) = mpsc::channel();
        runtime.spawn(start(Box::new(move || {
            started.send(()).unwrap();
            released
                .recv_timeout(Duration::from_secs(60))
                .map_err(io::Error::other)
        })));
        runtime.block_on(has_started).unwrap();
        drop(runtime);
        assert!(
            release.send(()).is_ok(),
            "dropping the runtime should not wait for the work"
        );
    }

    #[tokio::test]
    async fn panicking_blocking_task_returns_none() {
        let system: &dyn NodeRuntime = &SystemRuntime::default();
        assert_eq!(system.run_blocking(|| 1).await, Some(1));
        let panics = || -> u8 { panic!("deliberate panic") };
        assert_eq!(system.run_blocking(panics).await, None);
    }
}
