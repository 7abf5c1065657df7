//! [`TlsWarning`]: a problem with certificates that does not stop a node.

use std::fmt;

use thiserror::Error;

use crate::load::error::PERMISSIONS_HINT;
use crate::verify::anchor_origin::AnchorOrigin;
use crate::verify::error::VerifyError;
use phalanx_time::{Timestamp, UtcDateTime};

/// A problem with loaded certificates that an operator should know.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TlsWarning {
    /// A trusted certificate has expired or is not valid yet.
    #[error("certificate {subject} in the {origin} is not valid now (valid until {}) and will not \
        be trusted", UtcDateTime(*.not_after))]
    AnchorNotValid {
        /// The subject of the certificate.
        subject: String,
        /// The source of the certificate.
        origin: AnchorOrigin,
        /// The last second at which it is valid.
        not_after: Timestamp,
    },
    /// Others can read or change the file of a private key.
    #[error(
        "other users can read or modify the private key file {file} (mode {mode:o}); {}",
        PERMISSIONS_HINT
    )]
    ExposedKey {
        /// The path of the file.
        file: String,
        /// Its permissions.
        mode: u32,
    },
    /// The node's own certificate, or another one on its path, expires soon.
    #[error("certificate {subject} expires at {}; renew it", UtcDateTime(*.not_after))]
    ExpiresSoon {
        /// The subject of the certificate.
        subject: String,
        /// The last second at which it is valid.
        not_after: Timestamp,
    },
    /// The node's certificate, or one that it trusts, was made for development.
    #[error(
        "found a development certificate ({subject}) in the {origin}. For production, create a CA \
         with `phalanx certs ca new-ca`, keep its key off the nodes, and issue certificates with \
         `phalanx certs node nodes --ca new-ca/ca.pem --id 0,1,2`"
    )]
    ForDevelopment {
        /// The subject of the certificate.
        subject: String,
        /// The source of the certificate.
        origin: AnchorOrigin,
    },
    /// Some identity rules bind certificates to member ids, and others do not.
    #[error(
        "some peerIdentity (peer_identity in Rust) rules lack {{memberId}}, so a certificate \
         matching one of them can claim any unused member id. Add {{memberId}} to every rule"
    )]
    IdsPartiallyBound,
    /// A pattern with a dot that matches any character.
    #[error(
        "the pattern `{pattern}` in peerIdentity.commonName (peer_identity.common_name in Rust) \
         contains an unescaped dot, which matches any character. Write \\. for a literal dot"
    )]
    UnescapedDot {
        /// The regular expression as it was configured.
        pattern: String,
    },
    /// The revocation file has no entry.
    #[error(
        "{file} is empty, so nothing is revoked. Run `phalanx certs revoke node.pem` to generate \
         an entry"
    )]
    NothingRevoked {
        /// The path of the file.
        file: String,
    },
    /// The node's own certificate, or a CA on its path, is revoked.
    #[error(
        "nodes with the same revocation file will refuse this node's certificate: {0}. Issue a \
         certificate with a new key"
    )]
    Revoked(VerifyError),
    /// Anybody can get a certificate like the node's own, and nothing shows that this one belongs
    /// to a node.
    #[error(
        "this node's certificate ({subject}) comes from a public CA and does not match any contact \
         point host, so nodes with the same settings will refuse it. List all node names in \
         peerIdentity.dns (peer_identity.dns in Rust)"
    )]
    OwnCertificatePubliclyTrusted {
        /// The subject of the certificate.
        subject: String,
    },
    /// The node does not trust the CA of its own certificate.
    #[error(
        "this node does not trust its own issuer, {issuer}, so it will refuse other nodes with \
         certificates from that CA. Add the CA to the chain file"
    )]
    OwnIssuerNotListed {
        /// The issuer of the node's certificate.
        issuer: String,
    },
    /// Public CAs have signed CAs that the node trusts.
    #[error(
        "a public CA trusted by this system signed {}{}, so outsiders may hold certificates issued \
         by {}. List your nodes' names in peerIdentity (peer_identity in Rust)",
        authorities.join(" and "),
        AndMoreSuffix(*.more),
        if authorities.len() + *.more > 1 { "them" } else { "it" }
    )]
    PubliclySignedAnchors {
        /// Their subjects, each with the file that lists it.
        authorities: Vec<String>,
        /// The number of others.
        more: usize,
    },
    /// The node should trust the system's roots, but cannot.
    #[error("not trusting the system CAs: {cause}")]
    SystemRootsSkipped {
        /// Why they cannot be used.
        cause: String,
    },
    /// The node trusts the system's roots.
    #[error(
        "trusting {count} system CAs, but only for peers that match an identity rule or, if there \
         are no rules, whose subjectAltName is a contact point host"
    )]
    SystemRootsUsed {
        /// The number of CAs.
        count: usize,
    },
}

impl TlsWarning {
    /// Returns whether the warning concerns the certificates of other nodes. A program that only
    /// presents its own certificate can ignore such a warning.
    #[must_use]
    pub const fn is_about_peers(&self) -> bool {
        matches!(
            self,
            Self::OwnCertificatePubliclyTrusted { .. }
                | Self::OwnIssuerNotListed { .. }
                | Self::PubliclySignedAnchors { .. }
                | Self::SystemRootsSkipped { .. }
                | Self::SystemRootsUsed { .. }
        )
    }
}

/// The end of a shortened list.
struct AndMoreSuffix(usize);

impl fmt::Display for AndMoreSuffix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}
