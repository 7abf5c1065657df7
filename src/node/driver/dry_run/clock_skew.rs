//! [`ClockSkew`]: a difference between clocks. It is checked before a certificate is reported as
//! the cause.
//!
//! If a contact point checks a join in a dry run, it sends its time. If it refuses our certificate
//! because of the dates, it sends no time, but the dates give a limit. The certificate is valid by
//! the clock here, because the node would not start otherwise. Therefore the contact point's clock
//! is before or after these dates. In the same way, a contact point would not have started with a
//! certificate that is not valid yet by its own clock.

use std::time::Duration;

use super::own_certificate::OwnCertificate;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_time::Timestamp;
use phalanx_trust::VerifyError;

/// The difference between the clocks of two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockSkew {
    /// True if the clock of this node is ahead.
    pub ours_is_ahead: bool,
    /// How far the two clocks are apart.
    pub amount: Duration,
    /// True if the value is exact, because the contact point has sent its time. Otherwise it is the
    /// least difference, if the clocks are the cause and not a different certificate of a CA.
    pub is_exact: bool,
}

/// Evidence about the clock of a contact point.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ClockSkewEvidence<'a> {
    /// The contact point's time.
    PeerClock(Timestamp),
    /// The contact point's certificate is not valid by the clock here.
    PeerCertificate(&'a VerifyError),
    /// The contact point refuses this node.
    Refusal(RefusalCode),
}

/// Returns the difference between the clocks, if it is large enough to matter.
pub(crate) fn diagnose(
    now: Timestamp,
    ours: Option<&OwnCertificate>,
    evidence: ClockSkewEvidence<'_>,
) -> Option<ClockSkew> {
    let ahead_by = |amount| ClockSkew {
        ours_is_ahead: true,
        amount,
        is_exact: false,
    };
    let behind_by = |amount| ClockSkew {
        ours_is_ahead: false,
        amount,
        is_exact: false,
    };
    match (evidence, ours) {
        (ClockSkewEvidence::PeerClock(theirs), _) => {
            let amount = now
                .saturating_since(theirs)
                .max(theirs.saturating_since(now));
            (amount >= SKEW_MIN).then_some(ClockSkew {
                ours_is_ahead: now > theirs,
                amount,
                is_exact: true,
            })
        }
        (ClockSkewEvidence::PeerCertificate(VerifyError::NotYetValid { not_before, .. }), _) => {
            Some(behind_by(not_before.saturating_since(now)))
        }
        (ClockSkewEvidence::PeerCertificate(VerifyError::Expired { not_after, .. }), _) => {
            Some(ahead_by(now.saturating_since(*not_after)))
        }
        (ClockSkewEvidence::Refusal(RefusalCode::CertificateNotYetValid), Some(ours)) => {
            Some(ahead_by(now.saturating_since(ours.not_before)))
        }
        (ClockSkewEvidence::Refusal(RefusalCode::CertificateExpired), Some(ours)) => {
            Some(behind_by(ours.not_after.saturating_since(now)))
        }
        (ClockSkewEvidence::Refusal(RefusalCode::GenerationTooFar), _) => Some(ahead_by(DAY)),
        _ => None,
    }
}

/// The largest difference that is ignored. It includes the time that the answer takes.
const SKEW_MIN: Duration = Duration::from_secs(5);
const DAY: Duration = Duration::from_secs(86_400);

#[cfg(test)]
mod tests {
    use super::*;
    use phalanx_trust::Fingerprint;

    const NOW: Timestamp = Timestamp::from_secs(1_000_000);
    const HOUR: Duration = Duration::from_secs(3_600);

    /// Each row has the information, the clock that is ahead, and the difference.
    #[test]
    fn clock_skew_is_inferred_from_certificate_errors() {
        let ours = OwnCertificate {
            key_sha256: Fingerprint::from_bytes([1; 32]),
            subject: "CN=one".to_owned(),
            not_before: NOW - HOUR,
            not_after: NOW + 2 * HOUR,
        };
        let subject = "CN=two".to_owned();
        let not_yet_valid = VerifyError::NotYetValid {
            subject: subject.clone(),
            not_before: NOW + HOUR,
        };
        let expired = VerifyError::Expired {
            subject: subject.clone(),
            not_after: NOW - HOUR,
        };
        let other = VerifyError::BadSignature {
            subject,
            issuer: "CN=authority".to_owned(),
        };
        let rows = [
            (ClockSkewEvidence::PeerClock(NOW - HOUR), Some((true, HOUR))),
            (
                ClockSkewEvidence::PeerClock(NOW + HOUR),
                Some((false, HOUR)),
            ),
            (
                ClockSkewEvidence::PeerClock(NOW + Duration::from_secs(4)),
                None,
            ),
            (
                ClockSkewEvidence::PeerCertificate(&not_yet_valid),
                Some((false, HOUR)),
            ),
            (
                ClockSkewEvidence::PeerCertificate(&expired),
                Some((true, HOUR)),
            ),
            (ClockSkewEvidence::PeerCertificate(&other), None),
            (
                ClockSkewEvidence::Refusal(RefusalCode::CertificateNotYetValid),
                Some((true, HOUR)),
            ),
            (
                ClockSkewEvidence::Refusal(RefusalCode::CertificateExpired),
                Some((false, 2 * HOUR)),
            ),
            (
                ClockSkewEvidence::Refusal(RefusalCode::GenerationTooFar),
                Some((true, DAY)),
            ),
            (ClockSkewEvidence::Refusal(RefusalCode::UnknownIssuer), None),
        ];
        for (evidence, expected) in rows {
            let found =
                diagnose(NOW, Some(&ours), evidence).map(|skew| (skew.ours_is_ahead, skew.amount));
            assert_eq!(found, expected, "{evidence:?}");
        }
    }
}
