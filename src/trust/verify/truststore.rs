//! The set of certificates that a node trusts.
//!
//! Certificates from the node's chain file come first, then those from `trustedCertificatesPath`,
//! then the system roots if they are in use. They aren't indexed by subject or serial number,
//! because popular tutorials produce certificates in which both are identical.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::iter::repeat;
use std::sync::{Arc, OnceLock};

use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm};

use super::anchor_origin::AnchorOrigin;
use super::ca::check_anchor_ca;
use super::constraints::InheritedConstraints;
use super::error::{NotCaReason, VerifyError};
use super::identity::IdentityRules;
use super::revocation::RevocationList;
use super::signature_cache::{CachedAlgorithm, SignatureCache};
use super::withdrawal::{self, Withdrawn};
use crate::x509::certificate::ParsedCertificate;
use crate::x509::distinguished_name::DistinguishedName;
use crate::x509::fingerprint::Fingerprint;
use crate::x509::name_constraints::NameConstraints;
use crate::x509::names::CertNames;
use crate::x509::signature;
use phalanx_common::Timestamp;

/// The trusted certificates, in the order they are tried, and the rules that go with them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Truststore {
    anchors: Vec<TrustedCertificate>,
    /// The only peer certificates that previous anchors still vouch for.
    retained: Arc<BTreeSet<Fingerprint>>,
    identity: IdentityRules,
    contact_hosts: Vec<ServerName<'static>>,
    withdrawn: Withdrawn,
    /// Set if the nodes in this process share a cache.
    signature_cache: OnceLock<SignatureCache>,
}

/// A trust anchor.
#[derive(Clone, Debug)]
pub(crate) struct TrustedCertificate {
    certificate: ParsedCertificate,
    origin: AnchorOrigin,
    /// Whether the certificate was carried over from the previous files during a rotation.
    is_previous: bool,
    /// Whether the certificate may act as a CA, and if not, why.
    ca_status: Result<(), NotCaReason>,
    /// An error if the certificate, or a listed CA that it depends on, is revoked or disabled.
    withdrawal: Result<(), VerifyError>,
    /// The listed CAs whose name constraints this certificate may inherit.
    constraints: Arc<InheritedConstraints>,
}

impl Truststore {
    pub(crate) fn new(identity: IdentityRules, contact_hosts: Vec<ServerName<'static>>) -> Self {
        Self {
            anchors: Vec::new(),
            retained: Arc::default(),
            identity,
            contact_hosts,
            withdrawn: Withdrawn::default(),
            signature_cache: OnceLock::new(),
        }
    }

    /// Replaces the revocation list, and decides what each anchor inherits from the CAs above it.
    pub(crate) fn set_revocations(&mut self, revocations: RevocationList) {
        let listed: Vec<_> = self.anchors.iter().map(|it| &it.certificate).collect();
        let disabled = (listed.iter().copied()).filter(|it| !it.trust_settings().allows_nodes());
        self.withdrawn = Withdrawn::new(revocations, disabled);
        let inherit = |listed: &[&ParsedCertificate]| {
            let verdicts = withdrawal::verdicts(listed, &self.withdrawn);
            let is_withdrawn = verdicts.iter().map(Result::is_err);
            let constraints = InheritedConstraints::new(listed.iter().copied().zip(is_withdrawn));
            verdicts.into_iter().zip(repeat(Arc::new(constraints)))
        };
        // Previous anchors come last. They must not affect the current ones, so that a reload gives
        // the same result as a restart.
        let current = self.anchors.partition_point(|anchor| !anchor.is_previous);
        let mut all: Vec<_> = inherit(&listed[..current]).collect();
        if current < listed.len() {
            all.extend(inherit(&listed).skip(current));
        }
        for (anchor, inherited) in self.anchors.iter_mut().zip(all) {
            (anchor.withdrawal, anchor.constraints) = inherited;
        }
    }

    /// Decides again what each anchor inherits. Must be called whenever anchors are added.
    fn link_anchors(&mut self) {
        self.set_revocations(self.revocations().clone());
    }

    pub(crate) const fn withdrawn(&self) -> &Withdrawn {
        &self.withdrawn
    }

    pub(crate) const fn revocations(&self) -> &RevocationList {
        self.withdrawn.revocations()
    }

    /// Sets the shared signature cache, unless one is already set.
    pub(crate) fn set_signature_cache(&self, cache: SignatureCache) {
        let _already = self.signature_cache.set(cache);
    }

    /// Calls `verify` unless the shared cache already knows the signature to be valid.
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

    /// Calls `f` with signature algorithms that cache their results for one webpki path search.
    pub(crate) fn with_algorithms<T>(
        &self,
        f: impl FnOnce(&[&dyn SignatureVerificationAlgorithm]) -> T,
    ) -> T {
        let cached: Vec<_> = (signature::algorithms().all.iter())
            .map(|&inner| CachedAlgorithm::new(inner, self.signature_cache.get()))
            .collect();
        f(&cached.iter().map(|it| it as _).collect::<Vec<_>>())
    }

