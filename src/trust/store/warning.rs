//! Warnings about certificate problems that don't prevent a node from starting.

use std::fmt;

use thiserror::Error;

use crate::load::error::{PERMISSIONS_HINT, own_certificate_remedy};
use crate::verify::anchor_origin::AnchorOrigin;
use crate::verify::error::VerifyError;
use crate::x509::certificate::ParsedCertificate;
use phalanx_common::{Timestamp, UtcDateTime};

/// A non-fatal certificate problem that the operator should know about.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TlsWarning {
    /// A listed certificate has expired.
    #[error("certificate {subject} in the {origin} expired at {} and is no longer trusted",
        UtcDateTime(*.not_after))]
    AnchorExpired {
        /// The certificate's subject.
        subject: String,
        /// Where the certificate was loaded from.
        origin: AnchorOrigin,
        /// The end of its validity period.
        not_after: Timestamp,
    },
    /// A listed certificate isn't valid yet, as when the next root is distributed early.
    #[error("certificate {subject} in the {origin} is not valid yet; it will be trusted from {}, \
        without a reload", UtcDateTime(*.not_before))]
    AnchorNotYetValid {
        /// The certificate's subject.
        subject: String,
        /// Where the certificate was loaded from.
        origin: AnchorOrigin,
        /// The start of its validity period.
        not_before: Timestamp,
    },
    /// Listed certificates are disabled by their OpenSSL trust settings.
    #[error(
        "not trusting {subject}{}, as required by the OpenSSL trust settings in the {origin}. Run \
         `openssl x509 -clrreject -clrtrust` on any certificate that should be trusted",
        AndMoreSuffix(*.more)
    )]
    Disabled {
        /// The first disabled certificate's subject.
        subject: String,
        /// Where that certificate was loaded from.
        origin: AnchorOrigin,
        /// How many more are disabled.
        more: usize,
    },
    /// Other users can read or modify the private key file.
    #[error(
        "other users can read or modify the private key file {file} (mode {mode:o}); {}",
        PERMISSIONS_HINT
    )]
    ExposedKey {
        /// The path to the key file.
        file: String,
        /// The file's Unix permission bits.
        mode: u32,
    },
    /// The node's certificate, or a CA above it, will expire soon.
    #[error("certificate {subject} expires at {}; renew it", UtcDateTime(*.not_after))]
    ExpiresSoon {
        /// The certificate's subject.
        subject: String,
        /// When the certificate expires.
        not_after: Timestamp,
    },
    /// The node is using or trusting a development certificate.
    #[error(
        "found a development certificate ({subject}) in the {origin}. For production, create a CA \
         with `phalanx certs ca new-ca`, keep its key off the nodes, and issue certificates with \
         `phalanx certs node nodes --ca new-ca/ca.pem --id 0,1,2`"
    )]
    ForDevelopment {
        /// The certificate's subject.
        subject: String,
        /// Where the certificate was loaded from.
        origin: AnchorOrigin,
    },
    /// Only some of the identity rules bind certificates to member ids.
    #[error(
        "some peerIdentity rules lack {{memberId}}, so a certificate matching one of them can \
         claim any unused member id. Add {{memberId}} to every rule"
    )]
    IdsPartiallyBound,
    /// A common name pattern contains an unescaped dot, which matches any character.
    #[error(
        "the pattern `{pattern}` in peerIdentity.commonName contains an unescaped dot, which \
         matches any character. Write [.] for a literal dot"
    )]
    UnescapedDot {
        /// The regular expression as configured.
        pattern: String,
    },
    /// The node's certificate, or a CA above it, has been revoked.
    #[error(
        "this node won't start again with its current certificate chain: {0}. Issue a \
         certificate with a new key"
    )]
    Revoked(VerifyError),
    /// A CA issued the node a certificate that can sign other certificates.
    #[error(
        "this node's certificate ({subject}) is marked CA:TRUE, so anyone with its key can issue \
         certificates for any member id. Reissue it with basicConstraints=CA:FALSE and a new key"
    )]
    OwnCertificateIsCa {
        /// The certificate's subject.
        subject: String,
    },
    /// Peers would refuse the node's certificate for a reason that no other variant covers.
    #[error(
        "nodes with the same settings will refuse this node{}: {cause}{}",
        sharing_exception(.cause),
        own_certificate_remedy(.cause).map(|remedy| format!("; {remedy}")).unwrap_or_default()
    )]
    OwnCertificateRefused {
        /// The error that peers would report.
        cause: VerifyError,
    },
    /// The node doesn't trust the CA that issued its own certificate.
    #[error(
        "this node does not trust its own issuer, {issuer}, so it will refuse other certificates \
         from that CA. That is fine if all nodes share this certificate. Otherwise, add the CA to \
         the chain file, which admits every certificate it issues unless peerIdentity restricts \
         them"
    )]
    OwnIssuerNotListed {
        /// The name of the issuer.
        issuer: String,
    },
    /// The node trusts CAs that were signed by a public CA.
    #[error(
        "a public CA trusted by this system signed {}{}, so outsiders may hold certificates issued \
         by {}. List your nodes' names in peerIdentity.dns",
        authorities.join(" and "),
        AndMoreSuffix(*.more),
        if authorities.len() + *.more > 1 { "them" } else { "it" }
    )]
    PubliclySignedAnchors {
        /// The subjects of the first few such CAs, each with the file that lists it.
        authorities: Vec<String>,
        /// How many more were left out of the list.
        more: usize,
    },
    /// The node is trusting the system roots.
    #[error(
        "trusting {count} system CAs, but only for certificates that name a contact point or a host \
         in peerIdentity.dns or peerIdentity.ip"
    )]
    SystemRootsUsed {
        /// The number of root CAs loaded.
        count: usize,
    },
}

