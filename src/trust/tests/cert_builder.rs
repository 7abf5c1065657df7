//! Builds test certificates byte by byte, including version 1, malformed and malicious ones that no
//! library would produce.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};
use rustls::pki_types::CertificateDer;

use crate::x509::der::{SEQUENCE, tlv};
use crate::{CertLoadError, TlsContext, TlsPem, TlsWarning};
use phalanx_common::Timestamp;

/// The current time in these tests, 2026-01-01.
pub(crate) const NOW: Timestamp = Timestamp::from_secs(1_767_225_600);

/// A P-256 key.
pub(crate) struct TestKey {
    pair: EcdsaKeyPair,
    pkcs8: Vec<u8>,
}

impl TestKey {
    pub(crate) fn new() -> Self {
        let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING).unwrap();
        let pkcs8 = pair.to_pkcs8v1().unwrap().as_ref().to_vec();
        Self { pair, pkcs8 }
    }

    pub(crate) fn pem(&self) -> String {
        pem("PRIVATE KEY", &self.pkcs8)
    }

    fn spki(&self) -> Vec<u8> {
        let algorithm = sequence(&[&EC_PUBLIC_KEY[..], &P256[..]]);
        let point = [&[0][..], self.pair.public_key().as_ref()].concat();
        sequence(&[&algorithm, &tlv(0x03, &point)])
    }
}

/// A certificate template. Call [`CertBuilder::sign`] to turn it into a certificate.
#[derive(Clone)]
pub(crate) struct CertBuilder {
    pub(crate) version: u8,
    pub(crate) subject: &'static str,
    pub(crate) issuer: &'static str,
    /// A UTCTime string. By default, certificates are valid throughout 2025 and 2026.
    pub(crate) not_before: &'static str,
    pub(crate) not_after: &'static str,
    pub(crate) extensions: Vec<Vec<u8>>,
    /// The inner signature algorithm. Defaults to ecdsa-with-SHA256.
    pub(crate) inner_algorithm: &'static [u8],
    /// The outer signature algorithm. Defaults to ecdsa-with-SHA256.
    pub(crate) outer_algorithm: &'static [u8],
    pub(crate) serial: u8,
}

impl CertBuilder {
    /// Starts a version 3 certificate with no extensions.
    pub(crate) fn v3(subject: &'static str, issuer: &'static str) -> Self {
        Self {
            version: 3,
            subject,
            issuer,
            not_before: "250101000000Z",
            not_after: "261231235959Z",
            extensions: Vec::new(),
            inner_algorithm: ECDSA_SHA256,
            outer_algorithm: ECDSA_SHA256,
            serial: 1,
        }
    }

    /// Starts a version 1 certificate, as created by `openssl x509 -req`.
    pub(crate) fn v1(subject: &'static str, issuer: &'static str) -> Self {
        Self {
            version: 1,
            ..Self::v3(subject, issuer)
        }
    }

    /// Starts a version 3 CA certificate.
    pub(crate) fn ca(subject: &'static str, issuer: &'static str) -> Self {
        Self::v3(subject, issuer).with(ca_constraints(None))
    }

    pub(crate) const fn with_issuer(mut self, issuer: &'static str) -> Self {
        self.issuer = issuer;
        self
    }

    pub(crate) const fn valid_from(mut self, not_before: &'static str) -> Self {
        self.not_before = not_before;
        self
    }

    pub(crate) const fn valid_until(mut self, not_after: &'static str) -> Self {
        self.not_after = not_after;
        self
    }

    pub(crate) const fn serial(mut self, serial: u8) -> Self {
        self.serial = serial;
        self
    }

    pub(crate) const fn version(mut self, version: u8) -> Self {
        self.version = version;
        self
    }

    pub(crate) fn with(mut self, extension: Vec<u8>) -> Self {
        self.extensions.push(extension);
        self
    }

    /// Issues a certificate for `key`, signed by `issuer_key`.
    pub(crate) fn sign(&self, key: &TestKey, issuer_key: &TestKey) -> CertificateDer<'static> {
        let name = |text: &str| {
            let attribute = sequence(&[&[0x06, 3, 0x55, 4, 3], &tlv(0x0c, text.as_bytes())]);
            sequence(&[&tlv(0x31, &attribute)])
        };
        let validity = sequence(&[
            &tlv(0x17, self.not_before.as_bytes()),
            &tlv(0x17, self.not_after.as_bytes()),
        ]);
        let version = match self.version {
            1 => Vec::new(),
            version => tlv(0xa0, &tlv(0x02, &[version - 1])),
        };
        let extensions = match &self.extensions[..] {
            [] => Vec::new(),
            list => tlv(
                0xa3,
                &sequence(&list.iter().map(Vec::as_slice).collect::<Vec<_>>()),
            ),
        };
        let tbs = sequence(&[
            &version,
            &tlv(0x02, &[self.serial]),
            &sequence(&[self.inner_algorithm]),
            &name(self.issuer),
            &validity,
            &name(self.subject),
            &key.spki(),
            &extensions,
        ]);
        let signature = issuer_key.pair.sign(&SystemRandom::new(), &tbs).unwrap();
        let bits = [&[0][..], signature.as_ref()].concat();
        CertificateDer::from(sequence(&[
            &tbs,
            &sequence(&[self.outer_algorithm]),
            &tlv(0x03, &bits),
        ]))
    }

    pub(crate) fn self_signed(&self, key: &TestKey) -> CertificateDer<'static> {
        self.sign(key, key)
    }
}

/// Whether a verifier must reject the certificate if it doesn't understand the extension.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Criticality {
    Critical,
    NonCritical,
}
pub(crate) use Criticality::{Critical, NonCritical};

