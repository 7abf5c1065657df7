//! [`OwnCertificate`]: the certificate of the node in a dry run.

use phalanx_time::Timestamp;
use phalanx_trust::{Fingerprint, TlsContext};

/// The certificate that the node presents.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OwnCertificate {
    /// SHA-256 of its public key.
    pub key_sha256: Fingerprint,
    /// Its subject.
    pub subject: String,
    /// The first second at which it is valid.
    pub not_before: Timestamp,
    /// The last second at which it is valid.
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
