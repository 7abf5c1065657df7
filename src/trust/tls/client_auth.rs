//! Client certificate authentication for servers outside the cluster protocol, such as the
//! management port.
//!
//! These servers have their own list of CAs, and trust neither the cluster's certificates nor the
//! chain they present themselves. Verification follows the standard rustls rules (RFC 5280, RFC
//! 8446 §4.4.2), so version 1 certificates are refused.

use std::error::Error;
use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    AlertDescription, CertificateError, DigitallySignedStruct, DistinguishedName, InvalidMessage,
    OtherError, RootCertStore, SignatureScheme,
};

use crate::load::error::{CertLoadError, CertLoadErrorKind, CertSource};
use crate::load::input::LoadedPem;
use crate::store::warning::TlsWarning;
use crate::verify::anchor_origin::AnchorOrigin;
use crate::verify::constraints::InheritedConstraints;
use crate::verify::revocation::RevocationList;
use crate::verify::withdrawal::{self, Withdrawn};
use crate::x509::certificate::ParsedCertificate;
use crate::x509::peer_role::PeerRole;
use crate::x509::signature::provider;
use phalanx_common::Timestamp;

/// Verifies client certificates, refusing those that are revoked or publicly trusted.
#[derive(Debug)]
pub struct ClientVerifier {
    /// Trusts every listed CA.
    inner: Arc<dyn ClientCertVerifier>,
    /// Trusts the listed CAs that haven't been withdrawn, if there are any.
    remaining: Option<Arc<dyn ClientCertVerifier>>,
    cas: Vec<ParsedCertificate>,
    withdrawn: Withdrawn,
    constraints: InheritedConstraints,
}

impl ClientVerifier {
    /// Trusts the CAs in the PEM file `file`. Clients without a certificate are accepted unless
    /// `is_required` is set.
    ///
    /// # Errors
    ///
    /// Returns a [`CertLoadError`] if the file doesn't contain a usable CA.
    pub fn load(file: &Path, is_required: bool) -> Result<Self, CertLoadError> {
        let input = LoadedPem::read(CertSource::TrustedCertificates, file)?;
        let cas = input.certificates()?;
        let inner = webpki_verifier(&cas, is_required).map_err(|detail| {
            input.error(CertLoadErrorKind::NoCertificate {
                found: format!("the file contains no usable CA ({detail})"),
            })
        })?;
        Ok(Self::new(inner, cas, RevocationList::default()))
    }

    fn new(
        inner: Arc<dyn ClientCertVerifier>,
        cas: Vec<ParsedCertificate>,
        revocations: RevocationList,
    ) -> Self {
        let disabled = cas.iter().filter(|ca| is_disabled(ca));
        let withdrawn = Withdrawn::new(revocations, disabled);
        let listed: Vec<_> = cas.iter().collect();
        let verdicts = withdrawal::verdicts(&listed, &withdrawn);
        let is_withdrawn = verdicts.iter().map(Result::is_err);
        let constraints = InheritedConstraints::new(cas.iter().zip(is_withdrawn));
        let remaining = cas.iter().zip(verdicts).filter(|(_, it)| it.is_ok());
        Self {
            remaining: webpki_verifier(remaining.map(|(ca, _)| ca), true).ok(),
            inner,
            cas,
            withdrawn,
            constraints,
        }
    }

    /// Returns a copy of this verifier that refuses the keys in `revocations`.
    #[must_use]
    pub fn with_revocations(&self, revocations: RevocationList) -> Self {
        Self::new(Arc::clone(&self.inner), self.cas.clone(), revocations)
    }

    /// Returns a warning if any listed CAs are disabled by their trust settings.
    #[must_use]
    pub fn warning(&self) -> Option<TlsWarning> {
        let disabled = self.cas.iter().filter(|ca| is_disabled(ca));
        TlsWarning::from_disabled(disabled.map(|ca| (ca, AnchorOrigin::TrustedCertificates)))
    }
}

fn is_disabled(ca: &ParsedCertificate) -> bool {
    !ca.trust_settings().allows(PeerRole::Client)
}

fn webpki_verifier<'a>(
    cas: impl IntoIterator<Item = &'a ParsedCertificate>,
    is_required: bool,
) -> Result<Arc<dyn ClientCertVerifier>, Box<dyn Error>> {
    let mut roots = RootCertStore::empty();
    for ca in cas {
        roots.add(ca.der().clone())?;
    }
    let mut builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
    if !is_required {
        builder = builder.allow_unauthenticated();
    }
    Ok(builder.build()?)
}

/// Returns the error that rustls reports when webpki finds a violation.
pub(super) fn name_constraint_error() -> rustls::Error {
    let cause = Arc::new(webpki::Error::NameConstraintViolation);
    CertificateError::Other(OtherError(cause)).into()
}

