//! [`CertLoadError`]: the reason why certificates or keys could not be loaded, with the file, the
//! setting and the remedy.

use std::error::Error as StdError;
use std::fmt;
use std::io;
use std::path::PathBuf;

use thiserror::Error;

use crate::verify::error::VerifyError;
use crate::verify::identity::{IdentityRuleError, IdentityRuleKind};
use crate::x509::certificate::CertificateError;
use crate::x509::pem::PemError;

/// The reason why certificates or keys could not be loaded. Nothing has changed, and a node that is
/// starting ends.
#[non_exhaustive]
pub struct CertLoadError {
    /// The source that failed to load.
    #[doc(hidden)]
    pub cert_source: CertSource,
    /// Its file as an absolute path, or `None` for bytes in memory.
    pub file: Option<PathBuf>,
    /// The problem with the input.
    #[doc(hidden)]
    pub kind: CertLoadErrorKind,
}

/// The sources of certificates and keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum CertSource {
    /// The node's certificate, followed by its chain.
    CertificateChain,
    /// Certificates that a command reads.
    Certificates,
    /// The PKCS#12 file that has certificate and key.
    KeyStore,
    /// The passphrase of the private key.
    Passphrase,
    /// An identity rule.
    PeerIdentity(IdentityRuleKind),
    /// The key that belongs to that certificate.
    PrivateKey,
    /// Certificates that are refused.
    RevokedCertificates,
    /// A certificate signing request, which no setting names.
    SigningRequest,
    /// The machine's root certificates.
    SystemRoots,
    /// Further trusted certificates.
    TrustedCertificates,
}

/// The problem with a file of certificates or keys.
#[derive(Error)]
#[non_exhaustive]
pub enum CertLoadErrorKind {
    /// The key file has more than one private key.
    #[error("expected one private key, found {count}")]
    AmbiguousKey {
        /// The number of keys.
        count: usize,
    },
    /// The file is not PKCS#12.
    #[error("not a valid PKCS#12 file: {found}")]
    BadKeyStore {
        /// The format that was found, or the fault.
        found: String,
    },
    /// The text is neither PEM nor PEM in base64.
    #[error("expected PEM or base64-encoded PEM")]
    BadText,
    /// A block has the label of a certificate, but is not a valid one.
    #[error("certificate {position} at line {line} is invalid: {problem}")]
    BadCertificate {
        /// Its position among the certificates of the file, from 1.
        position: usize,
        /// The line of its `BEGIN`, from 1.
        line: usize,
        /// Why it cannot be parsed.
        problem: CertificateError,
    },
    /// The file is not PEM.
    #[error(transparent)]
    BadPem(#[from] PemError),
    /// A line of a revocation file is not a valid entry.
    #[error(
        "line {line} is not a SHA-256 public key hash (64 hex digits), or its comment contains \
         another hash"
    )]
    BadRevocation {
        /// The line, counted from 1.
        line: usize,
    },
    /// An identity rule cannot be used.
    #[error("`{rule}` is invalid: {cause}")]
    BadRule {
        /// The rule as it was configured.
        rule: String,
        /// The problem with the rule.
        cause: IdentityRuleError,
    },
    /// The private key is encrypted, and there is no passphrase.
    #[error("the key is encrypted")]
    EncryptedKey,
    /// Others may read the file of a private key, and the settings do not permit that.
    #[error("other users can read or modify it (mode {mode:o})")]
    ExposedKey {
        /// The Unix permission bits of the file.
        mode: u32,
    },
    /// The path belongs to a directory.
    #[error("expected a file, found a directory")]
    IsDirectory,
    /// The path belongs to a pipe.
    #[error("pipes are not supported because the node rereads its files to detect changes")]
    IsPipe,
    /// The private key does not belong to the first certificate of the chain file.
    #[error(
        "the key does not match the first certificate in {chain} ({subject}){}",
        KeyMismatchSuffix(.owner)
    )]
    KeyMismatch {
        /// The certificate file.
        chain: String,
        /// The subject of its first certificate.
        subject: String,
        /// The certificate of the chain file to which the key belongs, with its number from 1 and
        /// its subject.
        owner: Option<(usize, String)>,
    },
    /// This program was built without the feature that reads such files.
    #[error("reading this file requires the `{feature}` feature, which phalanx was built without")]
    MissingFeature {
        /// The feature to build with.
        feature: &'static str,
    },
    /// The file does not exist.
    #[error("file not found")]
    MissingFile,
    /// The setting has no path.
    #[error("no file is configured")]
    MissingSetting,
    /// The file has no certificate.
    #[error("no PEM certificate found: {found}")]
    NoCertificate {
        /// The format that was found.
        found: String,
    },
    /// The file has no private key.
    #[error("no PEM private key found: {found}")]
    NoKey {
        /// The format that was found.
        found: String,
    },
    /// System roots are switched on, but the machine has none that can be read.
    #[error("failed to load any system root certificates ({detail})")]
    NoSystemRoots {
        /// The error of the system.
        detail: String,
    },
    /// With system roots, any publicly trusted certificate could join, because there is neither an
    /// identity rule nor the host name of a contact point.
    #[error(
        "anyone can get a certificate from the system CAs, so trusting them requires an identity \
         rule or a contact point host name, and neither is set"
    )]
    SystemRootsWithoutContactPoints,
    /// The file exists, but cannot be read.
    #[error("cannot read the file")]
    UnreadableFile(#[source] io::Error),
    /// Other nodes would refuse the node's own certificate.
    #[error("{peers} would refuse it: {0}", peers = refusing_peers(.0))]
    Unusable(VerifyError),
    /// The encryption of the key is too weak, or would need too much work.
    #[error("the key is encrypted with an unsupported scheme ({form})")]
    UnsupportedEncryption {
        /// The kind of encryption.
        form: String,
    },
    /// The private key cannot sign a TLS 1.3 handshake.
    #[error("cannot use this {kind}")]
    UnsupportedKey {
        /// The kind of the key.
        kind: String,
    },
    /// The passphrase does not open the key.
    #[error("the passphrase is wrong or the key is corrupt")]
    WrongPassphrase,
}

