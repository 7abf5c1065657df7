//! Warnings before the certificates of a node and of its cluster expire.

use std::collections::BTreeMap;
use std::time::Duration;

use phalanx_gossip::member::MemberId;
use phalanx_gossip::wire::frame::PeerCheckFailure;
use phalanx_protocol::membership::SoonestExpiry;
use phalanx_time::{Timestamp, UtcDateTime};
use phalanx_trust::{Fingerprint, PreviousAnchor, TlsContext};

/// The times before the expiry of a node's own certificate at which it warns, once each. The last
/// one is the expiry itself.
const WARNING_THRESHOLDS: [Duration; 7] = [
    Duration::from_secs(30 * 86_400),
    Duration::from_secs(14 * 86_400),
    Duration::from_secs(7 * 86_400),
    Duration::from_secs(3 * 86_400),
    Duration::from_secs(86_400),
    Duration::from_secs(3_600),
    Duration::ZERO,
];

/// The expiry of the certificates of a node and of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateStatus {
    /// The subject of the node's own certificate.
    pub subject: String,
    /// The last second at which it is valid.
    pub not_after: Timestamp,
    /// The time until then, or zero if it has expired.
    pub remaining: Duration,
    /// The other live member whose certificate expires first, if there is another.
    pub soonest: Option<SoonestExpiry>,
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
    /// Logs a warning if one of these times has passed since the last call. Earlier times were
    /// reported when the certificate was loaded.
    pub(crate) fn check(&mut self, now: Timestamp, tls: Option<&TlsContext>) {
        let Some(tls) = tls else {
            return;
        };
        let not_after = tls.not_after();
        let Some(remaining) = self.crossed_threshold(now, not_after) else {
            return;
        };
        let subject = tls.subject();
        match remaining {
            Duration::ZERO => {
                let since = UtcDateTime(not_after);
                tracing::error!(%subject, %since, "this node's certificate has expired by the clock of this machine, so other nodes refuse it; replace it");
            }
            remaining => {
                let until = UtcDateTime(not_after);
                let hours = remaining.as_secs() / 3_600;
                tracing::warn!(%subject, %until, hours, "this node's certificate expires soon");
            }
        }
    }

    /// Returns the latest of these times that has passed since the last call.
    fn crossed_threshold(&mut self, now: Timestamp, not_after: Timestamp) -> Option<Duration> {
        let remaining = not_after.saturating_since(now);
        let passed = WARNING_THRESHOLDS
            .iter()
            .filter(|threshold| remaining <= **threshold)
            .count();
        let is_new = self.not_after.replace(not_after) != Some(not_after);
        let before = std::mem::replace(&mut self.thresholds_passed, passed);
        (!is_new && passed > before).then(|| WARNING_THRESHOLDS[passed - 1])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_expiry_warns_once_per_threshold() {
        let day = Duration::from_secs(86_400);
        let end = Timestamp::from_secs(1_800_000_000);
        let mut warnings = ExpiryWarnings::default();
        let rows = [
            (40 * day, end, None),
            (31 * day, end, None),
            (30 * day, end, Some(30 * day)),
            (29 * day, end, None),
            (2 * day, end, Some(3 * day)),
            (Duration::ZERO, end, Some(Duration::ZERO)),
            (Duration::ZERO, end, None),
            (day * 2, end + 90 * day, None),
        ];
        for (remaining, not_after, expected) in rows {
            let now = end - remaining;
            assert_eq!(
                warnings.crossed_threshold(now, not_after),
                expected,
                "{remaining:?} before"
            );
        }
    }
}
