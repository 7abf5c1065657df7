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
    #[error("the certificate of {subject} in the {origin} is not valid now (until {}), so it is not trusted", UtcDateTime(*.not_after))]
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
        "others can read or change {file} (mode {mode:o}), which has the private key; {}",
        PERMISSIONS_HINT
    )]
    ExposedKey {
        /// The path of the file.
        file: String,
        /// Its permissions.
        mode: u32,
    },
    /// The node's own certificate, or another one on its path, expires soon.
    #[error("the certificate of {subject} expires at {}. Renew it", UtcDateTime(*.not_after))]
    ExpiresSoon {
        /// The subject of the certificate.
        subject: String,
        /// The last second at which it is valid.
        not_after: Timestamp,
    },
    /// The node's certificate, or one that it trusts, was made for development.
    #[error(
        "a certificate in the {origin} was made for development ({subject}). For production, make a CA \
         with `phalanx certs ca new-ca`, keep its key off the nodes, and make certificates with \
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
        "some rules of peerIdentity (Rust: peer_identity) do not have {{memberId}}, so a certificate that matches them can take any free \
         member id. Add {{memberId}} to all of them"
    )]
    IdsPartiallyBound,
    /// A pattern with a dot that matches any character.
    #[error(
        "the pattern `{pattern}` in peerIdentity.commonName (Rust: peer_identity.common_name) has a dot that matches any character. Write \\. for a dot"
    )]
    UnescapedDot {
        /// The regular expression as it was configured.
        pattern: String,
    },
    /// The revocation file has no entry.
    #[error(
        "{file} revokes nothing, because it is empty. `phalanx certs revoke node.pem` prints a line for it"
    )]
    NothingRevoked {
        /// The path of the file.
        file: String,
    },
    /// The node's own certificate, or a CA on its path, is revoked.
    #[error(
        "nodes with the same revocation file refuse this node's certificate: {0}. Issue one for a new key"
    )]
    Revoked(VerifyError),
    /// Anybody can get a certificate like the node's own, and nothing shows that this one belongs
    /// to a node.
    #[error(
        "the node's own certificate ({subject}) comes from a public CA and has the host of no contact point, so nodes \
         with the same settings refuse it. List the names of all nodes in peerIdentity.dns (Rust: peer_identity.dns)"
    )]
    OwnCertificatePubliclyTrusted {
        /// The subject of the certificate.
        subject: String,
    },
    /// The node does not trust the CA of its own certificate.
    #[error(
        "this node does not trust {issuer}, which signed its own certificate, so it refuses other nodes of this CA. Add the CA \
         to the chain file"
    )]
    OwnIssuerNotListed {
        /// The issuer of the node's certificate.
        issuer: String,
    },
    /// Public CAs have signed CAs that the node trusts.
    #[error(
        "public CAs of this system have signed {}{}, so others than your nodes may have certificates of {}. List the names of your nodes in peerIdentity (Rust: peer_identity)",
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
    #[error("the node does not trust the system's CAs: {cause}")]
    SystemRootsSkipped {
        /// Why they cannot be used.
        cause: String,
    },
    /// The node trusts the system's roots.
    #[error(
        "the node trusts {count} CAs of the system, but only for peers that match an identity rule or, without rules, for those \
         whose subjectAltName is the host of a contact point"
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
