//! The command line, with one file for each command. Answers go to standard output, and everything
//! else goes to standard error.

mod certs;
mod client;
mod clock;
mod config;
#[cfg(test)]
mod docs;
mod doctor;
mod escape;
mod events;
mod exit;
#[cfg(test)]
#[path = "../../tests/support/hold.rs"]
mod hold;
mod keys;
mod local;
mod log;
mod members;
mod metadata;
mod node;
mod orders;
mod outlet;
mod output;
mod papers;
mod ready;
mod signals;
mod simulate;
mod start_failure;
mod systemd;
mod terminal;
mod top;
mod topology;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use exit::ExitStatus;

use phalanx_gossip::member::Role;

/// Runs the command that the arguments of this process name.
#[must_use]
pub(crate) fn run() -> ExitCode {
    let exit = match Cli::try_parse() {
        Ok(cli) => cli.command.run(),
        Err(error) => exit::usage(&error),
    };
    exit.into()
}

/// Runs and watches cluster nodes. The settings have Zeebe's names.
#[derive(Debug, Parser)]
#[command(name = "phalanx", version, propagate_version = true, after_long_help = exit::exit_codes_help())]
struct Cli {
    #[command(subcommand)]
    command: CliCommand,
}

#[derive(Debug, Subcommand)]
enum CliCommand {
    /// Run a broker. Its settings are in `zeebe.broker`.
    #[command(before_help = node::ZEEBE_NOTICE)]
    Broker(node::RunArgs),
    /// Make, check and revoke certificates.
    Certs(certs::CertsArgs),
    /// Print a script that completes commands in a shell.
    Completions(papers::CompletionsArgs),
    /// Show or check the configuration without starting a node.
    Config(config::ConfigArgs),
    /// Find out why a node cannot join. With --admin: test the connections between running members.
    Doctor(doctor::DoctorArgs),
    /// Show the events of a cluster. With --follow: go on with new ones.
    Events(events::EventsArgs),
    /// Remove a dead member from all nodes. They stop looking for it, and a new node can take its
    /// id.
    Forget(orders::ForgetArgs),
    /// Run a gateway. It is a member like a broker, but its settings are in `zeebe.gateway`.
    Gateway(node::RunArgs),
    /// Show or rotate the gossip keys of a running cluster.
    Keys(keys::KeysArgs),
    /// Make a running node leave its cluster and end.
    Leave(client::ClientArgs),
    /// Run a cluster on this machine, and show how its nodes see each other.
    Local(local::LocalArgs),
    /// Print the manual page. With --dir: write one for each command.
    Man(papers::ManArgs),
    /// Show the members that a running node sees.
    Members(members::MembersArgs),
    /// Show the metadata of all members, or change that of one node.
    Metadata(metadata::MetadataArgs),
    /// Exit with 0 if a running node is ready. For health checks.
    Ready(client::ClientArgs),
    /// Simulate failures that a file describes, and check that the cluster survives them.
    Simulate(simulate::SimulateArgs),
    /// Watch the members and events of a running node.
    Top(top::TopArgs),
    /// Show connections and suspicions between members, as a running node sees them.
    Topology(client::ClientArgs),
}

impl CliCommand {
    fn run(self) -> ExitStatus {
        match self {
            Self::Broker(args) => node::run(Role::Broker, &args),
            Self::Certs(args) => certs::run(&args),
            Self::Completions(args) => papers::completions(&args),
            Self::Config(args) => config::run(args),
            Self::Doctor(args) => doctor::run(&args),
            Self::Events(args) => events::run(&args),
            Self::Forget(args) => orders::forget(&args),
            Self::Gateway(args) => node::run(Role::Gateway, &args),
            Self::Keys(args) => keys::run(&args),
            Self::Leave(target) => orders::leave(&target),
            Self::Local(args) => local::run(&args),
            Self::Man(args) => papers::manual(&args),
            Self::Members(args) => members::run(&args),
            Self::Metadata(args) => metadata::run(args),
            Self::Ready(target) => ready::run(&target),
            Self::Simulate(args) => simulate::run(&args),
            Self::Top(args) => top::run(&args),
            Self::Topology(target) => topology::run(&target),
        }
    }
}
