//! [`AnchorOrigin`]: the file or store from which a trusted certificate comes.

use std::fmt;

/// The source of a trusted certificate, in the order in which they are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AnchorOrigin {
    /// The node's own chain file.
    ChainFile,
    /// The file at `trustedCertificatesPath`.
    TrustedCertificates,
    /// The machine's root certificates.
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
