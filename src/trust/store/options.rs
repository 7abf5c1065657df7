//! Configuration for a node's certificates and for verifying its peers.

use std::path::{Path, PathBuf};

use super::system_roots::SystemRoots;
use super::warning::TlsWarning;
use crate::load::error::{CertLoadError, CertLoadErrorKind, CertSource};
use crate::load::input::LoadedPem;
use crate::load::secret::Secret;
use crate::verify::identity::PeerIdentityConfig;
use crate::x509::certificate;

/// Configures a node's certificate and key, and which peers it trusts.
///
/// Fields may be added in future versions, so construct it with `..TlsConfig::default()`.
///
/// # Examples
///
/// ```
/// # use phalanx_trust as phalanx;
/// # fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let tls = phalanx::TlsConfig {
///     // The node's certificate, followed by the certificates it trusts.
///     certificate_chain: "node1.pem".into(),
///     private_key: "node1.key".into(),
///     ..Default::default()
/// };
/// # Ok(())
/// # }
/// # example().unwrap();
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsConfig {
    /// Path to a PEM file containing the node's certificate, followed by its chain.
    ///
    /// Every certificate in the file is trusted. Relative paths are resolved against the working
    /// directory.
    #[doc(alias = "certificateChainPath")]
    pub certificate_chain: PathBuf,
    /// Path to a PEM file containing the certificate's private key. This may be the chain file
    /// itself.
    #[doc(alias = "privateKeyPath")]
    pub private_key: PathBuf,
    /// The certificate chain and private key as strings, to be used instead of files.
    pub inline: InlinePem,
    /// A PKCS#12 file to use instead of separate chain and key files.
    pub key_store: Option<KeyStore>,
    /// The passphrase for the private key, if it is encrypted.
    #[doc(alias = "privateKeyPassword", alias = "privateKeyPasswordFile")]
    pub passphrase: Option<Passphrase>,
    /// What to do if other users can access the private key file.
    #[doc(alias = "filePermissions")]
    pub key_permissions: KeyPermissionPolicy,
    /// Optional path to a PEM file with additional trusted certificates.
    #[doc(alias = "trustedCertificatesPath")]
    pub trusted_certificates: Option<PathBuf>,
    /// Optional path to a revocation file, which lists public key hashes as printed by
    /// `phalanx certs revoke`.
    ///
    /// A peer is refused if a revoked key belongs to its own certificate or to any CA on its path.
    /// The path ends at the first trusted certificate. If this node directly trusts certificates
    /// below a revoked CA, they remain valid until you revoke or remove them as well.
    #[doc(alias = "revokedCertificatesPath")]
    pub revoked_certificates: Option<PathBuf>,
    /// Whether to trust the system's root CAs.
    #[doc(alias = "systemRoots")]
    pub system_roots: SystemRoots,
    /// The hosts of the configured contact points, without ports.
    ///
    /// Unless `peer_identity` contains rules, publicly trusted certificates are accepted only if
    /// they cover one of these hosts.
    #[doc(alias = "initialContactPoints")]
    pub contact_hosts: Vec<String>,
    /// Rules that restrict which trusted certificates may join, and under which member ids.
    #[doc(alias = "peerIdentity")]
    pub peer_identity: PeerIdentityConfig,
    /// Whether to request client certificates (mutual TLS) during the handshake.
    pub client_auth: ClientAuth,
    /// Whether connections must use a hybrid post-quantum key exchange with ML-KEM.
    #[doc(alias = "requirePostQuantum")]
    pub require_post_quantum: bool,
}

/// A certificate chain and private key given as strings, typically from environment variables.
///
/// Each value may be PEM or base64-encoded PEM. Fields may be added in future versions, so
/// construct it with `..InlinePem::default()`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InlinePem {
    /// See [`TlsConfig::certificate_chain`].
    pub certificate_chain: Option<String>,
    /// See [`TlsConfig::private_key`].
    pub private_key: Option<Secret>,
}

/// A PKCS#12 file containing exactly one private key. Every certificate in the file is trusted.
///
/// Fields may be added in future versions, so construct it with `..KeyStore::default()`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyStore {
    /// The path to the file.
    pub file: PathBuf,
    /// The password for both the file and its key, which may be empty.
    pub password: Secret,
}

/// The passphrase for an encrypted private key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Passphrase {
    /// Read the passphrase from the first line of this file.
    File(PathBuf),
    /// Use this value as the passphrase.
    Literal(Secret),
}

/// What to do when a private key file has unsafe permissions.
///
/// Permissions are unsafe if the file is world-readable, or writable by anyone but its owner. The
/// policy has no effect on platforms without Unix permissions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum KeyPermissionPolicy {
    /// Use the key without a warning.
    Ignore,
    /// Refuse to start.
    Refuse,
    /// Use the key, but log a warning.
    #[default]
    Warn,
}

/// Whether to request client certificates (mutual TLS) during the handshake.
///
/// Clients are always authenticated by their signed identity. Mutual TLS lets a node refuse
/// unauthenticated peers one step earlier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ClientAuth {
    /// Don't request a client certificate.
    #[default]
    None,
    /// Request a client certificate and verify it if one is sent, but also accept clients without
    /// one.
    Optional,
    /// Refuse clients that don't present a valid certificate.
    Required,
}

