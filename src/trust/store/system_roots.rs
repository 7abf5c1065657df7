//! Decides whether to trust the system's root CAs, and loads them.
//!
//! Anyone can get a certificate from a public CA. The system roots are therefore used only if they
//! are explicitly enabled, or if none of the node's files contains a self-signed certificate. Even
//! then, a peer must match an identity rule. If there are no rules, the peer's certificate must
//! cover a contact point's host (see [`crate::verify::path`]).

use std::path::PathBuf;

use super::warning::TlsWarning;
use crate::load::error::{CertLoadError, CertLoadErrorKind, CertSource};
use crate::load::input::LoadedPem;
use crate::verify::anchor_origin::AnchorOrigin;
use crate::verify::truststore::{TrustedCertificate, Truststore, is_self_signed};
use crate::x509::certificate::ParsedCertificate;
use crate::x509::signature;

/// Whether to trust the system's root CAs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SystemRoots {
    /// Trust the system roots only as a fallback.
    ///
    /// The system roots are used if all of the following hold:
    ///
    /// * The node's files contain no self-signed certificate.
    /// * A system CA signed one of the listed certificates, or the node's own certificate is the
    ///   only one listed.
    /// * An identity rule or contact host is configured.
    ///
    /// Without this fallback, nodes with certificates from different intermediates of the same
    /// public CA would refuse each other. It can only be activated at startup, never by a reload or
    /// by replacing a running node's credentials.
    #[default]
    Auto,
    /// Use the CAs in this PEM file in place of the system roots.
    Bundle(PathBuf),
    /// Never trust the system roots.
    Off,
    /// Always trust the system roots.
    ///
    /// Set `SSL_CERT_FILE` or `SSL_CERT_DIR` to override their location. If both are set, both are
    /// read.
    On,
}

/// Decides whether the system roots should be trusted.
pub(crate) struct SystemRootsSelector<'a> {
    pub(crate) option: &'a SystemRoots,
    /// The certificates from the chain file and the trusted certificates file.
    pub(crate) listed: &'a [&'a ParsedCertificate],
    /// Whether any identity rules or contact hosts are configured.
    pub(crate) is_restricted: bool,
}

impl SystemRootsSelector<'_> {
    /// Loads the system roots if they should be trusted, adding a warning when they are used or
    /// have to be skipped.
    ///
    /// # Errors
    ///
    /// Fails if the roots are explicitly enabled but none can be loaded, or if there is no identity
    /// rule or contact host to restrict them.
    pub(crate) fn load(
        &self,
        warnings: &mut Vec<TlsWarning>,
    ) -> Result<Vec<ParsedCertificate>, CertLoadError> {
        match self.option {
            SystemRoots::Off => Ok(Vec::new()),
            SystemRoots::Auto if self.listed.iter().any(|listed| is_self_signed(listed)) => {
                Ok(Vec::new())
            }
            SystemRoots::Auto => {
                let (roots, warning) = self.choose(self.option.read());
                warnings.extend(warning);
                Ok(roots)
            }
            SystemRoots::Bundle(_) | SystemRoots::On if !self.is_restricted => {
                let kind = CertLoadErrorKind::SystemRootsWithoutContactPoints;
                Err(CertLoadError::new(CertSource::SystemRoots, kind))
            }
            SystemRoots::Bundle(_) | SystemRoots::On => {
                let roots = self.option.read()?;
                let count = roots.len();
                warnings.push(TlsWarning::SystemRootsUsed { count });
                Ok(roots)
            }
        }
    }

    /// Implements [`SystemRoots::Auto`], given the result of reading the system roots.
    pub(crate) fn choose(
        &self,
        read: Result<Vec<ParsedCertificate>, CertLoadError>,
    ) -> (Vec<ParsedCertificate>, Option<TlsWarning>) {
        let is_single = self.listed.len() == 1;
        let skipped = |kind: &CertLoadErrorKind| TlsWarning::SystemRootsSkipped {
            cause: kind.to_string(),
        };
        let roots = match read {
            Ok(roots) => roots,
            Err(error) => return (Vec::new(), is_single.then(|| skipped(&error.kind))),
        };
        let has_root_signer = self.listed.iter().any(|listed| has_signer(listed, &roots));
        match (has_root_signer, self.is_restricted) {
            (_, true) if has_root_signer || is_single => {
                let count = roots.len();
                (roots, Some(TlsWarning::SystemRootsUsed { count }))
            }
            (true, false) => {
                let kind = CertLoadErrorKind::SystemRootsWithoutContactPoints;
                (Vec::new(), Some(skipped(&kind)))
            }
            _ => (Vec::new(), None),
        }
    }
}