phalanx_time::debug_as_text! { CertLoadError; CertLoadErrorKind; }

impl CertLoadError {
    /// Creates an error for bytes that are not from a file.
    pub(crate) const fn new(cert_source: CertSource, kind: CertLoadErrorKind) -> Self {
        Self {
            cert_source,
            file: None,
            kind,
        }
    }

    /// Creates the error of a node whose own certificate every other node would refuse.
    #[doc(hidden)]
    #[must_use]
    pub const fn unusable(cause: VerifyError) -> Self {
        Self::new(
            CertSource::CertificateChain,
            CertLoadErrorKind::Unusable(cause),
        )
    }

    /// Returns the fixed name of this cause, for logs, metrics and tests.
    #[must_use]
    pub const fn reason(&self) -> &'static str {
        self.kind.reason()
    }

    /// Returns how to fix the problem, which is also the last part of the message.
    #[must_use]
    pub fn remedy(&self) -> Option<String> {
        if !matches!(self.kind, CertLoadErrorKind::UnsupportedEncryption { .. }) {
            return self.kind.remedy().map(str::to_owned);
        }
        let file = self.file.as_ref()?.display();
        Some(if self.cert_source == CertSource::KeyStore {
            format!(
                "convert it with `openssl pkcs12 -in '{file}' -legacy -nodes -out both.pem && \
                 openssl pkcs12 -export -in both.pem -out new.p12 && rm both.pem`. If cert-manager writes \
                 the file, set `keystores.pkcs12.profile: Modern2023` in the Certificate instead"
            )
        } else {
            format!(
                "convert it with `openssl pkcs8 -topk8 -v2 aes-256-cbc -in '{file}' -out new.key`"
            )
        })
    }

    /// Returns whether the files could be read, but nodes do not start with their contents.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_unusable(&self) -> bool {
        matches!(
            self.kind,
            CertLoadErrorKind::KeyMismatch { .. }
                | CertLoadErrorKind::SystemRootsWithoutContactPoints
                | CertLoadErrorKind::Unusable(_)
                | CertLoadErrorKind::UnsupportedKey { .. }
        )
    }
}

