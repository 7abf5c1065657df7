//! A certificate authority for issuing node certificates.

use std::path::Path;
use std::time::Duration;

use aws_lc_rs::rand;
use rcgen::{
    BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, KeyUsagePurpose, SerialNumber,
    date_time_ymd,
};
use rustls::pki_types::CertificateDer;
use zeroize::Zeroizing;

use super::node_request::set_subject;
use super::{IssueError, NodeCertRequest, NodeKey, key};
use crate::load::error::CertSource;
use crate::load::input::LoadedPem;
use crate::load::secret::Secret;
use crate::store::node_credentials::{presented_chain, read_pair};
use crate::store::options::Passphrase;
use crate::verify::anchor_origin::AnchorOrigin;
use crate::verify::ca::check_anchor_ca;
use crate::verify::identity::{IdentityRules, PeerClaims};
use crate::verify::path;
use crate::verify::truststore::Truststore;
use crate::verify::verified_peer::VerifiedPeer;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::peer_role::PeerRole;
use crate::x509::pem;
use phalanx_common::Timestamp;

/// A certificate authority and its private key, held in memory.
pub struct Ca {
    issuer: Issuer<'static, KeyPair>,
    /// The CA's own certificate, followed by any parent CAs from its file.
    certificates: Vec<ParsedCertificate>,
}

/// Parameters for a new CA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaRequest {
    /// The subject's common name.
    pub common_name: String,
    /// The subject's organisation, if any.
    pub organization: Option<String>,
    /// How long the CA will be valid, starting now.
    pub lifetime: Duration,
}

/// A newly issued certificate.
pub struct IssuedCertificate {
    /// The contents for `certificateChainPath`: the new certificate, followed by its CA and any
    /// parent CAs.
    pub chain_pem: String,
    /// The contents for `privateKeyPath`, or `None` if the certificate was issued for an existing
    /// key.
    pub key_pem: Option<Zeroizing<String>>,
    /// The end of the validity period (inclusive).
    pub not_after: Timestamp,
    /// Whether the requested lifetime was shortened because the CA expires first.
    pub is_capped_by_ca: bool,
    /// Whether a `commonName` rule can match the certificate, which name constraints may prevent.
    pub has_trusted_common_name: bool,
}

impl Ca {
    /// Creates a new CA, backdated by an hour to allow for clock skew.
    ///
    /// # Errors
    ///
    /// Returns an [`IssueError`] if the name is invalid or the crypto library fails.
    pub fn create(request: &CaRequest, now: Timestamp) -> Result<Self, IssueError> {
        let mut params = CertificateParams::default();
        set_subject(
            &mut params,
            &request.common_name,
            request.organization.as_deref(),
        )?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        set_validity(&mut params, now - CLOCK_SKEW, now + request.lifetime);
        params.serial_number = Some(serial());
        let pair = key::generate()?;
        let certificate = params.self_signed(&pair)?;
        Ok(Self {
            issuer: Issuer::new(params, pair),
            certificates: vec![parse_issued(certificate.der())],
        })
    }

    /// Loads a CA from its certificate and key files.
    ///
    /// The certificate may be followed by parent CAs. Expiry isn't checked until the CA issues a
    /// certificate.
    ///
    /// # Errors
    ///
    /// Returns an [`IssueError`] if either file is unusable, the key doesn't match the certificate,
    /// or the certificate isn't a CA.
    pub fn load(
        certificate: &Path,
        key: &Path,
        passphrase: Option<&Passphrase>,
    ) -> Result<Self, IssueError> {
        let input = LoadedPem::read(CertSource::TrustedCertificates, certificate)?;
        let key_input = LoadedPem::read(CertSource::PrivateKey, key)?;
        let secret = passphrase.map(Passphrase::read).transpose()?;
        let (certificates, _) = read_pair(&input, &key_input, secret.as_ref())?;
        let pair = key::read_key_pair(&key_input, secret.as_ref())?;
        let own = &certificates[0];
        check_anchor_ca(own).map_err(|cause| IssueError::NotCa {
            file: input.name(),
            subject: own.subject().to_string(),
            cause,
        })?;
        let issuer = Issuer::from_ca_cert_der(own.der(), pair)?;
        Ok(Self {
            issuer,
            certificates,
        })
    }

    /// Issues a certificate for `key`, backdated by up to an hour to allow for clock skew.
    ///
    /// The result goes through the same verification that nodes perform, so any node that trusts
    /// this CA will accept it, subject to that node's identity rules.
    ///
    /// # Errors
    ///
    /// Returns an [`IssueError`] if a name is invalid or nodes would refuse the certificate, for
    /// example because the CA has expired.
    pub fn issue(
        &self,
        request: &NodeCertRequest,
        key: NodeKey,
        now: Timestamp,
    ) -> Result<IssuedCertificate, IssueError> {
        let own = self.own().validity();
        let wanted = now + request.lifetime;
        let not_after = wanted.min(own.not_after);
        let mut params = request.params(&self.certificates)?;
        set_validity(
            &mut params,
            (now - CLOCK_SKEW).max(own.not_before),
            not_after,
        );
        params.use_authority_key_identifier_extension = true;
        params.serial_number = Some(serial());
        let (certificate, new_key) = match key {
            NodeKey::Requested(csr) => (params.signed_by(csr.key(), &self.issuer)?, None),
            NodeKey::Existing(pair) => (params.signed_by(&pair, &self.issuer)?, None),
            NodeKey::New => {
                let pair = key::generate()?;
                (params.signed_by(&pair, &self.issuer)?, Some(pair))
            }
        };
        let verified = self.verify_leaf(certificate.der(), now)?;
        let mut chain_pem = pem::encode(CERTIFICATE, certificate.der()).to_string();
        chain_pem += &self.certificates_pem();
        Ok(IssuedCertificate {
            chain_pem,
            key_pem: new_key.map(|pair| key::to_pem(&pair, None)).transpose()?,
            not_after,
            is_capped_by_ca: not_after < wanted,
            has_trusted_common_name: verified.names().common_name().is_some(),
        })
    }

