//! [`KeyAlgorithm`]: the algorithms for new keys. [`NodeKey`]: a new key, or an existing one.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use pkcs8::{PrivateKeyInfoRef, SecretDocument};
use rand::rngs::SysRng;
use rcgen::{
    KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ED25519, PKCS_RSA_SHA256,
    RsaKeySize,
};
use zeroize::Zeroizing;

use super::{IssueError, SigningRequest};
use crate::load::error::{CertLoadError, CertSource};
use crate::load::input::LoadedPem;
use crate::load::key;
use crate::load::secret::Secret;
use crate::store::options::Passphrase;
use crate::x509::pem;

/// A kind of key that can be created. All kinds can sign TLS 1.3 handshakes and certificates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum KeyAlgorithm {
    /// NIST P-256, which is short, fast, and supported everywhere.
    #[default]
    EcdsaP256,
    /// NIST P-384.
    EcdsaP384,
    /// Ed25519, which some tools of companies do not support yet.
    Ed25519,
    /// RSA of 3072 bits, which is longer and slower than the others.
    Rsa3072,
}

/// The key for a new certificate.
pub enum NodeKey {
    /// An existing key, which stays unchanged.
    Existing(KeyPair),
    /// A new key.
    New(KeyAlgorithm),
    /// The public key of a certificate signing request. Its private key is elsewhere.
    Requested(Box<SigningRequest>),
}

impl KeyAlgorithm {
    /// All kinds.
    pub const ALL: [Self; 4] = [
        Self::EcdsaP256,
        Self::EcdsaP384,
        Self::Ed25519,
        Self::Rsa3072,
    ];

    /// Returns the name of this kind.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::EcdsaP256 => "ecdsa-p256",
            Self::EcdsaP384 => "ecdsa-p384",
            Self::Ed25519 => "ed25519",
            Self::Rsa3072 => "rsa-3072",
        }
    }

    pub(super) fn generate(self) -> Result<KeyPair, rcgen::Error> {
        match self {
            Self::EcdsaP256 => KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256),
            Self::EcdsaP384 => KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384),
            Self::Ed25519 => KeyPair::generate_for(&PKCS_ED25519),
            Self::Rsa3072 => KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, RsaKeySize::_3072),
        }
    }
}

impl fmt::Display for KeyAlgorithm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for KeyAlgorithm {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|kind| kind.as_str() == text);
        found.ok_or_else(|| format!("one of {}", Self::ALL.map(Self::as_str).join(", ")))
    }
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

    pub(super) fn into_pair(self) -> Result<(KeyPair, bool), rcgen::Error> {
        match self {
            Self::Existing(pair) => Ok((pair, false)),
            Self::New(kind) => Ok((kind.generate()?, true)),
            Self::Requested(_) => Err(rcgen::Error::RemoteKeyError),
        }
    }
}

/// Reads the key pair of a file, to sign certificates or to get one.
pub(super) fn read_key_pair(
    input: &LoadedPem,
    passphrase: Option<&Secret>,
) -> Result<KeyPair, CertLoadError> {
    let found = key::read(input, passphrase)?;
    // A key that can sign a handshake can also sign a certificate. This check has better errors.
    key::parse(input, &found)?;
    KeyPair::try_from(&*found).map_err(|_| key::unsupported(input, "a damaged key".to_owned()))
}

/// Returns a key as PEM. If there is a passphrase, it is encrypted with PBES2, scrypt and
/// AES-256-CBC.
///
/// The format is version 1 of PKCS#8 (RFC 5208), without the public key, because openssl reads no
/// other format of Ed25519.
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
    let encoded = encoded.map_err(|_| refused("the key cannot be encoded"))?;
    Ok(pem::encode(label, encoded.as_bytes()))
}