impl fmt::Display for CertLoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.cert_source)?;
        if let Some(file) = &self.file {
            write!(f, " {}", file.display())?;
        }
        write!(f, ": {}", self.kind)?;
        match self.remedy() {
            Some(remedy) => write!(f, "; {remedy}"),
            None => Ok(()),
        }
    }
}

impl StdError for CertLoadError {
    /// Returns the cause of the problem. The text already has the problem itself.
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.kind.source()
    }
}

impl CertSource {
    /// Returns the key of the setting in the `security` section.
    #[must_use]
    pub const fn setting(self) -> &'static str {
        match self {
            Self::CertificateChain | Self::Certificates => "certificateChainPath",
            Self::KeyStore => "keyStore.filePath",
            Self::Passphrase => "privateKeyPasswordFile",
            Self::PeerIdentity(kind) => kind.setting(),
            Self::PrivateKey => "privateKeyPath",
            Self::RevokedCertificates => "revokedCertificatesPath",
            Self::SigningRequest => "--request",
            Self::SystemRoots => "systemRoots",
            Self::TrustedCertificates => "trustedCertificatesPath",
        }
    }
}

impl fmt::Display for CertSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::CertificateChain => "certificate chain",
            Self::Certificates => "certificates",
            Self::KeyStore => "key store",
            Self::Passphrase => "passphrase",
            Self::PeerIdentity(_) => "identity rule",
            Self::PrivateKey => "private key",
            Self::RevokedCertificates => "revoked certificates",
            Self::SigningRequest => "signing request",
            Self::SystemRoots => "system roots",
            Self::TrustedCertificates => "trusted certificates",
        })
    }
}

impl CertLoadErrorKind {
    /// Returns the fixed name of this cause.
    #[must_use]
    pub const fn reason(&self) -> &'static str {
        match self {
            Self::AmbiguousKey { .. } => "ambiguous-key",
            Self::BadCertificate { .. } => "bad-certificate",
            Self::BadKeyStore { .. } => "bad-key-store",
            Self::BadPem(_) => "bad-pem",
            Self::BadRevocation { .. } => "bad-revocation",
            Self::BadRule { .. } => "bad-rule",
            Self::BadText => "bad-text",
            Self::EncryptedKey => "encrypted-key",
            Self::ExposedKey { .. } => "exposed-key",
            Self::KeyMismatch { .. } => "key-mismatch",
            Self::MissingFeature { .. } => "missing-feature",
            Self::MissingFile => "missing-file",
            Self::MissingSetting => "missing-setting",
            Self::NoCertificate { .. } => "no-certificate",
            Self::NoKey { .. } => "no-key",
            Self::NoSystemRoots { .. } => "no-system-roots",
            Self::SystemRootsWithoutContactPoints => "system-roots-without-contact-points",
            Self::IsDirectory | Self::IsPipe | Self::UnreadableFile(_) => "unreadable-file",
            Self::Unusable(cause) => cause.reason(),
            Self::UnsupportedEncryption { .. } => "unsupported-encryption",
            Self::UnsupportedKey { .. } => "unsupported-key",
            Self::WrongPassphrase => "wrong-passphrase",
        }
    }

    const fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::AmbiguousKey { .. } => "keep only the key that matches the certificate",
            Self::BadCertificate { .. } => "replace it",
            Self::BadKeyStore { .. } => "point the setting at a PKCS#12 file",
            Self::BadRevocation { .. } => {
                "certificates and CRLs cannot be listed directly, so run `phalanx certs revoke \
                 node.pem` to generate the line"
            }
            Self::BadText => "set the variable to the file's entire contents",
            Self::EncryptedKey => {
                "set privateKeyPassword or privateKeyPasswordFile (passphrase in Rust), or pass \
                 the command's password file option"
            }
            Self::ExposedKey { .. } => PERMISSIONS_HINT,
            Self::IsDirectory => {
                "check the path. Docker creates an empty directory when a mount's source does not \
                 exist"
            }
            Self::IsPipe => "use a regular file, on tmpfs if it must stay off disk",
            Self::KeyMismatch { owner: Some(_), .. } => "put the node's own certificate first",
            Self::KeyMismatch { .. } => "use the key that the certificate was issued for",
            Self::MissingFile => {
                "check the path. Relative paths are resolved against the working directory"
            }
            Self::MissingSetting => "specify the path to a PEM file",
            Self::NoCertificate { .. } | Self::NoKey { .. } => {
                "check the path, or convert the file to PEM"
            }
            Self::NoSystemRoots { .. } => "install them, or add the cluster's CA to the chain file",
            Self::SystemRootsWithoutContactPoints => {
                "set peerIdentity (peer_identity in Rust) or initialContactPoints (contact_hosts \
                 in Rust), or add the cluster's CA to the chain file"
            }
            Self::UnsupportedKey { .. } => {
                "use an RSA (2048 to 8192 bits), P-256, P-384, P-521 or Ed25519 key"
            }
            Self::Unusable(cause) => return own_certificate_remedy(cause),
            Self::BadPem(_)
            | Self::BadRule { .. }
            | Self::MissingFeature { .. }
            | Self::UnreadableFile(_)
            | Self::UnsupportedEncryption { .. }
            | Self::WrongPassphrase => return None,
        })
    }
}