    /// Verifies `leaf` the way a node that trusts this CA would.
    fn verify_leaf(
        &self,
        leaf: &CertificateDer<'static>,
        now: Timestamp,
    ) -> Result<VerifiedPeer, IssueError> {
        let mut truststore = Truststore::new(IdentityRules::default(), Vec::new());
        truststore.add(self.certificates.iter().cloned(), AnchorOrigin::ChainFile);
        let chain = std::slice::from_ref(leaf);
        let refused = |cause| IssueError::Refused {
            authority: self.subject(),
            cause: Box::new(cause),
        };
        // Check the CA first. If it has expired, the leaf's validity period is empty, and that
        // error would hide the real cause.
        path::check_dates(self.own(), now).map_err(refused)?;
        let verify = |role| path::verify(&truststore, chain, role, &PeerClaims::default(), now);
        verify(PeerRole::Server).map_err(refused)?;
        let verified = verify(PeerRole::Client).map_err(refused)?;
        let chain_file = [&[parse_issued(leaf)], &self.certificates[..]].concat();
        presented_chain(&chain_file).map_err(refused)?;
        Ok(verified.peer)
    }

    fn own(&self) -> &ParsedCertificate {
        &self.certificates[0]
    }

    /// Returns the CA's subject, formatted for display.
    #[must_use]
    pub fn subject(&self) -> String {
        self.own().subject().to_string()
    }

    /// Returns the end of the CA's validity period (inclusive).
    #[must_use]
    pub fn not_after(&self) -> Timestamp {
        self.own().validity().not_after
    }

    /// Returns the CA's certificate and any parent CAs as PEM.
    #[must_use]
    pub fn certificates_pem(&self) -> String {
        self.certificates
            .iter()
            // The copy has no trust settings, so it would re-enable the certificate.
            .filter(|certificate| certificate.trust_settings().allows_nodes())
            .map(ParsedCertificate::der)
            .map(|der| pem::encode(CERTIFICATE, der).to_string())
            .collect()
    }

    /// Returns the CA's private key as PEM, encrypted with `passphrase` if one is given.
    ///
    /// # Errors
    ///
    /// Returns [`IssueError::Generate`] if encryption fails.
    pub fn key_pem(&self, passphrase: Option<&Secret>) -> Result<Zeroizing<String>, IssueError> {
        key::to_pem(self.issuer.key(), passphrase)
    }
}

/// Creates a self-signed certificate for all nodes to share. It can't act as a CA.
///
/// # Errors
///
/// Fails if a name is invalid or the crypto library fails.
pub(crate) fn self_signed(
    request: &NodeCertRequest,
    now: Timestamp,
) -> Result<IssuedCertificate, IssueError> {
    let not_after = now + request.lifetime;
    let mut params = request.params(&[])?;
    set_validity(&mut params, now - CLOCK_SKEW, not_after);
    params.serial_number = Some(serial());
    let pair = key::generate()?;
    let certificate = params.self_signed(&pair)?;
    Ok(IssuedCertificate {
        chain_pem: pem::encode(CERTIFICATE, certificate.der()).to_string(),
        key_pem: Some(key::to_pem(&pair, None)?),
        not_after,
        is_capped_by_ca: false,
        has_trusted_common_name: true,
    })
}

fn parse_issued(der: &CertificateDer<'_>) -> ParsedCertificate {
    ParsedCertificate::from_der(der).expect("a freshly encoded certificate should parse")
}

fn set_validity(params: &mut CertificateParams, not_before: Timestamp, not_after: Timestamp) {
    let epoch = date_time_ymd(1970, 1, 1);
    params.not_before = epoch + Duration::from_secs(not_before.as_secs());
    params.not_after = epoch + Duration::from_secs(not_after.as_secs());
}

/// Generates a random, positive 16-byte serial number.
///
/// Serial numbers must be unique per CA, even among certificates for the same key (RFC 5280
/// §4.1.2.2).
fn serial() -> SerialNumber {
    let mut bytes = [0; 16];
    rand::fill(&mut bytes).expect("failed to get random bytes");
    bytes[0] = bytes[0] & 0x7f | 0x40;
    SerialNumber::from_slice(&bytes)
}

/// How far certificates are backdated, in case other nodes' clocks are behind.
const CLOCK_SKEW: Duration = Duration::from_hours(1);
const CERTIFICATE: &str = "CERTIFICATE";
