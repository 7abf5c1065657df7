//! [`Truststore`]: the trusted certificates with their sources.
//!
//! The certificates of the node's own chain file come first, then those of
//! `trustedCertificatesPath`, then the system's roots if they are used. Subjects and serial numbers
//! are not used as keys, because common tutorials create certificates with equal ones.

use std::sync::OnceLock;

use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm};

use super::anchor_origin::AnchorOrigin;
use super::error::{NotCaReason, VerifyError};
use super::identity::IdentityRules;
use super::revocation::RevokedKeys;
use super::signature_cache::{CachedAlgorithm, SignatureCache};
use crate::x509::certificate::ParsedCertificate;
use crate::x509::distinguished_name::DistinguishedName;
use crate::x509::names::CertNames;
use crate::x509::signature;

/// The trusted certificates, in the order in which they are tried.
#[derive(Clone, Debug, Default)]
pub(crate) struct Truststore {
    anchors: Vec<TrustedCertificate>,
    /// The identity rules.
    identity: IdentityRules,
    /// The hosts of the contact points. Without an identity rule, a certificate that anybody can
    /// get must have one of them.
    contact_hosts: Vec<ServerName<'static>>,
    revocations: RevokedKeys,
    /// The signature cache, if the nodes of this process share one.
    signature_cache: OnceLock<SignatureCache>,
}

/// A trust anchor.
#[derive(Clone, Debug)]
pub(crate) struct TrustedCertificate {
    certificate: ParsedCertificate,
    origin: AnchorOrigin,
    /// True if it is no longer in the files.
    is_previous: bool,
    /// The reason why it may not sign others, or `Ok` if it may.
    ca_status: Result<(), NotCaReason>,
}

impl Truststore {
    /// Returns an empty truststore. Without identity rules, certificates of public CAs must have
    /// one of these names.
    pub(crate) fn new(identity: IdentityRules, contact_hosts: Vec<ServerName<'static>>) -> Self {
        Self {
            anchors: Vec::new(),
            identity,
            contact_hosts,
            revocations: RevokedKeys::default(),
            signature_cache: OnceLock::new(),
        }
    }

    /// Sets the revoked keys.
    pub(crate) fn set_revocations(&mut self, revocations: RevokedKeys) {
        self.revocations = revocations;
    }

    pub(crate) const fn revocations(&self) -> &RevokedKeys {
        &self.revocations
    }

    /// Sets the shared signature cache, unless one is already set.
    pub(crate) fn set_signature_cache(&self, cache: SignatureCache) {
        let _already = self.signature_cache.set(cache);
    }

    /// Calls `verify`, unless the same signature was valid before.
    pub(crate) fn verify_once<E>(
        &self,
        parts: &[&[u8]],
        verify: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        match self.signature_cache.get() {
            Some(cache) => cache.verify_once(parts, verify),
            None => verify(),
        }
    }

    /// Returns whether `issuer`'s key signed `child`.
    pub(crate) fn has_signed(&self, issuer: &ParsedCertificate, child: &ParsedCertificate) -> bool {
        let signed = child.signed();
        let parts: [&[u8]; 4] = [
            issuer.spki(),
            &signed.message,
            &signed.signature,
            &signed.algorithm,
        ];
        self.verify_once(&parts, || signature::verify_issued(child, issuer))
            .is_ok()
    }

    /// Calls `f` with the signature algorithms for one path search by webpki.
    pub(crate) fn with_algorithms<T>(
        &self,
        f: impl FnOnce(&[&dyn SignatureVerificationAlgorithm]) -> T,
    ) -> T {
        let cached: Vec<_> = (signature::algorithms().all.iter())
            .map(|&inner| CachedAlgorithm::new(inner, self.signature_cache.get()))
            .collect();
        f(&cached.iter().map(|it| it as _).collect::<Vec<_>>())
    }

