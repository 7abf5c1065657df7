//! Reads the only private key of a file.
//!
//! The format may be PKCS#8, encrypted or not, PKCS#1 or SEC1, which may follow an `EC PARAMETERS`
//! block. The key may be RSA with at least 2048 bits, EC P-256, P-384, P-521, or Ed25519. Other
//! keys are refused here, at the start of the node, because every handshake with them would fail.

use std::mem::take;
use std::sync::Arc;

use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer};
use rustls::sign::SigningKey;
use zeroize::Zeroizing;

use super::decrypt;
use super::error::{CertLoadError, CertLoadErrorKind};
use super::format;
use super::input::LoadedPem;
use super::secret::Secret;
use crate::x509::der::DerFields;
use crate::x509::pem::PemBlock;
use crate::x509::signature;

/// A decrypted private key, in the format of its file.
type DecryptedKey = Zeroizing<PrivateKeyDer<'static>>;

/// Loads the private key of a file.
///
/// # Errors
///
/// [`CertLoadError`] if there is not exactly one key, if the passphrase is wrong, or if the key
/// cannot sign a TLS 1.3 handshake.
pub(crate) fn load(
    input: &LoadedPem,
    passphrase: Option<&Secret>,
) -> Result<Arc<dyn SigningKey>, CertLoadError> {
    let key = read(input, passphrase)?;
    parse(input, &key)
}

/// Reads the private key of a file. It may be of any kind.
///
/// # Errors
///
/// [`CertLoadError`] if there is not exactly one key, or if the passphrase is wrong.
pub(crate) fn read(
    input: &LoadedPem,
    passphrase: Option<&Secret>,
) -> Result<DecryptedKey, CertLoadError> {
    let blocks = input.blocks()?;
    let keys: Vec<&PemBlock<'_>> = blocks
        .iter()
        .filter(|block| block.label.ends_with("PRIVATE KEY"))
        .collect();
    let block = match keys[..] {
        [] => {
            let found = format::describe_format(input.bytes());
            return Err(input.error(CertLoadErrorKind::NoKey { found }));
        }
        [block] => block,
        _ => return Err(input.error(CertLoadErrorKind::AmbiguousKey { count: keys.len() })),
    };
    if block.is_legacy_encrypted() {
        return Err(input.error(match passphrase {
            Some(_) => CertLoadErrorKind::UnsupportedEncryption {
                form: "Proc-Type: 4,ENCRYPTED".to_owned(),
            },
            None => CertLoadErrorKind::EncryptedKey,
        }));
    }
    let mut der = block.decode().map_err(|problem| input.error(problem))?;
    Ok(match block.label {
        "PRIVATE KEY" => pkcs8(der),
        "RSA PRIVATE KEY" => Zeroizing::new(PrivatePkcs1KeyDer::from(take(&mut *der)).into()),
        "EC PRIVATE KEY" => Zeroizing::new(PrivateSec1KeyDer::from(take(&mut *der)).into()),
        "ENCRYPTED PRIVATE KEY" => {
            let passphrase =
                passphrase.ok_or_else(|| input.error(CertLoadErrorKind::EncryptedKey))?;
            let decrypted = decrypt::pkcs8(&der, passphrase.expose());
            pkcs8(decrypted.map_err(|problem| input.error(problem))?)
        }
        label => return Err(unsupported(input, label.to_owned())),
    })
}

/// Returns the key in a form that can sign handshakes.
pub(crate) fn parse(
    input: &LoadedPem,
    key: &PrivateKeyDer<'_>,
) -> Result<Arc<dyn SigningKey>, CertLoadError> {
    any_supported_type(key).map_err(|_| unsupported(input, kind_of(key)))
}

/// Returns the error for a key that no node can use.
pub(crate) fn unsupported(input: &LoadedPem, kind: String) -> CertLoadError {
    input.error(CertLoadErrorKind::UnsupportedKey { kind })
}

/// Converts a key. The bytes are moved, because a copy would stay in memory.
fn pkcs8(mut der: Zeroizing<Vec<u8>>) -> DecryptedKey {
    Zeroizing::new(PrivatePkcs8KeyDer::from(take(&mut *der)).into())
}

/// Returns the name of a key's algorithm (RFC 5208 §5).
fn kind_of(key: &PrivateKeyDer<'_>) -> String {
    let algorithm = match key {
        PrivateKeyDer::Pkcs8(key) => {
            DerFields::of(key.secret_pkcs8_der()).and_then(|mut key| key.nth(1))
        }
        PrivateKeyDer::Pkcs1(_) => return "RSA key".to_owned(),
        _ => return "EC key".to_owned(),
    };
    algorithm.map_or_else(
        || "corrupt key".to_owned(),
        |algorithm| format!("{} key", signature::algorithm_name(algorithm.data)),
    )
}
