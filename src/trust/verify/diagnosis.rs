//! Explains why a chain was refused. Nothing in this module can cause a chain to be accepted.
//!
//! webpki's errors don't say which certificate is at fault, and when several share a name the error
//! often comes from the wrong one. To find the culprit, we follow the signatures up from the leaf
//! and report the first problem along the way.

use super::ca::{check_v3_ca, is_self_signed};
use super::error::{Feature, NotCaReason, VerifyError, unsupported};
use super::exceptions;
use super::path::{INTERMEDIATES_MAX, PathVerifier, check_dates};
use crate::x509::certificate::{CertVersion, CertificateError, ParsedCertificate};
use crate::x509::name_constraints::NameConstraints;
use crate::x509::signature::{self, SignatureError};

/// Limits the signature checks spent on finding each certificate's issuer.
const CANDIDATES_MAX: usize = 6;

/// The certificates that the peer sent after its own.
type Sent = [Result<ParsedCertificate, CertificateError>];

/// A possible issuer.
struct Candidate<'a> {
    certificate: &'a ParsedCertificate,
    ca_status: Result<(), NotCaReason>,
    is_listed: bool,
}

/// Returns the error for a chain without a valid path.
///
/// This never returns a date error, which would imply that the chain is otherwise valid.
pub(super) fn explain(
    verifier: &PathVerifier<'_>,
    sent: &Sent,
    cause: &webpki::Error,
) -> VerifyError {
    let checked = follow_signatures(verifier, sent).and_then(|path| {
        verifier.check_cas(&path[1..])?;
        check_forms(verifier, &path)?;
        check_name_constraints(&path, cause)?;
        Ok(path)
    });
    checked.map_or_else(|error| error, |path| bad_path(verifier, &path, cause))
}

fn bad_path(
    verifier: &PathVerifier<'_>,
    path: &[&ParsedCertificate],
    cause: &webpki::Error,
) -> VerifyError {
    use webpki::Error::{CertExpired, CertNotValidYet, InvalidCertValidity};
    let date_error = (path.iter()).find_map(|it| check_dates(it, verifier.now).err());
    let cause = match (cause, date_error) {
        (CertExpired { .. } | CertNotValidYet { .. } | InvalidCertValidity, Some(error)) => {
            format!("its certificates' validity periods do not overlap, and {error}")
        }
        _ => cause.to_string(),
    };
    let subject = verifier.leaf.subject().to_string();
    VerifyError::BadPath { subject, cause }
}

/// Returns the certificates from the leaf up to a listed CA.
fn follow_signatures<'a>(
    verifier: &PathVerifier<'a>,
    sent: &'a Sent,
) -> Result<Vec<&'a ParsedCertificate>, VerifyError> {
    let mut path = vec![verifier.leaf];
    for _ in 0..=INTERMEDIATES_MAX {
        let issuer = find_issuer(verifier, sent, &path)?;
        issuer.ca_status.map_err(|cause| VerifyError::NotCa {
            subject: path[path.len() - 1].subject().to_string(),
            issuer: issuer.certificate.subject().to_string(),
            cause,
        })?;
        path.push(issuer.certificate);
        if issuer.is_listed {
            return Ok(path);
        }
    }
    Err(too_many_intermediates(verifier))
}

/// Finds the certificate that signed the last one in `path`.
fn find_issuer<'a>(
    verifier: &PathVerifier<'a>,
    sent: &'a Sent,
    path: &[&'a ParsedCertificate],
) -> Result<Candidate<'a>, VerifyError> {
    let child = path[path.len() - 1];
    let listed = (verifier.truststore.anchors().iter()).map(|anchor| Candidate {
        certificate: anchor.certificate(),
        ca_status: anchor.ca_status(),
        is_listed: true,
    });
    let unlisted = sent.iter().flatten().map(|certificate| Candidate {
        certificate,
        ca_status: match certificate.version() {
            CertVersion::V1 => Err(NotCaReason::Version1Intermediate),
            CertVersion::V3 => check_v3_ca(certificate),
        },
        is_listed: false,
    });
    let candidates = (listed.chain(unlisted))
        .filter(|it| it.certificate.subject() == child.issuer())
        .filter(|it| path.iter().all(|seen| seen.der() != it.certificate.der()));
    let mut error = None;
    for candidate in candidates.take(CANDIDATES_MAX) {
        let subject = child.subject().to_string();
        match signature::verify_issued(child, candidate.certificate) {
            Ok(()) => return Ok(candidate),
            Err(SignatureError::Weak(algorithm)) => {
                error = Some(VerifyError::WeakSignature { subject, algorithm });
            }
            // Node certificates often share their CA's name, so a bad signature only matters if the
            // candidate is a CA.
            Err(SignatureError::Bad) if candidate.ca_status.is_err() => {}
            Err(SignatureError::Bad) => {
                let issuer = child.issuer().to_string();
                error.get_or_insert(VerifyError::BadSignature { subject, issuer });
            }
        }
    }
    Err(error.unwrap_or_else(|| missing_issuer(verifier, sent, path)))
}

