//! `phalanx doctor`: finds problems of a node that cannot join, and between running members.
//! | input | module | test |
//! |---|---|---|
//! | a configuration | `join` | a dry run of the node's join |
//! | a running node | `connectivity` | all members connect to each other |

mod connectivity;
mod join;

use std::path::PathBuf;

pub(crate) use connectivity::{previous_anchor_warning, print_peer_checks};
use hyper::Uri;

use super::config::ConfigSection;
use crate::cli::client::{self, parse_admin_url};
use crate::cli::term::exit::ExitStatus;
use crate::cli::term::output::OutputFormat;

/// Arguments of `phalanx doctor`.
#[derive(Debug, clap::Args)]
pub(crate) struct DoctorArgs {
    /// The configuration file of the node that cannot join (default: only defaults and environment
    /// variables).
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The section of the configuration.
    #[arg(long, default_value = "broker")]
    section: ConfigSection,
    /// Ask the running node at this management port to test the connections between all members.
    #[arg(long, value_name = "URL", value_parser = parse_admin_url, conflicts_with_all = ["config", "section"])]
    admin: Option<Uri>,
    /// The output format.
    #[arg(long, default_value = "human")]
    format: OutputFormat,
}

/// Runs `phalanx doctor`.
pub(crate) fn run(args: &DoctorArgs) -> ExitStatus {
    match &args.admin {
        Some(admin) => client::run(connectivity::run(admin, args.format)),
        None => {
            let role = args.section.into();
            client::block_on(join::run(role, args.config.as_deref(), args.format))
        }
    }
}

/// Warns that several members have the same key.
fn shared_key_warning(members: &[&str]) -> String {
    format!(
        "members {} have the same key, so each of them can act as the others. Make a CA with `phalanx certs ca new-ca`, and a key for each node with \
         `phalanx certs node nodes --ca new-ca/ca.pem --id 0,1,2`",
        members.join(" and ")
    )
}
