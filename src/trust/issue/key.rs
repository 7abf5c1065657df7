//! Generating, loading and encoding keys for new certificates.

use std::path::Path;

use pkcs8::{PrivateKeyInfoRef, SecretDocument};
use rand::rngs::SysRng;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use zeroize::Zeroizing;

use super::{IssueError, SigningRequest};
use crate::load::error::{CertLoadError, CertSource};
use crate::load::input::LoadedPem;
use crate::load::key;
use crate::load::password::Password;
use crate::load::secret::Secret;
use crate::store::options::Passphrase;
use crate::x509::pem;

/// The key to issue a certificate for.
pub enum NodeKey {
    /// Reuse an existing key.
    Existing(KeyPair),
    /// Generate a new ECDSA P-256 key.
    New,
    /// Use the public key from a certificate signing request. The private key stays with the
    /// requester.
    Requested(Box<SigningRequest>),
}

impl NodeKey {
    /// Loads an existing private key from a file.
    ///
    /// # Errors
    ///
    /// Returns a [`CertLoadError`] if the file doesn't contain a usable key.
    pub fn load(file: &Path, passphrase: Option<&Passphrase>) -> Result<Self, CertLoadError> {
        let input = LoadedPem::read(CertSource::PrivateKey, file)?;
        let secret = passphrase.map(Passphrase::read).transpose()?;
        Ok(Self::Existing(read_key_pair(&input, secret.as_ref())?))
    }
}

/// Generates an ECDSA P-256 key, which is small, fast and supported everywhere.
pub(super) fn generate() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

pub(super) fn read_key_pair(
    input: &LoadedPem,
    passphrase: Option<&Password>,
) -> Result<KeyPair, CertLoadError> {
    let found = key::read(input, passphrase)?;
    // Any key that can sign handshakes can sign certificates too, and this check gives better
    // errors than rcgen's.
    key::parse(input, &found)?;
    KeyPair::try_from(&*found).map_err(|_| key::unsupported(input, "corrupt key".to_owned()))
}

/// Encodes a key as PKCS#8 version 1 (RFC 5208) PEM, which every OpenSSL release can read.
///
/// If a passphrase is given, the key is encrypted using PBES2 with scrypt and AES-256-CBC.
pub(super) fn to_pem(
    pair: &KeyPair,
    passphrase: Option<&Secret>,
) -> Result<Zeroizing<String>, IssueError> {
    let refused = |what: &str| rcgen::Error::PemError(what.to_owned());
    let key = PrivateKeyInfoRef::try_from(pair.serialized_der())
        .map_err(|_| refused("the key is not PKCS#8"))?;
    let key = PrivateKeyInfoRef::new(key.algorithm, key.private_key);
    let (label, encoded) = match passphrase {
        None => ("PRIVATE KEY", SecretDocument::try_from(&key)),
        Some(secret) => (
            "ENCRYPTED PRIVATE KEY",
            key.encrypt_with_rng(&mut SysRng, secret.expose()),
        ),
    };
    let encoded = encoded.map_err(|_| refused("failed to encode the key"))?;
    Ok(pem::encode(label, encoded.as_bytes()))
}
