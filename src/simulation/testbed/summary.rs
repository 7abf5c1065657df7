//! Describes a failed run, both as text and as an HTML report.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs, io};

use super::chaos::{fault_line, fault_list, planned_faults};
use super::failure::Failure;
use crate::report::{HtmlReportMeta, page, write_long_transcript};
use crate::scenario::{FailedRule, RunPlan, ScenarioFailure, TimelineEntry};
use crate::transcript::{Transcript, TranscriptEntry};

/// The maximum number of faults and node events in a failure message.
const FAULTS_SHOWN: usize = 30;
/// The maximum number of log lines in a failure message.
const LOG_LINES_SHOWN: usize = 5;
/// How much time the report initially shows after the last change. A hung run sits idle for
/// minutes, which would otherwise squeeze all the activity into a few pixels.
const IDLE_TIME_SHOWN: Duration = Duration::from_secs(30);

pub(super) struct FailedRun {
    pub(super) failure: Failure,
    /// When the failure occurred, in virtual time since the start of the run.
    pub(super) at: Duration,
    pub(super) transcript: Transcript,
    /// Each member's view at the time of the failure.
    pub(super) views: Vec<String>,
    /// The chaos test's plan, if fault injection had begun.
    pub(super) chaos_plan: Option<RunPlan>,
}

impl FailedRun {
    pub(super) fn chaos_faults(&self) -> Option<Vec<TimelineEntry>> {
        self.chaos_plan.as_ref().map(planned_faults)
    }

    /// Describes the failure, along with the faults, views and most recent log lines. `drawn` holds
    /// the faults from before shrinking.
    pub(super) fn describe(&self, drawn: &[TimelineEntry]) -> String {
        let Self { failure, at, .. } = self;
        let mut text = format!("{}\nafter {at:?}", failure.message);
        if let Some(node) = failure.node {
            let _ = write!(text, ", in member {}", self.transcript.name_of(node));
        }
        if let Some(location) = &failure.location {
            let _ = write!(text, ", at {location}");
        }
        let mut section = |title: &str, lines: &[String]| {
            if !lines.is_empty() {
                let _ = write!(text, "\n{title}:\n  {}", lines.join("\n  "));
            }
        };
        match self.chaos_faults() {
            Some(faults) if faults.is_empty() => section("faults", &["none required".to_owned()]),
            Some(faults) => {
                let lines: Vec<_> = faults.iter().map(fault_line).collect();
                section(
                    &format!("{} of {} faults", lines.len(), drawn.len()),
                    &lines,
                );
            }
            None => {
                let lines = self.last_lines(FAULTS_SHOWN, |entry| {
                    matches!(
                        entry,
                        TranscriptEntry::Fault { .. } | TranscriptEntry::Node { .. }
                    )
                });
                section("recent faults and node events", &lines);
            }
        }
        section("views", &self.views);
        section("last log lines", &self.last_lines(LOG_LINES_SHOWN, is_log));
        if self
            .chaos_faults()
            .is_some_and(|faults| faults.len() < drawn.len())
        {
            section("faults before shrinking", &[fault_list(drawn)]);
        }
        text
    }

    fn last_lines(&self, count: usize, is_wanted: fn(&TranscriptEntry) -> bool) -> Vec<String> {
        let entries = self.transcript.entries().iter().rev();
        let last: Vec<_> = entries
            .filter(|entry| is_wanted(entry))
            .take(count)
            .collect();
        let line = |entry| self.transcript.format_entry(entry).trim_start().to_owned();
        last.into_iter().rev().map(line).collect()
    }

    /// Describes where a second run with the same seed first diverged. `second` is `None` if that
    /// run passed.
    pub(super) fn difference(&self, second: Option<&Self>) -> Option<String> {
        let mut others = second.into_iter().flat_map(Self::repeatable_entries);
        let differing = self
            .repeatable_entries()
            .find(|entry| others.next() != Some(*entry));
        let at = match differing {
            _ if second.is_none() => "passed".to_owned(),
            Some(entry) => format!("diverged at: {}", self.transcript.format_entry(entry)),
            None => others.next().map(|_| "took longer".to_owned())?,
        };
        Some(format!(
            "a second run {at}\n\
             the test is not deterministic; common causes are `select!` without `biased`, \
             `HashMap` iteration, threads and `std::time`"
        ))
    }

    fn repeatable_entries(&self) -> impl Iterator<Item = &TranscriptEntry> {
        self.transcript
            .entries()
            .iter()
            .filter(|entry| !is_log(entry))
    }

    /// Returns the last time a fault, process, view or status changed.
    fn last_change(&self) -> Duration {
        use TranscriptEntry::{Change, Fault, Node, Quorum, Reachability};
        let mut entries = self.transcript.entries().iter();
        let last = entries.rfind(|entry| {
            matches!(
                entry,
                Change(_) | Fault { .. } | Node { .. } | Quorum { .. } | Reachability { .. }
            )
        });
        last.map_or(Duration::ZERO, |entry| self.transcript.elapsed(entry.at()))
    }

    /// Writes the HTML report to the test's build directory and returns its path.
    pub(super) fn write_report(&self, test: &str, replay_command: &str) -> io::Result<PathBuf> {
        let seed = self.transcript.seed();
        let location = self.failure.location.clone();
        let failure = ScenarioFailure {
            rule: FailedRule::Test { location },
            at: self.at,
            node: self.failure.node,
            message: self.failure.message.clone(),
            seed,
            symptom: None,
        };
        let plan = self.chaos_plan.as_ref();
        let mut meta = HtmlReportMeta {
            title: test,
            replay_command,
            failure: Some(&failure),
            duration: self.at,
            fault_spans: plan
                .map(|plan| plan.fault_spans.clone())
                .unwrap_or_default(),
            views: self.views.clone(),
            shown_until: Some(self.last_change() + IDLE_TIME_SHOWN),
            ..HtmlReportMeta::default()
        };
        let directory = report_directory(&env::current_exe()?);
        fs::create_dir_all(&directory)?;
        let name = test
            .replace("::", "-")
            .replace(|c: char| !c.is_alphanumeric() && c != '_', "-");
        let file = directory.join(format!("{name}-{seed}.html"));
        meta.transcript_file = write_long_transcript(&file, &self.transcript, &meta)?;
        fs::write(&file, page(&self.transcript, &meta))?;
        Ok(file)
    }
}

/// Reports go at the top of the build directory, which Cargo tags as a cache. If there is no tag,
/// they go next to the program.
fn report_directory(program: &Path) -> PathBuf {
    const NAME: &str = "phalanx-reports";
    program
        .ancestors()
        .find(|directory| directory.join("CACHEDIR.TAG").exists())
        .map_or_else(|| program.with_file_name(NAME), |build| build.join(NAME))
}

const fn is_log(entry: &TranscriptEntry) -> bool {
    matches!(entry, TranscriptEntry::Log { .. })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_directory_ignores_build_layout() {
        let target = tempfile::tempdir().unwrap();
        let target = target.path();
        fs::write(target.join("CACHEDIR.TAG"), "").unwrap();
        for program in ["debug/deps/shop-1f", "debug/build/shop/1f/out/shop-1f"] {
            let directory = report_directory(&target.join(program));
            assert_eq!(directory, target.join("phalanx-reports"));
        }
    }
}
