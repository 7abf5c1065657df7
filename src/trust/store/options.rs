//! [`TlsConfig`]: the paths of a node's certificates and key, and rules for other certificates.

use std::path::{Path, PathBuf};

use super::system_roots::SystemRoots;
use super::warning::TlsWarning;
use crate::load::error::{CertLoadError, CertLoadErrorKind, CertSource};
use crate::load::input::LoadedPem;
use crate::load::secret::Secret;
use crate::verify::identity::PeerIdentityConfig;
use crate::x509::certificate;

/// The paths of a node's certificates and key, and rules for other certificates.
///
/// Build it with `..TlsConfig::default()`, because later versions add fields.
///
/// # Examples
///
/// ```
/// # use phalanx_trust as phalanx;
/// # fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let tls = phalanx::TlsConfig {
///     // The node's certificate, and then the certificates that it trusts.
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
    /// A PEM file with the node's own certificate, followed by its chain. All of them are trusted
    /// certificates. Relative paths begin at the working directory.
    #[doc(alias = "certificateChainPath")]
    pub certificate_chain: PathBuf,
    /// A PEM file with the private key of that certificate. It may be the same file.
    #[doc(alias = "privateKeyPath")]
    pub private_key: PathBuf,
    /// Certificate chain and private key as texts, instead of the two files.
    pub inline: InlinePem,
    /// Certificate chain and private key in one PKCS#12 file, instead of the two files.
    pub key_store: Option<KeyStore>,
    /// The password of the private key, if it is encrypted.
    #[doc(alias = "privateKeyPassword")]
    pub passphrase: Option<Passphrase>,
    /// The policy if others can read the file of the private key.
    #[doc(alias = "filePermissions")]
    pub key_permissions: KeyPermissionPolicy,
    /// A PEM file with further trusted certificates, or `None`.
    #[doc(alias = "trustedCertificatesPath")]
    pub trusted_certificates: Option<PathBuf>,
    /// A file with certificates that are refused, or `None`. All certificates that they have issued
    /// are refused too. Its entries are hashes of public keys, as `phalanx certs revoke` prints
    /// them.
    #[doc(alias = "revokedCertificatesPath")]
    pub revoked_certificates: Option<PathBuf>,
    /// The setting for the CAs of the system.
    pub system_roots: SystemRoots,
    /// The hosts of the configured contact points, without ports. If `peer_identity` has no rule, the
    /// node accepts certificates of system roots only for these names.
    pub contact_hosts: Vec<String>,
    /// The identity rules.
    #[doc(alias = "peerIdentity")]
    pub peer_identity: PeerIdentityConfig,
    /// The policy for client certificates (mutual TLS) in the TLS handshake.
    pub client_auth: ClientAuth,
    /// True if connections need a hybrid key exchange with ML-KEM.
    pub require_post_quantum: bool,
}

/// Certificate chain and private key as texts for variables. Each is PEM, or PEM in base64.
///
/// Build it with `..InlinePem::default()`, because later versions add fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InlinePem {
    /// See [`TlsConfig::certificate_chain`].
    pub certificate_chain: Option<String>,
    /// See [`TlsConfig::private_key`].
    pub private_key: Option<Secret>,
}

/// A PKCS#12 file with exactly one private key. All its certificates are trusted certificates.
///
/// Build it with `..KeyStore::default()`, because later versions add fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyStore {
    /// The path of the file.
    pub file: PathBuf,
    /// The password of the file and of its key. It may be empty.
    pub password: Secret,
}

/// The password of a private key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Passphrase {
    /// The password is the first line of this file.
    File(PathBuf),
    /// The password itself.
    Literal(Secret),
}

/// The policy if others than the owner can change the file of a private key, or others than the
/// owner and group can read it. This has no effect on systems without such permissions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum KeyPermissionPolicy {
    /// Ignore it.
    Ignore,
    /// Refuse to start.
    Refuse,
    /// Log a warning.
    #[default]
    Warn,
}

/// The policy for client certificates (mutual TLS) in the TLS handshake. The signed identity
/// authenticates a client in any case. With mutual TLS, unauthenticated peers are refused one step
/// earlier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ClientAuth {
    /// A listener does not ask for a certificate.
    #[default]
    None,
    /// A listener asks for a certificate. Clients may have none, but if they have one, it must be
    /// valid.
    Optional,
    /// A listener asks for a certificate, and refuses clients without one.
    Required,
}

/// The same as [`TlsConfig`], but as bytes, for example from a secret manager.
#[derive(Clone, Debug, Default)]
pub struct TlsPem<'a> {
    /// See [`TlsConfig::certificate_chain`].
    pub certificate_chain: &'a [u8],
    /// See [`TlsConfig::private_key`].
    pub private_key: &'a [u8],
    /// See [`TlsConfig::trusted_certificates`].
    pub trusted_certificates: Option<&'a [u8]>,
    /// The password of the private key, if it is encrypted.
    pub passphrase: Option<&'a str>,
    /// See [`TlsConfig::peer_identity`]. Certificates of public CAs need a rule here, because there
    /// are no contact points.
    pub identity: PeerIdentityConfig,
    /// See [`TlsConfig::client_auth`].
    pub client_auth: ClientAuth,
    /// See [`TlsConfig::require_post_quantum`].
    pub require_post_quantum: bool,
}

impl Passphrase {
    /// Returns the password. It is read if it is in a file.
    ///
    /// # Errors
    ///
    /// [`CertLoadError`] if the file cannot be read.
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
    /// Returns the SHA-256 of the contents of all files, which changes if any of them changes. A
    /// file that cannot be read counts as empty.
    #[doc(hidden)]
    #[must_use]
    pub fn contents_sha256(&self) -> [u8; 32] {
        let digests = self.files().map(|(source, file)| {
            let read = LoadedPem::read(source, file);
            read.map_or([0; 32], |input| certificate::sha256(input.bytes()))
        });
        certificate::sha256(&digests.collect::<Vec<_>>().concat())
    }

    /// Checks that no file is a pipe. A node reads its files again to find changes, but a pipe has
    /// its content only once.
    ///
    /// # Errors
    ///
    /// [`CertLoadError`] for the first pipe.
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

    /// Returns all files, each with its purpose.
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

    /// Returns the file in which an operator lists CAs.
    #[doc(hidden)]
    #[must_use]
    pub fn ca_file(&self) -> &Path {
        let store = self.key_store.as_ref().map(|store| &store.file);
        let file = self.trusted_certificates.as_ref().or(store);
        file.unwrap_or(&self.certificate_chain)
    }

    /// Returns the certificate chain and the private key, from any source.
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
