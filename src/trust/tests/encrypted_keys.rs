//! Tests for key derivation parameters, and for passwords that contain more than meets the eye.

use std::fs;

use aws_lc_rs::{hmac, pbkdf2};
use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};
use pkcs8::PrivateKeyInfoRef;
use pkcs8::pkcs5::pbes2::{AES_256_CBC_OID, PBES2_OID, Parameters, SCRYPT_OID};

use super::*;
use crate::x509::der::{DerFields, SEQUENCE, tlv};
use crate::x509::pem::blocks;

const DATA_OID: [u8; 11] = [6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 13, 1, 7, 1];
const KEY_BAG_OID: [u8; 13] = [6, 11, 0x2a, 0x86, 0x48, 0x86, 0xf7, 13, 1, 12, 10, 1, 2];

/// A node's certificate and key, and a directory to store them in.
struct Files {
    directory: tempfile::TempDir,
    own: CertificateDer<'static>,
    key: Vec<u8>,
}

impl Files {
    fn new() -> Self {
        let key = TestKey::new();
        let text = key.pem();
        Self {
            directory: tempfile::tempdir().unwrap(),
            own: CertBuilder::v3("own", "own").self_signed(&key),
            key: blocks(text.as_bytes()).unwrap()[0]
                .decode()
                .unwrap()
                .to_vec(),
        }
    }

    fn write(&self, name: &str, bytes: &[u8]) -> std::path::PathBuf {
        let file = self.directory.path().join(name);
        fs::write(&file, bytes).unwrap();
        file
    }

    fn with_key(&self, encrypted: &[u8]) -> Credentials {
        Credentials::pem(
            chain_file(&[&self.own]),
            pem("ENCRYPTED PRIVATE KEY", encrypted),
        )
    }

    /// Returns an encrypted key and a key store, both protected by `password`.
    fn encrypt(&self, password: &str) -> [Credentials; 2] {
        let params = Parameters::generate_pbkdf2_sha256_aes256cbc(1_000, &[7; 16], [7; 16]);
        let key = PrivateKeyInfoRef::try_from(&self.key[..]).unwrap();
        let key = key.encrypt_with_params(params.unwrap(), password).unwrap();
        let chain = PrivateKeyChain::new(
            "own",
            PrivateKey::from_der(&self.key).unwrap(),
            [Certificate::from_der(&self.own).unwrap()],
        );
        let mut store = KeyStore::new();
        store.add_entry("own", KeyStoreEntry::PrivateKeyChain(chain));
        let writer = store.writer(password).encryption_iterations(1_000);
        let store = writer.mac_iterations(1_000).write().unwrap();
        [
            self.with_key(key.as_bytes()),
            Credentials::pkcs12(self.write("own.p12", &store), ""),
        ]
    }
}

fn open(credentials: &Credentials, passphrase: Passphrase) -> Result<(), CertLoadError> {
    let inputs = TlsInputs::new(credentials.clone().with_passphrase(passphrase));
    TlsContext::load(&inputs, NOW).map(drop)
}

fn literal(text: &str) -> Passphrase {
    Passphrase::Literal(text.into())
}

fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    tlv(SEQUENCE, &parts.concat())
}

/// Builds an encrypted key with the given scrypt parameters and arbitrary contents.
fn scrypt_key(cost: u64, block_size: u16, parallelism: u16) -> Vec<u8> {
    use pkcs8::der::Encode;
    let params = sequence(&[
        &tlv(4, &[7; 16]),
        &cost.to_der().unwrap(),
        &block_size.to_der().unwrap(),
        &parallelism.to_der().unwrap(),
    ]);
    let kdf = sequence(&[&tlv(6, SCRYPT_OID.as_bytes()), &params]);
    let cipher = sequence(&[&tlv(6, AES_256_CBC_OID.as_bytes()), &tlv(4, &[7; 16])]);
    let scheme = sequence(&[&tlv(6, PBES2_OID.as_bytes()), &sequence(&[&kdf, &cipher])]);
    sequence(&[&scheme, &tlv(4, &[7; 32])])
}

/// Wraps an encrypted key in a key store without a MAC.
fn key_store(key: &[u8]) -> Vec<u8> {
    let data = |content: &[u8]| sequence(&[&DATA_OID, &tlv(0xa0, &tlv(4, content))]);
    let bags = sequence(&[&KEY_BAG_OID, &tlv(0xa0, key)]);
    let safe = data(&sequence(&[&bags]));
    sequence(&[&[2, 1, 3], &data(&sequence(&[&safe]))])
}

