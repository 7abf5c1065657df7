//! `phalanx certs check` asks a running cluster's members whether they would accept a new chain
//! file.

use std::path::PathBuf;

use crate::client::{self, ClientArgs};
use crate::commands::doctor::print_peer_checks;
use crate::term::exit::CommandResult;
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

pub(super) fn run(args: &CertCheckArgs) -> CommandResult {
    let password = args.key_password_file.clone().map(Passphrase::File);
    let inspection = CertFileInspection::read(
        &args.chain,
        args.key.as_deref(),
        password.as_ref(),
        wall_clock(),
    )?;
    let pem = certificates_to_pem(&inspection.certificates);
    let request = client::request_cluster_wide(
        &args.target.admin,
        "/certificates/check",
        Some(pem.into()),
        args.target.format,
    );
    client::block_on(async {
        let reports: Vec<PeerCheckView> = request.await?;
        print_peer_checks(&reports, &args.target, "would accept").await
    })
}
