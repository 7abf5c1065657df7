//! [`TestbedProcesses`]: programs that can be killed and paused.
//!
//! Each process has its own tokio runtime, because only a whole runtime can be stopped. The
//! runtimes take turns of one millisecond. Their clocks differ by less than that, because a timer
//! of tokio fires a whole number of milliseconds after the start of its runtime.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, advance, sleep};

use crate::model::nodes::NodeId;

/// The time between two steps of a runtime's clock.
const TICK: Duration = Duration::from_millis(1);

/// The processes of a testbed.
#[derive(Debug, Default)]
pub(super) struct TestbedProcesses {
    running: Mutex<BTreeMap<NodeId, TestbedProcess>>,
    /// Notifies the test's own runtime that a process can run again.
    runnable: Notify,
}

#[derive(Debug)]
struct TestbedProcess {
    handle: Handle,
    /// The runtime, or `None` during the turn of the process.
    runtime: Option<Runtime>,
    is_paused: bool,
}

/// Creates a runtime whose clock advances only when no task can run.
pub(super) fn runtime() -> Runtime {
    Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime without I/O needs nothing")
}

/// Lets a runtime run until all its tasks wait. Its clock then shows the next tick.
async fn tick() {
    // Timers are rounded up to the next tick.
    sleep(Duration::from_nanos(1)).await;
}

impl TestbedProcesses {
    pub(super) fn spawn<T: Send + 'static>(
        &self,
        node: NodeId,
        program: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.runnable.notify_one();
        let mut running = self.lock();
        let process = running.entry(node).or_insert_with(|| {
            let runtime = runtime();
            TestbedProcess {
                handle: runtime.handle().clone(),
                runtime: Some(runtime),
                is_paused: false,
            }
        });
        process.handle.spawn(program)
    }

    pub(super) fn set_paused(&self, node: NodeId, is_paused: bool) {
        self.runnable.notify_one();
        let mut running = self.lock();
        running.get_mut(&node).expect(NO_PROCESS).is_paused = is_paused;
    }

    pub(super) fn crash(&self, node: NodeId) {
        let process = self.lock().remove(&node).expect(NO_PROCESS);
        // If a process kills itself, it ends after its step.
        if let Some(runtime) = process.runtime {
            runtime.shutdown_background();
        }
    }

    /// Ends all processes. Otherwise their programs and the testbed could keep each other alive
    /// forever.
    pub(super) fn shutdown(&self) {
        let running = std::mem::take(&mut *self.lock());
        drop(running);
    }

    /// Waits in the test's own runtime until a process can run. If none ever can, this never
    /// returns.
    pub(super) async fn wait_runnable(&self) {
        while self.lock().values().all(|process| process.is_paused) {
            self.runnable.notified().await;
        }
        tick().await;
    }

    /// Lets all processes run until `now`.
    pub(super) fn run_until(&self, now: Instant) {
        let nodes: Vec<NodeId> = self.lock().keys().copied().collect();
        for node in nodes {
            let mut running = self.lock();
            let process = running.get_mut(&node).filter(|process| !process.is_paused);
            let Some(runtime) = process.and_then(|process| process.runtime.take()) else {
                continue;
            };
            drop(running);
            runtime.block_on(async {
                // The clock of a process that is new or was paused must catch up.
                let behind = (now - TICK).saturating_duration_since(Instant::now());
                let ticks = behind.as_nanos().div_ceil(TICK.as_nanos());
                if ticks > 0 {
                    advance(TICK * u32::try_from(ticks).unwrap_or(u32::MAX)).await;
                }
                tick().await;
            });
            if let Some(process) = self.lock().get_mut(&node)
                && process.runtime.is_none()
            {
                process.runtime = Some(runtime);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, TestbedProcess>> {
        self.running.lock()
    }
}

const NO_PROCESS: &str =
    "only a member that runs in `Testbed::spawn` has a process that can be stopped";
