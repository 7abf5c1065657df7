//! [`NodeKey`]: a new key, or an existing one.

use std::path::Path;

use pkcs8::{PrivateKeyInfoRef, SecretDocument};
use rand::rngs::SysRng;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use zeroize::Zeroizing;

use super::{IssueError, SigningRequest};
use crate::load::error::{CertLoadError, CertSource};
use crate::load::input::LoadedPem;
use crate::load::key;
use crate::load::secret::Secret;
use crate::store::options::Passphrase;
use crate::x509::pem;

/// The key for a new certificate.
pub enum NodeKey {
    /// An existing key, which stays unchanged.
    Existing(KeyPair),
    /// A newly generated ECDSA P-256 key.
    New,
    /// The public key of a certificate signing request. Its private key is elsewhere.
    Requested(Box<SigningRequest>),
}

impl NodeKey {
    /// Loads the private key of a file.
    ///
    /// # Errors
    ///
    /// [`CertLoadError`] if there is no usable key.
    pub fn load(file: &Path, passphrase: Option<&Passphrase>) -> Result<Self, CertLoadError> {
        let input = LoadedPem::read(CertSource::PrivateKey, file)?;
        let secret = passphrase.map(Passphrase::secret).transpose()?;
        Ok(Self::Existing(read_key_pair(&input, secret.as_ref())?))
    }
}

/// Generates an ECDSA P-256 key, which is small, fast and supported everywhere.
pub(super) fn generate() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

/// Reads the key pair of a file, to sign certificates or to get one.
pub(super) fn read_key_pair(
    input: &LoadedPem,
    passphrase: Option<&Secret>,
) -> Result<KeyPair, CertLoadError> {
    let found = key::read(input, passphrase)?;
    // A key that can sign a handshake can also sign a certificate. This check has better errors.
    key::parse(input, &found)?;
    KeyPair::try_from(&*found).map_err(|_| key::unsupported(input, "corrupt key".to_owned()))
}

/// Returns a key as PEM. If there is a passphrase, it is encrypted with PBES2, scrypt and
/// AES-256-CBC.
///
/// The format is version 1 of PKCS#8 (RFC 5208), which every version of openssl can read.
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
