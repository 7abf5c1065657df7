//! Decides whether to trust the system's root CAs, and loads them.
//!
//! The decision never depends on identity rules or contact points, so that restricting a node can't
//! widen its trust. [`crate::verify::path`] limits which peers the roots may admit.

use std::path::PathBuf;

use rustls::pki_types::CertificateDer;

use super::lint::own_path;
use super::node_credentials::{NodeCredentials, leaf_and_intermediates};
use super::warning::TlsWarning;
use crate::load::error::{CertLoadError, CertLoadErrorKind, CertSource};
use crate::load::input::LoadedPem;
#[cfg(feature = "system-roots")]
use crate::load::system_store;
use crate::verify::anchor_origin::AnchorOrigin;
use crate::verify::ca::{check_anchor_ca, check_v3_ca, is_self_signed};
use crate::verify::truststore::{TrustedCertificate, Truststore};
use crate::x509::certificate::ParsedCertificate;
use crate::x509::signature;
use phalanx_common::Timestamp;

/// Whether to trust the system's root CAs.
///
/// Since anyone can get a certificate from these CAs, a peer that only they vouch for must also
/// name a [contact host](crate::TlsConfig::contact_hosts) or match a `dns` or `ip` rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SystemRoots {
    /// Trust the system roots only if, at startup, they vouch for the node's own certificate and
    /// its files list no root.
    ///
    /// This lets nodes accept each other although their certificates come from different
    /// intermediates of one public CA. A reload doesn't change the decision.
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

/// When a node's certificates are being loaded.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LoadPhase {
    Startup,
    /// Carries over what [`SystemRoots::Auto`] decided at startup.
    Reload {
        auto_uses_roots: bool,
    },
}

impl SystemRoots {
    /// Returns the roots to trust in addition to `listed`, which holds the certificates in the
    /// node's files, starting with its own.
    ///
    /// # Errors
    ///
    /// Fails if the roots are explicitly enabled or already in use, but none can be loaded.
    pub(crate) fn load(
        &self,
        listed: &[ParsedCertificate],
        phase: LoadPhase,
        now: Timestamp,
    ) -> Result<Vec<ParsedCertificate>, CertLoadError> {
        match (self, phase) {
            (Self::Bundle(file), _) => {
                LoadedPem::read(CertSource::SystemRoots, file)?.certificates()
            }
            (Self::Off, _) => Ok(Vec::new()),
            (Self::On, _) => read_store(),
            (Self::Auto, LoadPhase::Startup) if listed.iter().any(is_root) => Ok(Vec::new()),
            (Self::Auto, LoadPhase::Startup) => match read_store() {
                Ok(roots) if vouch_for_own(&roots, listed, now) => Ok(roots),
                _ => Ok(Vec::new()),
            },
            (Self::Auto, LoadPhase::Reload { auto_uses_roots }) if auto_uses_roots => read_store(),
            (Self::Auto, LoadPhase::Reload { .. }) => Ok(Vec::new()),
        }
    }

