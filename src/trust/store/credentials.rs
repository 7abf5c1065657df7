//! [`NodeCredentials`]: the node's own certificate, the path that it presents, and its private key.
//!
//! The chain file also lists trusted certificates, so it may have some that do not belong to the
//! node's own path. The node sends only its own certificate and the CAs above it.

use std::fmt;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, SigningKey};

use crate::load::error::{CertLoadError, CertLoadErrorKind};
use crate::load::input::LoadedPem;
use crate::load::key;
use crate::load::secret::Secret;
use crate::verify::path::check_end_entity;
use crate::verify::truststore::is_self_signed;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::peer_role::PeerRole;
use crate::x509::signature::{self, belongs_to};
use phalanx_time::Timestamp;

/// The certificate and the key with which a node authenticates itself.
#[derive(Clone)]
pub(crate) struct NodeCredentials {
    leaf: ParsedCertificate,
    path: Vec<CertificateDer<'static>>,
    /// The presented path and the key. If another certificate will soon replace this one, it
    /// follows the path.
    certified: Arc<CertifiedKey>,
}

impl NodeCredentials {
    /// Reads the certificates of a chain file and the private key. The first certificate must be
    /// the node's own.
    ///
    /// # Errors
    ///
    /// [`CertLoadError`] like [`read_pair`], or if every other node would refuse the certificate
    /// `now`.
    pub(crate) fn read(
        chain: &LoadedPem,
        key: &LoadedPem,
        passphrase: Option<&Secret>,
        now: Timestamp,
    ) -> Result<(Self, Vec<ParsedCertificate>), CertLoadError> {
        let (certificates, key) = read_pair(chain, key, passphrase)?;
        let leaf = certificates[0].clone();
        check_end_entity(&leaf, PeerRole::Server, now)
            .map_err(|cause| chain.error(CertLoadErrorKind::Unusable(cause)))?;
        let path = presented_chain(&certificates);
        let credentials = Self {
            leaf,
            certified: Arc::new(CertifiedKey::new(path.clone(), key)),
            path,
        };
        Ok((credentials, certificates))
    }

    /// Returns the same credentials, but the TLS chain also has the next certificate, if there is
    /// one.
    pub(crate) fn with_next(&self, next: Option<&Self>) -> Self {
        let next = next.map(|next| next.path.clone()).unwrap_or_default();
        let tls_chain = [self.path.clone(), next].concat();
        let key = Arc::clone(&self.certified.key);
        Self {
            certified: Arc::new(CertifiedKey::new(tls_chain, key)),
            ..self.clone()
        }
    }

    pub(crate) const fn leaf(&self) -> &ParsedCertificate {
        &self.leaf
    }

    /// Returns the certificates that authenticate the node, its own first.
    pub(crate) fn chain(&self) -> &[CertificateDer<'static>] {
        &self.path
    }

    /// Returns the certificates that the node sends in the TLS handshake. These are the same,
    /// followed by the next ones if there are any.
    pub(crate) fn tls_chain(&self) -> &[CertificateDer<'static>] {
        &self.certified.cert
    }

    /// Returns chain and key in the form that rustls needs.
    pub(crate) fn certified(&self) -> Arc<CertifiedKey> {
        self.certified.clone()
    }

    pub(crate) fn key(&self) -> &dyn SigningKey {
        &*self.certified.key
    }
}

impl fmt::Debug for NodeCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeCredentials")
            .field("leaf", &self.leaf)
            .finish_non_exhaustive()
    }
}

/// Reads the certificates of a file, at least one, and the private key of the first one.
///
/// # Errors
///
/// [`CertLoadError`] if a file cannot be used, or if the key belongs to another certificate.
pub(crate) fn read_pair(
    chain: &LoadedPem,
    key: &LoadedPem,
    passphrase: Option<&Secret>,
) -> Result<(Vec<ParsedCertificate>, Arc<dyn SigningKey>), CertLoadError> {
    let certificates = chain.certificates()?;
    let signer = key::load(key, passphrase)?;
    let own = &certificates[0];
    // A key with explicit curve parameters never equals the key in its certificate byte for byte.
    // It would seem to belong to another certificate.
    if belongs_to(&*signer, own) || signature::has_explicit_curve(own.spki()) {
        return Ok((certificates, signer));
    }
    let owner = certificates
        .iter()
        .position(|certificate| belongs_to(&*signer, certificate));
    Err(key.error(CertLoadErrorKind::KeyMismatch {
        chain: chain.name(),
        subject: own.subject().to_string(),
        owner: owner.map(|index| (index + 1, certificates[index].subject().to_string())),
    }))
}

/// Returns the certificates that a node with this chain file sends. These are the first one and all
/// CAs above it, in the order of the file. Self-signed CAs are left out, because a node that trusts
/// them already has them.
///
/// There may be several certificates of one CA. While a company replaces its root, both the old and
/// the new root have signed the CA, and some nodes know only one of them.
pub(crate) fn presented_chain(chain: &[ParsedCertificate]) -> Vec<CertificateDer<'static>> {
    let mut path = vec![&chain[0]];
    let mut next = 0;
    while let Some(child) = path.get(next).copied() {
        next += 1;
        for candidate in chain {
            if path.len() < PRESENTED_MAX
                && candidate.subject() == child.issuer()
                && !path
                    .iter()
                    .any(|existing| existing.der() == candidate.der())
                && signature::verify_issued(child, candidate).is_ok()
                && !is_self_signed(candidate)
            {
                path.push(candidate);
            }
        }
    }
    path.into_iter()
        .map(|certificate| certificate.der().clone())
        .collect()
}

/// The most certificates that a signed identity may have.
const PRESENTED_MAX: usize = 16;
