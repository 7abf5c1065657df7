//! Detects clock skew, so that it isn't misreported as a certificate problem.
//!
//! A contact point includes its current time when it answers a dry run. If the contact point
//! rejects our certificate's validity dates, we don't learn its time, but the dates still give a
//! lower bound on the skew. The certificate must be valid by our clock, or this node wouldn't have
//! started. The contact point's clock must therefore lie outside the validity period. The same
//! reasoning works in reverse, since a contact point wouldn't have started with a certificate that
//! isn't yet valid by its own clock.

use std::time::Duration;

use super::own_certificate::OwnCertificate;
use phalanx_common::Timestamp;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_trust::VerifyError;

/// The difference between this node's clock and a contact point's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockSkew {
    /// Whether this node's clock is the one that is ahead.
    pub ours_is_ahead: bool,
    /// How far the two clocks are apart.
    pub amount: Duration,
    /// Whether `amount` was calculated from the time reported by the contact point.
    ///
    /// If not, `amount` is a lower bound. It assumes that the clocks are at fault, and not that the
    /// two nodes have different CA certificates.
    pub is_exact: bool,
}

/// What a dry run revealed about a contact point's clock.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ClockSkewEvidence<'a> {
    /// The time that the contact point reported.
    PeerClock(Timestamp),
    /// The contact point's certificate is invalid according to our clock.
    PeerCertificate(&'a VerifyError),
    /// The contact point refused this node.
    Refusal(RefusalCode),
}

/// Infers the clock skew from `evidence`, if it is large enough to matter.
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

/// Smaller differences are ignored, which also allows for the reply's transit time.
const SKEW_MIN: Duration = Duration::from_secs(5);
const DAY: Duration = Duration::from_secs(86_400);

#[cfg(test)]
mod tests {
    use super::*;
    use phalanx_trust::Fingerprint;

    const NOW: Timestamp = Timestamp::from_secs(1_000_000);
    const HOUR: Duration = Duration::from_secs(3_600);

    /// Each row lists the evidence, whose clock is ahead, and by how much.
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
