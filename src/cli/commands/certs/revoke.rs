//! `phalanx certs revoke`: prints the line for a revocation file that makes all nodes refuse a
//! certificate.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::PathBuf;

use super::{CertsError, report_failure};
use crate::term::exit::ExitStatus;
use crate::term::output::print;
use phalanx_node::wall_clock;
use phalanx_time::UtcDateTime;
use phalanx_trust::{CertFileInspection, Passphrase};

/// Arguments of `phalanx certs revoke`.
#[derive(Debug, clap::Args)]
pub(super) struct RevokeArgs {
    /// The certificate file: PEM or PKCS#12. Its first certificate is revoked.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Append the line to this file. revokedCertificatesPath must name it on every node.
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    /// The file whose first line is the password of a PKCS#12 file.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

/// Runs `phalanx certs revoke`.
pub(super) fn run(args: &RevokeArgs) -> ExitStatus {
    match revoke(args) {
        Ok(entry) => print(&entry),
        Err(error) => report_failure(error),
    }
}

fn revoke(args: &RevokeArgs) -> Result<String, CertsError> {
    let password = args.password_file.clone().map(Passphrase::File);
    let inspection = CertFileInspection::read(&args.file, None, password.as_ref(), wall_clock())?;
    let first = &inspection.infos[0];
    if first.is_ca {
        eprintln!(
            "warning: {} is a CA, so nodes will refuse all certificates that it has signed",
            first.subject
        );
    }
    let key = first.key_sha256;
    let subject = &first.subject;
    let until = UtcDateTime(first.not_after);
    let entry = format!("{key}  {subject}, valid until {until}");
    if let Some(to) = &args.to {
        // The last line of the file may lack its end.
        let open = OpenOptions::new().create(true).append(true).open(to);
        let written = open.and_then(|mut file| write!(file, "\n{entry}\n"));
        written.map_err(|error| CertsError::Usage(format!("{}: {error}", to.display())))?;
    }
    Ok(entry)
}
