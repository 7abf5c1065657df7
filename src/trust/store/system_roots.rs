//! The CAs of the system.
//!
//! Anybody can get a certificate from a public CA. Therefore the node trusts these CAs only if no
//! file has a self-signed certificate, or if they are switched on. Even then, a peer must match an
//! identity rule or have the host of a contact point ([`crate::verify::path`]).

use std::path::PathBuf;

use super::warning::TlsWarning;
use crate::load::error::{CertLoadError, CertLoadErrorKind, CertSource};
use crate::load::input::LoadedPem;
use crate::verify::anchor_origin::AnchorOrigin;
use crate::verify::truststore::{TrustedCertificate, Truststore, is_self_signed};
use crate::x509::certificate::ParsedCertificate;
use crate::x509::signature;

/// The setting for the CAs of the system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SystemRoots {
    /// The node trusts them only if its files have no self-signed certificate, and either a CA of
    /// the system has signed one of them or the files have only the node's own certificate.
    /// Otherwise, nodes with certificates from different intermediates of one public CA would
    /// refuse each other.
    #[default]
    Auto,
    /// The node trusts the CAs in this PEM file, instead of those of the machine.
    Bundle(PathBuf),
    /// The node does not trust them.
    Off,
    /// The node trusts them. `SSL_CERT_FILE` and `SSL_CERT_DIR` set their locations. If both are
    /// set, both are read.
    On,
}

/// The inputs for the decision whether to trust the CAs of the system.
pub(crate) struct SystemRootsSelector<'a> {
    pub(crate) option: &'a SystemRoots,
    /// The certificates of the chain file and the trusted ones.
    pub(crate) listed: &'a [&'a ParsedCertificate],
    /// True if there are identity rules, or contact points with host names.
    pub(crate) is_restricted: bool,
}

impl SystemRootsSelector<'_> {
    /// Loads the system roots if they are used. Adds a warning if they are used, or if they should
    /// be but cannot.
    ///
    /// # Errors
    ///
    /// [`CertLoadError`] if they are switched on and there are none, or if there is neither an
    /// identity rule nor a contact point.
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

    /// Makes the decision of [`SystemRoots::Auto`] about the machine's roots.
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
    /// Reads the roots, even if they are not used.
    fn read(&self) -> Result<Vec<ParsedCertificate>, CertLoadError> {
        match self {
            Self::Bundle(file) => LoadedPem::read(CertSource::SystemRoots, file)?.certificates(),
            _ => load_native_roots()
                .map_err(|kind| CertLoadError::new(CertSource::SystemRoots, kind)),
        }
    }

    /// Returns a warning about trusted CAs that were signed by CAs of the system, unless there are
    /// identity rules. The CA of a company may be among those of the system. In that case, many
    /// people in the company have such certificates.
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

/// Returns whether one of these CAs has signed the certificate.
fn has_signer(certificate: &ParsedCertificate, authorities: &[ParsedCertificate]) -> bool {
    authorities.iter().any(|ca| {
        ca.subject() == certificate.issuer() && signature::verify_issued(certificate, ca).is_ok()
    })
}

/// Returns whether a CA is a system root, or was signed by one, directly or through other listed
/// CAs.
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

/// Returns the CAs of this machine, except those that cannot be read.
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

/// The most listed CAs between a CA and a system root.
const DEPTH_MAX: usize = 4;
/// The most CAs that a warning names.
const SHOWN_MAX: usize = 3;
