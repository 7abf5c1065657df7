//! A summary of the node's own certificate, for dry-run reports.

use phalanx_common::Timestamp;
use phalanx_trust::{Fingerprint, TlsContext};

/// The certificate that the node presents.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OwnCertificate {
    /// The SHA-256 hash of the public key.
    pub key_sha256: Fingerprint,
    /// The certificate's subject.
    pub subject: String,
    /// The start of the validity period, inclusive.
    pub not_before: Timestamp,
    /// The end of the validity period, inclusive.
    pub not_after: Timestamp,
}

impl From<&TlsContext> for OwnCertificate {
    fn from(tls: &TlsContext) -> Self {
        Self {
            key_sha256: tls.key_sha256(),
            subject: tls.subject(),
            not_before: tls.not_before(),
            not_after: tls.not_after(),
        }
    }
}
