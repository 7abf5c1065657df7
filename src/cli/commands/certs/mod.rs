//! `phalanx certs` issues, checks and revokes certificates.

mod ca;
mod check;
mod dev;
mod inspect;
mod node;
mod reload;
mod revoke;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Subcommand;

use crate::term::error::ErrorReport;
use crate::term::exit::{CommandError, CommandResult};
use phalanx_common::escape_line;
use phalanx_trust::CertLoadError;
use phalanx_trust::issue::IssueError;

#[derive(Debug, clap::Args)]
pub(crate) struct CertsArgs {
    #[command(subcommand)]
    command: CertsCommand,
}

#[derive(Debug, Subcommand)]
enum CertsCommand {
    /// Create a certificate authority (CA).
    Ca(ca::CaArgs),
    /// Generate development certificates.
    Dev(dev::DevCertsArgs),
    /// Show a file's certificates, exiting with 1 if nodes would refuse them.
    #[command(alias = "verify")]
    Inspect(Box<inspect::InspectArgs>),
    /// Issue node certificates and write matching settings.
    Node(Box<node::NodeCertArgs>),
    /// Check whether a running cluster would accept a new chain file.
    Check(check::CertCheckArgs),
    /// Reload a node's certificates, tokens, revocations and contact points immediately.
    Reload(reload::ReloadArgs),
    /// Print a revocation file entry for a certificate.
    Revoke(revoke::RevokeArgs),
}

pub(crate) fn run(args: &CertsArgs) -> CommandResult {
    match &args.command {
        CertsCommand::Ca(args) => ca::run(args),
        CertsCommand::Dev(args) => dev::run(args),
        CertsCommand::Inspect(args) => inspect::run(args),
        CertsCommand::Node(args) => node::run(args),
        CertsCommand::Check(args) => check::run(args),
        CertsCommand::Reload(args) => reload::run(args),
        CertsCommand::Revoke(args) => revoke::run(args),
    }
}

impl From<IssueError> for CommandError {
    fn from(error: IssueError) -> Self {
        Self::usage(ErrorReport::from_error(&error))
    }
}

/// If the files are readable but no node would start with them, that counts as a failed check
/// rather than a usage error.
impl From<CertLoadError> for CommandError {
    fn from(error: CertLoadError) -> Self {
        let report = ErrorReport::from_error(&error);
        if error.is_unusable() {
            Self::failed(report)
        } else {
            Self::usage(report)
        }
    }
}

/// Makes a path absolute for use in settings, since the node may run from a different directory.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Formats a path for the terminal.
fn show(path: &Path) -> String {
    escape_line(&path.to_string_lossy())
}

const DAY: Duration = Duration::from_hours(24);
