//! Decrypts passphrase-protected keys in PKCS#8 (RFC 5958 §3) and PKCS#12 (RFC 7292) files. Zeebe
//! calls PKCS#12 files key stores.
//!
//! We support PBES2 (RFC 8018 §6.2) with AES-CBC or 3DES and either PBKDF2 or scrypt. Key stores may
//! also use the older PKCS#12 schemes with 3DES or 40-bit RC2, and either the classic MAC or PBMAC1
//! (RFC 9579). Some of these ciphers are weak, but common tools default to them, and refusing a file
//! wouldn't protect the key in it. Other schemes are rejected with an error that shows how to convert
//! the file. The cost of key derivation is capped.

use std::panic::catch_unwind;

use p12_keystore::{Pkcs12Archive, Pkcs12Limits, error::Error as KeyStoreError};
use pkcs8::EncryptedPrivateKeyInfoRef;
use pkcs8::der::Decode;
use pkcs8::pkcs5::pbes2::{Kdf, SCRYPT_OID, ScryptParams};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::PrivatePkcs8KeyDer;
use zeroize::Zeroizing;

use super::error::CertLoadErrorKind;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::pem;
use crate::x509::signature::belongs_to;

/// Decrypts a PKCS#8 key.
///
/// # Errors
///
/// Returns [`CertLoadErrorKind::UnsupportedEncryption`] if the scheme is unknown or too expensive,
/// or [`CertLoadErrorKind::WrongPassphrase`] if decryption fails.
pub(crate) fn pkcs8(der: &[u8], passphrase: &str) -> Result<Zeroizing<Vec<u8>>, CertLoadErrorKind> {
    let unsupported = |form: &str| CertLoadErrorKind::UnsupportedEncryption {
        form: form.to_owned(),
    };
    let encrypted = EncryptedPrivateKeyInfoRef::try_from(der)
        .map_err(|_| unsupported("expected PBKDF2 or scrypt with AES-CBC or 3DES"))?;
    match encrypted.encryption_algorithm.pbes2() {
        None => return Err(unsupported("PBES1")),
        Some(scheme) if !is_within_limits(&scheme.kdf) => return Err(bad_derivation()),
        Some(_) => {}
    }
    match encrypted.decrypt(passphrase) {
        Ok(key) => Ok(Zeroizing::new(key.as_bytes().to_vec())),
        Err(pkcs8::Error::EncryptedPrivateKey(
            error @ pkcs8::pkcs5::Error::UnsupportedAlgorithm { .. },
        )) => Err(unsupported(&error.to_string())),
        // About one wrong passphrase in 256 passes the padding check and only fails when the key is
        // parsed.
        Err(_) => Err(CertLoadErrorKind::WrongPassphrase { hint: None }),
    }
}

/// Decrypts a PKCS#12 file and returns its certificates and private key as PEM.
///
/// PKCS#12 doesn't define an order, so the certificate matching the key is moved to the front.
///
/// # Errors
///
/// Fails if the file isn't PKCS#12, the passphrase is wrong, or there isn't exactly one private
/// key.
pub(crate) fn pkcs12(
    bytes: &[u8],
    passphrase: &str,
) -> Result<Zeroizing<String>, CertLoadErrorKind> {
    let archive = open_archive(bytes, passphrase)?;
    let key = match &archive.keys[..] {
        [bag] => bag.key.as_der(),
        [] => {
            let found = "the file is a truststore and contains only certificates".to_owned();
            return Err(CertLoadErrorKind::NoKey { found });
        }
        keys => return Err(CertLoadErrorKind::AmbiguousKey { count: keys.len() }),
    };
    let signer = any_supported_type(&PrivatePkcs8KeyDer::from(key).into()).ok();
    let is_own = |der: &[u8]| {
        let certificate = ParsedCertificate::from_der(der).ok();
        let signer = signer.as_deref();
        certificate.is_some_and(|own| signer.is_some_and(|key| belongs_to(key, &own)))
    };
    let mut certificates: Vec<&[u8]> = archive.certs.iter().map(|bag| bag.cert.as_der()).collect();
    certificates.sort_by_key(|der| !is_own(der));
    let certificates: String = certificates
        .into_iter()
        .map(|der| pem::encode("CERTIFICATE", der).to_string())
        .collect();
    let key = pem::encode("PRIVATE KEY", key);
    Ok(Zeroizing::new(
        [certificates.as_str(), key.as_str()].concat(),
    ))
}

