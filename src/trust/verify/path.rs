//! Decides whether a peer's certificates lead to a trusted certificate. This is a pure function of
//! truststore, bytes, role and time.
//!
//! A peer is accepted if the truststore has its certificate, or if a path of signatures leads from
//! it to a trusted CA, through CAs that the peer sent (RFC 5280 §6.1). Names only suggest
//! candidates, and signatures decide. A wrong candidate does not end the search, and the error has
//! the most helpful failure. The search has limits, so a malicious chain costs at most about 25 ms.
//!
//! `docs/SECURITY.md` lists the differences from stock webpki, with their reasons.

use std::time::Duration;

use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};

use super::anchor_origin::AnchorOrigin;
use super::error::{NotCaReason, VerifyError};
use super::identity::PeerClaims;
use super::truststore::{TrustedCertificate, Truststore, check_v3_ca};
use super::verified_peer::VerifiedPeer;
use crate::x509::certificate::{CertVersion, ParsedCertificate};
use crate::x509::name_constraints::NameConstraints;
use crate::x509::names::CertNames;
use crate::x509::peer_role::PeerRole;
use crate::x509::signature::{self, SignatureError};
use phalanx_time::Timestamp;

/// A peer's own certificate, and the proof that it was verified.
pub(crate) struct VerifiedLeaf {
    pub(crate) leaf: ParsedCertificate,
    pub(crate) peer: VerifiedPeer,
}

