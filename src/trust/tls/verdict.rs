//! The outcome of verifying a peer during a TLS handshake, and the alert sent if it is refused.

use std::sync::{Arc, OnceLock};

use rustls::pki_types::CertificateDer;
use rustls::{AlertDescription, CertificateError};

use crate::verify::ca::check_v3_ca;
use crate::verify::error::VerifyError;
use crate::verify::identity::PeerClaims;
use crate::verify::path::verify;
use crate::verify::truststore::Truststore;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::peer_role::PeerRole;
use phalanx_common::Timestamp;

/// How far into a chain to look for the peer's next certificate.
const NEXT_SEARCH_MAX: usize = 8;

/// Records why a connection's peer was refused, and is shared between clones.
///
/// A refused certificate fails the handshake whether or not anyone checks the verdict. The verdict
/// only supplies the exact reason, which rustls doesn't report.
#[derive(Clone, Debug, Default)]
pub struct PeerVerdict(Arc<OnceLock<CertRefusal>>);

impl PeerVerdict {
    /// Returns why the peer's certificate was refused, if it was.
    #[must_use]
    pub fn refusal(&self) -> Option<CertRefusal> {
        self.0.get().cloned()
    }

    /// Records a refusal. A TLS 1.3 handshake produces at most one, so later calls are ignored.
    pub(crate) fn refuse(&self, refusal: CertRefusal) {
        let _ = self.0.set(refusal);
    }
}

/// Why a certificate was refused during a TLS handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertRefusal {
    /// The exact reason, which may be logged locally but must not be sent to the peer.
    pub error: VerifyError,
    /// Whether the peer announced an upcoming certificate that would be trusted.
    ///
    /// This doesn't authenticate the peer, but suggests that a later retry may succeed.
    pub is_outdated: bool,
}

impl CertRefusal {
    /// Returns the TLS alert sent to the refused peer.
    #[must_use]
    pub fn alert(&self) -> AlertDescription {
        self.to_rustls().into()
    }

    /// quinn sends the error message to the peer, so only use variants that carry no details.
    pub(crate) const fn to_rustls(&self) -> CertificateError {
        match self.error {
            _ if self.is_outdated => CertificateError::UnknownIssuer,
            VerifyError::BadCertificate { .. } => CertificateError::BadEncoding,
            VerifyError::BadSignature { .. } => CertificateError::BadSignature,
            VerifyError::Expired { .. } => CertificateError::Expired,
            VerifyError::NotForHandshake { .. } | VerifyError::WrongUsage { .. } => {
                CertificateError::InvalidPurpose
            }
            VerifyError::NotYetValid { .. } => CertificateError::NotValidYet,
            VerifyError::Disabled { .. } | VerifyError::Revoked { .. } => CertificateError::Revoked,
            VerifyError::UnknownIssuer { .. } => CertificateError::UnknownIssuer,
            _ => CertificateError::ApplicationVerificationFailure,
        }
    }
}

/// Verifies a handshake's certificate chain. `hosts` lists the names that resolved to the peer's
/// address.
pub(crate) fn verify_tls_chain(
    truststore: &Truststore,
    chain: &[CertificateDer<'_>],
    role: PeerRole,
    hosts: &[String],
    now: Timestamp,
) -> Result<(), CertRefusal> {
    let claims = PeerClaims {
        member_id: None,
        hosts,
    };
    match verify(truststore, chain, role, &claims, now) {
        Ok(_) => Ok(()),
        Err(error) => Err(CertRefusal {
            error,
            is_outdated: would_trust_next(truststore, chain, role, now),
        }),
    }
}

/// Returns whether we would trust the next chain, which a rotating node appends to its current one.
fn would_trust_next(
    truststore: &Truststore,
    chain: &[CertificateDer<'_>],
    role: PeerRole,
    now: Timestamp,
) -> bool {
    let certificates: Vec<_> = chain
        .iter()
        .take(NEXT_SEARCH_MAX)
        .map_while(|der| ParsedCertificate::from_der(der).ok())
        .collect();
    // Only one candidate is verified, since a malicious peer may send many.
    let Some(at) = (1..certificates.len()).find(|&at| check_v3_ca(&certificates[at]).is_err())
    else {
        return false;
    };
    let (current, next) = (&certificates[..at], &certificates[at]);
    // An intermediate without CA:TRUE looks like a node's certificate, but belongs to the current
    // chain. A renewal that reuses the key of a self-signed certificate doesn't.
    let is_issued_by_next = |child: &ParsedCertificate| {
        child.issuer() == next.subject()
            && child.spki() != next.spki()
            && truststore.has_signed(next, child)
    };
    verify(truststore, &chain[at..], role, &PeerClaims::default(), now).is_ok()
        && !current.iter().any(is_issued_by_next)
}
