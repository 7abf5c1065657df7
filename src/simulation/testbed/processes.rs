//! Simulated processes that can be killed and paused.
//!
//! Tokio can only stop a runtime as a whole, so each process gets its own. The runtimes take turns,
//! each advancing by one millisecond. Their clocks can differ by a fraction of a millisecond
//! because each runtime fires its timers at whole milliseconds, counted from its own start.
//!
//! Tokio doesn't expose when a runtime's next timer is due, so idle processes need turns too. Timer
//! slack makes those turns less frequent. When a task is woken from outside, by a packet for
//! example, its process always runs on the next turn.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, advance, sleep, timeout_at};

use super::failure::FirstFailure;
use crate::model::nodes::NodeId;

/// The resolution of a runtime's clock.
const TICK: Duration = Duration::from_millis(1);

thread_local! {
    static CURRENT: Cell<Option<NodeId>> = const { Cell::new(None) };
}

/// Returns the currently running process, or `None` when called from the test itself.
pub(super) fn current_process() -> Option<NodeId> {
    CURRENT.get()
}

#[derive(Debug, Default)]
pub(super) struct TestbedProcesses {
    running: Mutex<BTreeMap<NodeId, TestbedProcess>>,
    /// Wakes the test's runtime when a process becomes runnable.
    runnable: Notify,
    /// The maximum interval between an idle process's turns.
    timer_slack: Mutex<Duration>,
    /// When idle processes next get a turn. `None` means on the next tick.
    next_round: Mutex<Option<Instant>>,
}

#[derive(Debug)]
struct TestbedProcess {
    handle: Handle,
    /// `None` while the process is taking its turn.
    runtime: Option<Runtime>,
    is_paused: bool,
}

impl TestbedProcess {
    /// Returns whether a task was woken or spawned from outside since the last turn.
    fn is_woken(&self) -> bool {
        !self.is_paused && self.handle.metrics().global_queue_depth() > 0
    }
}

/// Creates a runtime whose clock only advances when all tasks are idle. Panics on its blocking
/// threads are reported to the current run.
fn build_runtime(builder: &mut Builder) -> Runtime {
    let run = FirstFailure::current();
    builder
        .enable_time()
        .start_paused(true)
        .on_thread_start(move || FirstFailure::set_current(run.clone()))
        .build()
        .expect("failed to build the runtime")
}

/// Runs the runtime until all tasks are idle, then advances its clock to the next tick.
async fn tick() {
    // Timers are rounded up to the next tick.
    sleep(Duration::from_nanos(1)).await;
}

impl TestbedProcesses {
    /// Creates the test's runtime, whose clock won't skip ahead while a woken process is waiting to
    /// run.
    pub(super) fn test_runtime(self: &Arc<Self>) -> Runtime {
        let processes = Arc::clone(self);
        build_runtime(Builder::new_current_thread().on_thread_park(move || {
            if processes.lock().values().any(TestbedProcess::is_woken) {
                processes.runnable.notify_one();
            }
        }))
    }

    pub(super) fn spawn<T: Send + 'static>(
        &self,
        node: NodeId,
        program: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let mut running = self.lock();
        let process = running.entry(node).or_insert_with(|| {
            let runtime = build_runtime(&mut Builder::new_current_thread());
            TestbedProcess {
                handle: runtime.handle().clone(),
                runtime: Some(runtime),
                is_paused: false,
            }
        });
        process.handle.spawn(program)
    }

    pub(super) fn set_timer_slack(&self, slack: Duration) {
        *self.timer_slack.lock() = slack;
        *self.next_round.lock() = None;
        self.runnable.notify_one();
    }

    pub(super) fn has_tasks(&self, node: NodeId) -> bool {
        let has_tasks = |process: &TestbedProcess| process.handle.metrics().num_alive_tasks() > 0;
        self.lock().get(&node).is_some_and(has_tasks)
    }

    pub(super) fn is_paused(&self, node: NodeId) -> bool {
        self.lock()
            .get(&node)
            .is_some_and(|process| process.is_paused)
    }

    pub(super) fn set_paused(&self, node: NodeId, is_paused: bool) {
        self.runnable.notify_one();
        if let Some(process) = self.lock().get_mut(&node) {
            process.is_paused = is_paused;
        }
    }

    pub(super) fn crash(&self, node: NodeId) {
        let process = self.lock().remove(&node);
        // A process that kills itself is only stopped at the end of its turn.
        if let Some(runtime) = process.and_then(|process| process.runtime) {
            let killer = CURRENT.replace(Some(node));
            runtime.shutdown_background();
            CURRENT.set(killer);
        }
    }

    /// Stops all processes, breaking any reference cycles between their programs and the testbed.
    pub(super) fn shutdown(&self) {
        let running = std::mem::take(&mut *self.lock());
        drop(running);
    }

    /// Waits on the test's runtime until some process needs a turn, which may never happen.
    pub(super) async fn wait_runnable(&self) {
        while !self.lock().values().any(TestbedProcess::is_woken) {
            let are_paused = self.lock().values().all(|process| process.is_paused);
            let next_round = *self.next_round.lock();
            match next_round.map(|at| at - TICK) {
                _ if are_paused => self.runnable.notified().await,
                Some(at) if at > Instant::now() => {
                    drop(timeout_at(at, self.runnable.notified()).await)
                }
                _ => break,
            }
        }
        tick().await;
    }

    /// Advances every process that needs a turn to `now`.
    pub(super) fn run_until(&self, now: Instant) {
        let is_round = self.next_round.lock().is_none_or(|at| at <= now);
        if is_round {
            *self.next_round.lock() = Some(now + *self.timer_slack.lock());
        }
        let nodes: Vec<NodeId> = self.lock().keys().copied().collect();
        for node in nodes {
            let mut running = self.lock();
            let process = running.get_mut(&node);
            let process =
                process.filter(|process| is_round && !process.is_paused || process.is_woken());
            let Some(runtime) = process.and_then(|process| process.runtime.take()) else {
                continue;
            };
            drop(running);
            CURRENT.set(Some(node));
            runtime.block_on(async {
                // Catch the clock up if the process is new or has been paused or idle.
                let behind = (now - TICK).saturating_duration_since(Instant::now());
                let ticks = behind.as_nanos().div_ceil(TICK.as_nanos());
                if ticks > 0 {
                    advance(TICK * u32::try_from(ticks).unwrap_or(u32::MAX)).await;
                }
                tick().await;
            });
            CURRENT.set(None);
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
