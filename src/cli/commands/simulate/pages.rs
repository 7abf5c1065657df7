//! Names and writes the HTML reports and their index, for `--report`.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::{self, Read};
use std::iter;
use std::path::{Path, PathBuf};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::printable;
use super::seed_sweep::{SeedRun, SeedRunResult};
use crate::term::output::{print_stderr, print_warning};
use phalanx_common::needs_escaping;
use phalanx_gossip::wire::hash::short_hash;
use phalanx_simulation::report::{
    FaultImpact, HtmlReportMeta, IndexedRun, index_page, is_index_page, page,
};
use phalanx_simulation::scenario::{RunOutcome, ScenarioCase, SimRunner};

/// Leaves room for a number, the seed and a suffix in a file name of 255 bytes.
const STEM_LEN_MAX: usize = 200;

/// A report's [`source_tag`] lies within this many bytes of its start.
const HEAD_LEN: u64 = 512;

const RESERVED_IN_URLS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// Gives each scenario's reports and minimised copies a file name that no other scenario's have.
///
/// Stems are stored in lowercase, since many file systems ignore case.
#[derive(Debug, Default)]
pub(super) struct PageNames {
    claimed: HashSet<String>,
    /// The reports that earlier invocations left behind, by stem.
    existing: HashMap<String, Vec<PathBuf>>,
}

impl PageNames {
    /// Takes account of the reports that are already in `directory`.
    pub(super) fn in_directory(directory: &Path) -> Self {
        let mut names = Self::default();
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().to_lowercase();
            if let Some((stem, seed)) = name
                .strip_suffix(".html")
                .and_then(|it| it.rsplit_once('-'))
                && seed.parse::<u64>().is_ok()
                && entry.path().is_file()
            {
                names
                    .existing
                    .entry(stem.to_owned())
                    .or_default()
                    .push(entry.path());
            }
        }
        names
    }

    /// Returns the scenario's name, followed by `~2`, `~3` and so on if it is already taken.
    ///
    /// An existing report's name can only be reused by the `file` that it came from.
    pub(super) fn claim(&mut self, scenario: &str, file: &Path) -> String {
        let mut stem = scenario.replace(needs_escaping, "_");
        while stem.len() > STEM_LEN_MAX {
            stem.pop();
        }
        let tag = source_tag(file);
        let is_free = |name: &String| {
            let key = name.to_lowercase();
            let mut pages = self.existing.get(&key).into_iter().flatten();
            !self.claimed.contains(&key) && pages.all(|page| has_tag(page, &tag))
        };
        let numbered = (2_usize..).map(|number| format!("{stem}~{number}"));
        let name = iter::once(stem.clone())
            .chain(numbered)
            .find(is_free)
            .expect("only finitely many names are taken");
        self.claimed.insert(name.to_lowercase());
        name
    }
}

/// Returns the HTML element that ties a report to its scenario file. Reports get shared, so it
/// only contains a hash of the path.
fn source_tag(scenario: &Path) -> String {
    let path = fs::canonicalize(scenario).unwrap_or_else(|_| scenario.to_owned());
    let hash = short_hash(path.as_os_str().as_encoded_bytes());
    format!(r#"<meta name="scenario-file" content="{hash:016x}">"#)
}

fn has_tag(page: &Path, tag: &str) -> bool {
    let mut head = Vec::new();
    let read = File::open(page).and_then(|file| file.take(HEAD_LEN).read_to_end(&mut head));
    read.is_ok() && String::from_utf8_lossy(&head).contains(tag)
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
    let html = page(runner.network().transcript(), &meta);
    let head = format!("<head>\n{}", source_tag(&job.loaded.file));
    fs::write(file, html.replacen("<head>", &head, 1))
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
        let stems = ["a", "a~2", "A", "a", "a~3", "b\n", "b\u{202e}"]
            .map(|it| names.claim(it, Path::new("a.yaml")));
        assert_eq!(stems, ["a", "a~2", "A~3", "a~4", "a~3~2", "b_", "b_~2"]);
    }

    #[test]
    fn long_page_names_are_shortened() {
        let mut names = PageNames::default();
        let [one, other] =
            ["1", "2"].map(|end| names.claim(&("€".repeat(80) + end), Path::new("a.yaml")));
        assert_eq!(one, "€".repeat(66));
        assert_eq!(other, one + "~2");
    }
}
