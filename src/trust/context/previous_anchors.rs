//! Certificate rotation. The [`TlsContext`] of the new files also has the trusted certificates of
//! the previous files.

use std::sync::{Arc, OnceLock};

use rustls::pki_types::CertificateDer;

use super::{TlsContext, TlsContextInner};
use crate::store::lint;
use crate::verify::truststore::{check_v3_ca, is_self_signed};
use crate::x509::fingerprint::Fingerprint;
use phalanx_time::Timestamp;

/// A trusted certificate that is no longer in the files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreviousAnchor {
    /// Its subject, for display.
    pub subject: String,
    /// The fingerprint of the certificate.
    pub fingerprint: Fingerprint,
    /// False if it is the certificate of a node, such as this node's own previous one.
    pub is_ca: bool,
}

impl TlsContext {
    /// Returns the same context, but with the trusted certificates of `previous` too. The rules of
    /// the current files apply to them, and they are tried last.
    #[must_use]
    pub fn with_previous(&self, previous: &Self) -> Self {
        let truststore = self
            .inner
            .truststore
            .with_previous(&previous.inner.truststore);
        Self {
            inner: Arc::new(TlsContextInner {
                truststore: Arc::new(truststore),
                own_path: OnceLock::new(),
                ..TlsContextInner::clone(&self.inner)
            }),
        }
    }

    /// Returns the same context, but with the certificate and key of `other`. The TLS chain
    /// announces that the certificate of these files is the next one.
    #[must_use]
    pub fn with_credentials_of(&self, other: &Self) -> Self {
        let files = &self.inner.credentials;
        let next = Some(files).filter(|_| self.leaf_sha256() != other.leaf_sha256());
        Self {
            inner: Arc::new(TlsContextInner {
                credentials: other.inner.credentials.with_next(next),
                own_path: OnceLock::new(),
                ..TlsContextInner::clone(&self.inner)
            }),
        }
    }

    /// Returns the certificates that the node sends in the TLS handshake. These are
    /// [`TlsContext::chain`], followed by the next ones.
    #[must_use]
    pub fn tls_chain(&self) -> &[CertificateDer<'static>] {
        self.inner.credentials.tls_chain()
    }

    /// Returns whether `other` has the same own certificate and the same trusted certificates.
    #[must_use]
    pub fn has_same_certificates(&self, other: &Self) -> bool {
        let anchors = |context: &Self| -> Vec<CertificateDer<'static>> {
            context
                .inner
                .truststore
                .anchors()
                .iter()
                .map(|anchor| anchor.certificate().der().clone())
                .collect()
        };
        self.chain() == other.chain() && anchors(self) == anchors(other)
    }

    /// Returns whether the files list a CA of their own certificate. If not, other nodes with such
    /// files do not trust this node, and this node does not trust them.
    #[must_use]
    pub fn lists_own_issuer(&self, now: Timestamp) -> bool {
        lint::lists_issuer(&self.inner.truststore, self.inner.credentials.leaf(), now)
    }

    /// Returns the trusted certificates that [`TlsContext::with_previous`] has added.
    pub fn previous_anchors(&self) -> impl Iterator<Item = PreviousAnchor> {
        self.inner
            .truststore
            .anchors()
            .iter()
            .filter(|anchor| anchor.is_previous())
            .map(|anchor| PreviousAnchor {
                subject: anchor.certificate().subject().to_string(),
                fingerprint: Fingerprint::of(anchor.certificate().der()),
                is_ca: check_v3_ca(anchor.certificate()).is_ok()
                    || is_self_signed(anchor.certificate()),
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PeerRole;
    use crate::tests::cert_builder::{CertBuilder, NOW, TestKey, node};

    /// Returns a node with a CA and a certificate of this CA.
    fn issued(ca_name: &'static str, name: &'static str) -> TlsContext {
        let ca_key = TestKey::new();
        let key = TestKey::new();
        let ca = CertBuilder::ca(ca_name, ca_name).self_signed(&ca_key);
        let leaf = CertBuilder::v3(name, ca_name).sign(&key, &ca_key);
        node(&[&leaf, &ca], &key)
    }

    fn trusts(context: &TlsContext, peer: &TlsContext) -> bool {
        let verified = context.verify_peer(peer.chain(), PeerRole::Server, NOW);
        verified.is_ok()
    }

    #[test]
    fn previous_anchors_are_trusted_during_rotation() {
        let old = issued("old", "a");
        let new = issued("new", "a");
        let both = new.with_previous(&old);
        assert!(trusts(&both, &old) && trusts(&both, &new));
        assert!(!trusts(&new, &old), "what is in force does not change");
        let previous: Vec<_> = both.previous_anchors().map(|one| one.subject).collect();
        assert_eq!(previous, ["CN=a", "CN=old"]);
        let is_ca: Vec<_> = both.previous_anchors().map(|one| one.is_ca).collect();
        assert_eq!(is_ca, [false, true]);
        assert_eq!(both.with_previous(&old).anchor_count(), both.anchor_count());
        assert_eq!(new.previous_anchors().count(), 0);
    }

    /// A node that has only new files meets a node that has them too, but still presents its
    /// previous certificate.
    #[test]
    fn handshake_announces_next_certificate_during_rotation() {
        let old = issued("old", "a");
        let new = issued("new", "a");
        let both = new.with_previous(&old);
        let waiting = both.with_credentials_of(&old);
        assert_eq!(waiting.chain(), old.chain());
        assert!(!trusts(&new, &waiting));
        let sees_next = |tls_chain| {
            let refusal = new.verify_tls_chain(tls_chain, PeerRole::Server, NOW);
            refusal.unwrap_err().is_outdated
        };
        assert!(sees_next(waiting.tls_chain()));
        assert!(!sees_next(old.tls_chain()), "it shows no other");
        let renewed = both.with_credentials_of(&new);
        assert_eq!(renewed.tls_chain(), renewed.chain());
    }

    #[test]
    fn path_expires_with_earliest_certificate() {
        let ca_key = TestKey::new();
        let key = TestKey::new();
        let mut ca = CertBuilder::ca("old", "old");
        ca.not_after = "260201000000Z";
        let ca = ca.self_signed(&ca_key);
        let leaf = CertBuilder::v3("a", "old").sign(&key, &ca_key);
        let context = node(&[&leaf, &ca], &key);
        assert!(context.path_not_after() < context.not_after());
        assert!(context.renew_by() < context.path_not_after());
        let after_ca = context.path_not_after() + std::time::Duration::from_secs(1);
        assert!(context.has_expired_issuer(after_ca) && !context.has_expired_issuer(NOW));
    }
}