impl SystemRoots {
    /// Reads the roots, whether or not they will be trusted.
    fn read(&self) -> Result<Vec<ParsedCertificate>, CertLoadError> {
        match self {
            Self::Bundle(file) => LoadedPem::read(CertSource::SystemRoots, file)?.certificates(),
            _ => load_native_roots()
                .map_err(|kind| CertLoadError::new(CertSource::SystemRoots, kind)),
        }
    }

    /// Warns if a listed CA chains up to a system root and there are no identity rules.
    ///
    /// This also catches a corporate CA installed in the system store, which has usually issued
    /// certificates to many people in the company.
    pub(crate) fn public_ca_warning(&self, truststore: &Truststore) -> Option<TlsWarning> {
        if !truststore.identity().is_empty() {
            return None;
        }
        let (roots, listed): (Vec<_>, Vec<_>) = truststore
            .anchors()
            .iter()
            .filter(|anchor| anchor.ca_status().is_ok())
            .partition(|anchor| anchor.origin() == AnchorOrigin::SystemRoots);
        let roots: Vec<ParsedCertificate> = match (listed.is_empty(), roots.is_empty()) {
            (true, _) => return None,
            (false, true) => self.read().ok()?,
            (false, false) => roots
                .into_iter()
                .map(|root| root.certificate().clone())
                .collect(),
        };
        let publicly_signed: Vec<_> = listed
            .iter()
            .filter(|anchor| leads_to_root(anchor.certificate(), &listed, &roots, DEPTH_MAX))
            .collect();
        let names: Vec<String> = publicly_signed
            .iter()
            .take(SHOWN_MAX)
            .map(|anchor| format!("{} ({})", anchor.certificate().subject(), anchor.origin()))
            .collect();
        (!names.is_empty()).then(|| TlsWarning::PubliclySignedAnchors {
            more: publicly_signed.len() - names.len(),
            authorities: names,
        })
    }
}

fn has_signer(certificate: &ParsedCertificate, authorities: &[ParsedCertificate]) -> bool {
    authorities.iter().any(|ca| {
        ca.subject() == certificate.issuer() && signature::verify_issued(certificate, ca).is_ok()
    })
}

/// Returns whether `ca` is a system root or chains up to one, possibly through other listed CAs.
fn leads_to_root(
    ca: &ParsedCertificate,
    listed: &[&TrustedCertificate],
    roots: &[ParsedCertificate],
    depth: usize,
) -> bool {
    let is_root =
        |root: &ParsedCertificate| root.spki() == ca.spki() && root.subject() == ca.subject();
    roots.iter().any(is_root)
        || has_signer(ca, roots)
        || depth > 0
            && listed.iter().any(|above| {
                let above = above.certificate();
                above.subject() == ca.issuer()
                    && above.der() != ca.der()
                    && signature::verify_issued(ca, above).is_ok()
                    && leads_to_root(above, listed, roots, depth - 1)
            })
}

#[cfg(not(feature = "system-roots"))]
fn load_native_roots() -> Result<Vec<ParsedCertificate>, CertLoadErrorKind> {
    let detail = "phalanx was built without the `system-roots` feature".to_owned();
    Err(CertLoadErrorKind::NoSystemRoots { detail })
}

/// Loads the system's CAs, skipping any that can't be parsed.
#[cfg(feature = "system-roots")]
fn load_native_roots() -> Result<Vec<ParsedCertificate>, CertLoadErrorKind> {
    let found = rustls_native_certs::load_native_certs();
    let certificates: Vec<_> = found
        .certs
        .iter()
        .filter_map(|der| ParsedCertificate::from_der(der).ok())
        .collect();
    if certificates.is_empty() {
        let errors: Vec<String> = found.errors.iter().map(ToString::to_string).collect();
        let detail = if errors.is_empty() {
            "the store is empty".to_owned()
        } else {
            errors.join("; ")
        };
        return Err(CertLoadErrorKind::NoSystemRoots { detail });
    }
    Ok(certificates)
}

/// How many listed CAs to follow when looking for a system root.
const DEPTH_MAX: usize = 4;
/// The maximum number of CAs named in a warning.
const SHOWN_MAX: usize = 3;
