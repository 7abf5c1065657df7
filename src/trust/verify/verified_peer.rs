//! The result of successfully verifying a peer's certificate chain.

use std::sync::Arc;

use super::anchor_origin::AnchorOrigin;
use super::truststore::TrustedCertificate;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::fingerprint::Fingerprint;
use crate::x509::names::CertNames;
use phalanx_common::Timestamp;

/// Proof that a peer's certificate chain was verified, at a particular time and for a particular
/// role.
///
/// This type is cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedPeer(Arc<VerifiedPeerInner>);

#[derive(Clone, Debug, PartialEq, Eq)]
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

/// The trusted certificate that a peer's chain was verified against.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MatchedAnchor {
    /// Where the certificate was loaded from.
    pub origin: AnchorOrigin,
    /// The subject, formatted for display.
    pub subject: String,
    /// The certificate's fingerprint.
    pub fingerprint: Fingerprint,
    /// Whether this is the peer's own certificate, listed in the truststore byte for byte.
    pub is_pinned: bool,
}

impl VerifiedPeer {
    /// Must only be called by [`super::path`], once a path has passed every check. `names` must
    /// contain only verified names.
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

    /// Takes over the dates of the path that will be valid once this one has expired.
    pub(crate) fn extend_to(&mut self, later: &Self) {
        let inner = Arc::make_mut(&mut self.0);
        inner.path_not_after = later.0.path_not_after;
        inner.renew_by = later.0.renew_by;
    }

    /// Returns the SHA-256 fingerprint of the peer's certificate.
    #[must_use]
    pub fn leaf_sha256(&self) -> &Fingerprint {
        &self.0.leaf
    }

    /// Returns the SHA-256 fingerprint of the peer's public key (its SubjectPublicKeyInfo).
    ///
    /// Member ids are tied to this fingerprint, which survives a renewal as long as the key is
    /// reused.
    #[must_use]
    pub fn key_sha256(&self) -> &Fingerprint {
        &self.0.key
    }

    /// Returns the peer certificate's subject, escaped and truncated.
    ///
    /// Subjects aren't unique, so use this for display only.
    #[must_use]
    pub fn subject(&self) -> &str {
        &self.0.subject
    }

    pub(crate) fn names(&self) -> &CertNames {
        &self.0.names
    }

    /// Returns the end of the peer certificate's validity period (inclusive).
    #[must_use]
    pub fn not_after(&self) -> Timestamp {
        self.0.not_after
    }

    /// Returns the earliest expiry among the peer's certificate, its intermediates and the trust
    /// anchor.
    #[must_use]
    pub fn path_not_after(&self) -> Timestamp {
        self.0.path_not_after
    }

    /// Returns when the first certificate on the path is due for renewal. See
    /// [`TlsContext::renew_by`](crate::TlsContext::renew_by).
    #[must_use]
    pub fn renew_by(&self) -> Timestamp {
        self.0.renew_by
    }

    /// Returns the trusted certificate that the chain was verified against.
    #[must_use]
    pub fn anchor(&self) -> &MatchedAnchor {
        &self.0.anchor
    }
}
