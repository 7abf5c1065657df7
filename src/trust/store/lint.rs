//! Checks of loaded certificates and rules that produce a [`TlsWarning`].

use std::time::Duration;

use super::credentials::NodeCredentials;
use super::warning::TlsWarning;
use crate::verify::anchor_origin::AnchorOrigin;
use crate::verify::error::VerifyError;
use crate::verify::identity::IdentityRules;
use crate::verify::path::check_issuer;
use crate::verify::truststore::{Truststore, is_self_signed};
use crate::x509::certificate::ParsedCertificate;
use phalanx_time::Timestamp;

/// Returns whether the truststore has a CA for the node's own certificate, if it needs one.
pub(crate) fn lists_issuer(
    truststore: &Truststore,
    leaf: &ParsedCertificate,
    now: Timestamp,
) -> bool {
    let is_unlisted = matches!(
        check_issuer(truststore, leaf, now),
        Err(VerifyError::UnknownIssuer { .. } | VerifyError::BadSignature { .. })
    );
    is_self_signed(leaf) || !is_unlisted
}

/// Returns the warnings about the node's own certificate. Other nodes with the same files would
/// have these problems with it.
pub(crate) fn own_issuer_warnings(
    credentials: &NodeCredentials,
    truststore: &Truststore,
    now: Timestamp,
) -> Vec<TlsWarning> {
    let leaf = credentials.leaf();
    let is_unlisted = !lists_issuer(truststore, leaf, now);
    let unlisted = is_unlisted.then(|| TlsWarning::OwnIssuerNotListed {
        issuer: leaf.issuer().to_string(),
    });
    let is_public = leaf.extensions().is_publicly_trusted
        && truststore.identity().is_empty()
        && !truststore.has_contact_point_host(leaf.der());
    let public = is_public.then(|| TlsWarning::OwnCertificatePubliclyTrusted {
        subject: leaf.subject().to_string(),
    });
    unlisted.into_iter().chain(public).collect()
}

/// Returns the warnings about identity rules.
pub(crate) fn rule_warnings(rules: &IdentityRules) -> Vec<TlsWarning> {
    let partial = rules.binds_ids_partially();
    let loose = rules
        .unescaped_dot_patterns()
        .map(|pattern| TlsWarning::UnescapedDot {
            pattern: pattern.to_owned(),
        });
    let partial = partial.then_some(TlsWarning::IdsPartiallyBound);
    partial.into_iter().chain(loose).collect()
}

/// Returns the warning about certificates for development. One warning is enough.
pub(crate) fn development_warning(truststore: &Truststore) -> Option<TlsWarning> {
    let found = truststore
        .anchors()
        .iter()
        .find(|anchor| anchor.certificate().is_for_development())?;
    Some(TlsWarning::ForDevelopment {
        subject: found.certificate().subject().to_string(),
        origin: found.origin(),
    })
}

/// Returns the warnings about dates, first for the node's own certificate and then for the trusted
/// ones.
pub(crate) fn expiry_warnings(
    credentials: &NodeCredentials,
    truststore: &Truststore,
    now: Timestamp,
) -> Vec<TlsWarning> {
    let own_path = credentials.chain();
    let mut warnings = Vec::new();
    for anchor in truststore.anchors() {
        let certificate = anchor.certificate();
        let subject = certificate.subject().to_string();
        let not_after = certificate.validity().not_after;
        if own_path.contains(certificate.der()) && expires_soon(certificate, now) {
            warnings.push(TlsWarning::ExpiresSoon { subject, not_after });
        } else if anchor.origin() != AnchorOrigin::SystemRoots
            && !certificate.validity().contains(now)
        {
            warnings.push(TlsWarning::AnchorNotValid {
                subject,
                origin: anchor.origin(),
                not_after,
            });
        }
    }
    warnings
}

/// Returns whether a certificate expires within 30 days. If its lifetime is shorter than 90 days,
/// the last third of its lifetime counts instead.
fn expires_soon(certificate: &ParsedCertificate, now: Timestamp) -> bool {
    let validity = certificate.validity();
    let lifetime = validity.not_after.saturating_since(validity.not_before);
    validity.contains(now)
        && validity.not_after.saturating_since(now) <= EXPIRY_WARNING_PERIOD.min(lifetime / 3)
}

const EXPIRY_WARNING_PERIOD: Duration = Duration::from_secs(30 * 86_400);
