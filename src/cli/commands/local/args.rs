//! The command's arguments.

use crate::term::output::OutputFormat;

#[derive(Debug, clap::Args)]
pub(crate) struct LocalClusterArgs {
    /// Number of nodes, 1 to 100.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=100))]
    pub(super) nodes: u16,
    /// Enable TLS with generated certificates.
    #[arg(long)]
    pub(super) tls: bool,
    /// Form the cluster, test its TLS, gossip and replication, then shut it down. Exits with 1 if a
    /// check fails or makes no progress for 15 seconds. Skips checks that the settings prevent.
    #[arg(long)]
    pub(super) check: bool,
    /// Give node i port N+10i and management port N+10i+5 (default: 26502+10i and 9600+10i, or
    /// free ports if those are taken or with --check).
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub(super) base_port: Option<u16>,
    /// Keep logs even on success.
    #[arg(long)]
    pub(super) keep: bool,
    /// Output format.
    #[arg(long, short = 'o', alias = "output", default_value = "human")]
    pub(super) format: OutputFormat,
}
