//! `phalanx man` generates man pages.

use std::fs;
use std::io;
use std::path::PathBuf;

use clap::CommandFactory;
use clap_mangen::Man;

use crate::Cli;
use crate::term::exit::{CommandError, CommandResult};
use crate::term::output::print_verbatim;

#[derive(Debug, clap::Args)]
pub(crate) struct ManArgs {
    /// Write one page per command to this directory.
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

pub(crate) fn run(args: &ManArgs) -> CommandResult {
    match pages(args) {
        Ok(page) => page.map_or(Ok(()), |page| print_verbatim(&page)),
        Err(error) => Err(CommandError::failed(format!(
            "cannot write man pages: {error}"
        ))),
    }
}

/// Writes all pages to `--dir` if it is set, and otherwise returns the main page for printing.
fn pages(args: &ManArgs) -> io::Result<Option<String>> {
    if let Some(dir) = &args.dir {
        fs::create_dir_all(dir)?;
        clap_mangen::generate_to(Cli::command(), dir)?;
        return Ok(None);
    }
    let mut page = Vec::new();
    Man::new(Cli::command()).render(&mut page)?;
    Ok(Some(String::from_utf8_lossy(&page).into_owned()))
}
