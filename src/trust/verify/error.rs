//! [`VerifyError`]: the reason why a peer's certificates were refused, with a fixed name for
//! programs and details for the log.

use std::fmt;

use thiserror::Error;

use crate::x509::certificate::{CertificateError, ParsedCertificate};
use crate::x509::fingerprint::Fingerprint;
use crate::x509::peer_role::PeerRole;
use phalanx_time::{Timestamp, UtcDateTime};

/// The reason why a peer's certificates or its signature were refused.
///
/// The text is only for the log of this node. An unauthenticated peer gets at most
/// [`VerifyError::reason`].
#[derive(Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum VerifyError {
    /// The bytes are not a certificate.
    #[error("the peer's certificate {position} is invalid: {problem}")]
    BadCertificate {
        /// Its position among the sent certificates, counted from 1. The peer's own is the first.
        position: usize,
        /// Why it cannot be parsed.
        problem: CertificateError,
    },
    /// webpki refused the path for a reason that no other variant covers.
    #[error("the path from {subject} to a trusted CA is invalid: {cause}")]
    BadPath {
        /// The subject of the peer's own certificate.
        subject: String,
        /// webpki's reason.
        cause: String,
    },
    /// A signature is not valid, although the issuer's name is right.
    #[error(
        "the signature on {subject} does not match the known key for {issuer}. Either another CA \
         has the same name or the certificate was modified"
    )]
    BadSignature {
        /// The subject of the certificate.
        subject: String,
        /// The issuer in the certificate.
        issuer: String,
    },
    /// The peer does not have the private key of its certificate.
    #[error("the peer's signature does not match the key in its certificate {subject}")]
    BadIdentitySignature {
        /// The subject of the certificate.
        subject: String,
    },
    /// A certificate on the path, or the trusted certificate, has expired.
    #[error("certificate {subject} expired at {}", UtcDateTime(*.not_after))]
    Expired {
        /// The subject of the certificate.
        subject: String,
        /// The last second at which it was valid.
        not_after: Timestamp,
    },
    /// The certificate has none of the hosts at which the peer is reached.
    #[error("{subject} is reached as {hosts}, but its certificate lists {names}")]
    HostMismatch {
        /// The subject of the certificate.
        subject: String,
        /// The names in the certificate.
        names: String,
        /// The expected hosts.
        hosts: String,
    },
    /// The certificate matches no identity rule.
    #[error("{subject} matches no identity rule: it lists {names}, but the rules require {rules}")]
    IdentityMismatch {
        /// The subject of the certificate.
        subject: String,
        /// The names in the certificate.
        names: String,
        /// The rules that were tried.
        rules: String,
    },
    /// A CA on the path may not sign one of the names.
    #[error("the names in {subject} violate the name constraints of {issuer}")]
    NameConstraint {
        /// The subject of the certificate.
        subject: String,
        /// The CA with the constraints.
        issuer: String,
    },
    /// Anybody can get such a certificate from a public CA, and it has the host of no contact
    /// point.
    #[error(
        "{root} is a public CA, so anyone can get a certificate like {subject}. To be accepted, it \
         must match a peerIdentity (peer_identity in Rust) rule or list a contact point host in \
         its subjectAltName"
    )]
    NameMismatch {
        /// The subject of the certificate.
        subject: String,
        /// The public CA.
        root: String,
    },
    /// The peer sent no certificate.
    #[error("the peer sent no certificate")]
    NoCertificate,
    /// A certificate has signed another one, although it is not the certificate of a CA.
    #[error("{issuer} signed {subject} but is not a CA: {cause}")]
    NotCa {
        /// The subject of the certificate.
        subject: String,
        /// The name of the certificate that has signed.
        issuer: String,
        /// Why it may not sign other certificates.
        cause: NotCaReason,
    },
    /// The key usage does not have `digitalSignature`, which RFC 8446 §4.4.2.2 requires.
    #[error("the key usage of {subject} lacks digitalSignature, which is required for handshakes")]
    NotForHandshake {
        /// The subject of the certificate.
        subject: String,
    },
    /// A certificate on the path, or the trusted certificate, is not valid yet.
    #[error("certificate {subject} is not valid until {}. This machine's clock is probably \
        behind", UtcDateTime(*.not_before))]
    NotYetValid {
        /// The subject of the certificate.
        subject: String,
        /// The first second at which it is valid.
        not_before: Timestamp,
    },
    /// There are more CAs between the peer and the trusted certificate than a CA on the path
    /// permits.
    #[error(
        "the path from {subject} exceeds the limit of {len_max} intermediates set by {limited_by}"
    )]
    PathLength {
        /// The subject of the certificate at the end of the path.
        subject: String,
        /// The number of allowed intermediates.
        len_max: usize,
        /// The CA with the limit.
        limited_by: String,
    },
    /// The public key of a certificate is in the revocation file.
    #[error("certificate {subject} is revoked (public key {key})")]
    Revoked {
        /// The subject of the certificate.
        subject: String,
        /// The SHA-256 of the key.
        key: Fingerprint,
    },
    /// The peer sent more certificates than this node reads.
    #[error("the peer sent {count} certificates, but the limit is {count_max}")]
    TooManyCertificates {
        /// The number of certificates.
        count: usize,
        /// The most certificates that this node reads.
        count_max: usize,
    },
    /// The peer's path depends on too many CAs that this node doesn't list.
    #[error(
        "{subject} came with more than {count_max} unlisted intermediates. Add its issuing CA to \
         every node's chain file"
    )]
    TooManyIntermediates {
        /// The subject of the peer's own certificate.
        subject: String,
        /// The maximum number of intermediates that this node considers.
        count_max: usize,
    },
    /// A certificate has an unknown critical extension.
    #[error("{subject} has the unsupported critical extension {}", ExtensionHelp(.oid))]
    UnknownCriticalExtension {
        /// The subject of the certificate.
        subject: String,
        /// The object identifier of the extension.
        oid: String,
    },
    /// Neither the trusted certificates nor the sent ones have a CA with the issuer's name.
    #[error(
        "{subject} was signed by {issuer}, which is not among the {anchors} trusted certificates"
    )]
    UnknownIssuer {
        /// The subject of the last certificate of the path. It is the peer's own, or a CA above it.
        subject: String,
        /// The unknown issuer of that certificate.
        issuer: String,
        /// The number of trusted certificates.
        anchors: usize,
    },
    /// A certificate uses a feature of X.509 that nodes don't support.
    #[error("{subject} {problem}")]
    Unsupported {
        /// The subject of the certificate.
        subject: String,
        /// The feature, and a workaround.
        problem: &'static str,
    },
    /// The peer's own key is too weak, or cannot sign a TLS 1.3 handshake.
    #[error(
        "the key in {subject} cannot sign handshakes ({key}). Use an RSA (2048 to 8192 bits), \
         P-256, P-384, P-521 or Ed25519 key"
    )]
    WeakKey {
        /// The subject of the certificate.
        subject: String,
        /// The kind of the key.
        key: String,
    },
    /// A signature algorithm or key that is too weak or not supported.
    #[error(
        "the signature on {subject} is weak or unsupported ({algorithm}). Reissue it with SHA-256 \
         and a key of at least 2048 bits (RSA) or 256 bits (EC); for RSASSA-PSS, the salt must be \
         as long as the hash"
    )]
    WeakSignature {
        /// The subject of the certificate.
        subject: String,
        /// The algorithm or the key.
        algorithm: String,
    },
    /// The extended key usage does not have the role.
    #[error("the extended key usage of {subject} lacks {}", .role.usage())]
    WrongUsage {
        /// The subject of the certificate.
        subject: String,
        /// The role in which the peer presented the certificate.
        role: PeerRole,
    },
}