impl ClientCertVerifier for ClientVerifier {
    fn offer_client_auth(&self) -> bool {
        self.inner.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        // Anyone can get a certificate from a public CA.
        if ParsedCertificate::from_der(end_entity)
            .is_ok_and(|client| client.extensions().is_publicly_trusted)
        {
            return Err(CertificateError::ApplicationVerificationFailure.into());
        }
        // Verify against every listed CA first, so that a failure below can only be a withdrawal.
        self.inner
            .verify_client_cert(end_entity, intermediates, now)?;
        let parse = |der| ParsedCertificate::from_der(der).or(Err(CertificateError::BadEncoding));
        let client = parse(end_entity)?;
        let sent = intermediates.iter().map(|der| parse(der));
        let sent = sent.collect::<Result<Vec<_>, _>>()?;
        let withdrawn = &self.withdrawn;
        let usable = sent.iter().filter(|ca| withdrawn.check(ca).is_ok());
        let usable: Vec<_> = usable.map(|ca| ca.der().clone()).collect();
        let verdict = (withdrawn.check(&client))
            .and_then(|()| withdrawn.check_above(&client, self.cas.iter(), sent.iter()));
        let remaining = self.remaining.as_ref().filter(|_| verdict.is_ok());
        let verify = |verifier: &Arc<dyn ClientCertVerifier>| {
            verifier.verify_client_cert(end_entity, &usable, now).ok()
        };
        let verified = remaining
            .and_then(verify)
            .ok_or(CertificateError::Revoked)?;
        let time = Timestamp::from_secs(now.as_secs());
        let Some(anchors) = self.constraints.narrow_anchors(&client, time) else {
            return Ok(verified);
        };
        let narrowed = webpki_verifier(anchors, true).ok();
        (narrowed.as_ref().and_then(verify)).ok_or_else(name_constraint_error)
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

/// Explains why a client's TLS handshake failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientHandshakeFailure {
    /// What went wrong.
    pub cause: &'static str,
    /// How an operator can fix it.
    pub remedy: &'static str,
}

impl ClientHandshakeFailure {
    /// Diagnoses a handshake error.
    ///
    /// Returns `None` if the client just closed the connection or the error isn't recognised.
    #[must_use]
    pub fn from_io_error(error: &io::Error) -> Option<Self> {
        let error: &rustls::Error = error.get_ref()?.downcast_ref()?;
        let (cause, remedy) = match error {
            rustls::Error::InvalidCertificate(error) => describe_certificate_error(error),
            rustls::Error::NoCertificatesPresented => (
                "the client sent no certificate",
                "give the client a certificate issued by a CA in ssl.trustCertificate, or set \
                 ssl.clientAuth to want, which also admits clients without one",
            ),
            rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
                ("the client used plain HTTP on a TLS port", "use https://")
            }
            rustls::Error::PeerIncompatible(_) => (
                "the client did not offer TLS 1.3",
                "enable TLS 1.3 in the client, since this port supports no other version",
            ),
            rustls::Error::NoApplicationProtocol => (
                "the client did not offer HTTP/1.1",
                "enable HTTP/1.1 in the client",
            ),
            rustls::Error::AlertReceived(
                AlertDescription::CloseNotify | AlertDescription::UserCanceled,
            ) => return None,
            rustls::Error::AlertReceived(_) => (
                "the client rejected the server's certificate",
                "make the client trust the CA that issued ssl.certificate, and connect using a \
                 name in that certificate's subjectAltName",
            ),
            _ => return None,
        };
        Some(Self { cause, remedy })
    }
}

