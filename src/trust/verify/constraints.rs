//! Applies a listed CA's name constraints below the listed CAs that it signed.
//!
//! Paths end at the first listed certificate, so webpki never sees the CAs above it. Extending the
//! path instead would also subject those CAs to webpki's other rules, whereas listing a lower CA is
//! how operators get around an expired root, a SHA-1 signature or an unsupported extension.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use super::ca::{check_anchor_ca, is_self_signed};
use super::issuers::Issuers;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::name_constraints::NameConstraints;
use phalanx_common::Timestamp;

/// The name constraints that listed CAs inherit from one another.
#[derive(Debug, Default)]
pub(crate) struct InheritedConstraints {
    /// Every listed CA, or none if there are no constraints to inherit.
    cas: Vec<ListedCa>,
}

#[derive(Debug)]
struct ListedCa {
    certificate: ParsedCertificate,
    /// Whether the certificate may act as a CA and hasn't been withdrawn.
    is_usable: bool,
    /// The positions of the CAs that signed this one. Most of a large bundle is never used, so they
    /// are found on demand.
    issuers: OnceLock<Vec<usize>>,
}

impl InheritedConstraints {
    /// Takes the listed certificates, each with whether it has been withdrawn.
    pub(crate) fn new<'a>(
        listed: impl Iterator<Item = (&'a ParsedCertificate, bool)> + Clone,
    ) -> Self {
        let is_constrained = |it: &ParsedCertificate| NameConstraints::of(it).is_some();
        if !listed.clone().any(|(it, _)| is_constrained(it)) {
            return Self::default();
        }
        let cas = listed.filter_map(|(certificate, is_withdrawn)| {
            let is_ca = check_anchor_ca(certificate).is_ok();
            (is_ca || is_constrained(certificate)).then(|| ListedCa {
                certificate: certificate.clone(),
                is_usable: is_ca && !is_withdrawn,
                issuers: OnceLock::new(),
            })
        });
        Self { cas: cas.collect() }
    }

    /// Returns a CA above `anchor` whose constraints fail the test `permits`.
    ///
    /// A CA that was cross-signed or reissued has several listed chains above it, and one permitting
    /// chain is enough. That chain must not rely on an expired or withdrawn certificate.
    pub(crate) fn find_violated(
        &self,
        anchor: &ParsedCertificate,
        now: Timestamp,
        permits: impl Fn(NameConstraints<'_>) -> bool,
    ) -> Option<&ParsedCertificate> {
        let start = (self.cas.iter()).position(|ca| ca.certificate.der() == anchor.der())?;
        let permits = |ca: &ListedCa| NameConstraints::of(&ca.certificate).is_none_or(&permits);
        let above = self.above(start, |_| true).into_iter();
        let violated = above.map(|it| &self.cas[it]).find(|ca| !permits(ca))?;

        let vouches =
            |ca: &ListedCa| ca.is_usable && ca.certificate.validity().contains(now) && permits(ca);
        let mut vouching = self.above(start, vouches).into_iter();
        let reaches_top = vouching.any(|it| self.issuers(it).is_empty());
        (!reaches_top).then_some(&violated.certificate)
    }

    /// Returns the usable CAs that may still vouch for `leaf`, or `None` if none is ruled out.
    ///
    /// This is for rustls's verifiers, which don't reveal the anchor that they chose.
    pub(crate) fn narrow_anchors(
        &self,
        leaf: &ParsedCertificate,
        now: Timestamp,
    ) -> Option<Vec<&ParsedCertificate>> {
        let usable = self.cas.iter().filter(|ca| ca.is_usable);
        let (allowed, ruled_out): (Vec<_>, Vec<_>) = (usable.map(|ca| &ca.certificate))
            .partition(|ca| self.find_violated(ca, now, |it| it.permits(leaf)).is_none());
        (!ruled_out.is_empty()).then_some(allowed)
    }

    /// Returns the CAs that can be reached by going up from `start`, through CAs that pass `filter`.
    fn above(&self, start: usize, filter: impl Fn(&ListedCa) -> bool) -> BTreeSet<usize> {
        let (mut found, mut queue) = (BTreeSet::new(), vec![start]);
        while let Some(child) = queue.pop() {
            let issuers = self.issuers(child).iter().copied();
            queue.extend(
                issuers.filter(|&it| it != start && filter(&self.cas[it]) && found.insert(it)),
            );
        }
        found
    }

    fn issuers(&self, index: usize) -> &[usize] {
        self.cas[index].issuers.get_or_init(|| {
            let child = &self.cas[index].certificate;
            if is_self_signed(child) {
                return Vec::new();
            }
            let listed = self.cas.iter().map(|ca| &ca.certificate);
            let issuers = Issuers::new(listed.clone());
            let key = issuers.key_of(child);
            let is_issuer = |ca: &ParsedCertificate| match key {
                Some(key) => key == &**ca.spki(),
                None => issuers.may_have_signed(ca, child),
            };
            let signers = listed.enumerate().filter(|(_, ca)| is_issuer(ca));
            signers.map(|(index, _)| index).collect()
        })
    }
}
