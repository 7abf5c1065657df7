//! [`VerifiedPeer`]: the proof that a peer's certificates were verified, and their details.

use std::sync::Arc;

use super::anchor_origin::AnchorOrigin;
use super::truststore::TrustedCertificate;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::fingerprint::Fingerprint;
use crate::x509::names::CertNames;
use phalanx_time::Timestamp;

/// The proof that a peer's certificates were verified, at a certain time and in a certain role.
/// Clones are cheap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedPeer(Arc<VerifiedPeerInner>);

#[derive(Debug, PartialEq, Eq)]
struct VerifiedPeerInner {
    leaf: Fingerprint,
    key: Fingerprint,
    subject: String,
    names: CertNames,
    not_after: Timestamp,
    path_not_after: Timestamp,
    renew_by: Timestamp,
    anchor: MatchedAnchor,
}

/// The trusted certificate at the end of a peer's path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MatchedAnchor {
    /// Its source.
    pub origin: AnchorOrigin,
    /// Its subject, for display.
    pub subject: String,
    /// Its fingerprint.
    pub fingerprint: Fingerprint,
    /// True if the peer's own certificate is in the truststore, byte for byte.
    pub is_pinned: bool,
}

impl VerifiedPeer {
    /// Creates the proof. Only [`super::path`] calls this, after a path has passed all rules.
    /// `names` are the verified names.
    pub(crate) fn new(
        leaf: &ParsedCertificate,
        names: CertNames,
        intermediates: &[&ParsedCertificate],
        anchor: &TrustedCertificate,
    ) -> Self {
        let path = intermediates
            .iter()
            .copied()
            .chain([leaf, anchor.certificate()]);
        Self(Arc::new(VerifiedPeerInner {
            leaf: Fingerprint::of(leaf.der()),
            key: Fingerprint::of(leaf.spki()),
            subject: leaf.subject().to_string(),
            names,
            not_after: leaf.validity().not_after,
            renew_by: path
                .clone()
                .map(|certificate| certificate.validity().renew_by())
                .min()
                .unwrap_or_default(),
            path_not_after: path
                .map(|certificate| certificate.validity().not_after)
                .min()
                .unwrap_or_default(),
            anchor: MatchedAnchor {
                origin: anchor.origin(),
                subject: anchor.certificate().subject().to_string(),
                fingerprint: Fingerprint::of(anchor.certificate().der()),
                is_pinned: anchor.certificate().der() == leaf.der(),
            },
        }))
    }

    /// Returns the SHA-256 of the peer's certificate.
    #[must_use]
    pub fn leaf_sha256(&self) -> &Fingerprint {
        &self.0.leaf
    }

    /// Returns the SHA-256 of the peer's public key (its SubjectPublicKeyInfo). A member id belongs
    /// to this key. It stays the same if a renewal keeps the key.
    #[must_use]
    pub fn key_sha256(&self) -> &Fingerprint {
        &self.0.key
    }

    /// Returns the subject of the peer's certificate, escaped and shortened. It is only for
    /// display, because subjects are not unique.
    #[must_use]
    pub fn subject(&self) -> &str {
        &self.0.subject
    }

    pub(crate) fn names(&self) -> &CertNames {
        &self.0.names
    }

    /// Returns the last second at which the peer's certificate is valid.
    #[must_use]
    pub fn not_after(&self) -> Timestamp {
        self.0.not_after
    }

    /// Returns when the whole path expires. This is the earliest end of the peer's certificate, the
    /// CAs on the path, and the trusted certificate.
    #[must_use]
    pub fn path_not_after(&self) -> Timestamp {
        self.0.path_not_after
    }

    /// Returns the earliest renew-by time on the path. See
    /// [`TlsContext::renew_by`](crate::TlsContext::renew_by).
    #[must_use]
    pub fn renew_by(&self) -> Timestamp {
        self.0.renew_by
    }

    /// Returns the trusted certificate at the end of the path.
    #[must_use]
    pub fn anchor(&self) -> &MatchedAnchor {
        &self.0.anchor
    }
}
