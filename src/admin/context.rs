//! State shared by all request handlers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::event_log::EventLog;
use phalanx_config::ReloadableConfig;
use phalanx_node::{AdminHandle, Node};
use phalanx_trust::ClientHandshakeFailure;

/// The maximum number of open event streams.
pub(super) const STREAMS_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct AdminState {
    pub(super) node: Node,
    pub(super) event_log: EventLog,
    pub(super) config: Arc<ReloadableConfig>,
    pub(super) rejections: RejectionCounts,
    /// Limits the number of open event streams.
    pub(super) streams: Arc<Semaphore>,
}

impl AdminState {
    pub(super) fn new(node: Node, config: Arc<ReloadableConfig>) -> Self {
        let generation = node.local().record().generation.get();
        let has_tls = AdminHandle::new(&node).snapshot().has_tls();
        Self {
            node,
            event_log: EventLog::new(generation, has_tls),
            config,
            rejections: RejectionCounts::default(),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
        }
    }

    pub(super) fn streams_open(&self) -> usize {
        STREAMS_MAX - self.streams.available_permits()
    }
}

/// Counts the requests rejected since startup, by reason.
#[derive(Debug, Default)]
pub(super) struct RejectionCounts(Mutex<BTreeMap<&'static str, u64>>);

impl RejectionCounts {
    /// The reason recorded for connections dropped because of the connection limit.
    pub(super) const BUSY: &str = "busy";

    /// Counts a rejected request and returns the new total for its reason.
    pub(super) fn increment(&self, reason: &'static str) -> u64 {
        let mut counts = self.0.lock();
        let times = counts.entry(reason).or_default();
        *times += 1;
        *times
    }

    pub(super) fn count_of(&self, reason: &str) -> u64 {
        let counts = self.0.lock();
        counts.get(reason).copied().unwrap_or_default()
    }

    /// Counts a rejected request and logs it. Clients tend to retry, so only the 1st, 2nd, 4th, 8th
    /// and so on are written to the log.
    pub(super) fn log_rejection(&self, fault: ClientHandshakeFailure, client: Option<IpAddr>) {
        let ClientHandshakeFailure { cause, remedy } = fault;
        let times = self.increment(cause);
        if times.is_power_of_two() {
            let client = client.map(tracing::field::display);
            tracing::warn!(
                client,
                times,
                remedy,
                "management port refused a request: {cause}"
            );
        }
    }
}
