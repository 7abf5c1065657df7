//! Server certificate authentication for clients outside the cluster protocol, such as the commands
//! that use the management port.

use std::path::Path;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, RootCertStore, SignatureScheme};

use super::client_auth::name_constraint_error;
use crate::load::error::{CertLoadError, CertLoadErrorKind, CertSource};
use crate::load::input::LoadedPem;
use crate::verify::constraints::InheritedConstraints;
use crate::verify::revocation::RevocationList;
use crate::verify::withdrawal::{self, Withdrawn};
use crate::x509::certificate::ParsedCertificate;
use crate::x509::peer_role::PeerRole;
use crate::x509::signature::provider;
use phalanx_common::Timestamp;

/// Verifies server certificates by the standard rustls rules, without relying on any certificate
/// that is disabled by its trust settings.
#[derive(Debug)]
pub struct ServerVerifier {
    inner: Arc<WebPkiServerVerifier>,
    cas: Vec<ParsedCertificate>,
    withdrawn: Withdrawn,
    constraints: InheritedConstraints,
}

impl ServerVerifier {
    /// Trusts the CAs in the PEM file `file`.
    ///
    /// # Errors
    ///
    /// Returns a [`CertLoadError`] if the file doesn't contain a usable CA.
    pub fn load(file: &Path) -> Result<Self, CertLoadError> {
        let input = LoadedPem::read(CertSource::Certificates, file)?;
        let cas = input.certificates()?;
        let is_disabled = |ca: &&ParsedCertificate| !ca.trust_settings().allows(PeerRole::Server);
        let withdrawn = Withdrawn::new(RevocationList::default(), cas.iter().filter(is_disabled));
        let verdicts = withdrawal::verdicts(&Vec::from_iter(&cas), &withdrawn);
        let is_withdrawn = verdicts.iter().map(Result::is_err);
        let constraints = InheritedConstraints::new(cas.iter().zip(is_withdrawn));
        let remaining = cas.iter().zip(verdicts).filter(|(_, it)| it.is_ok());
        let inner = webpki_verifier(remaining.map(|(ca, _)| ca)).ok_or_else(|| {
            let found = "every certificate is unusable, or disabled by OpenSSL trust settings";
            input.error(CertLoadErrorKind::NoCertificate {
                found: found.to_owned(),
            })
        })?;
        Ok(Self {
            inner,
            cas,
            withdrawn,
            constraints,
        })
    }
}

/// Returns a verifier that trusts `cas`, or `None` if none of them is usable.
fn webpki_verifier<'a>(
    cas: impl IntoIterator<Item = &'a ParsedCertificate>,
) -> Option<Arc<WebPkiServerVerifier>> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(cas.into_iter().map(|ca| ca.der().clone()));
    let builder = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider());
    builder.build().ok()
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let server =
            ParsedCertificate::from_der(end_entity).or(Err(CertificateError::BadEncoding))?;
        let sent = intermediates.iter();
        let sent: Vec<_> = sent
            .flat_map(|der| ParsedCertificate::from_der(der))
            .collect();
        let withdrawn = &self.withdrawn;
        (withdrawn.check(&server))
            .and_then(|()| withdrawn.check_above(&server, self.cas.iter(), sent.iter()))
            .or(Err(CertificateError::UnknownIssuer))?;
        let usable = sent.iter().filter(|ca| withdrawn.check(ca).is_ok());
        let usable: Vec<_> = usable.map(|ca| ca.der().clone()).collect();
        let verify = |verifier: &WebPkiServerVerifier| {
            verifier.verify_server_cert(end_entity, &usable, name, ocsp, now)
        };
        let verified = verify(&self.inner)?;
        let time = Timestamp::from_secs(now.as_secs());
        let Some(anchors) = self.constraints.narrow_anchors(&server, time) else {
            return Ok(verified);
        };
        let verified = webpki_verifier(anchors).and_then(|it| verify(&it).ok());
        verified.ok_or_else(name_constraint_error)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.inner.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.inner.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
