//! Names and writes the HTML reports and their index, for `--report`.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::path::Path;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::printable;
use super::seed_sweep::{SeedRun, SeedRunResult};
use crate::term::output::{print_stderr, print_warning};
use phalanx_common::needs_escaping;
use phalanx_simulation::report::{
    FaultImpact, HtmlReportMeta, IndexedRun, index_page, is_index_page, page,
};
use phalanx_simulation::scenario::{RunOutcome, ScenarioCase, SimRunner};

/// Leaves room for a number, the seed and a suffix in a file name of 255 bytes.
const STEM_LEN_MAX: usize = 200;

const RESERVED_IN_URLS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// Gives each scenario's reports and minimised copies a file name that no other scenario's have.
#[derive(Debug, Default)]
pub(super) struct PageNames {
    /// How many scenarios have asked for each stem. Keys are lowercase, since many file systems
    /// ignore case.
    counts: HashMap<String, usize>,
}

impl PageNames {
    /// Returns the scenario's name, followed by `~2`, `~3` and so on if it is already taken.
    pub(super) fn claim(&mut self, scenario: &str) -> String {
        let mut stem = scenario.replace(needs_escaping, "_");
        while stem.len() > STEM_LEN_MAX {
            stem.pop();
        }
        let count = self.counts.entry(stem.to_lowercase()).or_default();
        *count += 1;
        match *count {
            1 => stem,
            // Another scenario might have the numbered name.
            number => self.claim_numbered(&stem, number),
        }
    }

    fn claim_numbered(&mut self, stem: &str, number: usize) -> String {
        let mut names = (number..).map(|number| format!("{stem}~{number}"));
        let name = names
            .find(|name| !self.counts.contains_key(&name.to_lowercase()))
            .expect("only finitely many names are taken");
        self.counts.insert(name.to_lowercase(), 1);
        name
    }
}

/// Writes a run's report to `file`.
pub(super) fn write_page(
    file: &Path,
    job: &SeedRun,
    case: &ScenarioCase,
    runner: &SimRunner,
    outcome: &RunOutcome,
    impacts: &[FaultImpact],
) -> io::Result<()> {
    let meta = HtmlReportMeta {
        title: &case.scenario.name,
        description: &case.scenario.about,
        tls: Some(job.loaded.tls),
        replay_command: &job.replay_command,
        expectations: case.scenario.describe_expectations(),
        checks_invariants: true,
        failure: outcome.failure.as_ref(),
        duration: case.scenario.duration.0,
        elapsed: runner.elapsed(),
        fault_spans: case.fault_spans(),
        impacts,
        ..HtmlReportMeta::default()
    };
    fs::write(file, page(runner.network().transcript(), &meta))
}

/// Announces each report, and finally lists them all in `index.html`.
#[derive(Debug, Default)]
pub(super) struct PageIndex {
    runs: Vec<IndexedRun>,
    has_unwritten_pages: bool,
}

impl PageIndex {
    pub(super) fn record(&mut self, job: &SeedRun, result: &SeedRunResult) {
        let Some((file, written)) = job.page.as_ref().zip(result.page.as_ref()) else {
            return;
        };
        self.announce("report", file, written);
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let href = utf8_percent_encode(&name, RESERVED_IN_URLS).to_string();
        let failure = match (&result.outcome.failure, result.other_hash) {
            (_, Some(_)) => Some("not repeatable: two runs of this seed differ".to_owned()),
            (Some(failure), None) => Some(format!(
                "{}, after {:?}: {}",
                failure.rule, failure.at, failure.message
            )),
            (None, None) => None,
        };
        self.runs.push(IndexedRun {
            scenario: job.loaded.scenario.name.clone(),
            file: job.loaded.file.clone(),
            seed: job.seed,
            failure,
            href: written.is_ok().then_some(href),
        });
    }

    /// Writes the index if there were several runs, and returns whether every page was written.
    ///
    /// A single run replaces an earlier index too, which might otherwise contradict its report.
    pub(super) fn finish(mut self, directory: &Path) -> bool {
        let file = directory.join("index.html");
        let existing = fs::read(&file).ok();
        match (existing.as_deref().map(is_index_page), self.runs.len()) {
            (None | Some(false), ..=1) => {}
            (Some(false), _) => print_warning(format!(
                "not overwriting {}, which isn't an index of reports; give --report a \
                 directory of its own",
                printable(&file)
            )),
            _ => self.announce("index", &file, &fs::write(&file, index_page(&self.runs))),
        }
        !self.has_unwritten_pages
    }

    fn announce(&mut self, what: &str, file: &Path, written: &io::Result<()>) {
        match written {
            Ok(()) => print_stderr(format!("{what}: {}", printable(file))),
            Err(error) => {
                self.has_unwritten_pages = true;
                print_stderr(format!("error: cannot write {}: {error}", printable(file)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_names_never_collide() {
        let mut names = PageNames::default();
        let stems = ["a", "a~2", "A", "a", "a~3", "b\n", "b\u{202e}"].map(|it| names.claim(it));
        assert_eq!(stems, ["a", "a~2", "A~3", "a~4", "a~3~2", "b_", "b_~2"]);
    }

    #[test]
    fn long_page_names_are_shortened() {
        let mut names = PageNames::default();
        let [one, other] = ["1", "2"].map(|end| names.claim(&("€".repeat(80) + end)));
        assert_eq!(one, "€".repeat(66));
        assert_eq!(other, one + "~2");
    }
}
