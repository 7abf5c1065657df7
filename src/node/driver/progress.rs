//! The state of the driver's two long-running operations, a leave and a certificate renewal.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use crate::state::command::ReloadReplySender;
use phalanx_common::Timestamp;

/// How long members get to acknowledge the announcement, on top of the leave's timeout.
const ANNOUNCE_TIMEOUT_MIN: Duration = Duration::from_millis(500);

/// Tracks a leave in progress, and whether it timed out.
#[derive(Default)]
pub(super) struct LeaveProgress {
    pub(super) has_begun: bool,
    /// `Some` while a leave is waiting to be announced.
    deadline: Option<Timestamp>,
    /// The newest version of this node's metadata that the leave doesn't have to wait for.
    pub(super) propagated_version: Arc<AtomicU64>,
    pub(super) has_timed_out: bool,
}

impl LeaveProgress {
    pub(super) fn limit_deadline(&mut self, deadline: Timestamp) {
        self.deadline = Some(
            self.deadline
                .map_or(deadline, |earlier| earlier.min(deadline)),
        );
    }

    /// Returns the deadline for acknowledgements, or `None` if the leave was already announced.
    pub(super) fn take_announcement(&mut self, now: Timestamp) -> Option<Timestamp> {
        Some(self.deadline.take()?.max(now) + ANNOUNCE_TIMEOUT_MIN)
    }
}

/// Tracks how much of a renewal's progress has been reported to the log and to callers.
#[derive(Debug)]
pub(super) struct RenewalProgress {
    /// How often members are asked to recheck the new certificate.
    pub(super) retry_interval: Duration,
    /// Callers waiting for the first round of verification, each with the hash of the chain that
    /// was presented before its reload.
    pub(super) callers: Vec<(ReloadReplySender, [u8; 32])>,
    /// The pending certificate and its number of completed verification rounds, as last reported.
    pub(super) reported: Option<([u8; 32], u32)>,
    /// The most recent warning, to avoid repeating it.
    pub(super) last_warning: String,
}

impl RenewalProgress {
    pub(super) const fn new(retry_interval: Duration) -> Self {
        Self {
            retry_interval,
            callers: Vec::new(),
            reported: None,
            last_warning: String::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leave_is_announced_once_with_earliest_deadline() {
        let mut leave = LeaveProgress::default();
        for secs in [20, 10, 30] {
            leave.limit_deadline(Timestamp::from_secs(secs));
        }
        let deadline = Timestamp::from_secs(10) + ANNOUNCE_TIMEOUT_MIN;
        assert_eq!(leave.take_announcement(Timestamp::ZERO), Some(deadline));
        assert_eq!(leave.take_announcement(Timestamp::ZERO), None);
    }

    #[test]
    fn late_leave_still_waits_for_acks() {
        let mut leave = LeaveProgress::default();
        leave.limit_deadline(Timestamp::from_secs(1));
        let now = Timestamp::from_secs(60);
        assert_eq!(
            leave.take_announcement(now),
            Some(now + ANNOUNCE_TIMEOUT_MIN)
        );
    }
}
