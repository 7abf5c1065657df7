//! Lets a node test a new chain file before switching to it.

use std::fmt;

use rustls::pki_types::CertificateDer;

use super::lint::check_supported;
use super::node_credentials::{presented_chain, with_renewals};
use crate::load::error::{CertLoadError, CertLoadErrorKind, CertSource};
use crate::load::input::LoadedPem;
use crate::verify::anchor_origin::AnchorOrigin;
use crate::verify::error::VerifyError;
use crate::verify::identity::PeerClaims;
use crate::verify::path::{check_end_entity, verify};
use crate::verify::truststore::Truststore;
use crate::x509::certificate::ParsedCertificate;
use crate::x509::peer_role::PeerRole;
use phalanx_common::Timestamp;

/// A prospective chain file, which can be checked as if it had replaced the current one.
pub struct CandidateChain {
    path: Vec<CertificateDer<'static>>,
    truststore: Truststore,
}

impl CandidateChain {
    /// Parses a chain file and substitutes it for the one in `current`, keeping the trusted
    /// certificates from other sources.
    pub(crate) fn new(
        current: &Truststore,
        pem: &[u8],
        now: Timestamp,
    ) -> Result<Self, CertLoadError> {
        let input = LoadedPem::from_bytes(CertSource::CertificateChain, pem);
        let chain: Vec<ParsedCertificate> = input.certificates()?;
        let leaf = chain.first().expect("a loaded chain is never empty");
        let truststore = current.with_chain_file(chain.clone());
        let trusted = (current.anchors().iter())
            .filter(|it| it.origin() == AnchorOrigin::TrustedCertificates && !it.is_previous())
            .map(|it| it.certificate());
        let path = check_end_entity(leaf, PeerRole::Server, now)
            .and_then(|()| check_supported(&truststore, leaf, now))
            .and_then(|()| presented_chain(&with_renewals(&chain, trusted)))
            .map_err(|cause| input.error(CertLoadErrorKind::Unusable(cause)))?;
        Ok(Self { path, truststore })
    }

    /// Returns the chain that the node would present. See [`crate::TlsContext::chain`].
    #[must_use]
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        &self.path
    }

    /// Checks whether the node would still trust a member with the given chain and claims.
    ///
    /// # Errors
    ///
    /// Returns a [`VerifyError`] if the member would be refused.
    pub fn verify(
        &self,
        chain: &[CertificateDer<'_>],
        claims: &PeerClaims<'_>,
        now: Timestamp,
    ) -> Result<(), VerifyError> {
        verify(&self.truststore, chain, PeerRole::Server, claims, now).map(|_| ())
    }
}

impl fmt::Debug for CandidateChain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CandidateChain")
            .field("path_len", &self.path.len())
            .field("anchors", &self.truststore.anchors().len())
            .finish()
    }
}