/// Replaces a key store's MAC with PBMAC1 (RFC 9579). The MAC is always computed with SHA-256, whose
/// `hash` number is 9.
fn with_pbmac1(store: &[u8], password: &str, hash: u8) -> Vec<u8> {
    let oid = |tail: &[u8]| tlv(6, &[&[0x2a, 0x86, 0x48, 0x86, 0xf7, 13], tail].concat());
    let content = DerFields::of(store).unwrap().nth(1).unwrap();
    let explicit = DerFields::within(content.clone()).nth(1).unwrap();
    let protected = DerFields::within(explicit).next().unwrap().data;

    let (salt, iterations, mut key) = ([7; 16], 100.try_into().unwrap(), [0; 32]);
    let algorithm = pbkdf2::PBKDF2_HMAC_SHA256;
    pbkdf2::derive(algorithm, iterations, &salt, password.as_bytes(), &mut key);
    let mac = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), protected);

    let hash = sequence(&[&oid(&[2, hash]), &[5, 0]]);
    let params = sequence(&[&tlv(4, &salt), &[2, 1, 100], &[2, 1, 32], &hash]);
    let params = sequence(&[&sequence(&[&oid(&[1, 5, 12]), &params]), &hash]);
    let scheme = sequence(&[&oid(&[1, 5, 14]), &params]);
    let digest = sequence(&[&scheme, &tlv(4, mac.as_ref())]);
    let mac_data = sequence(&[&digest, &tlv(4, &salt), &[2, 1, 100]]);
    sequence(&[&[2, 1, 3], &tlv(SEQUENCE, content.data), &mac_data])
}

#[test]
fn key_store_with_pbmac1_opens_only_with_its_password() {
    let files = Files::new();
    let [_, store] = files.encrypt("sésame");
    let plain = fs::read(files.directory.path().join("own.p12")).unwrap();
    files.write("own.p12", &with_pbmac1(&plain, "sésame", 9));
    open(&store, literal("sésame")).unwrap();
    let error = open(&store, literal("sesame")).unwrap_err();
    assert_eq!(error.reason(), "wrong-passphrase");

    files.write("own.p12", &with_pbmac1(&plain, "another password", 9));
    let error = open(&store, literal("sésame")).unwrap_err();
    assert_eq!(error.reason(), "wrong-passphrase");
}

#[test]
fn unsupported_mac_is_named_and_skipped_by_conversion() {
    const SHA1: u8 = 7;
    let files = Files::new();
    let [_, store] = files.encrypt("sesame");
    let plain = fs::read(files.directory.path().join("own.p12")).unwrap();
    files.write("own.p12", &with_pbmac1(&plain, "sesame", SHA1));
    let error = open(&store, literal("sesame")).unwrap_err();
    let text = error.to_string();
    assert!(text.contains("MAC") && !text.contains("encrypt"), "{text}");
    assert!(error.remedy().unwrap().contains("-nomacver"), "{error:?}");
}

#[test]
fn invalid_or_costly_scrypt_parameters_are_refused() {
    let files = Files::new();
    for (cost, block_size, parallelism, reason) in [
        (16, 8, 1, "wrong-passphrase"),
        (0, 8, 1, "unsupported-encryption"),
        (3, 8, 1, "unsupported-encryption"),
        (16, 0, 1, "unsupported-encryption"),
        (16, 8, 0, "unsupported-encryption"),
        (16, 8, 17, "unsupported-encryption"),
        (1 << 18, 9, 1, "unsupported-encryption"),
        (1 << 18, 8, 16, "unsupported-encryption"),
        (1 << 63, u16::MAX, 1, "unsupported-encryption"),
    ] {
        let key = scrypt_key(cost, block_size, parallelism);
        let store = files.write("own.p12", &key_store(&key));
        for credentials in [files.with_key(&key), Credentials::pkcs12(store, "")] {
            let error = open(&credentials, literal("sesame")).unwrap_err();
            assert_eq!(
                error.reason(),
                reason,
                "{cost}, {block_size}, {parallelism}"
            );
        }
    }
}

#[test]
fn invisible_characters_around_password_are_ignored() {
    let files = Files::new();
    for credentials in files.encrypt("sésame") {
        for text in ["sésame\n", "sésame\r\n", "\u{feff}sésame"] {
            open(&credentials, literal(text)).unwrap();
        }
        for bytes in encodings("sésame\r\n") {
            let file = files.write("password", &bytes);
            open(&credentials, Passphrase::File(file)).unwrap();
        }
    }
}

#[test]
fn key_encrypted_with_invisible_characters_opens() {
    let files = Files::new();
    for credentials in files.encrypt("sesame\n") {
        open(&credentials, literal("sesame\n")).unwrap();
    }
    for bytes in encodings("sesame") {
        for credentials in files.encrypt(&String::from_utf8_lossy(&bytes)) {
            let file = files.write("password", &bytes);
            open(&credentials, Passphrase::File(file)).unwrap();
        }
    }
}

#[test]
fn wrong_password_error_names_hidden_cause() {
    let files = Files::new();
    for credentials in files.encrypt("sésame") {
        for (bytes, cause) in [
            ("\nsésame".as_bytes(), "first line"),
            ("sésame ".as_bytes(), "ends with a space"),
            ("sésame\u{200b}".as_bytes(), "invisible character"),
            (b"s\xe9same", "not valid UTF-8"),
        ] {
            let file = files.write("password", bytes);
            let error = open(&credentials, Passphrase::File(file)).unwrap_err();
            assert!(error.remedy().unwrap().contains(cause), "{error:?}");
        }
    }
}

#[test]
fn emoji_in_key_store_password_is_named() {
    let files = Files::new();
    let [_, store] = files.encrypt("sesame");
    let error = open(&store, literal("sesame🔑")).unwrap_err();
    assert!(error.to_string().contains("emoji"), "{error}");
}