/// Decodes a key store, guarding against `pkcs5`, which panics if the scrypt cost is zero.
fn open_archive(bytes: &[u8], passphrase: &str) -> Result<Pkcs12Archive, CertLoadErrorKind> {
    if !scrypt_parameters(bytes).all(|params| is_within_limits(&Kdf::Scrypt(params))) {
        return Err(bad_derivation());
    }
    // An encrypted section can contain an encrypted key, whose parameters we can't see.
    let limits = Pkcs12Limits::default().max_kdf_cost(KEY_STORE_COST_MAX);
    catch_unwind(|| Pkcs12Archive::from_pkcs12_with_limits(bytes, passphrase, &limits))
        .map_err(|_| bad_derivation())?
        .map_err(|error| key_store_error(error, passphrase))
}

/// Finds the parameters after each occurrence of scrypt's OID, however deeply it is nested.
fn scrypt_parameters(der: &[u8]) -> impl Iterator<Item = ScryptParams> {
    (0..der.len())
        .filter_map(|start| der[start..].strip_prefix(SCRYPT_OID.as_bytes()))
        .filter_map(|rest| Some(ScryptParams::from_der_partial(rest).ok()?.0))
}

fn key_store_error(error: KeyStoreError, passphrase: &str) -> CertLoadErrorKind {
    match error {
        // PKCS#12 encodes its password as a BMPString, which has 16 bits per character.
        KeyStoreError::DerError(_) if passphrase.chars().any(|it| it.len_utf16() > 1) => {
            CertLoadErrorKind::UnsupportedPassphrase
        }
        KeyStoreError::MacError(_) | KeyStoreError::Pkcs5Error(_) | KeyStoreError::UnpadError => {
            CertLoadErrorKind::WrongPassphrase { hint: None }
        }
        KeyStoreError::UnsupportedEncryptionScheme => CertLoadErrorKind::UnsupportedEncryption {
            form: "unknown encryption algorithm".to_owned(),
        },
        KeyStoreError::UnsupportedMacAlgorithm => CertLoadErrorKind::UnsupportedEncryption {
            form: "unknown MAC algorithm".to_owned(),
        },
        KeyStoreError::InvalidParameters => bad_derivation(),
        error => CertLoadErrorKind::UnsupportedKeyStore {
            cause: error.to_string(),
        },
    }
}

fn bad_derivation() -> CertLoadErrorKind {
    CertLoadErrorKind::UnsupportedEncryption {
        form: "key derivation is misconfigured or would take too long".to_owned(),
    }
}

/// Returns whether the KDF parameters are valid and no more expensive than any common tool's.
fn is_within_limits(kdf: &Kdf) -> bool {
    match kdf {
        Kdf::Pbkdf2(params) => params.iteration_count <= ITERATIONS_MAX,
        Kdf::Scrypt(params) => {
            let blocks = (params.cost_parameter).saturating_mul(params.block_size.into());
            params.cost_parameter.is_power_of_two()
                && (1..=SCRYPT_BLOCKS_MAX).contains(&blocks)
                && (1..=SCRYPT_PARALLEL_MAX).contains(&params.parallelization)
                && blocks * u64::from(params.parallelization) <= SCRYPT_WORK_MAX
        }
        _ => false,
    }
}

const ITERATIONS_MAX: u32 = 10_000_000;
/// The maximum N × r. Each block takes 128 bytes, so this is 256 MiB.
const SCRYPT_BLOCKS_MAX: u64 = 1 << 21;
const SCRYPT_PARALLEL_MAX: u16 = 16;
/// The maximum N × r × p, which takes a second or two.
const SCRYPT_WORK_MAX: u64 = 1 << 22;
/// The budget for a whole key store, in PBKDF2 iterations. A scrypt block counts as three, so this
/// also enforces [`SCRYPT_BLOCKS_MAX`].
const KEY_STORE_COST_MAX: u64 = 3 * SCRYPT_BLOCKS_MAX;
