//! The node's own certificate chain and private key.
//!
//! Since the chain file doubles as a truststore, it may contain certificates unrelated to the
//! node's own. The node presents only its own certificate and the CAs above it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, SigningKey};

use crate::load::error::{CertLoadError, CertLoadErrorKind};
use crate::load::input::LoadedPem;
use crate::load::key;
use crate::load::password::Password;
use crate::verify::ca::is_self_signed;
use crate::verify::error::VerifyError;
use crate::verify::path::check_end_entity;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::peer_role::PeerRole;
use crate::x509::signature::{self, belongs_to};
use phalanx_common::Timestamp;

/// The maximum combined DER size of the certificates that a node presents, in bytes.
///
/// Peers limit how much they read before authenticating a node, so a larger chain could lock it out.
/// RSA keys over 4096 bits get 1 KiB less.
pub const CHAIN_BYTES_MAX: usize = 30 * 1024;

/// The certificate and key that a node authenticates with.
#[derive(Clone)]
pub(crate) struct NodeCredentials {
    leaf: ParsedCertificate,
    path: Vec<CertificateDer<'static>>,
    /// The key and the chain sent in handshakes: `path`, followed by the next chain during a
    /// rotation.
    certified: Arc<CertifiedKey>,
}

impl NodeCredentials {
    /// Reads the private key and the chain file, which must start with the node's own certificate.
    /// See [`with_renewals`] for how the `trusted` certificates are used.
    ///
    /// # Errors
    ///
    /// Fails if [`read_pair`] does, or if every peer would refuse the certificate at `now`.
    pub(crate) fn read(
        chain: &LoadedPem,
        key: &LoadedPem,
        passphrase: Option<&Password>,
        trusted: &[ParsedCertificate],
        now: Timestamp,
    ) -> Result<(Self, Vec<ParsedCertificate>), CertLoadError> {
        let (certificates, key) = read_pair(chain, key, passphrase)?;
        let leaf = certificates[0].clone();
        let path = check_end_entity(&leaf, PeerRole::Server, now)
            .and_then(|()| presented_chain(&with_renewals(&certificates, trusted)))
            .map_err(|cause| chain.error(CertLoadErrorKind::Unusable(cause)))?;
        let credentials = Self {
            leaf,
            certified: Arc::new(CertifiedKey::new(path.clone(), key)),
            path,
        };
        Ok((credentials, certificates))
    }

    /// Returns a copy that appends `next`'s chain, if any, to its own in handshakes.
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

    /// Returns the node's certificate, followed by the CAs above it.
    pub(crate) fn chain(&self) -> &[CertificateDer<'static>] {
        &self.path
    }

    /// Returns the chain sent in handshakes, including the next chain during a rotation.
    pub(crate) fn tls_chain(&self) -> &[CertificateDer<'static>] {
        &self.certified.cert
    }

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

/// Reads a non-empty list of certificates and the private key for the first one.
///
/// # Errors
///
/// Fails if either input is unusable or the key doesn't match.
pub(crate) fn read_pair(
    chain: &LoadedPem,
    key: &LoadedPem,
    passphrase: Option<&Password>,
) -> Result<(Vec<ParsedCertificate>, Arc<dyn SigningKey>), CertLoadError> {
    let certificates = chain.certificates()?;
    let signer = key::load(key, passphrase)?;
    let own = &certificates[0];
    // A key with explicit curve parameters never matches its certificate byte for byte, so don't
    // misreport it as a mismatch.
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

/// Extends a chain file with the `trusted` certificates that renew one of its CAs.
///
/// The node itself accepts a renewed CA from either file. If it didn't present the renewal too, it
/// would consider itself valid while peers that only list the root refuse it.
pub(crate) fn with_renewals<'a>(
    chain: &[ParsedCertificate],
    trusted: impl IntoIterator<Item = &'a ParsedCertificate>,
) -> Vec<ParsedCertificate> {
    let mut expiries = BTreeMap::<_, Timestamp>::new();
    for ca in &chain[1..] {
        let latest = expiries.entry((ca.subject(), &**ca.spki())).or_default();
        *latest = ca.validity().not_after.max(*latest);
    }
    let renewals = trusted.into_iter().filter(|ca| {
        let expiry = expiries.get(&(ca.subject(), &**ca.spki()));
        expiry.is_some_and(|expiry| *expiry < ca.validity().not_after)
    });
    chain.iter().cloned().chain(renewals.cloned()).collect()
}

/// Returns the certificates that a node with this chain file presents.
///
/// # Errors
///
/// Fails if they don't fit in a handshake.
pub(crate) fn presented_chain(
    chain: &[ParsedCertificate],
) -> Result<Vec<CertificateDer<'static>>, VerifyError> {
    let path = leaf_and_intermediates(chain);
    let len = path.iter().map(|der| der.len()).sum();
    // The handshake also carries a signature, which for RSA is as long as the key.
    let max = match signature::rsa_bits(chain[0].spki()) {
        Some(bits) if bits > 4096 => CHAIN_BYTES_MAX - 1024,
        _ => CHAIN_BYTES_MAX,
    };
    if len > max {
        return Err(VerifyError::ChainTooLarge { len, max });
    }
    Ok(path)
}

/// Selects the first certificate in the chain file, and every CA above it. Self-signed CAs are
/// omitted, since any node that trusts them already has them.
///
/// A CA can appear more than once. While an organisation is replacing its root, an intermediate may
/// be signed by both the old and the new root, and some nodes will know only one of them.
pub(crate) fn leaf_and_intermediates(chain: &[ParsedCertificate]) -> Vec<CertificateDer<'static>> {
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

/// The maximum number of certificates in a signed identity.
pub(super) const PRESENTED_MAX: usize = 16;
