//! `phalanx certs request`: makes a private key, and a request for its certificate.

use std::path::PathBuf;

use super::node::{SubjectArgs, file_stem};
use super::{CertsError, report_failure};
use crate::term::exit::ExitStatus;
use crate::term::output::print;
use phalanx_gossip::member::MemberId;
use phalanx_trust::issue::{FileBatch, NewSigningRequest};

/// Arguments of `phalanx certs request`.
#[derive(Debug, clap::Args)]
pub(super) struct CsrArgs {
    /// The directory for the files. It is made if it does not exist. No file is overwritten.
    #[arg(value_name = "OUT")]
    directory: PathBuf,
    /// The member id of the node: nodeId of a broker, memberId of a gateway.
    #[arg(long, value_name = "ID")]
    id: MemberId,
    #[command(flatten)]
    subject: SubjectArgs,
}

/// Runs `phalanx certs request`.
pub(super) fn run(args: &CsrArgs) -> ExitStatus {
    match create_request(args) {
        Ok(text) => print(&text),
        Err(error) => report_failure(error),
    }
}

fn create_request(args: &CsrArgs) -> Result<String, CertsError> {
    let CsrArgs { id, subject, .. } = args;
    let stem = file_stem(id)?;
    let file = |extension| args.directory.join(format!("{stem}.{extension}"));
    let new = NewSigningRequest::create(&subject.request(id), subject.key()?)?;
    let mut files = FileBatch::default();
    if let Some(pem) = new.key_pem {
        files.add_secret(file("key"), pem);
    }
    files.add(file("csr"), new.request_pem);
    files.write()?;
    let request_path = subject.key.clone().unwrap_or_else(|| file("key"));
    let key = request_path.display();
    let key_path = file("csr");
    let request = key_path.display();
    Ok(format!(
        "{key}   stays on this machine\n\
         {request}   goes to the CA, which returns the certificate\n\n\
         Next, on the machine with the CA: phalanx certs node nodes --ca authority/ca.pem --id {id} --request {request}"
    ))
}
