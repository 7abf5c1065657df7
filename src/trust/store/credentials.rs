//! Where a node's certificate chain and private key come from.

use std::path::{Path, PathBuf};

use super::options::Passphrase;
use crate::load::error::{CertLoadError, CertSource};
use crate::load::input::LoadedPem;
use crate::load::password::Password;
use crate::load::secret::Secret;

/// A node's certificate chain and private key.
///
/// The chain starts with the node's own certificate, and every certificate in it is trusted. All
/// other rules about who may join belong to [`TlsConfig`](crate::TlsConfig), and stay in force when
/// the credentials are replaced.
///
/// Creating credentials never fails, since they aren't read until a node starts or reloads.
///
/// # Examples
///
/// ```
/// # use phalanx_trust as phalanx;
/// let credentials = phalanx::Credentials::files("node1.pem", "node1.key");
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials(Format);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Format {
    Pem {
        chain: PemSource,
        key: PemSource,
        passphrase: Option<Passphrase>,
    },
    Pkcs12 {
        file: PathBuf,
        password: Passphrase,
    },
}

/// The location of a PEM-encoded chain or key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PemSource {
    /// A file, which is reread on every reload.
    File(PathBuf),
    /// The PEM itself. Even a chain is kept secret, as it may be bundled with its key.
    Inline(Secret),
}

impl Credentials {
    /// Uses the chain and key in two PEM files, which the node reloads whenever they change.
    ///
    /// Both paths may name the same file. Relative paths are resolved against the working
    /// directory.
    #[doc(alias = "certificateChainPath", alias = "privateKeyPath")]
    #[must_use]
    pub fn files(chain: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        PemSource::File(chain.into()).with_key(PemSource::File(key.into()))
    }

    /// Uses a chain and key held in memory, such as those returned by a secret manager.
    ///
    /// Each string may be PEM or base64-encoded PEM.
    #[doc(alias = "certificateChain", alias = "privateKey")]
    #[must_use]
    pub fn pem(chain: impl Into<String>, key: impl Into<String>) -> Self {
        let inline = |text: String| PemSource::Inline(text.into());
        inline(chain.into()).with_key(inline(key.into()))
    }

    /// Uses a PKCS#12 file, which the node reloads whenever it changes.
    ///
    /// The file must contain exactly one private key. `password` unlocks both the file and the key,
    /// and may be empty. Loading fails unless the `pkcs12` feature is enabled.
    #[doc(alias = "keyStore")]
    #[must_use]
    pub fn pkcs12(file: impl Into<PathBuf>, password: impl Into<String>) -> Self {
        Self(Format::Pkcs12 {
            file: file.into(),
            password: Passphrase::Literal(password.into().into()),
        })
    }

    /// Sets the passphrase for an encrypted private key, or replaces a PKCS#12 file's password.
    ///
    /// Decrypting a key requires the `pkcs12` feature.
    #[doc(alias = "privateKeyPassword", alias = "privateKeyPasswordFile")]
    #[must_use]
    pub fn with_passphrase(mut self, passphrase: Passphrase) -> Self {
        match &mut self.0 {
            Format::Pem {
                passphrase: current,
                ..
            } => *current = Some(passphrase),
            Format::Pkcs12 { password, .. } => *password = passphrase,
        }
        self
    }

    pub(crate) fn read(&self) -> Result<CredentialPems, CertLoadError> {
        Ok(match &self.0 {
            Format::Pem {
                chain,
                key,
                passphrase,
            } => CredentialPems {
                chain: chain.read(CertSource::CertificateChain)?,
                key: key.read(CertSource::PrivateKey)?,
                passphrase: passphrase.as_ref().map(Passphrase::read).transpose()?,
            },
            Format::Pkcs12 { file, password } => {
                let store =
                    LoadedPem::read(CertSource::KeyStore, file)?.open_store(&password.read()?)?;
                CredentialPems {
                    chain: store.clone(),
                    key: store,
                    passphrase: None,
                }
            }
        })
    }

    /// Returns each input, along with its path if it is a file.
    pub(super) fn paths(&self) -> Vec<(CertSource, Option<&Path>)> {
        match &self.0 {
            Format::Pem {
                chain,
                key,
                passphrase,
            } => vec![
                (CertSource::CertificateChain, chain.path()),
                (CertSource::PrivateKey, key.path()),
                (
                    CertSource::Passphrase,
                    passphrase.as_ref().and_then(Passphrase::path),
                ),
            ],
            Format::Pkcs12 { file, password } => vec![
                (CertSource::KeyStore, Some(file)),
                (CertSource::Passphrase, password.path()),
            ],
        }
    }

    pub(super) fn chain_path(&self) -> Option<&Path> {
        match &self.0 {
            Format::Pem { chain, .. } => chain.path(),
            Format::Pkcs12 { file, .. } => Some(file),
        }
    }
}

impl PemSource {
    /// Pairs this chain with its key. The daemon's settings allow either to be inline.
    #[must_use]
    pub const fn with_key(self, key: Self) -> Credentials {
        Credentials(Format::Pem {
            chain: self,
            key,
            passphrase: None,
        })
    }

    fn read(&self, source: CertSource) -> Result<LoadedPem, CertLoadError> {
        match self {
            Self::File(file) => LoadedPem::read(source, file),
            Self::Inline(text) => LoadedPem::from_text(source, text.expose()),
        }
    }

    fn path(&self) -> Option<&Path> {
        match self {
            Self::File(file) => Some(file),
            Self::Inline(_) => None,
        }
    }
}

/// Credentials that have been read but not yet parsed.
pub(crate) struct CredentialPems {
    pub(crate) chain: LoadedPem,
    pub(crate) key: LoadedPem,
    pub(crate) passphrase: Option<Password>,
}
