//! Captures the first failure in a run, including panics in background tasks.
//!
//! Tokio and the node both catch panics in tasks and handlers, so a panic hook is the only way to
//! see them all. The hook is global, but each panic is only reported to the run that owns the
//! panicking thread. The previously installed hook is still called. If the program replaces the
//! hook, the next run reinstalls it.

use std::any::Any;
use std::cell::RefCell;
use std::error::Error;
use std::panic::{self, Location, PanicHookInfo};
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::processes::current_process;
use crate::model::nodes::NodeId;

thread_local! {
    /// The run that owns this thread.
    static CURRENT: RefCell<Option<Arc<FirstFailure>>> = const { RefCell::new(None) };
}

pub(super) type TestError = Box<dyn Error + Send + Sync>;

/// Why a run failed.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) message: String,
    /// The source location, if the failure was a panic.
    pub(super) location: Option<String>,
    /// The failing process, or `None` if the test itself failed.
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

    /// Returns a key for checking whether two runs failed the same way.
    ///
    /// Numbers are stripped from the message because times, counts and member ids vary with the
    /// faults.
    pub(super) fn kind(&self) -> String {
        let first_line = self.message.lines().next().unwrap_or_default();
        let without_numbers = || first_line.replace(char::is_numeric, "");
        self.location.clone().unwrap_or_else(without_numbers)
    }
}

#[derive(Debug, Default)]
pub(super) struct FirstFailure {
    failure: OnceLock<Failure>,
    has_failed: Notify,
    /// Suppresses panic messages when rerunning a known failure.
    is_quiet: bool,
    /// Stays alive for as long as our panic hook is installed.
    hook: Weak<()>,
}

/// Installs the panic hook if needed, returning a reference that stays alive until the hook is
/// replaced.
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

    /// Returns where this thread's panics are recorded.
    pub(super) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(|run| run.borrow().clone()).ok()?
    }

    /// Sets where this thread's panics are recorded.
    pub(super) fn set_current(run: Option<Arc<Self>>) {
        CURRENT.set(run);
    }

    fn record_panic(&self, info: &PanicHookInfo<'_>) {
        self.record(Failure {
            location: info.location().map(describe_location),
            ..Failure::from_panic(info.payload())
        });
    }

    /// Records a failure unless one has already been recorded.
    pub(super) fn record(&self, failure: Failure) {
        self.failure.get_or_init(|| failure);
        self.has_failed.notify_one();
    }

    /// Returns the failure, if any. Losing the panic hook counts as a failure, since a panic could
    /// have gone unnoticed.
    pub(super) fn get(&self) -> Option<Failure> {
        if self.hook.strong_count() == 0 {
            self.record(Failure::new(
                "the panic hook was replaced during the run, so task panics could be missed; set \
                 your hook before the first run, or chain it to the hook returned by `take_hook`",
            ));
        }
        self.failure.get().cloned()
    }

    /// Waits until a failure is recorded.
    pub(super) async fn wait(&self) {
        self.has_failed.notified().await;
    }
}

/// Formats a location without the `dir/..` detours that appear when a target's source lies outside
/// its package.
fn describe_location(location: &Location<'_>) -> String {
    let mut file = PathBuf::new();
    for part in Path::new(location.file()).components() {
        if part == Component::ParentDir && file.file_name().is_some() {
            file.pop();
        } else {
            file.push(part);
        }
    }
    let (line, column) = (location.line(), location.column());
    format!("{}:{line}:{column}", file.display())
}