    /// Returns an error if a certificate of the path is revoked, or the trusted certificate above
    /// them.
    pub(crate) fn check_revocation(&self, path: &[CertificateDer<'_>]) -> Result<(), VerifyError> {
        for der in path {
            let Ok(certificate) = ParsedCertificate::from_der(der) else {
                continue;
            };
            self.revocations.check(&certificate)?;
            let anchors = self
                .find_by_subject(certificate.issuer())
                .map(TrustedCertificate::certificate);
            let issued = |anchor: &&ParsedCertificate| {
                signature::verify_issued(&certificate, anchor).is_ok()
            };
            for anchor in anchors.filter(issued) {
                self.revocations.check(anchor)?;
            }
        }
        Ok(())
    }

    /// Adds certificates after the existing ones.
    pub(crate) fn add(
        &mut self,
        certificates: impl IntoIterator<Item = ParsedCertificate>,
        origin: AnchorOrigin,
    ) {
        let anchors = certificates
            .into_iter()
            .map(|certificate| TrustedCertificate::new(certificate, origin));
        self.anchors.extend(anchors);
    }

    /// Returns the same truststore with other certificates from the chain file.
    pub(crate) fn with_chain_file(&self, chain: Vec<ParsedCertificate>) -> Self {
        let mut other = Self::new(self.identity.clone(), self.contact_hosts.clone());
        other.set_revocations(self.revocations.clone());
        other.add(chain, AnchorOrigin::ChainFile);
        let kept = self
            .anchors
            .iter()
            .filter(|anchor| anchor.origin != AnchorOrigin::ChainFile);
        other.anchors.extend(kept.cloned());
        other
    }

    /// Returns the same truststore, and adds the missing certificates of another one.
    pub(crate) fn with_previous(&self, previous: &Self) -> Self {
        let mut both = self.clone();
        for anchor in &previous.anchors {
            if both.find_by_der(anchor.certificate.der()).next().is_none() {
                both.anchors.push(TrustedCertificate {
                    is_previous: true,
                    ..anchor.clone()
                });
            }
        }
        both
    }

    pub(crate) const fn identity(&self) -> &IdentityRules {
        &self.identity
    }

    pub(crate) fn anchors(&self) -> &[TrustedCertificate] {
        &self.anchors
    }

    /// Returns all trusted certificates with this name.
    pub(crate) fn find_by_subject<'a>(
        &'a self,
        name: &'a DistinguishedName,
    ) -> impl Iterator<Item = &'a TrustedCertificate> {
        self.anchors
            .iter()
            .filter(move |anchor| anchor.certificate.subject() == name)
    }

    /// Returns the trusted certificates that equal this one, byte for byte. There are several if
    /// two files list it.
    pub(crate) fn find_by_der<'a>(
        &'a self,
        der: &'a CertificateDer<'_>,
    ) -> impl Iterator<Item = &'a TrustedCertificate> {
        self.anchors
            .iter()
            .filter(move |anchor| anchor.certificate.der() == der)
    }

    /// Returns whether the subjectAltName of a certificate has the host of a contact point.
    pub(crate) fn has_contact_point_host(&self, der: &CertificateDer<'static>) -> bool {
        let names = CertNames::of(der);
        self.contact_hosts.iter().any(|host| names.has_host(host))
    }
}

impl TrustedCertificate {
    fn new(certificate: ParsedCertificate, origin: AnchorOrigin) -> Self {
        let ca_status = check_anchor_ca(&certificate);
        Self {
            certificate,
            origin,
            is_previous: false,
            ca_status,
        }
    }

    pub(crate) const fn certificate(&self) -> &ParsedCertificate {
        &self.certificate
    }

    pub(crate) const fn origin(&self) -> AnchorOrigin {
        self.origin
    }

    pub(crate) const fn is_previous(&self) -> bool {
        self.is_previous
    }

    /// Returns whether it may sign others.
    pub(crate) const fn ca_status(&self) -> Result<(), NotCaReason> {
        self.ca_status
    }
}

/// Returns whether a version 3 certificate may sign others. It needs `CA:TRUE`, and `keyCertSign`
/// if there is a key usage.
pub(crate) fn check_v3_ca(certificate: &ParsedCertificate) -> Result<(), NotCaReason> {
    let extensions = certificate.extensions();
    if !extensions
        .basic_constraints
        .is_some_and(|constraints| constraints.is_ca)
    {
        return Err(NotCaReason::NoBasicConstraints);
    }
    if extensions
        .key_usage
        .is_some_and(|usage| !usage.key_cert_sign)
    {
        return Err(NotCaReason::NoKeyCertSign);
    }
    Ok(())
}

/// Returns whether a trusted certificate may sign others.
///
/// `openssl x509 -req -signkey` creates roots that don't state their purpose: version 1 up to
/// OpenSSL 3.1, and version 3 with only a key identifier since 3.2. These may sign if they are
/// self-signed. Comparing names isn't enough to establish that, since accepting OpenSSL's default
/// answers gives the CA and all of its nodes the same name.
pub(crate) fn check_anchor_ca(certificate: &ParsedCertificate) -> Result<(), NotCaReason> {
    if certificate.extensions().states_purpose() {
        check_v3_ca(certificate)
    } else if is_self_signed(certificate) {
        Ok(())
    } else {
        Err(NotCaReason::NotSelfSigned)
    }
}

/// Returns whether a certificate is signed by its own key and has its own name as the issuer.
pub(crate) fn is_self_signed(certificate: &ParsedCertificate) -> bool {
    certificate.is_self_issued() && signature::verify_issued(certificate, certificate).is_ok()
}
