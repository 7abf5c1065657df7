//! `phalanx completions` generates shell completion scripts.

use clap::CommandFactory;
use clap_complete::Shell;

use crate::Cli;
use crate::term::exit::CommandResult;
use crate::term::output::print_verbatim;

#[derive(Debug, clap::Args)]
pub(crate) struct CompletionsArgs {
    /// Target shell.
    shell: Shell,
}

pub(crate) fn run(args: &CompletionsArgs) -> CommandResult {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "phalanx", &mut script);
    print_verbatim(&String::from_utf8_lossy(&script))
}
