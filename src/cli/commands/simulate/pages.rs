//! Names and writes the HTML reports and their index, for `--report`.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::iter;
use std::path::{Path, PathBuf};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::seed_sweep::{SeedRun, SeedRunResult};
use crate::term::escape;
use crate::term::output::{print_stderr, print_warning};
use phalanx_common::needs_escaping;
use phalanx_gossip::wire::hash::short_hash;
use phalanx_simulation::report::{
    EarlierReport, FaultImpact, HtmlReportMeta, IndexedRun, index_page, is_failure_page,
    is_index_page, page, unfinished_index_item, unfinished_index_page, write_long_transcript,
};
use phalanx_simulation::scenario::{RunOutcome, ScenarioCase, SimRunner};

/// Leaves room for a number, the seed and a suffix in a file name of 255 bytes.
const STEM_LEN_MAX: usize = 200;

/// A report's [`source_tag`] lies within this many bytes of its start.
const HEAD_LEN: u64 = 512;

const SOURCE_TAG_START: &str = r#"<meta name="scenario-file""#;

const INDEX_NAME: &str = "index.html";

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
        for (stem, _, page) in pages_in(directory) {
            names.existing.entry(stem).or_default().push(page);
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
            !self.claimed.contains(&key) && pages.all(|page| read_head(page).contains(&tag))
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

/// Lists the files in `directory` that are named like reports, each with its lowercase stem
/// and its seed.
fn pages_in(directory: &Path) -> impl Iterator<Item = (String, u64, PathBuf)> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| {
        let name = entry.file_name().to_string_lossy().to_lowercase();
        let (stem, seed) = name.strip_suffix(".html")?.rsplit_once('-')?;
        let (seed, page) = (seed.parse().ok()?, entry.path());
        page.is_file().then(|| (stem.to_owned(), seed, page))
    })
}

/// Returns the HTML element that ties a report to its scenario file. Reports get shared, so it
/// only contains a hash of the path.
fn source_tag(scenario: &Path) -> String {
    let path = fs::canonicalize(scenario).unwrap_or_else(|_| scenario.to_owned());
    let hash = short_hash(path.as_os_str().as_encoded_bytes());
    format!(r#"{SOURCE_TAG_START} content="{hash:016x}">"#)
}

/// Returns the start of a page, or nothing if it can't be read.
fn read_head(page: &Path) -> String {
    let mut head = Vec::new();
    let _ = File::open(page).and_then(|file| file.take(HEAD_LEN).read_to_end(&mut head));
    String::from_utf8_lossy(&head).into_owned()
}

fn link_to(page: &Path) -> String {
    let name = page.file_name().unwrap_or_default().to_string_lossy();
    utf8_percent_encode(&name, RESERVED_IN_URLS).to_string()
}

/// Starts an index if the reports of this many `runs` should have one, and returns whether they do.
///
/// The index is written before the first report and extended after each, so that it exists and
/// agrees with them even if the sweep is interrupted. An earlier index is always replaced, even for
/// a single run.
pub(super) fn start_index(directory: &Path, runs: usize) -> bool {
    let file = directory.join(INDEX_NAME);
    let has_index = match fs::read(&file).map(|contents| is_index_page(&contents)) {
        Ok(true) => true,
        Ok(false) if runs > 1 => {
            print_warning(format!(
                "not overwriting {}, which isn't an index of reports; give --report a directory \
                 of its own",
                escape::path(&file)
            ));
            false
        }
        _ => runs > 1,
    };
    if has_index {
        // If this fails, so will writing the final index, which reports the error.
        let _ = fs::write(&file, unfinished_index_page(runs));
    }
    has_index
}

/// Adds a finished run to the index that [`start_index`] began.
pub(super) fn extend_index(job: &SeedRun, result: &SeedRunResult) {
    if let Some(page) = job.page.as_ref().filter(|_| job.has_index) {
        let item = unfinished_index_item(&indexed_run(page, job, result));
        let index = File::options()
            .append(true)
            .open(page.with_file_name(INDEX_NAME));
        // As above, the final index reports any error.
        let _ = index.and_then(|mut index| index.write_all(item.as_bytes()));
    }
}

fn indexed_run(page: &Path, job: &SeedRun, result: &SeedRunResult) -> IndexedRun {
    let failure = match (&result.outcome.failure, result.other_hash) {
        (_, Some(_)) => Some("not repeatable: two runs of this seed differ".to_owned()),
        (Some(failure), None) => Some(format!(
            "{}, after {:?}: {}",
            failure.rule, failure.at, failure.message
        )),
        (None, None) => None,
    };
    IndexedRun {
        scenario: job.loaded.scenario.name.clone(),
        file: job.loaded.file.clone(),
        seed: job.seed,
        failure,
        href: matches!(result.page, Some(Ok(()))).then(|| link_to(page)),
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
    let mut meta = HtmlReportMeta {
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
        has_index: job.has_index,
        ..HtmlReportMeta::default()
    };
    let transcript = runner.network().transcript();
    meta.transcript_file = write_long_transcript(file, transcript, &meta)?;
    let html = page(transcript, &meta);
    let head = format!("<head>\n{}", source_tag(&job.loaded.file));
    fs::write(file, html.replacen("<head>", &head, 1))
}

/// Announces each report, and finally lists them all in `index.html`.
#[derive(Debug, Default)]
pub(super) struct PageIndex {
    runs: Vec<IndexedRun>,
    has_index: bool,
    has_unwritten_pages: bool,
}

impl PageIndex {
    pub(super) fn record(&mut self, job: &SeedRun, result: &SeedRunResult) {
        let Some((file, written)) = job.page.as_ref().zip(result.page.as_ref()) else {
            return;
        };
        self.announce("report", file, written);
        self.has_index = job.has_index;
        self.runs.push(indexed_run(file, job, result));
    }

    /// Writes the index, if there is to be one, and returns whether every page was written.
    pub(super) fn finish(mut self, directory: &Path) -> bool {
        if self.has_index {
            let file = directory.join(INDEX_NAME);
            let html = index_page(&self.runs, &self.earlier_reports(directory));
            self.announce("index", &file, &fs::write(&file, html));
        }
        !self.has_unwritten_pages
    }

    /// Finds the reports in `directory` that this invocation didn't write, sorted by scenario and
    /// seed.
    fn earlier_reports(&self, directory: &Path) -> Vec<EarlierReport> {
        let written: HashSet<_> = self.runs.iter().flat_map(|run| &run.href).collect();
        let mut pages: Vec<_> = pages_in(directory).collect();
        pages.sort_unstable();
        pages
            .into_iter()
            .map(|(_, _, page)| page)
            .filter(|page| !written.contains(&link_to(page)))
            .filter(|page| read_head(page).contains(SOURCE_TAG_START))
            .filter_map(|page| {
                Some(EarlierReport {
                    name: page.file_name()?.to_string_lossy().into_owned(),
                    href: link_to(&page),
                    has_failed: is_failure_page(&fs::read_to_string(&page).ok()?),
                })
            })
            .collect()
    }

    fn announce(&mut self, what: &str, file: &Path, written: &io::Result<()>) {
        match written {
            Ok(()) => print_stderr(format!("{what}: {}", escape::path(file))),
            Err(error) => {
                self.has_unwritten_pages = true;
                print_stderr(format!(
                    "error: cannot write {}: {error}",
                    escape::path(file)
                ));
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
