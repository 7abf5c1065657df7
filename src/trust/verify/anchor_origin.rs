//! Tracks where each trusted certificate came from.

use std::fmt;

/// Where a trusted certificate was loaded from. Sources are tried in the order listed here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AnchorOrigin {
    /// The node's own chain file.
    ChainFile,
    /// The file at `trustedCertificatesPath`.
    TrustedCertificates,
    /// The system's root certificates.
    SystemRoots,
}

impl fmt::Display for AnchorOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::ChainFile => "chain file",
            Self::TrustedCertificates => "trusted certificates",
            Self::SystemRoots => "system roots",
        })
    }
}