fn missing_issuer(
    verifier: &PathVerifier<'_>,
    sent: &Sent,
    path: &[&ParsedCertificate],
) -> VerifyError {
    let (leaf, anchors) = (verifier.leaf, verifier.truststore.anchors());
    if let Some((Err(problem), position)) = sent.iter().zip(2..).find(|(it, _)| it.is_err()) {
        let problem = problem.clone();
        return VerifyError::BadCertificate { position, problem };
    }
    // If the peer included its root, skip it so that the error names that root as the missing CA.
    let above = path[1..].iter().rev().find(|ca| !ca.is_self_issued());
    let child = above.map_or(leaf, |ca| *ca);
    let renamed = (anchors.iter().map(|anchor| anchor.certificate()))
        .filter(|ca| ca.subject() != child.issuer() && ca.subject().looks_like(child.issuer()));
    if (renamed.take(CANDIDATES_MAX)).any(|ca| signature::verify_issued(child, ca).is_ok()) {
        return unsupported(child, Feature::REENCODED_ISSUER);
    }
    VerifyError::UnknownIssuer {
        subject: match above {
            None => leaf.subject().to_string(),
            Some(ca) => format!("{} (in the chain for {})", ca.subject(), leaf.subject()),
        },
        issuer: child.issuer().to_string(),
        is_self_signed: is_self_signed(child),
        is_name_trusted: anchors
            .iter()
            .any(|anchor| anchor.certificate().subject() == child.issuer()),
    }
}

/// Looks for certificates that are legal in X.509 but that webpki doesn't support.
fn check_forms(
    verifier: &PathVerifier<'_>,
    path: &[&ParsedCertificate],
) -> Result<(), VerifyError> {
    if exceptions::needs_listed_issuer(verifier.leaf) {
        return Err(unsupported(verifier.leaf, Feature::IRREGULAR_LEAF));
    }
    for certificate in &path[..path.len() - 1] {
        let extensions = certificate.extensions();
        if extensions.has_critical_policies {
            return Err(unsupported(certificate, Feature::CRITICAL_POLICIES));
        }
        if (extensions.extended_key_usage).is_some_and(|usage| !usage.names(verifier.role)) {
            return Err(unsupported(certificate, Feature::ANY_USAGE));
        }
    }
    Ok(())
}

fn check_name_constraints(
    path: &[&ParsedCertificate],
    cause: &webpki::Error,
) -> Result<(), VerifyError> {
    if *cause != webpki::Error::NameConstraintViolation {
        return Ok(());
    }
    for (index, ca) in path.iter().enumerate() {
        if let Some(constraints) = NameConstraints::of(ca)
            && (path[..index].iter()).any(|below| constraints.is_beyond_webpki(below))
        {
            return Err(unsupported(ca, Feature::NAME_CONSTRAINTS));
        }
    }
    let constrained: Vec<_> = path[1..]
        .iter()
        .filter(|ca| ca.extensions().name_constraints.is_some())
        .map(|ca| ca.subject().to_string())
        .collect();
    Err(VerifyError::NameConstraint {
        subject: path[0].subject().to_string(),
        issuer: constrained.join(" and "),
    })
}

pub(super) fn too_many_intermediates(verifier: &PathVerifier<'_>) -> VerifyError {
    VerifyError::TooManyIntermediates {
        subject: verifier.leaf.subject().to_string(),
        count_max: INTERMEDIATES_MAX,
    }
}
