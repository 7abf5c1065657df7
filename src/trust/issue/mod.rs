//! Creating CAs and issuing node certificates.
//!
//! Before a CA returns a certificate, it runs the same verification that nodes do, so it never
//! hands out one they would refuse. Files are written all or nothing, and existing files are never
//! overwritten.
//!
//! See RFC 5280 §4.1 and §4.2 for the certificate format, and X509-SVID §2 for the limit of one
//! URI.

mod ca;
pub(crate) mod dev;
mod files;
mod key;
mod node_request;
mod signing_request;

use std::io;
use std::path::PathBuf;

use phalanx_common::{escape_line, shell_quote};
use thiserror::Error;

pub(super) use ca::self_signed;
pub use ca::{Ca, CaRequest, IssuedCertificate};
pub use files::FileBatch;
pub use key::NodeKey;
pub use node_request::NodeCertRequest;
pub use signing_request::SigningRequest;

use crate::load::FILE_LEN_MAX;
use crate::load::error::CertLoadError;
use crate::verify::error::{NotCaReason, VerifyError};

/// Error returned when a certificate can't be issued or written. No files are left behind.
#[derive(Error)]
#[non_exhaustive]
pub enum IssueError {
    /// The file isn't a usable certificate signing request.
    #[error("cannot sign {}: {detail}", .file.display())]
    BadRequest {
        /// The path to the request.
        file: PathBuf,
        /// What is wrong with the request.
        detail: String,
    },
    /// An output file already exists.
    #[error("{} already exists and will not be overwritten", .file.display())]
    Exists {
        /// The path to the existing file.
        file: PathBuf,
    },
    /// The crypto library returned an error.
    #[error("failed to generate the certificate")]
    Generate(#[from] rcgen::Error),
    /// The CA or a key couldn't be loaded.
    #[error(transparent)]
    Load(#[from] CertLoadError),
    /// A name isn't valid for use in a certificate.
    #[error("`{}` is not a valid {kind} for a certificate", escape_line(.name))]
    Name {
        /// The name as given.
        name: String,
        /// The kind of name that was expected, such as a common name.
        kind: &'static str,
    },
    /// The issuing certificate isn't a CA.
    #[error("cannot issue certificates with {file} because {subject} is not a CA: {cause}")]
    NotCa {
        /// The file containing the certificate.
        file: String,
        /// The certificate's subject.
        subject: String,
        /// Why it isn't allowed to sign other certificates.
        cause: NotCaReason,
    },
    /// A certificate signing request asks for a different identity from the one being issued.
    #[error(
        "{} requests the name `{}`, but the certificate would be issued to `{}`",
        .file.display(),
        escape_line(.asked),
        escape_line(.granted)
    )]
    IdentityMismatch {
        /// The path to the request.
        file: PathBuf,
        /// The command-line option that would confirm the requested name.
        option: &'static str,
        /// The requested name.
        asked: String,
        /// The name the certificate would be issued to.
        granted: String,
    },
    /// Nodes would refuse the resulting certificate.
    #[error("nodes would refuse a certificate issued by {authority} with these names: {cause}")]
    Refused {
        /// The CA's subject.
        authority: String,
        /// The error that nodes would report.
        cause: Box<VerifyError>,
    },
    /// A file would be too large for nodes to load.
    #[error("{} would be larger than {FILE_LEN_MAX} bytes, which nodes cannot load", .file.display())]
    TooLarge {
        /// The path to the file.
        file: PathBuf,
    },
    /// A file or directory couldn't be written.
    #[error("cannot write {}: {cause}", .file.display())]
    Write {
        /// The path that couldn't be written.
        file: PathBuf,
        /// The underlying I/O error.
        cause: io::Error,
    },
}

impl IssueError {
    /// Returns advice on fixing the problem, or `None` if there is nothing to add to the message.
    #[must_use]
    pub fn remedy(&self) -> Option<String> {
        let another_ca = "use another CA, or create one with `phalanx certs ca new-ca`";
        let remedy = match self {
            Self::BadRequest { .. } => "create a new request",
            Self::Exists { .. } => "move it or use another directory",
            Self::IdentityMismatch { option, asked, .. } => &format!(
                "correct the id, or confirm the name with {option} {}",
                shell_quote(asked)
            ),
            Self::NotCa { .. } => another_ca,
            Self::Refused { cause, .. } => match cause.remedy() {
                Some(remedy) => &format!("{remedy}; alternatively, {another_ca}"),
                None => another_ca,
            },
            Self::TooLarge { .. } => "remove unneeded certificates from the CA file",
            Self::Write { .. } => "choose a directory that this user can write to",
            Self::Load(error) => return error.remedy(),
            Self::Generate(_) | Self::Name { .. } => return None,
        };
        Some(remedy.to_owned())
    }
}

phalanx_common::debug_as_text! { IssueError, remedy; }

#[cfg(test)]
mod tests;
