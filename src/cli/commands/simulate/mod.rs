//! `phalanx simulate` runs scenarios on a simulated network.
//!
//! | module | responsibility |
//! |---|---|
//! | `files` | finding scenarios |
//! | `overrides` | reading a broker's membership settings |
//! | `seed_sweep` | running every scenario and seed in parallel |
//! | `pages` | writing HTML reports |
//! | `report` | printing the results |

mod files;
mod overrides;
mod pages;
mod report;
mod seed_sweep;

use std::fs;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use serde_json::json;

use crate::term::exit::{CommandError, CommandResult, ExitStatus};
use crate::term::output::{OutputFormat, print, print_json, print_stderr};
use overrides::Overrides;
use phalanx_common::escape_line;
use phalanx_simulation::scenario;
use report::SeedSweepReporter;

#[derive(Debug, clap::Args)]
pub(crate) struct SimulateArgs {
    /// Scenario files or directories.
    #[arg(required_unless_present = "schema", value_name = "FILE|DIR")]
    files: Vec<PathBuf>,
    /// A range of seeds, like 1..20, or a single seed, like 7.
    #[arg(long, value_name = "A..B", default_value = "1")]
    seeds: SeedRange,
    /// Broker configuration whose `cluster.membership` settings and `udpEnabled`, including
    /// `ZEEBE_…` variables, override the scenario's. Its other settings are ignored.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Number of threads, up to the default of one per CPU.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    jobs: Option<u16>,
    /// Run large scenarios with every seed, not just the first.
    #[arg(long)]
    large: bool,
    /// Run each seed twice, exiting with 3 if the runs differ.
    #[arg(long)]
    twice: bool,
    /// Where to write minimised versions of failing scenarios.
    #[arg(long, value_name = "DIR", default_value = ".")]
    shrink: PathBuf,
    /// Don't minimise failing scenarios.
    #[arg(long, conflicts_with = "shrink")]
    no_shrink: bool,
    /// Validate scenarios without running them.
    #[arg(long)]
    check: bool,
    /// Print the JSON Schema for scenarios.
    #[arg(long, exclusive = true)]
    schema: bool,
    /// Write an HTML report per run to this directory.
    #[arg(long, value_name = "DIR")]
    report: Option<PathBuf>,
    /// Output format.
    #[arg(long, short = 'o', alias = "output", default_value = "human")]
    format: OutputFormat,
}

/// An inclusive range of seeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SeedRange {
    first: u64,
    last: u64,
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

pub(crate) fn run(args: &SimulateArgs) -> CommandResult {
    if args.schema {
        return print(scenario::SCHEMA.trim_end());
    }
    let overrides = Overrides::load(args.config.as_deref())?;
    if let Some(settings) = overrides.describe() {
        match args.format {
            OutputFormat::Human => print(&settings)?,
            OutputFormat::Json => print_stderr(&settings),
        }
    }
    let scenarios = files::load(&args.files, &overrides.settings)
        .map_err(|problems| CommandError::all(ExitStatus::Usage, problems))?;
    seed_sweep::check_run_count(&scenarios, args).map_err(CommandError::usage)?;
    if args.check {
        let list = scenarios
            .iter()
            .map(|loaded| json!({ "scenario": loaded.scenario.name, "file": loaded.file.to_string_lossy() }));
        return match args.format {
            OutputFormat::Human => print(&format!("valid scenarios: {}", scenarios.len())),
            OutputFormat::Json => print_json(&list.collect::<Vec<_>>()),
        };
    }
    if let Some(dir) = &args.report
        && let Err(error) = fs::create_dir_all(dir)
    {
        let text = escape_line(&format!("--report {}: {error}", dir.display()));
        return Err(CommandError::usage(text));
    }
    let mut jobs = seed_sweep::plan_jobs(&scenarios, &overrides, args);
    if let Some(dir) = &args.report
        && pages::start_index(dir, jobs.len())
    {
        jobs.iter_mut().for_each(|job| job.has_index = true);
    }
    let mut reporter = SeedSweepReporter::new(args, &jobs);
    seed_sweep::run_all(&jobs, args, |job, result| reporter.record(job, &result));
    reporter.finish(&jobs)
}

fn printable(path: &Path) -> String {
    escape_line(&path.to_string_lossy())
}

#[cfg(test)]
mod tests {
    use std::process::ExitCode;
    use std::sync::Arc;

    use clap::Parser;
    use phalanx_test_support::{assert_child_passes, child_test, is_child_test};

    use super::seed_sweep::{SeedRun, SeedRunResult};
    use super::*;
    use crate::{Cli, CliCommand};
    use phalanx_simulation::scenario::LoadedScenario;

    /// Plans the jobs for a trivial scenario.
    fn plan(flags: &[&str]) -> (SimulateArgs, Vec<SeedRun>) {
        let text = "{version: 1, name: a, about: Nothing., cost: quick, duration: 1s, nodes: {count: 1}, expect: {only_invariants: true}}";
        let loaded = LoadedScenario::parse(text, Path::new("a.yaml")).unwrap();
        let cli = Cli::parse_from(["phalanx", "simulate", "a.yaml"].iter().chain(flags));
        let CliCommand::Simulate(args) = cli.command else {
            panic!("expected the `simulate` command");
        };
        let jobs = seed_sweep::plan_jobs(&[Arc::new(loaded)], &Overrides::default(), &args);
        (args, jobs)
    }

    #[test]
    fn seeds_only_run_twice_on_request() {
        let (_, jobs) = plan(&["--seeds", "1..2"]);
        assert!(jobs.iter().all(|job| !job.is_run_twice));
        let (_, jobs) = plan(&["--seeds", "1..2", "--twice"]);
        assert!(jobs.iter().all(|job| job.is_run_twice));
    }

    /// Real scenarios are deterministic, so the test fakes the second run's hash.
    #[test]
    fn nondeterministic_simulation_exits_with_code_3() {
        // The harness can't capture the reporter's output, which would look like a failing test.
        if !is_child_test() {
            return assert_child_passes(&mut child_test(&[]));
        }
        let (args, jobs) = plan(&["--twice", "--no-shrink"]);
        for (injected, expected) in [(None, 0), (Some(7), 3)] {
            let mut reporter = SeedSweepReporter::new(&args, &jobs);
            seed_sweep::run_all(&jobs, &args, |job, result| {
                let other_hash = result.other_hash.or(injected);
                reporter.record(
                    job,
                    &SeedRunResult {
                        other_hash,
                        ..result
                    },
                );
            });
            let code = reporter
                .finish(&jobs)
                .map_or_else(|error| error.exit.into(), |()| ExitCode::SUCCESS);
            assert_eq!(code, ExitCode::from(expected));
        }
    }

    #[test]
    fn seed_range_includes_both_ends() {
        assert_eq!("1..5".parse(), Ok(SeedRange { first: 1, last: 5 }));
        assert_eq!("7".parse(), Ok(SeedRange { first: 7, last: 7 }));
        for text in ["5..1", "1..", "..", "a", "-1"] {
            assert!(
                text.parse::<SeedRange>().is_err(),
                "{text} should be rejected"
            );
        }
    }
}