/// An unsupported form only matters to peers that have to build a path for the certificate.
const fn refusing_peers(cause: &VerifyError) -> &'static str {
    match cause {
        VerifyError::Unsupported { .. } => "peers that don't list this certificate",
        _ => "every peer",
    }
}

/// Returns the remedy for a flaw of the node's own certificate, unless its text already has one.
const fn own_certificate_remedy(cause: &VerifyError) -> Option<&'static str> {
    Some(match cause {
        VerifyError::Unsupported { .. } => {
            "if all nodes share this certificate, you can add it to trustedCertificatesPath \
             (trusted_certificates in Rust) instead"
        }
        VerifyError::Expired { .. } => "renew the certificate, or correct the clock if it is wrong",
        VerifyError::NotYetValid { .. } => {
            "correct the clock, or wait until the certificate is valid"
        }
        VerifyError::NotForHandshake { .. } => "reissue it with the digitalSignature key usage",
        VerifyError::Revoked { .. } | VerifyError::WeakKey { .. } => {
            "issue a certificate with a new key"
        }
        VerifyError::WrongUsage { .. } => {
            "every node is both client and server, so reissue it with serverAuth and clientAuth"
        }
        VerifyError::UnknownCriticalExtension { .. }
        | VerifyError::UnknownIssuer { .. }
        | VerifyError::WeakSignature { .. } => return None,
        _ => "reissue the certificate to fix this",
    })
}

/// The end of the text of a key mismatch. It names the certificate to which the key belongs.
struct KeyMismatchSuffix<'a>(&'a Option<(usize, String)>);

impl fmt::Display for KeyMismatchSuffix<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some((position, subject)) => {
                write!(f, ", but does match certificate {position} ({subject})")
            }
            None => Ok(()),
        }
    }
}

/// The remedy for a private key that others can read.
pub(crate) const PERMISSIONS_HINT: &str = "restrict it to its owner and group with chmod go-rwx, \
    or with defaultMode: 0440 on a Kubernetes volume";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::x509::peer_role::PeerRole;

    #[test]
    fn unusable_certificate_remedy_fits_cause() {
        let error = CertLoadError::unusable(VerifyError::WrongUsage {
            subject: "CN=node".to_owned(),
            role: PeerRole::Server,
        });
        let text = error.to_string();
        assert!(text.contains("with serverAuth and clientAuth"), "{text}");
        assert!(
            !text.contains("clock") && !text.contains("new key"),
            "{text}"
        );
    }

    #[test]
    fn legacy_key_store_error_names_cert_manager_profile() {
        let form = "RC2".to_owned();
        let error = CertLoadError {
            cert_source: CertSource::KeyStore,
            file: Some("/keystore.p12".into()),
            kind: CertLoadErrorKind::UnsupportedEncryption { form },
        };
        assert!(error.to_string().contains("profile: Modern2023"));
    }
}
