//! Issues real certificates for simulated nodes.
//!
//! Keys are derived from the seed and use Ed25519, whose deterministic signatures make the
//! certificates reproducible. Validity dates are up to the scenario. [`TlsContext`] parses the PEM
//! just as it would a file, and verifies certificates against the node's virtual wall clock.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, SerialNumber, date_time_ymd,
};

use super::rng::derive_seed;
use phalanx_common::Timestamp;
use phalanx_trust::{CertLoadError, TlsContext, TlsPem};

/// A certificate's validity period, inclusive at both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CertValidity {
    /// The first second at which the certificate is valid.
    pub not_before: Timestamp,
    /// The last second at which the certificate is valid.
    pub not_after: Timestamp,
}

impl CertValidity {
    /// Creates a validity period that starts at `not_before` and lasts for `lifetime`.
    #[must_use]
    pub fn lasting(not_before: Timestamp, lifetime: Duration) -> Self {
        Self {
            not_before,
            not_after: not_before + lifetime,
        }
    }
}

/// A self-signed CA whose key is determined by its seed and name.
pub struct CertificateAuthority {
    seed: u64,
    name: String,
    issuer: CertifiedIssuer<'static, KeyPair>,
    issued: u64,
}

/// A node's certificate chain and private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeCertificate {
    /// The node's certificate followed by the CA's, in PEM format.
    pub chain: String,
    /// The private key, in PEM format.
    pub key: String,
}

impl CertificateAuthority {
    /// Creates a CA with the given name.
    ///
    /// # Panics
    ///
    /// Panics if `validity` extends beyond the year 9999.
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

    /// Issues a node certificate that is valid for both client and server authentication.
    ///
    /// Each certificate gets a fresh key. `subject_alt_names` may contain host names and IP
    /// addresses.
    ///
    /// # Panics
    ///
    /// Panics if a name isn't ASCII or if `validity` extends beyond the year 9999.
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

    /// Returns the CA certificate in PEM format, for use in a truststore.
    #[must_use]
    pub fn pem(&self) -> String {
        self.issuer.pem()
    }
}

impl NodeCertificate {
    /// Loads the chain and key the way a node starting at `now` would.
    ///
    /// `trusted` contains any additional certificates to trust, in PEM format.
    ///
    /// # Errors
    ///
    /// Returns [`CertLoadError`] if a node couldn't start with these files, for example because the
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

/// Derives the key for `name`. In PKCS #8, an Ed25519 key is a fixed header followed by 32 bytes
/// (RFC 8410 §7).
fn key(seed: u64, name: &str) -> KeyPair {
    const HEADER: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
    let pkcs8 = [HEADER, &derive_seed(seed, name)].concat();
    KeyPair::try_from(pkcs8).expect("any 32 bytes are a key")
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_secs(1_800_000_000);
    const HOUR: Duration = Duration::from_hours(1);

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
