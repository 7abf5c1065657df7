//! [`Ca`]: a CA that issues certificates.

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
use crate::store::credentials::read_pair;
use crate::store::options::Passphrase;
use crate::verify::anchor_origin::AnchorOrigin;
use crate::verify::identity::{IdentityRules, PeerClaims};
use crate::verify::path;
use crate::verify::truststore::{Truststore, check_anchor_ca};
use crate::x509::certificate::ParsedCertificate;
use crate::x509::peer_role::PeerRole;
use crate::x509::pem;
use phalanx_time::Timestamp;

/// A CA with its key, in memory.
pub struct Ca {
    issuer: Issuer<'static, KeyPair>,
    /// Its own certificate, followed by the CAs above it in its file.
    certificates: Vec<ParsedCertificate>,
}

/// The properties of a new CA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaRequest {
    /// The common name of its subject.
    pub common_name: String,
    /// The organization of its subject, if any.
    pub organization: Option<String>,
    /// The time for which it is valid from now on.
    pub lifetime: Duration,
}

/// A certificate that was issued.
pub struct IssuedCertificate {
    /// The text for `certificateChainPath`. It has the certificate, the CA's, and the CAs above
    /// that.
    pub chain_pem: String,
    /// The text for `privateKeyPath`, or `None` if the certificate is for an existing key.
    pub key_pem: Option<Zeroizing<String>>,
    /// The last second at which it is valid.
    pub not_after: Timestamp,
    /// True if it ends earlier than requested, because its CA ends.
    pub is_capped_by_ca: bool,
}

impl Ca {
    /// Creates a CA. It is valid from an hour before `now`.
    ///
    /// # Errors
    ///
    /// [`IssueError`] if the name cannot be used, or the cryptography library refuses.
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

    /// Loads a CA from the file of its certificate and the file of its key. More CAs may follow the
    /// certificate.
    ///
    /// # Errors
    ///
    /// [`IssueError`] if a file cannot be used, if the two do not belong together, or if the
    /// certificate is not one of a CA. An expired CA is reported only when it signs.
    pub fn load(
        certificate: &Path,
        key: &Path,
        passphrase: Option<&Passphrase>,
    ) -> Result<Self, IssueError> {
        let input = LoadedPem::read(CertSource::TrustedCertificates, certificate)?;
        let key_input = LoadedPem::read(CertSource::PrivateKey, key)?;
        let secret = passphrase.map(Passphrase::secret).transpose()?;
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

    /// Issues a certificate for `key`. It is valid from an hour before `now`. Nodes that trust this
    /// CA accept it, because the same rules check it here.
    ///
    /// # Errors
    ///
    /// [`IssueError`] if a name cannot be used, or if every node would refuse the certificate, for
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
        let mut params = request.params()?;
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
        self.verify_leaf(certificate.der(), now)?;
        let mut chain_pem = pem::encode(CERTIFICATE, certificate.der()).to_string();
        chain_pem += &self.certificates_pem();
        Ok(IssuedCertificate {
            chain_pem,
            key_pem: new_key.map(|pair| key::to_pem(&pair, None)).transpose()?,
            not_after,
            is_capped_by_ca: not_after < wanted,
        })
    }

    /// Verifies a certificate like a node that trusts this CA.
    fn verify_leaf(
        &self,
        leaf: &CertificateDer<'static>,
        now: Timestamp,
    ) -> Result<(), IssueError> {
        let mut truststore = Truststore::new(IdentityRules::default(), Vec::new());
        truststore.add(self.certificates.iter().cloned(), AnchorOrigin::ChainFile);
        let chain = std::slice::from_ref(leaf);
        let refused = |cause| IssueError::Refused {
            authority: self.subject(),
            cause: Box::new(cause),
        };
        // An expired CA leaves the certificate no time to be valid in, which would hide the cause.
        path::check_dates(self.own(), now).map_err(refused)?;
        for role in [PeerRole::Server, PeerRole::Client] {
            path::verify(&truststore, chain, role, &PeerClaims::default(), now).map_err(refused)?;
        }
        Ok(())
    }

    fn own(&self) -> &ParsedCertificate {
        &self.certificates[0]
    }

    /// Returns the subject of its certificate, for display.
    #[must_use]
    pub fn subject(&self) -> String {
        self.own().subject().to_string()
    }

    /// Returns the last second at which its certificate is valid.
    #[must_use]
    pub fn not_after(&self) -> Timestamp {
        self.own().validity().not_after
    }

    /// Returns its certificate and the CAs above it, as PEM.
    #[must_use]
    pub fn certificates_pem(&self) -> String {
        self.certificates
            .iter()
            .map(ParsedCertificate::der)
            .map(|der| pem::encode(CERTIFICATE, der).to_string())
            .collect()
    }

    /// Returns its private key as PEM. It is encrypted if there is a passphrase.
    ///
    /// # Errors
    ///
    /// [`IssueError::Generate`] if the key cannot be encrypted.
    pub fn key_pem(&self, passphrase: Option<&Secret>) -> Result<Zeroizing<String>, IssueError> {
        key::to_pem(self.issuer.key(), passphrase)
    }
}

/// Creates a certificate for all nodes, signed by its own key. It cannot sign others.
///
/// # Errors
///
/// As [`Ca::issue`].
pub(crate) fn self_signed(
    request: &NodeCertRequest,
    now: Timestamp,
) -> Result<IssuedCertificate, IssueError> {
    let not_after = now + request.lifetime;
    let mut params = request.params()?;
    set_validity(&mut params, now - CLOCK_SKEW, not_after);
    params.serial_number = Some(serial());
    let pair = key::generate()?;
    let certificate = params.self_signed(&pair)?;
    Ok(IssuedCertificate {
        chain_pem: pem::encode(CERTIFICATE, certificate.der()).to_string(),
        key_pem: Some(key::to_pem(&pair, None)?),
        not_after,
        is_capped_by_ca: false,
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

/// Returns a random, positive number of 16 bytes. No two certificates of a CA may have the same
/// number, even if they have the same key (RFC 5280 §4.1.2.2).
fn serial() -> SerialNumber {
    let mut bytes = [0; 16];
    rand::fill(&mut bytes).expect("failed to get random bytes");
    bytes[0] = bytes[0] & 0x7f | 0x40;
    SerialNumber::from_slice(&bytes)
}

/// The time by which the clocks of other nodes may be behind.
const CLOCK_SKEW: Duration = Duration::from_secs(3_600);
const CERTIFICATE: &str = "CERTIFICATE";
