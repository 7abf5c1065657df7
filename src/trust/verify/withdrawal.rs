//! Works out which listed certificates the operator has withdrawn.
//!
//! A certificate is withdrawn by revoking its key or by disabling it in its trust settings. Since
//! paths end at the first listed certificate, the withdrawal must also be passed down to the listed
//! certificates below it. It applies to certificates rather than keys, so a cross-signed CA keeps
//! working as long as one of its listed certificates is unaffected. A CA that the
//! operator hasn't listed can still link the two, if the peer includes it in its chain.

use std::collections::{BTreeMap, BTreeSet};

use super::error::VerifyError;
use super::revocation::RevocationList;
use super::truststore::{check_anchor_ca, is_self_signed};
use crate::x509::certificate::ParsedCertificate;
use crate::x509::distinguished_name::{DistinguishedName, reachable};
use crate::x509::fingerprint::Fingerprint;
use crate::x509::signature::{SignatureError, unusable_key, verify_issued};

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
        let mut related = vec![certificate];
        related.extend(listed.filter(is_above));
        related.extend(unlisted.into_iter().filter(is_above).take(LINKS_MAX));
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
    let is_ca = |index: usize| check_anchor_ca(listed[index]).is_ok();
    let ca_id = |index: usize| (listed[index].subject(), &**listed[index].spki());

    // Withdraw everything below a withdrawn CA. A root depends on nobody, even if its key is also
    // cross-signed.
    let mut by_issuer = BTreeMap::<&DistinguishedName, Vec<usize>>::new();
    for index in others.into_iter().filter(|&it| !is_self_signed(listed[it])) {
        let issuer = listed[index].issuer();
        by_issuer.entry(issuer).or_default().push(index);
    }
    let mut children = BTreeMap::new();
    while let Some(ca) = withdrawn.pop() {
        let Some(named) = by_issuer.get_mut(listed[ca].subject()) else {
            continue;
        };
        if children.contains_key(&ca_id(ca)) {
            continue;
        }
        let signed: Vec<_> = named
            .extract_if(.., |child| {
                may_have_signed(listed[ca], listed[*child], listed)
            })
            .collect();
        for &child in &signed {
            verdicts[child] = verdicts[ca].clone();
        }
        withdrawn.extend(&signed);
        children.insert(ca_id(ca), signed);
    }

    // Restore whatever an unaffected certificate for the same CA still vouches for. Going in this
    // order stops CAs that have cross-signed each other from keeping each other trusted.
    let mut trusted: Vec<_> = (0..listed.len())
        .filter(|&index| verdicts[index].is_ok())
        .collect();
    while let Some(ca) = trusted.pop() {
        if children.contains_key(&ca_id(ca)) && is_ca(ca) {
            for child in children.remove(&ca_id(ca)).unwrap_or_default() {
                verdicts[child] = Ok(());
                trusted.push(child);
            }
        }
    }
    verdicts
}

/// A listed certificate is trusted even if we can't verify its signature. The issuer's name then
/// has to be enough, unless a namesake with another key is known to be the issuer.
fn may_have_signed(
    ca: &ParsedCertificate,
    child: &ParsedCertificate,
    listed: &[&ParsedCertificate],
) -> bool {
    is_issuer(ca, child).unwrap_or_else(|| {
        let mut namesakes = listed.iter().filter(|it| it.subject() == ca.subject());
        !namesakes.any(|it| it.spki() != ca.spki() && is_issuer(it, child) == Some(true))
    })
}

/// Decides by the signature or, if that can't be verified, by matching key identifiers. Differing
/// ones prove nothing, since a CA can be reissued with the same key and another identifier.
fn is_issuer(ca: &ParsedCertificate, child: &ParsedCertificate) -> Option<bool> {
    match verify_issued(child, ca) {
        Ok(()) => Some(true),
        Err(SignatureError::Bad) if unusable_key(ca.spki()).is_none() => Some(false),
        Err(_) if child.is_self_issued() => Some(false),
        Err(_) => {
            let wanted = child.extensions().authority_key_id.as_ref()?;
            (wanted == ca.extensions().subject_key_id.as_ref()?).then_some(true)
        }
    }
}