/// An in-memory counterpart to [`TlsConfig`], useful when certificates come from a secret manager.
#[derive(Clone, Debug, Default)]
pub struct TlsPem<'a> {
    /// See [`TlsConfig::certificate_chain`].
    pub certificate_chain: &'a [u8],
    /// See [`TlsConfig::private_key`].
    pub private_key: &'a [u8],
    /// See [`TlsConfig::trusted_certificates`].
    pub trusted_certificates: Option<&'a [u8]>,
    /// The passphrase for the private key, if it is encrypted.
    pub passphrase: Option<&'a str>,
    /// See [`TlsConfig::peer_identity`].
    ///
    /// There are no contact hosts to fall back on here, so certificates from public CAs are
    /// accepted only if they match a rule.
    pub identity: PeerIdentityConfig,
    /// See [`TlsConfig::client_auth`].
    pub client_auth: ClientAuth,
    /// See [`TlsConfig::require_post_quantum`].
    pub require_post_quantum: bool,
}

impl Passphrase {
    /// Returns the passphrase, reading it from its file if necessary.
    ///
    /// # Errors
    ///
    /// Returns a [`CertLoadError`] if the file can't be read.
    #[doc(hidden)]
    pub fn secret(&self) -> Result<Secret, CertLoadError> {
        let file = match self {
            Self::Literal(secret) => return Ok(secret.clone()),
            Self::File(file) => file,
        };
        let input = LoadedPem::read(CertSource::Passphrase, file)?;
        let line = input
            .bytes()
            .split(|byte| *byte == b'\n')
            .next()
            .unwrap_or_default();
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        Ok(String::from_utf8_lossy(line).into_owned().into())
    }
}

impl TlsConfig {
    /// Returns a SHA-256 hash over the contents of all configured files, for detecting changes.
    ///
    /// An unreadable file contributes a fixed value instead of causing an error.
    #[doc(hidden)]
    #[must_use]
    pub fn contents_sha256(&self) -> [u8; 32] {
        let digests = self.files().map(|(source, file)| {
            let read = LoadedPem::read(source, file);
            read.map_or([0; 32], |input| certificate::sha256(input.bytes()))
        });
        certificate::sha256(&digests.collect::<Vec<_>>().concat())
    }

    /// Checks that none of the files is a pipe.
    ///
    /// Nodes reread their files to detect changes, and a pipe can only be read once.
    ///
    /// # Errors
    ///
    /// Returns a [`CertLoadError`] for the first pipe found.
    #[doc(hidden)]
    pub fn check_no_pipes(&self) -> Result<(), CertLoadError> {
        match self.files().find(|(_, file)| is_pipe(file)) {
            Some((cert_source, file)) => Err(CertLoadError {
                cert_source,
                file: Some(file.clone()),
                kind: CertLoadErrorKind::IsPipe,
            }),
            None => Ok(()),
        }
    }

    fn files(&self) -> impl Iterator<Item = (CertSource, &PathBuf)> {
        let passphrase = match &self.passphrase {
            Some(Passphrase::File(file)) => Some(file),
            _ => None,
        };
        let store = self.key_store.as_ref().map(|store| &store.file);
        [
            (CertSource::CertificateChain, Some(&self.certificate_chain)),
            (CertSource::PrivateKey, Some(&self.private_key)),
            (CertSource::KeyStore, store),
            (CertSource::Passphrase, passphrase),
            (
                CertSource::TrustedCertificates,
                self.trusted_certificates.as_ref(),
            ),
            (
                CertSource::RevokedCertificates,
                self.revoked_certificates.as_ref(),
            ),
        ]
        .into_iter()
        .filter_map(|(source, file)| Some((source, file?)))
    }

    /// Returns the file that an operator should add CAs to.
    #[doc(hidden)]
    #[must_use]
    pub fn ca_file(&self) -> &Path {
        let store = self.key_store.as_ref().map(|store| &store.file);
        let file = self.trusted_certificates.as_ref().or(store);
        file.unwrap_or(&self.certificate_chain)
    }

    /// Loads the chain and key from the key store, inline values or files, in that order of
    /// preference.
    pub(crate) fn credentials(&self) -> Result<(LoadedPem, LoadedPem), CertLoadError> {
        if let Some(KeyStore { file, password }) = &self.key_store {
            let store =
                LoadedPem::read(CertSource::KeyStore, file)?.open_store(password.expose())?;
            return Ok((store.clone(), store));
        }
        let chain = match &self.inline.certificate_chain {
            Some(text) => LoadedPem::from_text(CertSource::CertificateChain, text)?,
            None => LoadedPem::read(CertSource::CertificateChain, &self.certificate_chain)?,
        };
        let key = match &self.inline.private_key {
            Some(text) => LoadedPem::from_text(CertSource::PrivateKey, text.expose())?,
            None => LoadedPem::read(CertSource::PrivateKey, &self.private_key)?,
        };
        Ok((chain, key))
    }

    pub(crate) fn passphrase(&self) -> Result<Option<Secret>, CertLoadError> {
        self.passphrase.as_ref().map(Passphrase::secret).transpose()
    }

    pub(crate) fn check_key_permissions(
        &self,
        key: &LoadedPem,
    ) -> Result<Option<TlsWarning>, CertLoadError> {
        let Some(mode) = key.exposed_mode() else {
            return Ok(None);
        };
        let file = key.name();
        match self.key_permissions {
            KeyPermissionPolicy::Ignore => Ok(None),
            KeyPermissionPolicy::Refuse => Err(key.error(CertLoadErrorKind::ExposedKey { mode })),
            KeyPermissionPolicy::Warn => Ok(Some(TlsWarning::ExposedKey { file, mode })),
        }
    }
}

#[cfg(unix)]
fn is_pipe(file: &Path) -> bool {
    use std::os::unix::fs::FileTypeExt;
    file.metadata().is_ok_and(|it| it.file_type().is_fifo())
}

#[cfg(not(unix))]
const fn is_pipe(_: &Path) -> bool {
    false
}