impl TlsWarning {
    /// Summarises the disabled certificates in one warning, since a distribution's bundle can
    /// contain dozens.
    pub(crate) fn from_disabled<'a>(
        mut disabled: impl Iterator<Item = (&'a ParsedCertificate, AnchorOrigin)>,
    ) -> Option<Self> {
        let (first, origin) = disabled.next()?;
        Some(Self::Disabled {
            subject: first.subject().to_string(),
            origin,
            more: disabled.count(),
        })
    }

    /// Describes why peers would refuse the node's own certificate.
    pub(crate) fn from_refusal(cause: VerifyError) -> Self {
        match cause {
            VerifyError::BadSignature { issuer, .. }
            | VerifyError::UnknownIssuer { issuer, .. } => Self::OwnIssuerNotListed { issuer },
            VerifyError::Revoked { .. } => Self::Revoked(cause),
            _ => Self::OwnCertificateRefused { cause },
        }
    }

    /// Returns whether the warning is about nodes verifying each other.
    ///
    /// Such warnings can be ignored if the certificate is only being presented to clients, as on
    /// the management port.
    #[must_use]
    pub const fn is_about_peers(&self) -> bool {
        matches!(
            self,
            Self::Disabled { .. }
                | Self::OwnCertificateIsCa { .. }
                | Self::OwnCertificateRefused { .. }
                | Self::OwnIssuerNotListed { .. }
                | Self::PubliclySignedAnchors { .. }
                | Self::SystemRootsUsed { .. }
        )
    }
}

/// Peers that list a certificate don't build a path for it, but still check its names.
const fn sharing_exception(cause: &VerifyError) -> &'static str {
    match cause {
        VerifyError::HostMismatch { .. } | VerifyError::IdentityMismatch { .. } => "",
        _ => " unless they list its certificate",
    }
}

/// Formats the " and N more" after a truncated list.
struct AndMoreSuffix(usize);

impl fmt::Display for AndMoreSuffix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unlisted_issuer_warning_says_whom_the_ca_admits() {
        let issuer = "CN=Company CA".to_owned();
        let text = TlsWarning::OwnIssuerNotListed { issuer }.to_string();
        for words in ["share this certificate", "admits every certificate"] {
            assert!(text.contains(words), "{text}");
        }
    }
}
