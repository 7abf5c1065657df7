//! [`CertFileInspection`]: the contents of a certificate file for display, and whether nodes accept
//! it.

use std::path::Path;

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509CertificateParser;
use x509_parser::nom::Parser;

use super::Passphrase;
use crate::load::error::{CertLoadError, CertSource};
use crate::load::format::is_pkcs12;
use crate::load::input::LoadedPem;
use crate::store::credentials::{presented_chain, read_pair};
use crate::verify::anchor_origin::AnchorOrigin;
use crate::verify::error::VerifyError;
use crate::verify::identity::IdentityRules;
use crate::verify::path::{check_end_entity, check_issuer};
use crate::verify::truststore::{Truststore, check_anchor_ca, is_self_signed};
use crate::x509::certificate::ParsedCertificate;
use crate::x509::fingerprint::Fingerprint;
use crate::x509::names::CertNames;
use crate::x509::peer_role::PeerRole;
use crate::x509::signature;
use phalanx_time::Timestamp;

/// The contents of a certificate.
#[derive(Clone, Debug)]
pub struct CertificateInfo {
    /// Its subject, escaped and shortened.
    pub subject: String,
    /// Its issuer.
    pub issuer: String,
    /// True if it may sign others.
    pub is_ca: bool,
    /// The serial number, in hexadecimal.
    pub serial: String,
    /// The common name of its subject, if there is exactly one.
    pub common_name: Option<String>,
    /// The DNS names and addresses of its subjectAltName.
    pub hosts: Vec<String>,
    /// The URIs of its subjectAltName.
    pub uris: Vec<String>,
    /// The kind of its key.
    pub key: String,
    /// The algorithm of its signature.
    pub signature: String,
    /// The key usages, then the extended ones. Empty if there are none.
    pub usages: Vec<String>,
    /// The first second at which it is valid.
    pub not_before: Timestamp,
    /// The last second at which it is valid.
    pub not_after: Timestamp,
    /// The SHA-256 of the certificate.
    pub sha256: Fingerprint,
    /// The SHA-256 of its public key.
    pub key_sha256: Fingerprint,
}

/// The contents of a certificate file.
#[derive(Clone, Debug)]
pub struct CertFileInspection {
    /// Its certificates, in the order of the file. In a PKCS#12 file, the certificate of the key is
    /// first.
    pub certificates: Vec<CertificateDer<'static>>,
    /// Their contents.
    pub infos: Vec<CertificateInfo>,
    /// The certificates that a node with this file sends.
    pub presented: Vec<CertificateDer<'static>>,
    /// The reason why other nodes with this file refuse the first certificate. `None` if they
    /// accept it, or if it is the certificate of a CA.
    pub error: Option<VerifyError>,
}

impl CertFileInspection {
    /// Reads a file in PEM or PKCS#12. `password` opens an encrypted file. If there is a `key`, it
    /// must belong to the first certificate.
    ///
    /// # Errors
    ///
    /// [`CertLoadError`] if a file cannot be read, or if the key belongs to another certificate.
    pub fn read(
        file: &Path,
        key: Option<&Path>,
        password: Option<&Passphrase>,
        now: Timestamp,
    ) -> Result<Self, CertLoadError> {
        let secret = password.map(Passphrase::secret).transpose()?;
        let mut input = LoadedPem::read(CertSource::Certificates, file)?;
        if is_pkcs12(input.bytes()) {
            let password = secret.as_ref().map_or("", |text| text.expose());
            input = LoadedPem::read(CertSource::KeyStore, file)?.open_store(password)?;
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
            certificates: certificates.iter().map(|one| one.der().clone()).collect(),
        })
    }
}

/// Verifies the first certificate like a node that trusts the others.
fn verify_leaf(certificates: &[ParsedCertificate], now: Timestamp) -> Result<(), VerifyError> {
    let own = &certificates[0];
    if check_anchor_ca(own).is_ok() {
        return Ok(());
    }
    check_end_entity(own, PeerRole::Server, now)?;
    // If it is alone in the file, its CA is in other files.
    if certificates.len() == 1 || is_self_signed(own) {
        return Ok(());
    }
    let mut truststore = Truststore::new(IdentityRules::default(), Vec::new());
    truststore.add(certificates.iter().cloned(), AnchorOrigin::ChainFile);
    check_issuer(&truststore, own, now)
}

impl CertificateInfo {
    /// Parses a certificate from a member, or `None` if it cannot be read.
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
