//! Inspects a certificate file to show what it contains and whether nodes would accept it.

use std::path::Path;

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509CertificateParser;
use x509_parser::nom::Parser;

use super::Passphrase;
use crate::load::error::{CertLoadError, CertSource};
use crate::load::format::is_pkcs12;
use crate::load::input::LoadedPem;
use crate::load::password::Password;
use crate::store::lint::peer_refusals;
use crate::store::node_credentials::{presented_chain, read_pair};
use crate::verify::anchor_origin::AnchorOrigin;
use crate::verify::ca::check_anchor_ca;
use crate::verify::error::VerifyError;
use crate::verify::identity::{IdentityRules, PeerClaims};
use crate::verify::path::check_dates;
use crate::verify::truststore::Truststore;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::fingerprint::Fingerprint;
use crate::x509::names::CertNames;
use crate::x509::peer_role::PeerRole;
use crate::x509::signature;
use phalanx_common::Timestamp;

/// A certificate's details, ready for display.
#[derive(Clone, Debug)]
pub struct CertificateInfo {
    /// The subject, escaped and truncated.
    pub subject: String,
    /// The issuer, escaped and truncated.
    pub issuer: String,
    /// Whether the certificate may sign other certificates.
    pub is_ca: bool,
    /// The serial number, in hexadecimal.
    pub serial: String,
    /// The subject's common name, if it has exactly one.
    pub common_name: Option<String>,
    /// The DNS names and IP addresses in the subjectAltName.
    pub hosts: Vec<String>,
    /// The URIs in the subjectAltName.
    pub uris: Vec<String>,
    /// The public key type.
    pub key: String,
    /// The signature algorithm.
    pub signature: String,
    /// Any key usages, followed by any extended key usages.
    pub usages: Vec<String>,
    /// The start of the validity period (inclusive).
    pub not_before: Timestamp,
    /// The end of the validity period (inclusive).
    pub not_after: Timestamp,
    /// The certificate's SHA-256 fingerprint.
    pub sha256: Fingerprint,
    /// The public key's SHA-256 fingerprint.
    pub key_sha256: Fingerprint,
}

/// The result of inspecting a certificate file.
#[derive(Clone, Debug)]
pub struct CertFileInspection {
    /// The certificates in file order. For PKCS#12, the one matching the private key comes first.
    ///
    /// Later certificates are omitted if their trust settings disable them, since DER has no way to
    /// say so.
    pub certificates: Vec<CertificateDer<'static>>,
    /// The details of every certificate in the file.
    pub infos: Vec<CertificateInfo>,
    /// The chain that a node using this file would present, unless it is too large.
    pub presented: Result<Vec<CertificateDer<'static>>, VerifyError>,
    /// Why other nodes using this file would refuse its first certificate.
    pub error: Option<VerifyError>,
    /// Whether the first certificate is a CA that can't sign handshakes. Only its dates are checked.
    pub is_ca_only: bool,
}

impl CertFileInspection {
    /// Reads a PEM or PKCS#12 file, decrypting it with `password` if necessary.
    ///
    /// If `key` is given, it must match the first certificate.
    ///
    /// # Errors
    ///
    /// Returns a [`CertLoadError`] if a file can't be read or the key doesn't match.
    pub fn read(
        file: &Path,
        key: Option<&Path>,
        password: Option<&Passphrase>,
        now: Timestamp,
    ) -> Result<Self, CertLoadError> {
        let secret = password.map(Passphrase::read).transpose()?;
        let mut input = LoadedPem::read(CertSource::Certificates, file)?;
        if is_pkcs12(input.bytes()) {
            input.cert_source = CertSource::KeyStore;
            let empty = Password::from_value("");
            input = input.open_store(secret.as_ref().unwrap_or(&empty))?;
        }
        let certificates = match key {
            Some(key) => {
                let key = LoadedPem::read(CertSource::PrivateKey, key)?;
                read_pair(&input, &key, secret.as_ref())?.0
            }
            None => input.certificates()?,
        };
        Ok(Self {
            infos: certificates.iter().map(CertificateInfo::new).collect(),
            presented: presented_chain(&certificates),
            error: verify_leaf(&certificates, now).err(),
            is_ca_only: is_ca_only(&certificates[0]),
            certificates: (certificates.iter().enumerate())
                .filter(|(index, one)| *index == 0 || one.trust_settings().allows_nodes())
                .map(|(_, one)| one.der().clone())
                .collect(),
        })
    }
}

/// Verifies the first certificate, using the file itself as the truststore.
fn verify_leaf(certificates: &[ParsedCertificate], now: Timestamp) -> Result<(), VerifyError> {
    let own = &certificates[0];
    if is_ca_only(own) {
        return check_dates(own, now);
    }
    presented_chain(certificates)?;
    let mut truststore = Truststore::new(IdentityRules::default(), Vec::new());
    truststore.add(certificates.iter().cloned(), AnchorOrigin::ChainFile);
    let refusals = peer_refusals(
        &truststore,
        own,
        &[PeerRole::Server],
        &PeerClaims::default(),
        now,
    );
    match refusals.into_iter().next() {
        // A lone certificate's CA must be listed elsewhere, so only the algorithm can be checked.
        Some(VerifyError::UnknownIssuer { subject, .. }) if certificates.len() == 1 => {
            match signature::unusable_algorithm(own.signed()) {
                Some(algorithm) if !own.is_self_issued() => {
                    Err(VerifyError::WeakSignature { subject, algorithm })
                }
                _ => Ok(()),
            }
        }
        Some(refusal) => Err(refusal),
        None => Ok(()),
    }
}

fn is_ca_only(certificate: &ParsedCertificate) -> bool {
    let usage = certificate.extensions().key_usage;
    check_anchor_ca(certificate).is_ok() && usage.is_some_and(|usage| !usage.digital_signature)
}

impl CertificateInfo {
    /// Parses a DER-encoded certificate, returning `None` if it is malformed.
    #[must_use]
    pub fn of(der: &[u8]) -> Option<Self> {
        let certificate = ParsedCertificate::from_der(der).ok()?;
        Some(Self::new(&certificate))
    }

    fn new(certificate: &ParsedCertificate) -> Self {
        let names = CertNames::of(certificate.der());
        let parsed = X509CertificateParser::new().parse(certificate.der());
        let parsed = parsed.ok().map(|(_, parsed)| parsed);
        let serial = parsed.as_ref().map(|parsed| parsed.raw_serial_as_string());
        let key_usage = parsed.as_ref().and_then(|parsed| parsed.key_usage().ok()?);
        let usages = key_usage.map(|usage| usage.value.to_string());
        let extended = certificate.extensions().extended_key_usage;
        let roles = [PeerRole::Server, PeerRole::Client]
            .into_iter()
            .filter(|role| extended.is_some_and(|usage| usage.allows(*role)));
        Self {
            subject: certificate.subject().to_string(),
            issuer: certificate.issuer().to_string(),
            is_ca: check_anchor_ca(certificate).is_ok(),
            serial: serial.unwrap_or_default(),
            common_name: names.common_name().map(str::to_owned),
            hosts: names.hosts().to_vec(),
            uris: names.uris().to_vec(),
            key: signature::key_name(certificate.spki()),
            signature: signature::algorithm_name(&certificate.signed().algorithm),
            usages: usages
                .into_iter()
                .chain(roles.map(|role| role.usage().to_owned()))
                .collect(),
            not_before: certificate.validity().not_before,
            not_after: certificate.validity().not_after,
            sha256: Fingerprint::of(certificate.der()),
            key_sha256: Fingerprint::of(certificate.spki()),
        }
    }
}
