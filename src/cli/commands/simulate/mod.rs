//! `phalanx simulate` runs scenarios on a simulated network.
//!
//! | module | responsibility |
//! |---|---|
//! | `args` | the command's arguments |
//! | `files` | finding scenarios |
//! | `overrides` | reading a broker's membership settings |
//! | `seed_sweep` | running every scenario and seed in parallel |
//! | `pages` | writing HTML reports |
//! | `report` | printing the results |

mod args;
mod files;
mod overrides;
mod pages;
mod report;
mod seed_sweep;

use std::fs;

use serde_json::json;

use crate::term::exit::{CommandError, CommandResult, ExitStatus};
use crate::term::output::{OutputFormat, print, print_json, print_stderr};
pub(crate) use args::SimulateArgs;
use overrides::Overrides;
use phalanx_common::escape_line;
use phalanx_simulation::scenario;
use report::SeedSweepReporter;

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

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::process::ExitCode;
    use std::sync::Arc;

    use clap::Parser;
    use phalanx_test_support::{assert_child_passes, child_test, is_child_test};

    use super::args::SeedRange;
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
