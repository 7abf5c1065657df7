//! Certificates for tests whose subject is not the certificates themselves.
//!
//! All keys are Ed25519 keys that are derived from names. Their signatures are deterministic, so a
//! simulated run with them can be repeated. The certificates are valid from 1975 to 4096, which
//! covers both the real and the virtual clock.

use std::sync::atomic::{AtomicU32, Ordering};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose,
};

/// A certificate authority. Names and key seeds have at most 32 bytes.
pub struct TestCa {
    issuer: CertifiedIssuer<'static, KeyPair>,
    key_seed: Vec<u8>,
    issued: AtomicU32,
}

/// A certificate and its key, as PEM.
#[derive(Clone, Debug)]
pub struct TestCertificate {
    /// The certificate alone.
    pub leaf: String,
    /// The certificate, followed by that of its issuer.
    pub chain: String,
    /// The private key.
    pub key: String,
}

impl TestCa {
    /// Creates a root CA. Two CAs with the same name are the same.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self::with_key(name, name.as_bytes())
    }

    /// Creates a root CA whose key does not depend on its name.
    #[must_use]
    pub fn with_key(name: &str, key_seed: &[u8]) -> Self {
        Self::create(name, key_seed, None)
    }

    /// Creates a CA that this one has signed.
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

    /// Issues a certificate for a host name, with a new key.
    pub fn issue(&self, host: &str) -> TestCertificate {
        self.issue_with(&CertificateParams::new([host.to_owned()]).unwrap())
    }

    /// Issues a certificate with any names, dates and usages, with a new key.
    pub fn issue_with(&self, params: &CertificateParams) -> TestCertificate {
        let number = self.issued.fetch_add(1, Ordering::Relaxed) + 1;
        let mut key_seed = pad(&self.key_seed);
        for (byte, change) in key_seed.iter_mut().rev().zip(number.to_le_bytes()) {
            *byte ^= change;
        }
        self.issue_for_key(params, &key_seed)
    }

    /// Issues a certificate for the key of this seed.
    pub fn issue_for_key(&self, params: &CertificateParams, key_seed: &[u8]) -> TestCertificate {
        let key = key(key_seed);
        let leaf = params.signed_by(&key, &self.issuer).unwrap().pem();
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
    /// Creates a self-signed certificate without host names, for the key of this seed.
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

/// Returns the key of a seed. An Ed25519 key is 32 bytes behind a fixed header (RFC 8410 §7).
fn key(seed: &[u8]) -> KeyPair {
    const HEADER: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
    KeyPair::try_from([HEADER, &pad(seed)].concat()).unwrap()
}

fn pad(seed: &[u8]) -> [u8; 32] {
    let mut padded = [0; 32];
    padded[..seed.len()].copy_from_slice(seed);
    padded
}
