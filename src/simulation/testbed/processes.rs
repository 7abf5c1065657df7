//! [`TestbedProcesses`]: programs that can be killed and paused.
//!
//! Each process has its own tokio runtime, because only a whole runtime can be stopped. The
//! runtimes take turns of one millisecond. Their clocks differ by less than that, because a timer
//! of tokio fires a whole number of milliseconds after the start of its runtime.
//!
//! Tokio does not tell when a runtime's next timer is due, so an idle process needs turns too. With
//! a timer slack, it gets them less often. A process whose task was woken from outside, for example
//! by a packet, always gets the next turn.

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

/// The time between two steps of a runtime's clock.
const TICK: Duration = Duration::from_millis(1);

thread_local! {
    static CURRENT: Cell<Option<NodeId>> = const { Cell::new(None) };
}

/// Returns the process whose turn it is, or `None` in the test itself.
pub(super) fn current_process() -> Option<NodeId> {
    CURRENT.get()
}

/// The processes of a testbed.
#[derive(Debug, Default)]
pub(super) struct TestbedProcesses {
    running: Mutex<BTreeMap<NodeId, TestbedProcess>>,
    /// Notifies the test's own runtime that a process can run again.
    runnable: Notify,
    /// The longest time between two turns of an idle process.
    timer_slack: Mutex<Duration>,
    /// The time of the next turn of idle processes, or `None` for the next tick.
    next_round: Mutex<Option<Instant>>,
}

#[derive(Debug)]
struct TestbedProcess {
    handle: Handle,
    /// The runtime, or `None` during the turn of the process.
    runtime: Option<Runtime>,
    is_paused: bool,
}

impl TestbedProcess {
    /// Returns whether a task was woken or spawned from outside since the last turn.
    fn is_woken(&self) -> bool {
        !self.is_paused && self.handle.metrics().global_queue_depth() > 0
    }
}

/// Creates a runtime whose clock advances only when no task can run. Its threads for blocking work
/// report their panics to the current run.
fn build_runtime(builder: &mut Builder) -> Runtime {
    let run = FirstFailure::current();
    builder
        .enable_time()
        .start_paused(true)
        .on_thread_start(move || FirstFailure::set_current(run.clone()))
        .build()
        .expect("failed to build the runtime")
}

/// Lets a runtime run until all its tasks wait. Its clock then shows the next tick.
async fn tick() {
    // Timers are rounded up to the next tick.
    sleep(Duration::from_nanos(1)).await;
}

impl TestbedProcesses {
    /// Creates the test's own runtime. Its clock does not skip ahead of a process that was woken.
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

    /// Returns whether a member has a process with at least one task.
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
        // If a process kills itself, it ends after its step.
        if let Some(runtime) = process.and_then(|process| process.runtime) {
            let killer = CURRENT.replace(Some(node));
            runtime.shutdown_background();
            CURRENT.set(killer);
        }
    }

    /// Ends all processes. Otherwise their programs and the testbed could keep each other alive
    /// forever.
    pub(super) fn shutdown(&self) {
        let running = std::mem::take(&mut *self.lock());
        drop(running);
    }

    /// Waits in the test's own runtime until a process needs a turn. If none ever does, this never
    /// returns.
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

    /// Lets the processes that need a turn run until `now`.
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
                // The clock of a process that is new, was paused or was idle must catch up.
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
