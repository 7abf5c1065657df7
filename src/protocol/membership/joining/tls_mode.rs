//! [`TlsMismatchTracker`] recognizes contact points with the other TLS mode, so that only one of
//! the two ends has TLS.
//!
//! No node accepts both modes. So a rolling update from one to the other divides the cluster for
//! some time. Orchestrators update the next node only when the last one is ready. For this reason,
//! a node that finds the other mode is ready without its contact points, if
//! [`MembershipOptions::ready_on_tls_mismatch`] is set.
//!
//! [`MembershipOptions::ready_on_tls_mismatch`]: crate::membership::MembershipOptions::ready_on_tls_mismatch

use std::net::SocketAddr;
use std::time::Duration;

use crate::membership::context::MembershipContext;
use crate::membership::output::Event;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::Timestamp;

/// The shortest time between two reports.
const REPORT_INTERVAL_MIN: Duration = Duration::from_secs(3_600);

/// See the [module documentation](self).
#[derive(Debug, Default)]
pub(super) struct TlsMismatchTracker {
    is_detected: bool,
    reported_at: Option<Timestamp>,
}

impl TlsMismatchTracker {
    /// Handles a refusal by a contact point. Returns whether the contact point has the other TLS
    /// mode. Reports that to the application at most once an hour.
    pub(super) fn handle_refusal(
        &mut self,
        context: &mut MembershipContext<'_>,
        addr: SocketAddr,
        code: RefusalCode,
    ) -> bool {
        let is_mismatch =
            code == RefusalCode::SecurityMismatch && context.options.ready_on_tls_mismatch;
        if is_mismatch {
            self.is_detected = true;
            let is_recent = |at| context.now.saturating_since(at) < REPORT_INTERVAL_MIN;
            if !self.reported_at.is_some_and(is_recent) {
                self.reported_at = Some(context.now);
                let has_tls = context.options.certificate.is_some();
                context.report(Event::tls_mode_mismatch(addr, has_tls));
            }
        }
        is_mismatch
    }

    /// Records that no contact point responds any more.
    pub(super) const fn handle_unreachable(&mut self) {
        self.is_detected = false;
    }

    /// Returns whether a contact point has the other TLS mode.
    pub(super) const fn is_detected(&self) -> bool {
        self.is_detected
    }
}
