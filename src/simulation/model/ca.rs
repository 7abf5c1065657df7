//! [`CertificateAuthority`]: issues real certificates for virtual nodes.
//!
//! The keys are Ed25519 keys, which are derived from the seed. Certificates and signatures are
//! reproducible, because Ed25519 is deterministic. A scenario chooses the dates. [`TlsContext`]
//! reads the certificates as PEM, as it reads files, and verifies them by the virtual wall clock of
//! its node.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, SerialNumber, date_time_ymd,
};

use super::rng::derive_seed;
use phalanx_time::Timestamp;
use phalanx_trust::{CertLoadError, TlsContext, TlsPem};

/// The first and the last second at which a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CertValidity {
    /// The first second.
    pub not_before: Timestamp,
    /// The last second.
    pub not_after: Timestamp,
}

impl CertValidity {
    /// Returns the validity that begins at `not_before` and lasts for `lifetime`.
    #[must_use]
    pub fn lasting(not_before: Timestamp, lifetime: Duration) -> Self {
        Self {
            not_before,
            not_after: not_before + lifetime,
        }
    }
}

/// A self-signed CA. Two CAs with the same seed and name have the same key.
pub struct CertificateAuthority {
    seed: u64,
    name: String,
    issuer: CertifiedIssuer<'static, KeyPair>,
    issued: u64,
}

/// The files that a node reads: its certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeCertificate {
    /// The node's own certificate, then the CA's, as PEM.
    pub chain: String,
    /// The private key, as PEM.
    pub key: String,
}

impl CertificateAuthority {
    /// Creates the CA with this name.
    ///
    /// # Panics
    ///
    /// If a date is after the year 9999.
    #[must_use]
    pub fn new(seed: u64, name: &str, validity: CertValidity) -> Self {
        let mut params = params(name, validity, 1);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let key = key(seed, &format!("authority {name}"));
        let issuer = CertifiedIssuer::self_signed(params, key).expect("signing cannot fail");
        Self {
            seed,
            name: name.to_owned(),
            issuer,
            issued: 0,
        }
    }

    /// Issues a certificate for a node, which can dial and listen with it. Each certificate has its
    /// own key. `subject_alt_names` are host names or addresses.
    ///
    /// # Panics
    ///
    /// If one of the names is not ASCII, or a date is after the year 9999.
    pub fn issue(
        &mut self,
        name: &str,
        validity: CertValidity,
        subject_alt_names: &[&str],
    ) -> NodeCertificate {
        self.issued += 1;
        let key = key(
            self.seed,
            &format!("certificate {} of authority {}", self.issued, self.name),
        );
        let mut params = params(name, validity, self.issued + 1);
        let names: Vec<_> = subject_alt_names.iter().map(ToString::to_string).collect();
        let names = CertificateParams::new(names).expect("host names and addresses are ASCII");
        params.subject_alt_names = names.subject_alt_names;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let certificate = params
            .signed_by(&key, &self.issuer)
            .expect("signing cannot fail");
        NodeCertificate {
            chain: certificate.pem() + &self.issuer.pem(),
            key: key.serialize_pem(),
        }
    }

    /// Returns the CA's certificate as PEM, for truststores.
    #[must_use]
    pub fn pem(&self) -> String {
        self.issuer.pem()
    }
}

impl NodeCertificate {
    /// Loads the files as a node does at this time. `trusted` has further certificates (PEM) that
    /// the node trusts.
    ///
    /// # Errors
    ///
    /// [`CertLoadError`], if a node could not start with these files, for instance because the
    /// certificate has expired.
    pub fn load(&self, trusted: Option<&str>, now: Timestamp) -> Result<TlsContext, CertLoadError> {
        let pem = TlsPem {
            certificate_chain: self.chain.as_bytes(),
            private_key: self.key.as_bytes(),
            trusted_certificates: trusted.map(str::as_bytes),
            ..TlsPem::default()
        };
        TlsContext::from_pem(&pem, now).map(|(trust, _)| trust)
    }
}

fn params(name: &str, validity: CertValidity, serial: u64) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(SerialNumber::from(serial));
    let epoch = date_time_ymd(1970, 1, 1);
    params.not_before = epoch + Duration::from_secs(validity.not_before.as_secs());
    params.not_after = epoch + Duration::from_secs(validity.not_after.as_secs());
    params
}

/// Returns the key of this name. An Ed25519 key is 32 bytes behind a fixed header (RFC 8410 §7).
fn key(seed: u64, name: &str) -> KeyPair {
    const HEADER: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
    let pkcs8 = [HEADER, &derive_seed(seed, name)].concat();
    KeyPair::try_from(pkcs8).expect("any 32 bytes are a key")
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_secs(1_800_000_000);
    const HOUR: Duration = Duration::from_secs(3_600);

    fn validity() -> CertValidity {
        CertValidity::lasting(NOW, HOUR)
    }

    #[test]
    fn certificates_are_deterministic_per_seed() {
        let make = |seed, name| {
            CertificateAuthority::new(seed, name, validity()).issue("n", validity(), &["n.example"])
        };
        assert_eq!(make(1, "red"), make(1, "red"));
        assert_ne!(make(1, "red"), make(2, "red"));
        assert_ne!(make(1, "red"), make(1, "blue"));
        let mut red = CertificateAuthority::new(1, "red", validity());
        let [one, two] = [(); 2].map(|()| red.issue("n", validity(), &[]));
        assert_ne!(one.key, two.key);
    }
}
