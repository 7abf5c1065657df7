//! Loads a private key from a PEM file, which must contain exactly one.
//!
//! The supported formats are PKCS#8 (optionally encrypted), PKCS#1 and SEC1 (optionally preceded by
//! `EC PARAMETERS`). The key must be RSA of at least 2048 bits, P-256, P-384, P-521 or Ed25519. Any
//! other key would fail every handshake, so it is rejected at startup.

use std::mem::take;
use std::sync::Arc;

use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer};
use rustls::sign::SigningKey;
use x509_parser::asn1_rs::{Any, Tag};
use zeroize::Zeroizing;

use super::decrypt;
use super::error::{CertLoadError, CertLoadErrorKind};
use super::format;
use super::input::LoadedPem;
use super::password::Password;
use crate::x509::der::DerFields;
use crate::x509::pem::PemBlock;
use crate::x509::signature::{CURVES, EC, ED25519, EXPLICIT_CURVE, RSA, RSA_BITS, name_of};

/// A decrypted private key, still in its original format.
type DecryptedKey = Zeroizing<PrivateKeyDer<'static>>;

/// Loads a private key for signing.
///
/// # Errors
///
/// Fails unless there is exactly one key, the passphrase is correct, and the key can sign TLS 1.3
/// handshakes.
pub(crate) fn load(
    input: &LoadedPem,
    passphrase: Option<&Password>,
) -> Result<Arc<dyn SigningKey>, CertLoadError> {
    let key = read(input, passphrase)?;
    parse(input, &key)
}

/// Reads and decrypts a private key without checking its algorithm.
///
/// # Errors
///
/// Fails unless there is exactly one key and the passphrase is correct.
pub(crate) fn read(
    input: &LoadedPem,
    passphrase: Option<&Password>,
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
            let decrypted = passphrase.unlock(|text| decrypt::pkcs8(&der, text));
            pkcs8(decrypted.map_err(|problem| input.error(problem))?)
        }
        label => return Err(unsupported(input, label.to_owned())),
    })
}

/// Converts a key into a rustls signing key.
pub(crate) fn parse(
    input: &LoadedPem,
    key: &PrivateKeyDer<'_>,
) -> Result<Arc<dyn SigningKey>, CertLoadError> {
    any_supported_type(key).map_err(|_| {
        let kind = describe_unsupported(key).unwrap_or_else(|| "corrupt key".to_owned());
        unsupported(input, kind)
    })
}

pub(crate) fn unsupported(input: &LoadedPem, kind: String) -> CertLoadError {
    input.error(CertLoadErrorKind::UnsupportedKey { kind })
}

/// Moves the bytes rather than copying them, so that no stray copy stays in memory.
fn pkcs8(mut der: Zeroizing<Vec<u8>>) -> DecryptedKey {
    Zeroizing::new(PrivatePkcs8KeyDer::from(take(&mut *der)).into())
}

/// Describes a rejected key and what is wrong with it. Returns `None` if the key is of a supported
/// type or can't be parsed.
fn describe_unsupported(key: &PrivateKeyDer<'_>) -> Option<String> {
    let mut fields = DerFields::of(key.secret_der())?;
    match key {
        PrivateKeyDer::Pkcs1(key) => describe_rsa(key.secret_pkcs1_der()),
        // The curve follows the version and the secret (RFC 5915 §3).
        PrivateKeyDer::Sec1(_) => describe_curve(&DerFields::within(fields.nth(2)?).next()?),
        // PKCS#8 consists of a version, an algorithm and the key (RFC 5208 §5).
        _ => {
            let mut algorithm = DerFields::within(fields.nth(1)?);
            match algorithm.next()?.oid().ok()? {
                oid if oid == RSA => describe_rsa(fields.next()?.data),
                oid if oid == EC => describe_curve(&algorithm.next()?),
                oid if oid == ED25519 => None,
                oid => Some(format!(
                    "key, whose algorithm ({}) is not supported",
                    name_of(&oid)
                )),
            }
        }
    }
}

fn describe_rsa(pkcs1: &[u8]) -> Option<String> {
    let modulus = DerFields::of(pkcs1)?.nth(1)?.data;
    let bits = 8 * modulus.len() - modulus.first()?.leading_zeros() as usize;
    let size = if bits < *RSA_BITS.start() {
        "short"
    } else {
        "long"
    };
    (!RSA_BITS.contains(&bits)).then(|| format!("{bits}-bit RSA key, which is too {size}"))
}

fn describe_curve(parameters: &Any<'_>) -> Option<String> {
    if parameters.tag() == Tag::Sequence {
        return Some(EXPLICIT_CURVE.to_owned());
    }
    let curve = parameters
        .as_oid()
        .ok()
        .filter(|curve| !CURVES.contains(curve))?;
    Some(format!(
        "EC key, whose curve ({}) is not supported",
        name_of(&curve)
    ))
}
