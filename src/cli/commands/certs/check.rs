//! `phalanx certs check` asks a running cluster's members whether they would accept a new chain
//! file.

use std::path::PathBuf;

use super::report_failure;
use crate::client::{self, ClientArgs};
use crate::commands::doctor::print_peer_checks;
use crate::term::exit::ExitStatus;
use phalanx_admin::PeerCheckView;
use phalanx_node::wall_clock;
use phalanx_trust::{CertFileInspection, Passphrase, certificates_to_pem};

#[derive(Debug, clap::Args)]
pub(super) struct CertCheckArgs {
    /// New chain file. Private keys are never sent.
    #[arg(value_name = "NEW.pem")]
    chain: PathBuf,
    /// Check locally that this key matches the chain file.
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Password file for the key.
    #[arg(long, value_name = "FILE", requires = "key")]
    key_password_file: Option<PathBuf>,
    #[command(flatten)]
    target: ClientArgs,
}

pub(super) fn run(args: &CertCheckArgs) -> ExitStatus {
    let password = args.key_password_file.clone().map(Passphrase::File);
    let inspection = CertFileInspection::read(
        &args.chain,
        args.key.as_deref(),
        password.as_ref(),
        wall_clock(),
    );
    let pem = match inspection {
        Ok(inspection) => certificates_to_pem(&inspection.certificates),
        Err(error) => return report_failure(error),
    };
    let request = client::request_cluster_wide(
        &args.target.admin,
        "/certificates/check",
        Some(pem.into()),
        args.target.format,
    );
    let reports: Vec<PeerCheckView> = match client::block_on(request) {
        Ok(reports) => reports,
        Err(error) => {
            error.report().print();
            return ExitStatus::CheckFailed;
        }
    };
    print_peer_checks(&reports, args.target.format, "would accept")
}
