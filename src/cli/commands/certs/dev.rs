//! `phalanx certs dev` generates certificates for a development cluster.

use std::path::PathBuf;

use super::{DAY, show};
use crate::term::exit::CommandResult;
use crate::term::output::print;
use phalanx_node::wall_clock;
use phalanx_trust::issue::IssueError;
use phalanx_trust::{DEV_ORGANIZATION, DevCertificates, DevNodeFiles, write_shared};

#[derive(Debug, clap::Args)]
pub(super) struct DevCertsArgs {
    /// Output directory.
    #[arg(value_name = "OUT")]
    directory: PathBuf,
    /// Issue N certificates, numbered from 0, and discard the CA key (default: one shared
    /// certificate).
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=100))]
    nodes: Option<u16>,
    /// Validity in days.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=365))]
    days: u32,
}

pub(super) fn run(args: &DevCertsArgs) -> CommandResult {
    let nodes = create_certificates(args)?;
    let files = nodes.iter().map(|node| {
        let chain = &node.certificate_chain;
        let key = &node.private_key;
        format!("{}   {}\n", show(chain), show(key))
    });
    let advice = if args.nodes.is_some() {
        "Give each node its own pair from this list"
    } else {
        "Copy this pair to every node"
    };
    print(&format!(
        "{}\n\
         {advice}, since certificates from separate runs don't trust each other.\n\
         On each node, set ZEEBE_BROKER_NETWORK_SECURITY_ENABLED=true, point \
         ..._SECURITY_CERTIFICATECHAINPATH at its .pem file\n\
         and ..._SECURITY_PRIVATEKEYPATH at its .key file. The certificates work at any address \
         unless you set\n\
         hostnameVerification. Nodes will log a warning because the organization is \
         `{DEV_ORGANIZATION}`.",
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
    DevCertificates::with_lifetime(validity, now)?.write_nodes(directory, count)
}