/// Verifies the certificates that a peer has presented. Its own must be the first, and the others
/// may have any order. A path must lead to a trusted certificate, and the certificate must permit
/// what the peer claims.
///
/// A validity period is reported as the error only if nothing else is wrong. Callers tolerate that
/// error in existing members, so it must not hide a revoked or removed CA.
pub(crate) fn verify(
    truststore: &Truststore,
    chain: &[CertificateDer<'_>],
    role: PeerRole,
    claims: &PeerClaims<'_>,
    now: Timestamp,
) -> Result<VerifiedLeaf, VerifyError> {
    let result = verify_at(truststore, chain, role, claims, Some(now));
    if let Err(VerifyError::Expired { .. } | VerifyError::NotYetValid { .. }) = result {
        verify_at(truststore, chain, role, claims, None)?;
    }
    result
}

/// Like [`verify`], but reports the first error found, and ignores validity periods without `now`.
fn verify_at(
    truststore: &Truststore,
    chain: &[CertificateDer<'_>],
    role: PeerRole,
    claims: &PeerClaims<'_>,
    now: Option<Timestamp>,
) -> Result<VerifiedLeaf, VerifyError> {
    let (first, others) = chain.split_first().ok_or(VerifyError::NoCertificate)?;
    if chain.len() > SENT_MAX {
        return Err(VerifyError::TooManyCertificates {
            count: chain.len(),
            count_max: SENT_MAX,
        });
    }
    let leaf =
        ParsedCertificate::from_der(first).map_err(|problem| VerifyError::BadCertificate {
            position: 1,
            problem,
        })?;
    truststore.revocations().check(&leaf)?;
    check_end_entity(&leaf, role, now)?;
    let (sent, unreadable) = read_others(&leaf, others);
    let mut builder = CertPathBuilder {
        truststore,
        sent: &sent,
        leaf: &leaf,
        role,
        now,
        path: Vec::new(),
        checks: 0,
        failure: unreadable,
    };
    match builder.run() {
        Some(anchor) => {
            let rules = truststore.identity();
            let subject = leaf.subject().to_string();
            let mut names = CertNames::of(leaf.der());
            rules.authorize(&subject, &names, claims)?;
            if let Some(ca) = builder.find_ca_excluding_common_names(anchor, &names) {
                names = names.without_common_names();
                let verdict = rules.authorize(&subject, &names, claims);
                verdict.map_err(|_| VerifyError::NameConstraint {
                    subject,
                    issuer: ca.subject().to_string(),
                })?;
            }
            let peer = VerifiedPeer::new(&leaf, names, &builder.path, anchor);
            Ok(VerifiedLeaf { peer, leaf })
        }
        None => Err(builder.into_failure()),
    }
}

/// Looks for the CA of a certificate, even if the certificate itself is trusted.
///
/// # Errors
///
/// [`VerifyError`] if there is no such CA.
pub(crate) fn check_issuer(
    truststore: &Truststore,
    leaf: &ParsedCertificate,
    now: Timestamp,
) -> Result<(), VerifyError> {
    let mut builder = CertPathBuilder {
        truststore,
        sent: &[],
        leaf,
        role: PeerRole::Server,
        now: Some(now),
        path: Vec::new(),
        checks: 0,
        failure: None,
    };
    match builder.find_anchor(leaf) {
        Some(_) => Ok(()),
        None => Err(builder.into_failure()),
    }
}

/// Checks the rules for a peer's own certificate. They also apply if it is a trusted certificate.
pub(crate) fn check_end_entity(
    leaf: &ParsedCertificate,
    role: PeerRole,
    now: Option<Timestamp>,
) -> Result<(), VerifyError> {
    check_common(leaf, role, now)?;
    let subject = || leaf.subject().to_string();
    if leaf
        .extensions()
        .key_usage
        .is_some_and(|usage| !usage.digital_signature)
    {
        return Err(VerifyError::NotForHandshake { subject: subject() });
    }
    match signature::unusable_key(leaf.spki()) {
        Some(key) => Err(VerifyError::WeakKey {
            subject: subject(),
            key,
        }),
        None => Ok(()),
    }
}

/// Checks the rules for every certificate on a path, including the trusted one.
fn check_common(
    certificate: &ParsedCertificate,
    role: PeerRole,
    now: Option<Timestamp>,
) -> Result<(), VerifyError> {
    let subject = || certificate.subject().to_string();
    let validity = certificate.validity();
    if now.is_some_and(|now| now < validity.not_before) {
        return Err(VerifyError::NotYetValid {
            subject: subject(),
            not_before: validity.not_before,
        });
    }
    if now.is_some_and(|now| now > validity.not_after) {
        return Err(VerifyError::Expired {
            subject: subject(),
            not_after: validity.not_after,
        });
    }
    let extensions = certificate.extensions();
    if let Some(oid) = &extensions.unknown_critical {
        return Err(VerifyError::UnknownCriticalExtension {
            subject: subject(),
            oid: oid.clone(),
        });
    }
    if extensions
        .extended_key_usage
        .is_some_and(|usage| !usage.allows(role))
    {
        return Err(VerifyError::WrongUsage {
            subject: subject(),
            role,
        });
    }
    Ok(())
}

/// Reads the other certificates of the peer, each only once. Also returns the first error.
fn read_others(
    leaf: &ParsedCertificate,
    others: &[CertificateDer<'_>],
) -> (Vec<ParsedCertificate>, Option<VerifyError>) {
    let mut read: Vec<ParsedCertificate> = Vec::new();
    let mut unreadable = None;
    for (index, der) in others.iter().enumerate() {
        if leaf.der() == der || read.iter().any(|existing| existing.der() == der) {
            continue;
        }
        match ParsedCertificate::from_der(der) {
            Ok(certificate) => read.push(certificate),
            Err(problem) => {
                let position = index + 2;
                unreadable.get_or_insert(VerifyError::BadCertificate { position, problem });
            }
        }
    }
    (read, unreadable)
}

/// A depth-first search from the peer's certificate to a trusted certificate.
struct CertPathBuilder<'a> {
    truststore: &'a Truststore,
    sent: &'a [ParsedCertificate],
    leaf: &'a ParsedCertificate,
    role: PeerRole,
    /// The time to check validity periods against, or `None` to ignore them.
    now: Option<Timestamp>,
    /// The intermediates of the current path, the issuer of the peer's certificate first.
    path: Vec<&'a ParsedCertificate>,
    /// The number of signature checks so far.
    checks: usize,
    /// The most helpful failure so far.
    failure: Option<VerifyError>,
}

impl<'a> CertPathBuilder<'a> {
    fn run(&mut self) -> Option<&'a TrustedCertificate> {
        let listed = self.truststore.find_by_der(self.leaf.der()).find(|anchor| {
            anchor.origin() != AnchorOrigin::SystemRoots || self.check_public_ca(anchor).is_ok()
        });
        listed.or_else(|| self.find_anchor(self.leaf))
    }

    /// Finds a trusted certificate above `child`, the last certificate of the current path. `path`
    /// then has the intermediates.
    fn find_anchor(&mut self, child: &'a ParsedCertificate) -> Option<&'a TrustedCertificate> {
        let mut known = false;
        for anchor in self.truststore.find_by_subject(child.issuer()) {
            let verdict = self
                .check_issued(child, anchor.certificate(), anchor.ca_status())
                .and_then(|()| self.check_whole_path(anchor));
            match verdict {
                Ok(()) => return Some(anchor),
                Err(failure) => known |= self.record_candidate_failure(failure, anchor.ca_status()),
            }
        }
        let sent = self.sent;
        for candidate in sent.iter().filter(|sent| sent.subject() == child.issuer()) {
            if self
                .path
                .iter()
                .any(|existing| std::ptr::eq(*existing, candidate))
            {
                continue;
            }
            let ca_status = check_intermediate_ca(candidate);
            let verdict = self
                .check_depth()
                .and_then(|()| self.check_issued(child, candidate, ca_status));
            if let Err(failure) = verdict {
                known |= self.record_candidate_failure(failure, ca_status);
                continue;
            }
            known = true;
            self.path.push(candidate);
            if let Some(anchor) = self.find_anchor(candidate) {
                return Some(anchor);
            }
            self.path.pop();
        }
        if !known {
            self.record_failure(self.unknown_issuer());
        }
        None
    }

    /// Records why a certificate with the issuer's name did not sign another one. Returns whether
    /// it was a candidate. If it is not a CA and has signed nothing, it may have the same name by
    /// accident.
    fn record_candidate_failure(
        &mut self,
        failure: VerifyError,
        ca_status: Result<(), NotCaReason>,
    ) -> bool {
        let is_name_collision =
            ca_status.is_err() && matches!(failure, VerifyError::BadSignature { .. });
        if !is_name_collision {
            self.record_failure(failure);
        }
        !is_name_collision
    }

    /// Checks that `issuer` has signed `child`, and may do so at this position. The signature is
    /// checked first, so that another certificate with the same name causes no misleading error.
    fn check_issued(
        &mut self,
        child: &ParsedCertificate,
        issuer: &ParsedCertificate,
        ca_status: Result<(), NotCaReason>,
    ) -> Result<(), VerifyError> {
        if self.checks == SIGNATURE_CHECKS_MAX {
            let subject = self.leaf.subject().to_string();
            return Err(VerifyError::TooComplex {
                subject,
                checks_max: SIGNATURE_CHECKS_MAX,
            });
        }
        self.checks += 1;
        let subject = || child.subject().to_string();
        let named = || issuer.subject().to_string();
        let signed = child.signed();
        let parts: [&[u8]; 4] = [
            issuer.spki(),
            &signed.message,
            &signed.signature,
            &signed.algorithm,
        ];
        let verified = self
            .truststore
            .verify_once(&parts, || signature::verify_issued(child, issuer));
        verified.map_err(|fault| match fault {
            SignatureError::Bad => VerifyError::BadSignature {
                subject: subject(),
                issuer: named(),
            },
            SignatureError::Weak(algorithm) => VerifyError::WeakSignature {
                subject: subject(),
                algorithm,
            },
        })?;
        self.truststore.revocations().check(issuer)?;
        ca_status.map_err(|cause| VerifyError::NotCa {
            subject: subject(),
            issuer: named(),
            cause,
        })?;
        check_common(issuer, self.role, self.now)?;
        let allowed = issuer
            .extensions()
            .basic_constraints
            .and_then(|constraints| constraints.path_len_max);
        match allowed.map(|allowed| usize::try_from(allowed).unwrap_or(usize::MAX)) {
            Some(len_max) if self.path.len() > len_max => Err(VerifyError::PathLength {
                subject: subject(),
                len_max,
                limited_by: named(),
            }),
            _ => Ok(()),
        }
    }

    fn check_depth(&self) -> Result<(), VerifyError> {
        if self.path.len() < INTERMEDIATES_MAX {
            return Ok(());
        }
        Err(VerifyError::PathLength {
            subject: self.leaf.subject().to_string(),
            len_max: INTERMEDIATES_MAX,
            limited_by: "this node".to_owned(),
        })
    }

    fn check_whole_path(&self, anchor: &TrustedCertificate) -> Result<(), VerifyError> {
        self.check_name_constraints(anchor)?;
        self.check_public_ca(anchor)
    }

    /// Checks the names of the peer's certificate against the name constraints of each CA on the
    /// path.
    fn check_name_constraints(&self, anchor: &TrustedCertificate) -> Result<(), VerifyError> {
        let signer = self
            .path
            .first()
            .copied()
            .unwrap_or_else(|| anchor.certificate());
        match self
            .constrained(anchor)
            .find(|ca| !self.satisfies_constraints(ca, signer))
        {
            None => Ok(()),
            Some(ca) => Err(VerifyError::NameConstraint {
                subject: self.leaf.subject().to_string(),
                issuer: ca.subject().to_string(),
            }),
        }
    }

    /// Returns the CAs of the path with name constraints.
    fn constrained<'b>(
        &'b self,
        anchor: &'b TrustedCertificate,
    ) -> impl Iterator<Item = &'b ParsedCertificate> {
        self.path
            .iter()
            .copied()
            .chain([anchor.certificate()])
            .filter(|ca| ca.extensions().has_name_constraints)
    }

    /// Returns a CA that may not sign the common names of the peer, if there is one. This matters
    /// only if an identity rule needs the common name.
    fn find_ca_excluding_common_names<'b>(
        &'b self,
        anchor: &'b TrustedCertificate,
        names: &CertNames,
    ) -> Option<&'b ParsedCertificate> {
        let permits = |ca: &&ParsedCertificate| {
            constraints_of(ca).is_some_and(|constraints| constraints.permits_common_names(names))
        };
        let is_listed = anchor.certificate().der() == self.leaf.der();
        self.constrained(anchor)
            .filter(|_| !is_listed)
            .find(|ca| !permits(ca))
    }

    /// Calls webpki with only the peer's certificate and `signer`, which has signed it, as if
    /// `signer` had the constraints of `ca`. Therefore webpki checks nothing else of the
    /// path, which has already passed our own rules.
    fn satisfies_constraints(&self, ca: &ParsedCertificate, signer: &ParsedCertificate) -> bool {
        let (Ok(leaf), Ok(signer), Some(constraints)) = (
            EndEntityCert::try_from(self.leaf.der()),
            anchor_from_trusted_cert(signer.der()),
            constraints_of(ca),
        ) else {
            return false;
        };
        let anchor = TrustAnchor {
            subject: leaf.issuer().into(),
            subject_public_key_info: signer.subject_public_key_info,
            name_constraints: constraints.for_webpki().map(Into::into),
        };
        let usage = match self.role {
            PeerRole::Client => KeyUsage::client_auth(),
            PeerRole::Server => KeyUsage::server_auth(),
        };
        let now = self.now.unwrap_or_else(|| self.leaf.validity().not_before);
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now.as_secs()));
        let algorithms = signature::algorithms().all;
        constraints.permits(self.leaf.subject(), &CertNames::of(self.leaf.der()))
            && leaf
                .verify_for_usage(algorithms, &[anchor], &[], now, usage, None, None)
                .is_ok()
    }

    /// Refuses certificates that anybody can get from a public CA, unless an identity rule matches,
    /// or they have the host of a contact point. Rules are checked after the path was found. The
    /// certificate itself shows that its CA is public, so all nodes make the same decision.
    fn check_public_ca(&self, anchor: &TrustedCertificate) -> Result<(), VerifyError> {
        let is_publicly_trusted = anchor.origin() == AnchorOrigin::SystemRoots
            || self.leaf.extensions().is_publicly_trusted;
        if !is_publicly_trusted
            || !self.truststore.identity().is_empty()
            || self.truststore.has_contact_point_host(self.leaf.der())
        {
            return Ok(());
        }
        Err(VerifyError::NameMismatch {
            subject: self.leaf.subject().to_string(),
            root: anchor.certificate().subject().to_string(),
        })
    }

    /// Returns the error for an unknown issuer. It names the last certificate of the path that has
    /// another issuer than itself.
    fn unknown_issuer(&self) -> VerifyError {
        let leaf = self.leaf;
        let above = self.path.iter().rev().find(|ca| !ca.is_self_issued());
        VerifyError::UnknownIssuer {
            subject: match above {
                None => leaf.subject().to_string(),
                Some(ca) => format!("{} (above {})", ca.subject(), leaf.subject()),
            },
            issuer: above.map_or(leaf, |above| *above).issuer().to_string(),
            anchors: self.truststore.anchors().len(),
        }
    }

    fn record_failure(&mut self, failure: VerifyError) {
        if self
            .failure
            .as_ref()
            .is_none_or(|current| error_rank(&failure) > error_rank(current))
        {
            self.failure = Some(failure);
        }
    }

    fn into_failure(self) -> VerifyError {
        let unknown = self.unknown_issuer();
        self.failure.unwrap_or(unknown)
    }
}

