//! Warnings before the certificates of a node and of its cluster expire.

use std::collections::BTreeMap;
use std::time::Duration;

use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::frame::PeerCheckFailure;
use phalanx_protocol::membership::EarliestCertExpiry;
use phalanx_time::{Timestamp, UtcDateTime};
use phalanx_trust::{Fingerprint, PreviousAnchor, TlsContext};

/// The expiry of the certificates of a node and of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateStatus {
    /// The subject of the node's own certificate.
    pub subject: String,
    /// The last second at which it and the CAs above it are valid.
    pub not_after: Timestamp,
    /// The time until then, or zero if it has expired.
    pub remaining: Duration,
    /// The time by which it or a CA above it should be renewed. That is when a quarter of the
    /// lifetime is left, but at most 30 days.
    pub renew_by: Timestamp,
    /// The other live member whose certificate expires first, if there is another.
    pub soonest: Option<EarliestCertExpiry>,
    /// The certificate that the files name, if the node does not present it yet.
    pub next: Option<NextCertificate>,
    /// The trusted certificates that are not in the files any more, but still count.
    pub previous_anchors: Vec<PreviousAnchor>,
    /// The members that need these certificates, as far as the node knows.
    pub previous_needed_by: Vec<MemberId>,
    /// The latest time at which the overlap ends.
    pub overlap_deadline: Option<Timestamp>,
}

/// A certificate that waits until the members would trust it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NextCertificate {
    /// Its subject.
    pub subject: String,
    /// The fingerprint of the certificate.
    pub fingerprint: Fingerprint,
    /// The last second at which it is valid.
    pub not_after: Timestamp,
    /// The latest time at which it is presented.
    pub deadline: Timestamp,
    /// The members that did not trust it in the last round of verification, and the reasons.
    pub distrusted_by: BTreeMap<MemberId, PeerCheckFailure>,
}

/// The warnings that were already given for a certificate.
#[derive(Debug, Default)]
pub(crate) struct ExpiryWarnings {
    not_after: Option<Timestamp>,
    thresholds_passed: usize,
}

impl ExpiryWarnings {
    /// Logs a warning if a threshold has passed since the last call. Earlier ones were reported
    /// when the certificate was loaded.
    pub(crate) fn check(&mut self, now: Timestamp, tls: Option<&TlsContext>) {
        let Some(tls) = tls else {
            return;
        };
        let not_after = tls.path_not_after();
        if !self.has_crossed_threshold(now, tls.renew_by(), not_after) {
            return;
        }
        let subject = tls.subject();
        if now >= not_after {
            let which = if not_after < tls.not_after() {
                "a CA in this node's certificate chain"
            } else {
                "this node's certificate"
            };
            let since = UtcDateTime(not_after);
            tracing::error!(%subject, %since, "{which} has expired according to the local clock; \
                other nodes will refuse it until it is replaced");
        } else {
            let until = UtcDateTime(not_after);
            let renew_by = UtcDateTime(tls.renew_by());
            tracing::warn!(%subject, %until, %renew_by, "this node's certificate or one of its CAs \
                expires soon; renew it");
        }
    }

    /// Returns whether a threshold has passed since the last call. The thresholds are `renew_by`,
    /// the times at which 1/2, 1/4 and 1/16 of the rest is left, and the expiry.
    fn has_crossed_threshold(
        &mut self,
        now: Timestamp,
        renew_by: Timestamp,
        not_after: Timestamp,
    ) -> bool {
        let margin = not_after.saturating_since(renew_by);
        let remaining = not_after.saturating_since(now);
        let passed = [margin, margin / 2, margin / 4, margin / 16, Duration::ZERO]
            .into_iter()
            .filter(|threshold| remaining <= *threshold)
            .count();
        let is_new = self.not_after.replace(not_after) != Some(not_after);
        let before = std::mem::replace(&mut self.thresholds_passed, passed);
        !is_new && passed > before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_threshold_warns_once_per_certificate() {
        let end = Timestamp::from_secs(1_800_000_000);
        // The thresholds scale with the lifetime.
        for unit in [86_400, 60].map(Duration::from_secs) {
            let mut warnings = ExpiryWarnings::default();
            let rows = [
                (40 * unit, end, false),
                (31 * unit, end, false),
                (30 * unit, end, true),
                (29 * unit, end, false),
                (2 * unit, end, true),
                (Duration::ZERO, end, true),
                (Duration::ZERO, end, false),
                (2 * unit, end + 90 * unit, false),
            ];
            for (remaining, not_after, expected) in rows {
                let renew_by = not_after - 30 * unit;
                let warns = warnings.has_crossed_threshold(end - remaining, renew_by, not_after);
                assert_eq!(warns, expected, "{remaining:?} before");
            }
        }
    }
}
