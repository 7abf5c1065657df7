//! Publishes the quorum status to a node's handles and reports when it changes.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::runtime::clock::NodeClock;
use crate::runtime::traits::NodeChange;
use crate::telemetry::log_limiter::LogLimiter;
use phalanx_common::Timestamp;
use phalanx_gossip::member::MemberId;
use phalanx_protocol::{Event, Membership, QuorumStatus, QuorumTracker};

/// How often to warn about members with a different voter list.
const MISMATCH_WARNING_INTERVAL: Duration = Duration::from_mins(5);
pub(crate) const MISMATCH_REMEDY: &str = "set the same voters on every node, or run nodes that \
    need none as gateways. If no node lists voters or has a zone, daemons can set the same \
    clusterSize instead";

#[derive(Debug)]
pub(crate) struct QuorumPublisher {
    latest: watch::Sender<QuorumStatus>,
    /// Set once the missing voter list has been logged.
    warned: OnceLock<()>,
    /// Set when quorum is gained, and cleared only when it is definitely lost.
    has_majority: AtomicBool,
    mismatch_warnings: Mutex<LogLimiter<()>>,
}

impl Default for QuorumPublisher {
    fn default() -> Self {
        Self {
            latest: watch::Sender::default(),
            warned: OnceLock::new(),
            has_majority: AtomicBool::new(false),
            mismatch_warnings: Mutex::new(LogLimiter::with_window(MISMATCH_WARNING_INTERVAL)),
        }
    }
}

impl QuorumPublisher {
    /// Publishes the final status when the node stops.
    pub(crate) fn stop(&self) {
        self.latest.send_replace(QuorumStatus::Minority);
    }

    /// Returns whether `status` is worth an event. A node that has never had quorum is just waiting
    /// for its peers to start, which doesn't deserve a warning.
    fn should_report(&self, status: QuorumStatus) -> bool {
        match status {
            QuorumStatus::Majority => !self.has_majority.swap(true, Ordering::Relaxed),
            QuorumStatus::Minority => self.has_majority.swap(false, Ordering::Relaxed),
            _ => false,
        }
    }

    /// Warns, once only, that no voters are configured.
    pub(crate) fn warn_without_voters(&self) {
        self.warned.get_or_init(|| {
            tracing::warn!("cannot determine quorum because no voters are configured; set voters");
        });
    }

    /// Logs a rate-limited warning if any member has a different voter list.
    fn warn_of_mismatch(&self, quorum: &QuorumTracker, now: Timestamp) {
        let Some(mismatch) = quorum.mismatches().next() else {
            return;
        };
        if !self.mismatch_warnings.lock().is_first(now, ()) {
            return;
        }
        let ours: Vec<_> = quorum.voters().map(MemberId::as_str).collect();
        let theirs: Vec<_> = mismatch.voters.iter().map(MemberId::as_str).collect();
        let text = if ours.is_empty() {
            "this broker has no voters, unlike another member, so its quorum stays unknown"
        } else {
            "a member has a different voter list, so both sides of a partition could claim a \
             majority"
        };
        tracing::warn!(
            member = %mismatch.member,
            ours = %ours.join(","),
            theirs = %theirs.join(","),
            "{text}; {MISMATCH_REMEDY}"
        );
    }

    /// Makes readers look again, even if the status hasn't changed.
    pub(crate) fn notify(&self) {
        self.latest.send_modify(|_| ());
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<QuorumStatus> {
        self.latest.subscribe()
    }

    /// Recomputes the status and notifies readers if it changed. Returns the event to publish if
    /// quorum was gained or lost.
    pub(crate) fn update_from(&self, core: &Membership, clock: &NodeClock) -> Option<Event> {
        let now = clock.now();
        let voters = core.quorum();
        self.warn_of_mismatch(voters, now);
        let status = voters.status(now);
        let replace = |latest: &mut QuorumStatus| std::mem::replace(latest, status) != status;
        if self.latest.send_if_modified(replace) {
            clock.runtime.observe(NodeChange::Quorum(status));
        }
        if !self.should_report(status) {
            return None;
        }
        let count = voters.count(now)?;
        Some(match status {
            QuorumStatus::Minority => Event::quorum_lost(count.responding, count.voters),
            _ => Event::quorum_gained(count.responding, count.voters),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::QuorumStatus::{Majority, Minority, Unknown};
    use super::*;

    #[test]
    fn quorum_is_reported_when_gained_or_lost() {
        let publisher = QuorumPublisher::default();
        for (status, expected) in [
            (Unknown, false),
            // The other voters haven't started yet.
            (Minority, false),
            (Majority, true),
            (Unknown, false),
            (Majority, false),
            (Unknown, false),
            (Minority, true),
            (Minority, false),
            (Majority, true),
        ] {
            assert_eq!(publisher.should_report(status), expected, "{status}");
        }
    }
}