/// Returns the name constraints of a CA, or `None` if they cannot be read.
fn constraints_of(ca: &ParsedCertificate) -> Option<NameConstraints> {
    let anchor = anchor_from_trusted_cert(ca.der()).ok()?;
    NameConstraints::read(anchor.name_constraints.as_deref().unwrap_or_default())
}

/// Checks that a certificate from the peer may sign others. A certificate of version 1 may not,
/// because it has no field for that and is not trusted itself.
fn check_intermediate_ca(certificate: &ParsedCertificate) -> Result<(), NotCaReason> {
    match certificate.version() {
        CertVersion::V1 => Err(NotCaReason::Version1Intermediate),
        CertVersion::V3 => check_v3_ca(certificate),
    }
}

/// Returns how helpful a failure is. A failure after a valid signature concerns the right path.
const fn error_rank(failure: &VerifyError) -> u8 {
    match failure {
        VerifyError::Revoked { .. } => 8,
        VerifyError::Expired { .. }
        | VerifyError::NotYetValid { .. }
        | VerifyError::NameMismatch { .. } => 7,
        VerifyError::NotCa { .. } => 6,
        VerifyError::NameConstraint { .. }
        | VerifyError::PathLength { .. }
        | VerifyError::UnknownCriticalExtension { .. } => 5,
        VerifyError::WrongUsage { .. } => 4,
        VerifyError::WeakSignature { .. } => 3,
        VerifyError::BadSignature { .. } | VerifyError::TooComplex { .. } => 2,
        VerifyError::BadCertificate { .. } => 1,
        _ => 0,
    }
}

/// The most certificates from a peer, including its own.
const SENT_MAX: usize = 48;
/// The most certificates between the peer's own and the trusted one.
const INTERMEDIATES_MAX: usize = 8;
/// The most signature checks for one peer. In the worst case, they take about 5 ms with RSA-2048
/// and 25 ms with P-521, including the parsing.
const SIGNATURE_CHECKS_MAX: usize = 64;
