//! Works out which listed certificates signed which.
//!
//! Signatures decide rather than names, because reissuing a CA can change its name, if only in its
//! string type, while its key stays the same.

use std::collections::BTreeMap;

use super::ca::check_anchor_ca;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::distinguished_name::DistinguishedName;
use crate::x509::signature::{SignatureError, unusable_key, verify_issued};

/// Limits the signature checks spent in [`Issuers::key_of`], in case many certificates share a name.
const NAMESAKES_TRIED_MAX: usize = 8;

/// A list of certificates, any of which may have signed the others.
pub(super) struct Issuers<'a> {
    by_subject: BTreeMap<&'a DistinguishedName, Vec<&'a ParsedCertificate>>,
}

impl<'a> Issuers<'a> {
    pub(super) fn new(listed: impl IntoIterator<Item = &'a ParsedCertificate>) -> Self {
        let mut by_subject = BTreeMap::<_, Vec<_>>::new();
        for certificate in listed {
            let namesakes = by_subject.entry(certificate.subject()).or_default();
            namesakes.push(certificate);
        }
        Self { by_subject }
    }

    /// Returns the key that signed `child`, if the issuer's name leads to it. This is the usual
    /// case, and saves trying every CA with [`Issuers::may_have_signed`].
    pub(super) fn key_of(&self, child: &ParsedCertificate) -> Option<&'a [u8]> {
        let mut named = self.named_by(child).take(NAMESAKES_TRIED_MAX);
        let issuer = named.find(|ca| verify_issued(child, ca).is_ok())?;
        Some(issuer.spki())
    }

    /// Returns whether `child` must be treated as signed by `ca`.
    ///
    /// A listed certificate is trusted even if we can't verify its signature. The issuer's name then
    /// has to be enough, unless a namesake with another key is known to be the issuer.
    pub(super) fn may_have_signed(
        &self,
        ca: &ParsedCertificate,
        child: &ParsedCertificate,
    ) -> bool {
        let could_be_renamed =
            || ca.spki() != child.spki() && (ca.is_self_issued() || check_anchor_ca(ca).is_ok());
        if ca.subject() != child.issuer() && !could_be_renamed() {
            return false;
        }
        is_issuer(ca, child).unwrap_or_else(|| {
            let mut others = self.named_by(child).filter(|it| it.spki() != ca.spki());
            ca.subject().looks_like(child.issuer())
                && !others.any(|it| is_issuer(it, child) == Some(true))
        })
    }

    fn named_by(&self, child: &ParsedCertificate) -> impl Iterator<Item = &'a ParsedCertificate> {
        let named = self.by_subject.get(child.issuer());
        named.into_iter().flatten().copied()
    }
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