phalanx_time::debug_as_text! { VerifyError; }

impl VerifyError {
    /// Returns the fixed name of this cause, for logs, metrics, refusals and tests.
    #[must_use]
    pub const fn reason(&self) -> &'static str {
        match self {
            Self::BadCertificate { .. } => "bad-certificate",
            Self::BadPath { .. } => "bad-path",
            Self::BadSignature { .. } | Self::BadIdentitySignature { .. } => "bad-signature",
            Self::Expired { .. } => "expired",
            Self::HostMismatch { .. } | Self::NameMismatch { .. } => "name-mismatch",
            Self::IdentityMismatch { .. } => "identity",
            Self::NameConstraint { .. } => "name-constraint",
            Self::NoCertificate => "no-certificate",
            Self::NotCa { .. } => "not-a-ca",
            Self::NotForHandshake { .. } => "not-for-handshake",
            Self::NotYetValid { .. } => "not-yet-valid",
            Self::PathLength { .. } => "path-length",
            Self::Revoked { .. } => "revoked",
            Self::TooManyCertificates { .. } => "too-many-certificates",
            Self::TooManyIntermediates { .. } => "too-many-intermediates",
            Self::UnknownCriticalExtension { .. } => "unknown-critical-extension",
            Self::UnknownIssuer { .. } => "unknown-issuer",
            Self::Unsupported { .. } => "unsupported",
            Self::WeakKey { .. } => "weak-key",
            Self::WeakSignature { .. } => "weak-signature",
            Self::WrongUsage { .. } => "wrong-usage",
        }
    }
}

