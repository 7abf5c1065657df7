//! Works out which listed certificates the operator has withdrawn.
//!
//! A certificate is withdrawn by revoking its key or by disabling it in its trust settings. Since
//! paths end at the first listed certificate, the withdrawal must also be passed down to the listed
//! certificates below it. It applies to certificates rather than keys, so a cross-signed CA keeps
//! working as long as one of its listed certificates is unaffected. A CA that the
//! operator hasn't listed can still link the two, if the peer includes it in its chain.

use std::collections::{BTreeMap, BTreeSet};

use super::ca::{check_anchor_ca, is_self_signed};
use super::error::VerifyError;
use super::issuers::Issuers;
use super::revocation::RevocationList;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::distinguished_name::{DistinguishedName, reachable};
use crate::x509::fingerprint::Fingerprint;

/// Limits the signature checks that a peer's unlisted CAs can cause.
const LINKS_MAX: usize = 8;

/// The keys and certificates that the operator has withdrawn directly.
#[derive(Clone, Debug, Default)]
pub(crate) struct Withdrawn {
    revocations: RevocationList,
    /// The [`grant`] of each disabled certificate.
    disabled: BTreeSet<(Fingerprint, DistinguishedName)>,
}

impl Withdrawn {
    pub(crate) fn new<'a>(
        revocations: RevocationList,
        disabled: impl Iterator<Item = &'a ParsedCertificate>,
    ) -> Self {
        Self {
            revocations,
            disabled: disabled.map(grant).collect(),
        }
    }

    pub(crate) const fn revocations(&self) -> &RevocationList {
        &self.revocations
    }

    /// Fails if the certificate itself is revoked or disabled, regardless of its issuer.
    pub(crate) fn check(&self, certificate: &ParsedCertificate) -> Result<(), VerifyError> {
        self.revocations.check(certificate)?;
        if !self.disabled.is_empty() && self.disabled.contains(&grant(certificate)) {
            let subject = certificate.subject().to_string();
            return Err(VerifyError::Disabled { subject });
        }
        Ok(())
    }

    /// Fails if `certificate` would be withdrawn, had the CAs that a peer `sent` been listed too.
    ///
    /// This complements the [`verdicts`] on the listed certificates, which must be checked as well.
    pub(crate) fn check_above<'a>(
        &self,
        certificate: &'a ParsedCertificate,
        listed: impl Iterator<Item = &'a ParsedCertificate> + Clone,
        sent: impl Iterator<Item = &'a ParsedCertificate>,
    ) -> Result<(), VerifyError> {
        let is_unlisted = |ca: &&ParsedCertificate| listed.clone().all(|it| it.der() != ca.der());
        let unlisted: Vec<_> = sent.filter(is_unlisted).collect();
        if unlisted.is_empty() {
            return Ok(());
        }
        let known = listed.clone().chain(unlisted.iter().copied());
        let upwards = known.map(|ca| (ca.subject(), ca.issuer()));
        let names = reachable(vec![certificate.issuer()], upwards);
        let is_above = |ca: &&ParsedCertificate| names.contains(&ca.subject());
        let links: Vec<_> = unlisted.into_iter().filter(is_above).collect();
        if links.is_empty() {
            return Ok(());
        }
        let mut related = vec![certificate];
        // A withdrawn CA may have signed one of the links under another name.
        related.extend(listed.filter(|ca| is_above(ca) || self.check(ca).is_err()));
        related.extend(links.into_iter().take(LINKS_MAX));
        verdicts(&related, self).swap_remove(0)
    }
}

/// Identifies a certificate by its key and issuer, which a renewal keeps but cross-signing doesn't.
fn grant(certificate: &ParsedCertificate) -> (Fingerprint, DistinguishedName) {
    let key = Fingerprint::of(certificate.spki());
    (key, certificate.issuer().clone())
}

/// Returns a verdict for each of `listed`. A certificate below a withdrawn CA gets that CA's error.
pub(crate) fn verdicts(
    listed: &[&ParsedCertificate],
    direct: &Withdrawn,
) -> Vec<Result<(), VerifyError>> {
    let mut verdicts: Vec<_> = listed.iter().map(|it| direct.check(it)).collect();
    let (mut withdrawn, others): (Vec<_>, Vec<_>) =
        (0..listed.len()).partition(|&index| verdicts[index].is_err());
    if withdrawn.is_empty() {
        return verdicts;
    }

    // Withdraw everything below a withdrawn CA. A root depends on nobody, even if its key is also
    // cross-signed.
    let issuers = Issuers::new(listed.iter().copied());
    let mut by_issuer_key = BTreeMap::<Option<&[u8]>, Vec<usize>>::new();
    for index in others.into_iter().filter(|&it| !is_self_signed(listed[it])) {
        let key = issuers.key_of(listed[index]);
        by_issuer_key.entry(key).or_default().push(index);
    }
    let mut orphans = by_issuer_key.remove(&None).unwrap_or_default();
    // For each key, the withdrawn certificates that it signed, and the CA that withdrew them.
    let mut children = BTreeMap::<&[u8], Vec<(usize, usize)>>::new();
    while let Some(ca) = withdrawn.pop() {
        let key: &[u8] = listed[ca].spki();
        let mut signed = by_issuer_key.remove(&Some(key)).unwrap_or_default();
        signed
            .extend(orphans.extract_if(.., |it| issuers.may_have_signed(listed[ca], listed[*it])));
        for child in signed {
            verdicts[child] = verdicts[ca].clone();
            withdrawn.push(child);
            children.entry(key).or_default().push((child, ca));
        }
    }

    // Restore whatever an unaffected certificate for the same CA still vouches for. Going in this
    // order stops CAs that have cross-signed each other from keeping each other trusted.
    let mut trusted: Vec<_> = (0..listed.len())
        .filter(|&index| verdicts[index].is_ok())
        .collect();
    while let Some(ca) = trusted.pop().map(|index| listed[index]) {
        if let Some(signed) = children.get_mut(&**ca.spki())
            && check_anchor_ca(ca).is_ok()
        {
            let is_same_ca = |&mut (child, withdrawn): &mut (usize, usize)| {
                [listed[child].issuer(), listed[withdrawn].subject()].contains(&ca.subject())
            };
            for (child, _) in signed.extract_if(.., is_same_ca) {
                verdicts[child] = Ok(());
                trusted.push(child);
            }
        }
    }
    verdicts
}
