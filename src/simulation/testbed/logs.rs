//! Captures a run's log output and tracks which calls are still waiting.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tracing::field::{Field, Value, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::Interest;
use tracing::{Dispatch, Event, Level, Metadata, Subscriber};

use super::processes::current_process;
use super::sockets::SharedNet;
use crate::model::nodes::NodeId;

/// The `tracing` subscriber installed during a run.
///
/// It records log lines in the transcript and forwards them, prefixed with the virtual time and
/// member id.
pub(super) struct RunSubscriber {
    network: SharedNet,
    /// The thread's previous subscriber.
    outer: Dispatch,
    /// Disables forwarding when rerunning a known failure.
    is_quiet: bool,
    /// The nodes' open `wait` spans, keyed by span id.
    waits: Mutex<BTreeMap<u64, (Option<NodeId>, String)>>,
    next_id: AtomicU64,
}

impl RunSubscriber {
    pub(super) fn new(network: SharedNet, is_quiet: bool) -> Self {
        Self {
            network,
            outer: Dispatch::default(),
            is_quiet,
            waits: Mutex::default(),
            next_id: AtomicU64::new(1),
        }
    }

    /// Returns the calls currently waiting on a node, along with the calling process.
    pub(super) fn waits(&self) -> Vec<(Option<NodeId>, String)> {
        self.waits.lock().values().cloned().collect()
    }
}

/// Returns whether a line should always be recorded in the transcript. Node logs below `WARN` are
/// left out because they duplicate events.
fn is_recorded(metadata: &Metadata<'_>) -> bool {
    let is_of_node = metadata.target().starts_with("phalanx_node");
    *metadata.level() <= if is_of_node { Level::WARN } else { Level::INFO }
}

impl Subscriber for RunSubscriber {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        // Even if we return `never`, tracing still calls `enabled` when the outer subscriber is
        // interested.
        if metadata.is_span() || is_recorded(metadata) {
            Interest::sometimes()
        } else {
            Interest::never()
        }
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        if metadata.is_span() {
            metadata.name() == "wait" && metadata.target().starts_with("phalanx_node")
        } else {
            is_recorded(metadata) || self.outer.enabled(metadata)
        }
    }

    fn event(&self, event: &Event<'_>) {
        let metadata = event.metadata();
        let mut text = FieldText::default();
        event.record(&mut text);
        let node = current_process();
        let mut net = self.network.lock();
        let now = net.now();
        let level = metadata.level();
        let transcript = &mut net.transcript;
        transcript.record_log(now, node, &format!("{level} {}", text.0));
        let secs = transcript.elapsed(now).as_secs_f64();
        let name = node.map_or("test", |node| transcript.name_of(node));
        let line = format!("{secs:.3}s {name}: {}", text.0);
        drop(net);
        // Reuse the original metadata so that target and level filters still work.
        if let Some(field) = metadata.fields().iter().next()
            && !self.is_quiet
            && self.outer.enabled(metadata)
        {
            let line = tracing::field::display(line);
            let values = [(&field, Some(&line as &dyn Value))];
            let values = metadata.fields().value_set(&values);
            self.outer.event(&Event::new(metadata, &values));
        }
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        let mut text = FieldText::default();
        span.record(&mut text);
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        self.waits.lock().insert(id, (current_process(), text.0));
        Id::from_u64(id)
    }

    fn try_close(&self, span: Id) -> bool {
        self.waits.lock().remove(&span.into_u64()).is_some()
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// Formats event or span fields as `message key=value`.
#[derive(Default)]
struct FieldText(String);

impl Visit for FieldText {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let space = if self.0.is_empty() { "" } else { " " };
        let _ = match field.name() {
            "message" => write!(self.0, "{space}{value:?}"),
            name => write!(self.0, "{space}{name}={value:?}"),
        };
    }
}