    /// Fails if any certificate in `path` has been withdrawn, or was signed by a withdrawn trust
    /// anchor.
    pub(crate) fn check_withdrawal(&self, path: &[CertificateDer<'_>]) -> Result<(), VerifyError> {
        for der in path {
            let Ok(certificate) = ParsedCertificate::from_der(der) else {
                continue;
            };
            self.withdrawn.check(&certificate)?;
            for anchor in self.find_by_subject(certificate.issuer()) {
                if anchor.withdrawal.is_err() && self.has_signed(&anchor.certificate, &certificate)
                {
                    return anchor.check_not_withdrawn();
                }
            }
        }
        Ok(())
    }

    /// Fails if the certificates that a peer `sent` link `anchor` to a withdrawn CA.
    pub(crate) fn check_above<'a>(
        &'a self,
        anchor: &'a TrustedCertificate,
        sent: impl Iterator<Item = &'a ParsedCertificate>,
    ) -> Result<(), VerifyError> {
        let listed = (self.anchors.iter()).filter(|it| anchor.is_previous || !it.is_previous);
        let listed = listed.map(TrustedCertificate::certificate);
        (self.withdrawn).check_above(&anchor.certificate, listed, sent)
    }

    pub(crate) fn add(
        &mut self,
        certificates: impl IntoIterator<Item = ParsedCertificate>,
        origin: AnchorOrigin,
    ) {
        let anchors = certificates
            .into_iter()
            .map(|certificate| TrustedCertificate::new(certificate, origin));
        self.anchors.extend(anchors);
        self.link_anchors();
    }

    /// Returns a copy with the chain file's certificates replaced by `chain`.
    pub(crate) fn with_chain_file(&self, chain: Vec<ParsedCertificate>) -> Self {
        let mut other = Self::new(self.identity.clone(), self.contact_hosts.clone());
        other.add(chain, AnchorOrigin::ChainFile);
        let kept = self
            .anchors
            .iter()
            .filter(|anchor| anchor.origin != AnchorOrigin::ChainFile);
        other.anchors.extend(kept.cloned());
        other.set_revocations(self.revocations().clone());
        other
    }

    /// Returns a copy in which `previous`'s anchors still vouch for the `retained` certificates.
    pub(crate) fn with_previous(
        &self,
        previous: &Self,
        retained: impl IntoIterator<Item = Fingerprint>,
    ) -> Self {
        let mut both = self.clone();
        Arc::make_mut(&mut both.retained).extend(retained);
        let mut present: BTreeSet<_> = self.anchors.iter().map(TrustedCertificate::id).collect();
        for anchor in &previous.anchors {
            // A system root only vouches for listed hosts, so it can't stand in for a listed CA.
            let (der, is_system_root) = anchor.id();
            if !present.contains(&(der, false)) && present.insert((der, is_system_root)) {
                both.anchors.push(TrustedCertificate {
                    is_previous: true,
                    ..anchor.clone()
                });
            }
        }
        both.link_anchors();
        both
    }

    /// Returns the truststore that applies to a peer's certificate.
    ///
    /// This is what stops a removed CA from admitting new certificates. Unless `leaf` was retained,
    /// the previous anchors are left out, so it gets the same verdict as it would after a restart.
    pub(crate) fn for_leaf(&self, leaf: &CertificateDer<'_>) -> Cow<'_, Self> {
        let has_previous = self.anchors.iter().any(TrustedCertificate::is_previous);
        if !has_previous || self.retained.contains(&Fingerprint::of(leaf)) {
            return Cow::Borrowed(self);
        }
        let mut files = self.clone();
        files.anchors.retain(|anchor| !anchor.is_previous);
        Cow::Owned(files)
    }

    pub(crate) const fn identity(&self) -> &IdentityRules {
        &self.identity
    }

    pub(crate) fn anchors(&self) -> &[TrustedCertificate] {
        &self.anchors
    }

    pub(crate) fn find_by_subject<'a>(
        &'a self,
        name: &'a DistinguishedName,
    ) -> impl Iterator<Item = &'a TrustedCertificate> {
        self.anchors
            .iter()
            .filter(move |anchor| anchor.certificate.subject() == name)
    }

    /// Finds byte-for-byte matches. There can be several if more than one file lists the
    /// certificate.
    pub(crate) fn find_by_der<'a>(
        &'a self,
        der: &'a CertificateDer<'_>,
    ) -> impl Iterator<Item = &'a TrustedCertificate> {
        self.anchors
            .iter()
            .filter(move |anchor| anchor.certificate.der() == der)
    }

    /// Returns whether `names` cover a contact point's host, or the host in a `dns` or `ip` rule.
    pub(crate) fn lists_host(&self, names: &CertNames, member_id: Option<&str>) -> bool {
        self.contact_hosts.iter().any(|host| names.has_host(host))
            || self.identity.lists_host(names, member_id)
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
            withdrawal: Ok(()),
            constraints: Arc::default(),
        }
    }

    /// Returns the certificate's bytes, and whether it is a system root.
    fn id(&self) -> (&[u8], bool) {
        let is_system_root = self.origin == AnchorOrigin::SystemRoots;
        (self.certificate.der(), is_system_root)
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

    pub(crate) const fn ca_status(&self) -> Result<(), NotCaReason> {
        self.ca_status
    }

    /// Fails if the certificate, or a listed CA that it depends on, is revoked or disabled.
    pub(crate) fn check_not_withdrawn(&self) -> Result<(), VerifyError> {
        self.withdrawal.clone()
    }

    /// Returns a listed CA above this one whose name constraints fail the test `permits`.
    pub(crate) fn find_violated(
        &self,
        now: Timestamp,
        permits: impl Fn(NameConstraints<'_>) -> bool,
    ) -> Option<&ParsedCertificate> {
        (self.constraints).find_violated(&self.certificate, now, permits)
    }
}
