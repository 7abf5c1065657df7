//! The program `phalanx`: the daemon, and the commands that watch and simulate clusters.
//!
//! Each command has a module in `commands`. `daemon` has what a running node needs from the
//! operating system, `client` calls the management port, and `term` writes to the terminal. Results
//! go to standard output, and everything else goes to standard error.
//!
//! `cargo test -p phalanx-cli` runs the tests of this package and the integration tests in
//! `tests/it`.

mod client;
mod commands;
mod daemon;
#[cfg(test)]
mod docs_tests;
mod settings;
mod term;

use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use mimalloc::MiMalloc;

use term::exit::ExitStatus;

use phalanx_gossip::member::Role;

/// A simulation allocates memory millions of times per second. With the C library's allocator, the
/// whole run would take a fifth longer.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    let exit = match Cli::try_parse() {
        Ok(cli) => cli.command.run(),
        Err(error) => term::exit::usage(&error),
    };
    exit.into()
}

/// Runs and watches cluster nodes. The settings have Zeebe's names.
#[derive(Debug, Parser)]
#[command(name = "phalanx", version, propagate_version = true, after_long_help = term::exit::exit_codes_help())]
struct Cli {
    #[command(subcommand)]
    command: CliCommand,
}

// The help has this order, so the everyday commands come first.
#[derive(Debug, Subcommand)]
enum CliCommand {
    /// Run a cluster on this machine, and show how its nodes see each other.
    Local(commands::local::LocalClusterArgs),
    /// Run a broker. Its settings are in `zeebe.broker`.
    #[command(before_help = commands::run::ZEEBE_NOTICE)]
    #[command(visible_alias = "agent")]
    Broker(commands::run::RunArgs),
    /// Run a gateway. It is a member like a broker, but its settings are in `zeebe.gateway`.
    Gateway(commands::run::RunArgs),
    /// Show the health of a running node and its cluster. Exit with 1 if something is wrong.
    #[command(visible_alias = "health")]
    Status(client::ClientArgs),
    /// Show the members that a running node sees.
    Members(commands::members::MembersArgs),
    /// Watch the members and events of a running node. Press q to quit.
    Top(commands::top::TopArgs),
    /// Show the events of a cluster. With --follow: stream new ones.
    Events(commands::events::EventsArgs),
    /// Find out why a node cannot join. With --admin: test the connections between running members.
    Doctor(commands::doctor::DoctorArgs),
    /// Show or check the configuration without starting a node.
    Config(commands::config::ConfigArgs),
    /// Make, check and revoke certificates.
    Certs(commands::certs::CertsArgs),
    /// Make a running node leave its cluster and end.
    Leave(client::ClientArgs),
    /// Remove a dead member from all nodes. They stop looking for it, and a new node can take its
    /// id.
    #[command(visible_alias = "force-leave")]
    Forget(commands::forget::ForgetArgs),
    /// Show the metadata of all members, or change that of one node.
    Metadata(commands::metadata::MetadataArgs),
    /// Show or rotate the gossip keys of a running cluster.
    Keys(commands::keys::KeysArgs),
    /// Show connections and suspicions between members, as a running node sees them.
    Topology(client::ClientArgs),
    /// Exit with 0 if a running node is ready. For health checks.
    Ready(client::ClientArgs),
    /// Simulate failures that a file describes, and check that the cluster survives them.
    Simulate(commands::simulate::SimulateArgs),
    /// The same as `config check`.
    Validate(commands::config::ConfigCheckArgs),
    /// Print a script that completes commands in a shell.
    Completions(commands::completions::CompletionsArgs),
    /// Print the manual page. With --dir: write one for each command.
    Man(commands::man::ManArgs),
    /// Print the version.
    Version,
}

impl CliCommand {
    fn run(self) -> ExitStatus {
        match self {
            Self::Broker(args) => commands::run::run(Role::Broker, &args),
            Self::Certs(args) => commands::certs::run(&args),
            Self::Completions(args) => commands::completions::run(&args),
            Self::Config(args) => commands::config::run(args),
            Self::Doctor(args) => commands::doctor::run(&args),
            Self::Events(args) => commands::events::run(&args),
            Self::Forget(args) => commands::forget::run(&args),
            Self::Gateway(args) => commands::run::run(Role::Gateway, &args),
            Self::Keys(args) => commands::keys::run(&args),
            Self::Leave(target) => commands::leave::run(&target),
            Self::Local(args) => commands::local::run(&args),
            Self::Man(args) => commands::man::run(&args),
            Self::Members(args) => commands::members::run(&args),
            Self::Metadata(args) => commands::metadata::run(args),
            Self::Ready(target) => commands::ready::run(&target),
            Self::Simulate(args) => commands::simulate::run(&args),
            Self::Status(target) => commands::status::run(&target),
            Self::Top(args) => commands::top::run(&args),
            Self::Topology(target) => commands::topology::run(&target),
            Self::Validate(args) => commands::config::check(&args),
            Self::Version => term::output::print(Cli::command().render_version().trim_end()),
        }
    }
}