fn describe_certificate_error(cause: &CertificateError) -> (&'static str, &'static str) {
    let other = match cause {
        CertificateError::Other(other) => other.0.downcast_ref::<webpki::Error>(),
        _ => None,
    };
    match (cause, other) {
        (_, Some(webpki::Error::UnsupportedCertVersion)) => (
            "the client certificate is X.509 version 1, which has no key usage",
            "reissue it as version 3, for example by passing extensions to openssl with -extfile",
        ),
        (_, Some(webpki::Error::CaUsedAsEndEntity)) => (
            "the client certificate is a CA certificate",
            "use that CA to issue a client certificate",
        ),
        (_, Some(webpki::Error::NameConstraintViolation)) => (
            "the client certificate violates its CA's name constraints",
            "reissue it with permitted names",
        ),
        (CertificateError::Expired | CertificateError::ExpiredContext { .. }, _) => {
            ("the client certificate has expired", "renew it")
        }
        (CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. }, _) => (
            "the client certificate is not yet valid",
            "compare the clocks on both machines",
        ),
        (CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. }, _) => (
            "the client certificate does not allow client authentication",
            "reissue it with the clientAuth extended key usage",
        ),
        (CertificateError::Revoked, _) => (
            "the client certificate or its CA is revoked or disabled",
            "issue a certificate with a new key, from a CA that is still trusted",
        ),
        (CertificateError::ApplicationVerificationFailure, _) => (
            "the client certificate comes from a public CA, which issues certificates to anyone",
            "issue it from a dedicated CA and add that CA to ssl.trustCertificate",
        ),
        (CertificateError::UnknownIssuer | CertificateError::BadSignature, _) => (
            "the client certificate was not signed by a CA in ssl.trustCertificate",
            "use a certificate from one of those CAs, or add its CA to that file, which admits \
             every certificate it issues",
        ),
        _ => (
            "the client certificate is invalid",
            "check it with `phalanx certs inspect CHAIN.pem`",
        ),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::Duration;

    use super::*;
    use crate::tests::cert_builder::{
        ANY_POLICY, CertBuilder, NOW, NonCritical, PUBLIC_POLICY, TestKey, chain_file,
        extended_key_usage, policies,
    };

    fn revoke(der: &CertificateDer<'_>) -> RevocationList {
        let certificate = ParsedCertificate::from_der(der).unwrap();
        let entry = crate::Fingerprint::of(certificate.spki()).to_string();
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, entry).unwrap();
        RevocationList::load(Some(file.path())).unwrap()
    }

    #[test]
    fn revoked_ca_locks_out_its_clients() {
        let (root_key, int_key) = (TestKey::new(), TestKey::new());
        let root = CertBuilder::ca("root", "root").self_signed(&root_key);
        let int = CertBuilder::ca("int", "root").sign(&int_key, &root_key);
        let other = CertBuilder::ca("root", "root").self_signed(&TestKey::new());
        let client = CertBuilder::v3("prometheus", "int").sign(&TestKey::new(), &int_key);
        let file = tempfile::NamedTempFile::new().unwrap();
        let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW.as_secs()));
        for (listed, sent) in [
            (vec![&other, &root], vec![int.clone()]),
            (vec![&other, &int, &root], vec![]),
        ] {
            fs::write(&file, chain_file(&listed)).unwrap();
            let refusal = |revoked| {
                let verifier = ClientVerifier::load(file.path(), false).unwrap();
                let verifier = verifier.with_revocations(revoke(revoked));
                verifier.verify_client_cert(&client, &sent, now).err()
            };
            assert_eq!(refusal(&root), Some(CertificateError::Revoked.into()));
            assert_eq!(refusal(&int), Some(CertificateError::Revoked.into()));
            assert_eq!(refusal(&other), None);
        }
    }

    #[test]
    fn each_rejected_client_certificate_has_distinct_reason() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("scrapers.pem");
        let key = TestKey::new();
        let ca = CertBuilder::ca("scrapers", "scrapers").self_signed(&key);
        fs::write(&file, chain_file(&[&ca])).unwrap();
        let issue = |builder: CertBuilder| builder.sign(&TestKey::new(), &key);
        let leaf = || CertBuilder::v3("prometheus", "scrapers");
        let good = issue(leaf());
        let revoked = issue(leaf());
        let verifier = ClientVerifier::load(&file, false).unwrap();
        let verifier = verifier.with_revocations(revoke(&revoked));
        let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW.as_secs()));
        let fault = |presented: &CertificateDer<'_>| {
            let verdict = verifier.verify_client_cert(presented, &[], now).err()?;
            let error = io::Error::new(io::ErrorKind::InvalidData, verdict);
            Some(ClientHandshakeFailure::from_io_error(&error).unwrap().cause)
        };
        assert_eq!(fault(&good), None);
        let expired = leaf().valid_until("250201000000Z");
        for (presented, expected) in [
            (revoked, "is revoked"),
            (
                issue(leaf().with(policies(&[ANY_POLICY, PUBLIC_POLICY], NonCritical))),
                "public CA",
            ),
            (
                issue(CertBuilder::v1("prometheus", "scrapers")),
                "version 1",
            ),
            (issue(expired), "has expired"),
            (
                issue(leaf().with(extended_key_usage(&[1]))),
                "not allow client authentication",
            ),
            (
                issue(CertBuilder::ca("prometheus", "scrapers")),
                "is a CA certificate",
            ),
            (
                leaf().sign(&TestKey::new(), &TestKey::new()),
                "not signed by a CA in",
            ),
            (
                CertBuilder::v3("outsider", "others").sign(&TestKey::new(), &key),
                "not signed by a CA in",
            ),
        ] {
            let cause = fault(&presented).unwrap();
            assert!(
                cause.contains(expected),
                "expected {expected:?} in: {cause}"
            );
        }
    }
}