pub(crate) fn extension(oid: &[u8], criticality: Criticality, value: &[u8]) -> Vec<u8> {
    let critical: &[u8] = match criticality {
        Critical => &[0x01, 1, 0xff],
        NonCritical => &[],
    };
    sequence(&[&tlv(0x06, oid), critical, &tlv(0x04, value)])
}

/// Encodes basicConstraints with `CA:TRUE` and an optional path length.
pub(crate) fn ca_constraints(path_len: Option<u8>) -> Vec<u8> {
    let path_len = path_len.map_or_else(Vec::new, |len| tlv(0x02, &[len]));
    extension(
        &[0x55, 0x1d, 19],
        Critical,
        &sequence(&[&[0x01, 1, 0xff], &path_len]),
    )
}

/// Encodes basicConstraints with `CA:FALSE`.
pub(crate) fn not_ca_constraints() -> Vec<u8> {
    extension(&[0x55, 0x1d, 19], Critical, &sequence(&[]))
}

/// Encodes a subjectKeyIdentifier, which OpenSSL 3.2 and later add to every certificate.
pub(crate) fn key_identifier() -> Vec<u8> {
    extension(&[0x55, 0x1d, 14], NonCritical, &tlv(0x04, &[7; 20]))
}

/// Encodes a key usage from the first byte of its bit string, where 0x80 is digitalSignature and
/// 0x04 is keyCertSign.
pub(crate) fn key_usage(bits: u8) -> Vec<u8> {
    let unused = u8::try_from(bits.trailing_zeros()).unwrap();
    extension(&[0x55, 0x1d, 15], Critical, &[0x03, 2, unused, bits])
}

/// Encodes an extended key usage, where 0 is any usage, 1 is serverAuth, 2 is clientAuth and 4 is
/// emailProtection.
pub(crate) fn extended_key_usage(usages: &[u8]) -> Vec<u8> {
    let usages: Vec<Vec<u8>> = usages
        .iter()
        .map(|usage| match usage {
            0 => tlv(0x06, &[0x55, 0x1d, 37, 0]),
            usage => tlv(0x06, &[0x2b, 6, 1, 5, 5, 7, 3, *usage]),
        })
        .collect();
    extension(
        &[0x55, 0x1d, 37],
        NonCritical,
        &sequence(&usages.iter().map(Vec::as_slice).collect::<Vec<_>>()),
    )
}

/// Encodes certificatePolicies from a list of raw OIDs.
pub(crate) fn policies(policies: &[&[u8]], criticality: Criticality) -> Vec<u8> {
    let policies: Vec<Vec<u8>> = policies
        .iter()
        .map(|policy| sequence(&[&tlv(0x06, policy)]))
        .collect();
    let policies: Vec<&[u8]> = policies.iter().map(Vec::as_slice).collect();
    extension(&[0x55, 0x1d, 32], criticality, &sequence(&policies))
}

/// Encodes a subjectAltName with one DNS name.
pub(crate) fn dns_name(name: &str) -> Vec<u8> {
    extension(
        &[0x55, 0x1d, 17],
        NonCritical,
        &sequence(&[&tlv(0x82, name.as_bytes())]),
    )
}

/// Encodes a subjectAltName with one IP address.
pub(crate) fn ip_address(address: &[u8]) -> Vec<u8> {
    extension(
        &[0x55, 0x1d, 17],
        NonCritical,
        &sequence(&[&tlv(0x87, address)]),
    )
}

/// Encodes name constraints that permit `name` and its subdomains.
pub(crate) fn permitted_dns(name: &str) -> Vec<u8> {
    name_constraint(0xa0, name)
}

/// Encodes name constraints that exclude `name` and its subdomains.
pub(crate) fn excluded_dns(name: &str) -> Vec<u8> {
    name_constraint(0xa1, name)
}

fn name_constraint(subtrees: u8, name: &str) -> Vec<u8> {
    let subtrees = tlv(subtrees, &sequence(&[&tlv(0x82, name.as_bytes())]));
    extension(&[0x55, 0x1d, 30], Critical, &sequence(&[&subtrees]))
}

pub(crate) fn chain_file(certificates: &[&CertificateDer<'_>]) -> String {
    certificates
        .iter()
        .map(|der| pem("CERTIFICATE", der))
        .collect()
}

/// Creates a node with `certificates` as its chain file.
pub(crate) fn node(certificates: &[&CertificateDer<'_>], key: &TestKey) -> TlsContext {
    load(&chain_file(certificates), &key.pem()).unwrap().0
}

/// Loads a PEM chain and key at `NOW`.
pub(crate) fn load(chain: &str, key: &str) -> Result<(TlsContext, Vec<TlsWarning>), CertLoadError> {
    let pem = TlsPem {
        certificate_chain: chain.as_bytes(),
        private_key: key.as_bytes(),
        ..TlsPem::default()
    };
    TlsContext::from_pem(&pem, NOW)
}

pub(crate) fn pem(label: &str, der: &[u8]) -> String {
    crate::x509::pem::encode(label, der).to_string()
}

fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    tlv(SEQUENCE, &parts.concat())
}

/// 2.23.140.1.2.1, the policy for domain-validated certificates.
pub(crate) const PUBLIC_POLICY: &[u8] = &[0x67, 0x81, 0x0c, 1, 2, 1];
/// 2.5.29.32.0, anyPolicy.
pub(crate) const ANY_POLICY: &[u8] = &[0x55, 0x1d, 32, 0];
pub(crate) const ECDSA_SHA256: &[u8] = &[0x06, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2];
pub(crate) const ECDSA_SHA384: &[u8] = &[0x06, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 3];
const EC_PUBLIC_KEY: [u8; 9] = [0x06, 7, 0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1];
const P256: [u8; 10] = [0x06, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7];
