//! [`FirstFailure`]: the first failure of a run, including a panic in any of its tasks.
//!
//! Tokio and the node catch the panics of tasks and handlers, so only a panic hook sees them all.
//! The hook is global, but it reports only to the run that owns the panicking thread. It then calls
//! the previous hook. If the program replaces the hook, the next run installs it again.

use std::any::Any;
use std::cell::RefCell;
use std::panic::{self, PanicHookInfo};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::processes::current_process;
use crate::model::nodes::NodeId;

thread_local! {
    /// The run that owns this thread.
    static CURRENT: RefCell<Option<Arc<FirstFailure>>> = const { RefCell::new(None) };
}

/// The reason why a run has failed.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) message: String,
    /// The source location of a panic.
    pub(super) location: Option<String>,
    /// The process that has failed, or `None` for the test itself.
    pub(super) node: Option<NodeId>,
}

impl Failure {
    pub(super) fn new(message: impl ToString) -> Self {
        Self {
            message: message.to_string(),
            location: None,
            node: current_process(),
        }
    }

    pub(super) fn from_panic(payload: &(dyn Any + Send)) -> Self {
        let text = payload.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| payload.downcast_ref::<&str>().copied());
        Self::new(text.unwrap_or("a task panicked"))
    }

    /// Returns a text that is equal for two runs that fail in the same way. It has no numbers from
    /// the message, because those are times, counts and members that change with the faults.
    pub(super) fn kind(&self) -> String {
        let first_line = self.message.lines().next().unwrap_or_default();
        let without_numbers = || first_line.replace(char::is_numeric, "");
        self.location.clone().unwrap_or_else(without_numbers)
    }
}

/// The first failure of a run.
#[derive(Debug, Default)]
pub(super) struct FirstFailure {
    failure: OnceLock<Failure>,
    has_failed: Notify,
    /// True if panics are not printed, because the run only repeats a known failure.
    is_quiet: bool,
    /// Alive as long as the panic hook exists.
    hook: Weak<()>,
}

/// Installs the panic hook unless it exists. The result is alive until the hook is replaced.
fn install_hook() -> Weak<()> {
    static INSTALLED: Mutex<Weak<()>> = Mutex::new(Weak::new());
    let mut installed = INSTALLED.lock();
    if installed.strong_count() == 0 {
        let alive = Arc::new(());
        *installed = Arc::downgrade(&alive);
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let _owned_by_hook = &alive;
            let run = FirstFailure::current();
            if run.as_ref().is_none_or(|run| !run.is_quiet) {
                previous(info);
            }
            if let Some(run) = run {
                run.record_panic(info);
            }
        }));
    }
    installed.clone()
}

impl FirstFailure {
    pub(super) fn new(is_quiet: bool) -> Arc<Self> {
        Arc::new(Self {
            is_quiet,
            hook: install_hook(),
            ..Self::default()
        })
    }

    /// Returns the receiver of this thread's panics.
    pub(super) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(|run| run.borrow().clone()).ok()?
    }

    /// Sets the receiver of this thread's panics.
    pub(super) fn set_current(run: Option<Arc<Self>>) {
        CURRENT.set(run);
    }

    fn record_panic(&self, info: &PanicHookInfo<'_>) {
        self.record(Failure {
            location: info.location().map(ToString::to_string),
            ..Failure::from_panic(info.payload())
        });
    }

    /// Records a failure, unless there is an earlier one.
    pub(super) fn record(&self, failure: Failure) {
        self.failure.get_or_init(|| failure);
        self.has_failed.notify_one();
    }

    /// Returns the failure. A run without the panic hook has failed, because it may have missed one.
    pub(super) fn get(&self) -> Option<Failure> {
        if self.hook.strong_count() == 0 {
            self.record(Failure::new(
                "the panic hook was replaced during the run, so task panics could be missed; set \
                 your hook before the first run, or chain it to the hook returned by `take_hook`",
            ));
        }
        self.failure.get().cloned()
    }

    /// Waits until there is a failure.
    pub(super) async fn wait(&self) {
        self.has_failed.notified().await;
    }
}
