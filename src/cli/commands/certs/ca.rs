//! `phalanx certs ca` creates a certificate authority (CA) for a cluster.

use std::path::PathBuf;

use super::{DAY, show};
use crate::term::escape::argument;
use crate::term::exit::{CommandError, CommandResult};
use crate::term::output::{print, print_warning};
use phalanx_common::{Timestamp, UtcDateTime};
use phalanx_node::wall_clock;
use phalanx_trust::Passphrase;
use phalanx_trust::issue::{Ca, CaRequest, FileBatch};

#[derive(Debug, clap::Args)]
pub(super) struct CaArgs {
    /// Output directory for ca.pem and ca.key.
    #[arg(value_name = "OUT")]
    directory: PathBuf,
    /// Common name. The default includes today's date.
    #[arg(long)]
    name: Option<String>,
    /// Validity in days.
    #[arg(long, default_value_t = 3_650, value_parser = clap::value_parser!(u32).range(1..=36_500))]
    days: u32,
    /// Encrypt the key with the password in this file.
    #[arg(long, value_name = "FILE")]
    key_password_file: Option<PathBuf>,
}

pub(super) fn run(args: &CaArgs) -> CommandResult {
    print(&create_ca(args, wall_clock())?)
}

fn create_ca(args: &CaArgs, now: Timestamp) -> Result<String, CommandError> {
    let secret = args
        .key_password_file
        .clone()
        .map(Passphrase::File)
        .as_ref()
        .map(Passphrase::secret)
        .transpose()?;
    if secret
        .as_ref()
        .is_some_and(|secret| secret.expose().is_empty())
    {
        let text = "--key-password-file: the first line of the file is empty";
        return Err(CommandError::usage(text));
    }
    let dated = || format!("Phalanx authority {:.10}", UtcDateTime(now).to_string());
    let request = CaRequest {
        common_name: args.name.clone().unwrap_or_else(dated),
        organization: None,
        lifetime: DAY * args.days,
    };
    let ca = Ca::create(&request, now)?;
    let certificate = args.directory.join("ca.pem");
    let key = args.directory.join("ca.key");
    let mut files = FileBatch::default();
    files.add_secret(key.clone(), ca.key_pem(secret.as_ref())?);
    files.add(certificate.clone(), ca.certificates_pem());
    files.write()?;
    let ca_argument = argument(&certificate);
    let certificate = show(&certificate);
    let key = show(&key);
    if secret.is_none() {
        print_warning(format!(
            "{key} is not encrypted. Use --key-password-file to encrypt it"
        ));
    }
    let password = args.key_password_file.as_ref().map(|file| {
        let file = argument(file);
        format!(" --ca-key-password-file {file}")
    });
    Ok(format!(
        "{}, valid until {}\n\n\
         {certificate}   CA certificate. Every node needs it, so the next command adds it to each \
         chain file\n\
         {key}   CA key. Anyone who holds it can add members, so keep it off the nodes\n\n\
         Back up both files to another machine. Without the key, you can't renew certificates or \
         add nodes.\n\
         Next: phalanx certs node --ca {ca_argument}{} --id 0,1,2 --contact HOST:26502 nodes",
        ca.subject(),
        UtcDateTime(ca.not_after()),
        password.unwrap_or_default()
    ))
}
