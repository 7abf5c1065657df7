//! Creates or loads a CA, and issues certificates that nodes accept.
//!
//! Each certificate is checked with the rules of `verify` before it is returned. Therefore no file
//! is written that a node would refuse. Either all files are written or none, and no existing file
//! is overwritten.
//!
//! The sources are RFC 5280 §4.1 and §4.2, and X509-SVID §2 (one URI).

mod ca;
pub(crate) mod dev;
mod files;
mod key;
mod node_request;
mod signing_request;

use std::io;
use std::path::PathBuf;

use thiserror::Error;

pub(super) use ca::self_signed;
pub use ca::{Ca, CaRequest, IssuedCertificate};
pub use files::FileBatch;
pub use key::NodeKey;
pub use node_request::NodeCertRequest;
pub use signing_request::SigningRequest;

use crate::load::error::CertLoadError;
use crate::verify::error::{NotCaReason, VerifyError};

/// The reason why a certificate could not be issued or written. No file is left.
#[derive(Error)]
#[non_exhaustive]
pub enum IssueError {
    /// A file is not a usable certificate signing request.
    #[error("cannot sign {}: {detail}", .file.display())]
    BadRequest {
        /// The path of the file.
        file: PathBuf,
        /// The problem with the request.
        detail: String,
    },
    /// A file already exists where a new one should be written.
    #[error("{} already exists and will not be overwritten", .file.display())]
    Exists {
        /// The path of the file.
        file: PathBuf,
    },
    /// The cryptography library returned an error.
    #[error("failed to generate the certificate")]
    Generate(#[from] rcgen::Error),
    /// A file of the CA, or a key, could not be loaded.
    #[error(transparent)]
    Load(#[from] CertLoadError),
    /// A name is not possible in a certificate.
    #[error("`{name}` is not a valid {kind} for a certificate")]
    Name {
        /// The name as it was given.
        name: String,
        /// The part of the certificate.
        kind: &'static str,
    },
    /// The certificate is not that of a CA.
    #[error("cannot issue certificates with {file} because {subject} is not a CA: {cause}")]
    NotCa {
        /// The file that has the certificate.
        file: String,
        /// The subject of the certificate.
        subject: String,
        /// Why it may not sign other certificates.
        cause: NotCaReason,
    },
    /// A certificate signing request asks for the identity of another member.
    #[error(
        "{} requests the name `{asked}`, but the certificate would be issued to `{granted}`",
        .file.display()
    )]
    IdentityMismatch {
        /// The file of the request.
        file: PathBuf,
        /// The option that would confirm the name.
        option: &'static str,
        /// The name in the request.
        asked: String,
        /// The name that the certificate would have.
        granted: String,
    },
    /// Every node would refuse the certificate.
    #[error("nodes would refuse a certificate issued by {authority} with these names: {cause}")]
    Refused {
        /// The subject of the CA.
        authority: String,
        /// The error that a node would report.
        cause: Box<VerifyError>,
    },
    /// A file or directory could not be written.
    #[error("cannot write {}: {cause}", .file.display())]
    Write {
        /// The path of the file.
        file: PathBuf,
        /// The error of the system.
        cause: io::Error,
    },
}

impl IssueError {
    /// Returns how to fix the problem, unless the message already says so.
    #[must_use]
    pub fn remedy(&self) -> Option<String> {
        let remedy = match self {
            Self::BadRequest { .. } => "create a new request",
            Self::Exists { .. } => "move it or use another directory",
            Self::IdentityMismatch { option, asked, .. } => {
                &format!("correct the id, or confirm the name with {option} '{asked}'")
            }
            Self::NotCa { .. } | Self::Refused { .. } => {
                "use another CA, or create one with `phalanx certs ca new-ca`"
            }
            Self::Write { .. } => "choose a directory that this user can write to",
            _ => return None,
        };
        Some(remedy.to_owned())
    }
}

phalanx_time::debug_as_text! { IssueError, remedy; }

#[cfg(test)]
mod tests;