pub(super) fn unsupported(certificate: &ParsedCertificate, problem: &'static str) -> VerifyError {
    let subject = certificate.subject().to_string();
    VerifyError::Unsupported { subject, problem }
}

/// The problems that [`VerifyError::Unsupported`] reports.
pub(super) mod unsupported {
    pub(crate) const ANY_USAGE: &str = "relies on anyExtendedKeyUsage, which is not supported. \
        Reissue it with serverAuth and clientAuth";
    pub(crate) const CONSTRAINED_COMMON_NAME: &str = "matches peerIdentity only by its common \
        name, which its CA's name constraints don't cover. Use a peerIdentity.dns \
        (peer_identity.dns in Rust) rule, or reissue it with the common name as a DNS name in its \
        subjectAltName";
    pub(crate) const CRITICAL_POLICIES: &str = "has a critical policy extension, which is only \
        supported in listed certificates. Reissue it with the extension marked non-critical or, if \
        it is a CA, add it to every node's chain file";
    pub(crate) const IRREGULAR_LEAF: &str = "is a version 1 or CA:TRUE certificate, so it must be \
        signed directly by a listed CA without name constraints. Reissue it as version 3 with \
        CA:FALSE";
    pub(crate) const NAME_CONSTRAINTS: &str = "has name constraints on directory names or URIs, \
        which are not supported. Issue node certificates from a CA without them, such as a \
        subordinate CA, and add that CA to every node's chain file";
    pub(crate) const REENCODED_ISSUER: &str = "was signed with a listed CA's key, but encodes the \
        CA's name differently (string type, case or spacing). Also list the CA certificate it was \
        issued under, or reissue it";
}

/// A critical extension with its remedy.
struct ExtensionHelp<'a>(&'a str);

impl fmt::Display for ExtensionHelp<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, remedy) = match self.0 {
            "2.5.29.36" => (
                "policyConstraints",
                "nodes cannot enforce policies. Add a subordinate CA to every node's chain file, \
                 or reissue the certificate without the extension",
            ),
            "1.3.6.1.4.1.311.21.10" => (
                "Microsoft application policies",
                "reissue it from a template that does not mark them critical, since they only \
                 duplicate the extended key usage",
            ),
            "1.3.6.1.4.1.11129.2.4.3" => (
                "CT poison",
                "this is a precertificate. Use the final certificate from the CA instead",
            ),
            _ => (
                "",
                "reissue the certificate without the extension, or mark it non-critical",
            ),
        };
        let space = if name.is_empty() { "" } else { " " };
        write!(f, "{name}{space}{}; {remedy}", self.0)
    }
}

/// The reason why a certificate may not sign others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum NotCaReason {
    /// The certificate has no basicConstraints, or they have `CA:FALSE`.
    #[error("it lacks basicConstraints CA:TRUE")]
    NoBasicConstraints,
    /// The certificate has a key usage without `keyCertSign`.
    #[error("its key usage lacks keyCertSign")]
    NoKeyCertSign,
    /// The certificate is trusted but has no basicConstraints, so it could only be a CA if it were
    /// self-signed.
    #[error("it has no basicConstraints and is not self-signed")]
    NotSelfSigned,
    /// The certificate has version 1, and comes from the peer. With version 1, only a trusted
    /// certificate can be a CA.
    #[error("it is a version 1 certificate and is not directly trusted")]
    Version1Intermediate,
}
