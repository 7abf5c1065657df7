//! `phalanx certs dev`: makes certificates for a development cluster.

use std::path::PathBuf;

use super::{DAY, report_failure};
use crate::term::exit::ExitStatus;
use crate::term::output::print;
use phalanx_node::wall_clock;
use phalanx_trust::issue::IssueError;
use phalanx_trust::{DEV_ORGANIZATION, DevCertificates, DevNodeFiles, write_shared};

/// Arguments of `phalanx certs dev`.
#[derive(Debug, clap::Args)]
pub(super) struct DevCertsArgs {
    /// The directory for the files. It is made if it does not exist. No file is overwritten.
    #[arg(value_name = "OUT")]
    directory: PathBuf,
    /// Make certificates for this many nodes, numbered from 0. The key of their CA is deleted.
    /// Without this option, all nodes share one certificate.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=100))]
    nodes: Option<u16>,
    /// The number of days for which they are valid.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=365))]
    days: u32,
}

/// Runs `phalanx certs dev`.
pub(super) fn run(args: &DevCertsArgs) -> ExitStatus {
    let nodes = match create_certificates(args) {
        Ok(nodes) => nodes,
        Err(error) => return report_failure(error),
    };
    let files = nodes.iter().map(|node| {
        let chain = &node.certificate_chain;
        let key = &node.private_key;
        format!("{}   {}\n", chain.display(), key.display())
    });
    print(&format!(
        "{}\n\
         Set ZEEBE_BROKER_NETWORK_SECURITY_ENABLED=true on every node, ..._SECURITY_CERTIFICATECHAINPATH to its .pem file, and\n\
         ..._SECURITY_PRIVATEKEYPATH to its .key file. Nodes accept the certificates at every address, unless you set\n\
         hostnameVerification. They warn of them, because the organization is `{DEV_ORGANIZATION}`.",
        files.collect::<String>()
    ))
}

fn create_certificates(args: &DevCertsArgs) -> Result<Vec<DevNodeFiles>, IssueError> {
    let directory = &args.directory;
    let validity = DAY * args.days;
    let now = wall_clock();
    let Some(count) = args.nodes else {
        return Ok(vec![write_shared(directory, "dev", validity, now)?]);
    };
    let names: Vec<String> = (0..count).map(|id| format!("node{id}")).collect();
    DevCertificates::with_lifetime(validity, now)?.write_nodes(directory, &names)
}
