//! `phalanx certs rehearse`: asks the members of a running cluster whether they would accept a new
//! chain file.

use std::path::PathBuf;

use super::super::Exit;
use super::super::client::{self, Place};
use super::super::clock::now;
use super::super::doctor::show;
use super::fail;
use phalanx_admin::ExaminedView;
use phalanx_trust::{Inspected, Passphrase, certificates_to_pem};

/// Arguments of `phalanx certs rehearse`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The new chain file. A private key in it is not sent.
    #[arg(value_name = "NEW.pem")]
    chain: PathBuf,
    /// Check that this private key belongs to the chain file. It is never sent.
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// The file whose first line is the password of the private key.
    #[arg(long, value_name = "FILE", requires = "key")]
    key_password_file: Option<PathBuf>,
    #[command(flatten)]
    place: Place,
}

/// Runs `phalanx certs rehearse`.
pub(super) fn run(args: &Args) -> Exit {
    let password = args.key_password_file.clone().map(Passphrase::File);
    let inspected = Inspected::read(&args.chain, args.key.as_deref(), password.as_ref(), now());
    let pem = match inspected {
        Ok(inspected) => certificates_to_pem(&inspected.certificates),
        Err(error) => return fail(error),
    };
    let asked = client::ask_all(
        &args.place.admin,
        "/certificates/rehearse",
        Some(pem.into()),
        args.place.format,
    );
    let examined: Vec<ExaminedView> = match client::block_on(asked) {
        Ok(examined) => examined,
        Err(error) => {
            eprintln!("error: {error}");
            return Exit::CheckFailed;
        }
    };
    show(&examined, args.place.format, "would accept")
}
