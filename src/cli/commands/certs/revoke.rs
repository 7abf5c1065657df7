//! `phalanx certs revoke` prints the revocation file entry that makes nodes refuse a certificate.

use std::path::PathBuf;

use super::show;
use crate::term::exit::{CommandError, CommandResult};
use crate::term::output::{print, print_warning};
use phalanx_common::UtcDateTime;
use phalanx_node::wall_clock;
use phalanx_trust::{CertFileInspection, Passphrase, RevocationList};

#[derive(Debug, clap::Args)]
pub(super) struct RevokeArgs {
    /// PEM or PKCS#12 file whose first certificate should be revoked.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Append the entry to this file, which every node must use as its revokedCertificatesPath.
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    /// Password file for PKCS#12.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

pub(super) fn run(args: &RevokeArgs) -> CommandResult {
    print(&revoke(args)?)
}

fn revoke(args: &RevokeArgs) -> Result<String, CommandError> {
    let password = args.password_file.clone().map(Passphrase::File);
    let inspection = CertFileInspection::read(&args.file, None, password.as_ref(), wall_clock())?;
    let first = &inspection.infos[0];
    if first.is_ca {
        print_warning(format!(
            "{} is a CA, so nodes will refuse every certificate below it. A node \
             that lists an intermediate without this CA needs the intermediate revoked as well",
            first.subject
        ));
    }
    let key = first.key_sha256;
    let subject = abbreviate_hashes(&first.subject);
    let until = UtcDateTime(first.not_after);
    let entry = format!("{key}  {subject}, valid until {until}");
    if let Some(to) = &args.to {
        let is_new = !to.exists();
        RevocationList::append(to, &entry)?;
        if is_new {
            print_warning(format!(
                "created {}, so no running node is using it yet. Check that this is the \
                 nodes' revokedCertificatesPath",
                show(to)
            ));
        }
    }
    Ok(entry)
}

/// Shortens long runs of hex digits, since nodes reject an entry whose comment contains a hash.
fn abbreviate_hashes(subject: &str) -> String {
    let (mut text, mut run) = (String::new(), 0);
    for char in subject.chars() {
        run = if char.is_ascii_hexdigit() || char == ':' {
            run + 1
        } else {
            0
        };
        match run {
            ..=48 => text.push(char),
            49 => text.push_str("..."),
            _ => {}
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::abbreviate_hashes;

    #[test]
    fn hash_in_subject_is_abbreviated() {
        let subject = format!("CN={}, O=Acme", "a".repeat(64));
        let expected = format!("CN={}..., O=Acme", "a".repeat(48));
        assert_eq!(abbreviate_hashes(&subject), expected);
    }
}
