//! `phalanx completions`: generates a completion script for a shell.

use clap::CommandFactory;
use clap_complete::Shell;

use crate::term::output::print;
use crate::{Cli, ExitStatus};

/// Arguments of `phalanx completions`.
#[derive(Debug, clap::Args)]
pub(crate) struct CompletionsArgs {
    /// Target shell.
    shell: Shell,
}

/// Runs `phalanx completions`.
pub(crate) fn run(args: &CompletionsArgs) -> ExitStatus {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "phalanx", &mut script);
    print(&String::from_utf8_lossy(&script))
}
