//! The only two cases in which a certificate is accepted without webpki validating its path.
//!
//! Zeebe's TLS guides and common OpenSSL recipes produce certificates that webpki refuses as
//! end-entity certificates:
//!
//! 1. **A listed certificate**, typically a self-signed one that all nodes share. The operator
//!    trusts these exact bytes, so there is no path to validate.
//! 2. **A version 1 or `CA:TRUE` certificate signed directly by a listed CA.** The path consists of
//!    a single signature.
//!
//! The certificate's form decides whether an exception applies, before webpki is consulted. A chain
//! that webpki has refused never gets a second chance here. Revocation, dates, usages, key strength
//! and identity rules apply as they do to any other peer; see [`super::path`].

use super::anchor_origin::AnchorOrigin;
use super::truststore::{TrustedCertificate, Truststore};
use crate::x509::certificate::{CertVersion, ParsedCertificate};

/// Returns the entry in the operator's files that matches `leaf` byte for byte.
pub(super) fn find_listed<'a>(
    truststore: &'a Truststore,
    leaf: &'a ParsedCertificate,
) -> Option<&'a TrustedCertificate> {
    truststore
        .find_by_der(leaf.der())
        .find(|listed| listed.origin() != AnchorOrigin::SystemRoots)
}

/// Returns whether `leaf` is version 1 or `CA:TRUE`, neither of which webpki accepts as an end
/// entity.
pub(super) fn needs_listed_issuer(leaf: &ParsedCertificate) -> bool {
    let constraints = leaf.extensions().basic_constraints;
    leaf.version() == CertVersion::V1 || constraints.is_some_and(|it| it.is_ca)
}

/// Returns the listed CAs that signed `leaf`. CAs with name constraints never qualify, since only
/// webpki can enforce those.
pub(super) fn find_listed_issuers<'a>(
    truststore: &'a Truststore,
    leaf: &'a ParsedCertificate,
) -> impl Iterator<Item = &'a TrustedCertificate> {
    truststore
        .find_by_subject(leaf.issuer())
        .filter(|ca| ca.ca_status().is_ok())
        .filter(|ca| ca.certificate().extensions().name_constraints.is_none())
        .filter(|ca| truststore.has_signed(ca.certificate(), leaf))
}
