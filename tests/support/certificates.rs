//! Certificates for tests that need TLS but aren't about the certificates themselves.
//!
//! Generated keys are Ed25519 keys derived from names. Their signatures are deterministic, which
//! keeps simulated runs reproducible. The certificates are valid from 1975 to 4096, covering both
//! real and virtual time.

use std::sync::atomic::{AtomicU32, Ordering};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose,
};

/// A certificate authority for tests. Names and key seeds are limited to 32 bytes.
pub struct TestCa {
    issuer: CertifiedIssuer<'static, KeyPair>,
    key_seed: Vec<u8>,
    issued: AtomicU32,
}

/// A PEM-encoded certificate and its key.
#[derive(Clone, Debug)]
pub struct TestCertificate {
    /// The certificate on its own.
    pub leaf: String,
    /// The certificate followed by its issuer's.
    pub chain: String,
    /// The private key.
    pub key: String,
}

impl TestCa {
    /// Creates a root CA with a key derived from `name`, so the same name always gives the same CA.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self::with_key(name, name.as_bytes())
    }

    /// Creates a root CA with a key derived from `key_seed` instead of its name.
    #[must_use]
    pub fn with_key(name: &str, key_seed: &[u8]) -> Self {
        Self::create(name, key_seed, None)
    }

    /// Creates an intermediate CA signed by this one.
    #[must_use]
    pub fn intermediate(&self, name: &str) -> Self {
        Self::create(name, name.as_bytes(), Some(self))
    }

    fn create(name: &str, key_seed: &[u8], parent: Option<&Self>) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let issuer = match parent {
            Some(parent) => CertifiedIssuer::signed_by(params, key(key_seed), &parent.issuer),
            None => CertifiedIssuer::self_signed(params, key(key_seed)),
        };
        Self {
            issuer: issuer.unwrap(),
            key_seed: key_seed.to_vec(),
            issued: AtomicU32::new(0),
        }
    }

    /// Issues a certificate for `host` with a new key.
    pub fn issue(&self, host: &str) -> TestCertificate {
        self.issue_with(&CertificateParams::new([host.to_owned()]).unwrap())
    }

    /// Issues a certificate with custom names, dates and usages, and a new key.
    pub fn issue_with(&self, params: &CertificateParams) -> TestCertificate {
        let number = self.issued.fetch_add(1, Ordering::Relaxed) + 1;
        let mut key_seed = pad(&self.key_seed);
        for (byte, change) in key_seed.iter_mut().rev().zip(number.to_le_bytes()) {
            *byte ^= change;
        }
        self.issue_for_key(params, &key_seed)
    }

    /// Issues a certificate for the key derived from `key_seed`.
    pub fn issue_for_key(&self, params: &CertificateParams, key_seed: &[u8]) -> TestCertificate {
        self.sign(params, &key(key_seed))
    }

    /// Issues a certificate for an existing key of any type.
    pub fn sign(&self, params: &CertificateParams, key: &KeyPair) -> TestCertificate {
        let leaf = params.signed_by(key, &self.issuer).unwrap().pem();
        TestCertificate {
            chain: leaf.clone() + &self.pem(),
            leaf,
            key: key.serialize_pem(),
        }
    }

    /// Returns the CA's own certificate.
    pub fn pem(&self) -> String {
        self.issuer.pem()
    }
}

impl TestCertificate {
    /// Creates a self-signed certificate with no host names, using the key derived from `key_seed`.
    #[must_use]
    pub fn self_signed(key_seed: &[u8]) -> Self {
        let key = key(key_seed);
        let certificate = CertificateParams::default().self_signed(&key).unwrap();
        Self {
            leaf: certificate.pem(),
            chain: certificate.pem(),
            key: key.serialize_pem(),
        }
    }
}

/// Derives an Ed25519 key, which is encoded as a fixed header followed by the 32-byte seed (RFC
/// 8410 §7).
fn key(seed: &[u8]) -> KeyPair {
    const HEADER: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
    KeyPair::try_from([HEADER, &pad(seed)].concat()).unwrap()
}

fn pad(seed: &[u8]) -> [u8; 32] {
    let mut padded = [0; 32];
    padded[..seed.len()].copy_from_slice(seed);
    padded
}
