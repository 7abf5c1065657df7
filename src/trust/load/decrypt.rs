//! Decrypts passphrase-protected keys in PKCS#8 (RFC 5958 §3) and PKCS#12 (RFC 7292) files. Zeebe
//! calls PKCS#12 files key stores.
//!
//! We support PBES2 (RFC 8018 §6.2) with AES-CBC or 3DES and either PBKDF2 or scrypt. Key stores may
//! also use the older PKCS#12 schemes with 3DES or 40-bit RC2. Some of these ciphers are weak, but
//! common tools default to them, and refusing a file wouldn't protect the key in it. Other schemes
//! are rejected with an error that shows how to convert the file. The cost of key derivation is
//! capped.

use p12_keystore::{Pkcs12Archive, error::Error as KeyStoreError};
use pkcs8::EncryptedPrivateKeyInfoRef;
use pkcs8::pkcs5::pbes2::Kdf;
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
        Some(scheme) if is_costly(&scheme.kdf) => {
            return Err(unsupported("key derivation would take too long"));
        }
        Some(_) => {}
    }
    match encrypted.decrypt(passphrase) {
        Ok(key) => Ok(Zeroizing::new(key.as_bytes().to_vec())),
        Err(pkcs8::Error::EncryptedPrivateKey(
            error @ pkcs8::pkcs5::Error::UnsupportedAlgorithm { .. },
        )) => Err(unsupported(&error.to_string())),
        // About one wrong passphrase in 256 passes the padding check and only fails when the key is
        // parsed.
        Err(_) => Err(CertLoadErrorKind::WrongPassphrase),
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
) -> Result<Zeroizing<Vec<u8>>, CertLoadErrorKind> {
    let archive = Pkcs12Archive::from_pkcs12(bytes, passphrase).map_err(key_store_error)?;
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
        [certificates.as_bytes(), key.as_bytes()].concat(),
    ))
}

fn key_store_error(error: KeyStoreError) -> CertLoadErrorKind {
    match error {
        KeyStoreError::MacError(_) | KeyStoreError::Pkcs5Error(_) | KeyStoreError::UnpadError => {
            CertLoadErrorKind::WrongPassphrase
        }
        KeyStoreError::UnsupportedEncryptionScheme | KeyStoreError::UnsupportedMacAlgorithm => {
            CertLoadErrorKind::UnsupportedEncryption {
                form: error.to_string(),
            }
        }
        KeyStoreError::InvalidParameters => CertLoadErrorKind::UnsupportedEncryption {
            form: "key derivation is misconfigured or would take too long".to_owned(),
        },
        error => CertLoadErrorKind::UnsupportedKeyStore {
            cause: error.to_string(),
        },
    }
}

/// Returns whether the KDF parameters go beyond what any common tool uses. Deriving the key could
/// then take seconds, or more memory than a node can spare.
fn is_costly(kdf: &Kdf) -> bool {
    match kdf {
        Kdf::Pbkdf2(params) => params.iteration_count > ITERATIONS_MAX,
        Kdf::Scrypt(params) => {
            let size = u64::from(params.block_size);
            let parallel = params.parallelization;
            let memory = params
                .cost_parameter
                .saturating_mul(128)
                .saturating_mul(size);
            memory > SCRYPT_MEMORY_MAX || parallel > SCRYPT_PARALLEL_MAX
        }
        _ => true,
    }
}

const ITERATIONS_MAX: u32 = 10_000_000;
const SCRYPT_MEMORY_MAX: u64 = 256 << 20;
const SCRYPT_PARALLEL_MAX: u16 = 16;
