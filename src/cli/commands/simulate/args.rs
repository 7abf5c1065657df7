//! The command's arguments.

use std::path::PathBuf;
use std::str::FromStr;

use crate::term::output::OutputFormat;

#[derive(Debug, clap::Args)]
pub(crate) struct SimulateArgs {
    /// Scenario files or directories.
    #[arg(required_unless_present = "schema", value_name = "FILE|DIR")]
    pub(super) files: Vec<PathBuf>,
    /// A range of seeds, like 1..20, or a single seed, like 7.
    #[arg(long, value_name = "A..B", default_value = "1")]
    pub(super) seeds: SeedRange,
    /// Broker configuration whose `cluster.membership` settings and `udpEnabled`, including
    /// `ZEEBE_…` variables, override the scenario's. Its other settings are ignored.
    #[arg(long, value_name = "FILE")]
    pub(super) config: Option<PathBuf>,
    /// Number of threads, up to the default of one per CPU.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub(super) jobs: Option<u16>,
    /// Run large scenarios with every seed, not just the first.
    #[arg(long)]
    pub(super) large: bool,
    /// Run each seed twice, exiting with 3 if the runs differ.
    #[arg(long)]
    pub(super) twice: bool,
    /// Where to write minimised versions of failing scenarios.
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(super) shrink: PathBuf,
    /// Don't minimise failing scenarios.
    #[arg(long, conflicts_with = "shrink")]
    pub(super) no_shrink: bool,
    /// Validate scenarios without running them.
    #[arg(long)]
    pub(super) check: bool,
    /// Print the JSON Schema for scenarios.
    #[arg(long, exclusive = true)]
    pub(super) schema: bool,
    /// Write an HTML report per run to this directory.
    #[arg(long, value_name = "DIR")]
    pub(super) report: Option<PathBuf>,
    /// Output format.
    #[arg(long, short = 'o', alias = "output", default_value = "human")]
    pub(super) format: OutputFormat,
}

/// An inclusive range of seeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SeedRange {
    pub(super) first: u64,
    pub(super) last: u64,
}

impl FromStr for SeedRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (first, last) = text.split_once("..").unwrap_or((text, text));
        let seed = |text: &str| {
            text.trim()
                .parse()
                .map_err(|_| format!("invalid seed {text:?}; expected a number or range like 1..5"))
        };
        let first = seed(first)?;
        let last = seed(last)?;
        if first <= last {
            Ok(Self { first, last })
        } else {
            Err(format!(
                "the range {first}..{last} is empty; put the smaller number first"
            ))
        }
    }
}
