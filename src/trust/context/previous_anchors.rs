//! Support for certificate rotation, during which a [`TlsContext`] keeps trusting the certificates
//! that members were using under the previous files.

use std::sync::{Arc, OnceLock};

use rustls::pki_types::CertificateDer;

use super::{TlsContext, TlsContextInner};
use crate::x509::fingerprint::Fingerprint;

/// A certificate that has been removed from the files, but still vouches for existing members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreviousAnchor {
    /// The subject, formatted for display.
    pub subject: String,
    /// The certificate's fingerprint.
    pub fingerprint: Fingerprint,
}

impl TlsContext {
    /// Returns a copy of this context in which `previous`'s trust anchors still vouch for the peer
    /// certificates in `retained`, and for no others.
    ///
    /// The added anchors are tried last and are subject to the current rules.
    #[must_use]
    pub fn with_previous(
        &self,
        previous: &Self,
        retained: impl IntoIterator<Item = Fingerprint>,
    ) -> Self {
        let truststore = self
            .inner
            .truststore
            .with_previous(&previous.inner.truststore, retained);
        Self {
            inner: Arc::new(TlsContextInner {
                truststore: Arc::new(truststore),
                own_path: OnceLock::new(),
                ..TlsContextInner::clone(&self.inner)
            }),
        }
    }

    /// Returns a copy of this context that authenticates with `other`'s certificate and key.
    ///
    /// During TLS handshakes, the copy also sends this context's own chain, to announce the chain
    /// that the node will use next.
    #[must_use]
    pub fn with_credentials_of(&self, other: &Self) -> Self {
        let files = &self.inner.credentials;
        let next = (self.chain() != other.chain()).then_some(files);
        Self {
            inner: Arc::new(TlsContextInner {
                credentials: other.inner.credentials.with_next(next),
                own_path: OnceLock::new(),
                ..TlsContextInner::clone(&self.inner)
            }),
        }
    }

    /// Returns the certificates sent in a TLS handshake: [`TlsContext::chain`], followed by the
    /// next chain if a rotation is under way.
    #[must_use]
    pub fn tls_chain(&self) -> &[CertificateDer<'static>] {
        self.inner.credentials.tls_chain()
    }

    /// Returns whether `other` presents the same chain and trusts the same certificates.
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

    /// Returns the trusted certificates that were added by [`TlsContext::with_previous`].
    pub fn previous_anchors(&self) -> impl Iterator<Item = PreviousAnchor> {
        self.inner
            .truststore
            .anchors()
            .iter()
            .filter(|anchor| anchor.is_previous())
            .map(|anchor| PreviousAnchor {
                subject: anchor.certificate().subject().to_string(),
                fingerprint: Fingerprint::of(anchor.certificate().der()),
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PeerRole;
    use crate::tests::cert_builder::{CertBuilder, NOW, TestKey, node};

    /// Returns a node whose certificate was issued by a fresh CA.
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
        let both = new.with_previous(&old, [old.leaf_sha256()]);
        assert!(trusts(&both, &old) && trusts(&both, &new));
        assert!(
            !trusts(&new, &old),
            "the new context alone should not trust the old CA"
        );
        let previous: Vec<_> = both.previous_anchors().map(|one| one.subject).collect();
        assert_eq!(previous, ["CN=a", "CN=old"]);
        let again = both.with_previous(&old, []);
        assert_eq!(again.anchor_count(), both.anchor_count());
        assert_eq!(new.previous_anchors().count(), 0);
    }

    /// The newcomer's certificate even has the member's name and key.
    #[test]
    fn removed_ca_vouches_only_for_retained_certificates() {
        let (ca_key, key) = (TestKey::new(), TestKey::new());
        let ca = CertBuilder::ca("old", "old").self_signed(&ca_key);
        let [member, newcomer] = ["270101000000Z", "280101000000Z"].map(|not_after| {
            let mut leaf = CertBuilder::v3("b", "old");
            leaf.not_after = not_after;
            node(&[&leaf.sign(&key, &ca_key), &ca], &key)
        });
        assert!(trusts(&member, &newcomer));
        let both = issued("new", "a").with_previous(&member, [member.leaf_sha256()]);
        assert!(trusts(&both, &member));
        assert!(!trusts(&both, &newcomer));
    }

    #[test]
    fn listed_root_still_vouches_for_removed_intermediate() {
        let [root_key, ca_key, key] = [(); 3].map(|()| TestKey::new());
        let root = CertBuilder::ca("root", "root").self_signed(&root_key);
        let ca = CertBuilder::ca("issuing", "root").sign(&ca_key, &root_key);
        let [old, newcomer] = ["a", "b"].map(|name| {
            let leaf = CertBuilder::v3(name, "issuing").sign(&key, &ca_key);
            node(&[&leaf, &ca, &root], &key)
        });
        let leaf = CertBuilder::v3("a", "root").sign(&key, &root_key);
        let both = node(&[&leaf, &root], &key).with_previous(&old, [old.leaf_sha256()]);
        assert!(trusts(&both, &newcomer));
    }

    /// Both nodes have the new files, but one of them is still presenting its previous certificate.
    #[test]
    fn handshake_announces_next_certificate_during_rotation() {
        let old = issued("old", "a");
        let new = issued("new", "a");
        let both = new.with_previous(&old, [old.leaf_sha256()]);
        let waiting = both.with_credentials_of(&old);
        assert_eq!(waiting.chain(), old.chain());
        assert!(!trusts(&new, &waiting));
        let sees_next = |tls_chain| {
            let refusal = new.verify_tls_chain(tls_chain, PeerRole::Server, NOW);
            refusal.unwrap_err().is_outdated
        };
        assert!(sees_next(waiting.tls_chain()));
        assert!(
            !sees_next(old.tls_chain()),
            "the old chain should not announce a next certificate"
        );
        let renewed = both.with_credentials_of(&new);
        assert_eq!(renewed.tls_chain(), renewed.chain());
    }

    #[test]
    fn expiry_follows_presented_intermediate() {
        let [root_key, ca_key, key] = [(); 3].map(|()| TestKey::new());
        let root = CertBuilder::ca("root", "root").self_signed(&root_key);
        let leaf = CertBuilder::v3("a", "issuing").sign(&key, &ca_key);
        let [old, renewed] = ["260201000000Z", "261201000000Z"].map(|not_after| {
            let ca = CertBuilder::ca("issuing", "root").valid_until(not_after);
            node(&[&leaf, &ca.sign(&ca_key, &root_key), &root], &key)
        });
        assert!(old.path_not_after() < renewed.path_not_after());
        for files in [renewed.with_previous(&old, []), renewed] {
            let running = files.with_credentials_of(&old);
            assert_eq!(running.chain(), old.chain());
            assert_eq!(running.path_not_after(), old.path_not_after());
            assert_eq!(running.renew_by(), old.renew_by());
            let later = old.path_not_after() + std::time::Duration::from_secs(1);
            assert!(running.has_expired_issuer(later) && !files.has_expired_issuer(later));
        }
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