    /// Warns if there are no identity rules and a listed CA is a system root or was signed by one.
    ///
    /// Being listed exempts a CA from the limits on system roots, unless its certificates carry a
    /// public policy. Parsing the system's store is slow, so it is only read for this warning if
    /// the files list a CA that is unrelated to the node's own certificate, as a copy of the
    /// system's bundle does.
    pub(crate) fn public_ca_warning(
        &self,
        credentials: &NodeCredentials,
        truststore: &Truststore,
    ) -> Option<TlsWarning> {
        if *self == Self::Off || !truststore.identity().is_empty() {
            return None;
        }
        let (loaded, listed): (Vec<_>, Vec<_>) = truststore
            .anchors()
            .iter()
            .filter(|anchor| anchor.ca_status().is_ok())
            .partition(|anchor| anchor.origin() == AnchorOrigin::SystemRoots);
        let own_path = own_path(credentials, truststore);
        let is_unrelated = |ca: &&TrustedCertificate| {
            let name = ca.certificate().subject();
            let mut own = own_path.iter();
            !own.any(|own| own.subject() == name || own.issuer() == name)
        };
        let roots = if loaded.is_empty() && listed.iter().any(is_unrelated) {
            read_store().ok()?
        } else {
            let roots = loaded.iter().map(|root| root.certificate().clone());
            roots.collect()
        };
        let public: Vec<_> = listed
            .iter()
            .filter(|ca| roots.iter().any(|root| vouches_for(root, ca.certificate())))
            .collect();
        let names: Vec<String> = public
            .iter()
            .take(SHOWN_MAX)
            .map(|anchor| format!("{} ({})", anchor.certificate().subject(), anchor.origin()))
            .collect();
        (!names.is_empty()).then(|| TlsWarning::PubliclySignedAnchors {
            more: public.len() - names.len(),
            authorities: names,
        })
    }
}

/// Returns whether a listed certificate is a root. A CA's own signature isn't checked, since old
/// roots use algorithms that we can't verify.
fn is_root(certificate: &ParsedCertificate) -> bool {
    (certificate.is_self_issued() && check_v3_ca(certificate).is_ok())
        || is_self_signed(certificate)
}

/// Returns whether a valid root vouches for the first of `listed`, directly or through the CAs
/// above it.
fn vouch_for_own(
    roots: &[ParsedCertificate],
    listed: &[ParsedCertificate],
    now: Timestamp,
) -> bool {
    let own_chain = leaf_and_intermediates(listed);
    let mut own = listed.iter().filter(|it| own_chain.contains(it.der()));
    own.any(|own| {
        let mut valid = roots.iter().filter(|root| root.validity().contains(now));
        valid.any(|root| vouches_for(root, own) && check_anchor_ca(root).is_ok())
    })
}

/// Returns whether `certificate` was signed by `root`, or is a certificate for the same CA.
fn vouches_for(root: &ParsedCertificate, certificate: &ParsedCertificate) -> bool {
    let is_same_ca = root.subject() == certificate.subject() && root.spki() == certificate.spki();
    let is_issuer = root.subject() == certificate.issuer();
    is_same_ca || (is_issuer && signature::verify_issued(certificate, root).is_ok())
}

fn read_store() -> Result<Vec<ParsedCertificate>, CertLoadError> {
    load_native_roots().map_err(|kind| CertLoadError::new(CertSource::SystemRoots, kind))
}

#[cfg(not(feature = "system-roots"))]
fn load_native_roots() -> Result<Vec<ParsedCertificate>, CertLoadErrorKind> {
    let detail = "phalanx was built without the `system-roots` feature".to_owned();
    Err(CertLoadErrorKind::NoSystemRoots { detail })
}

/// Loads the system's CAs, skipping any that can't be parsed.
#[cfg(feature = "system-roots")]
fn load_native_roots() -> Result<Vec<ParsedCertificate>, CertLoadErrorKind> {
    let (found, errors) = system_store::read();
    let certificates: Vec<_> = found
        .iter()
        .filter_map(|der| ParsedCertificate::from_der(der).ok())
        .collect();
    if certificates.is_empty() {
        let detail = if errors.is_empty() {
            "the store is empty".to_owned()
        } else {
            errors.join("; ")
        };
        return Err(CertLoadErrorKind::NoSystemRoots { detail });
    }
    Ok(certificates)
}

/// Returns the system's root certificates, for use by a TLS client.
///
/// # Errors
///
/// Returns a [`CertLoadError`] if none can be loaded.
pub fn read_system_roots() -> Result<Vec<CertificateDer<'static>>, CertLoadError> {
    Ok(read_store()?.iter().map(|it| it.der().clone()).collect())
}

/// The maximum number of CAs named in a warning.
const SHOWN_MAX: usize = 3;
