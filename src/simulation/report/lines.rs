//! Builds the lines of a report's transcript.
//!
//! Only view changes and log lines are ever omitted, oldest first.

use std::collections::{BTreeSet, HashMap};
use std::iter;

use serde::Serialize;
use serde_json::{Value, json};

use super::timeline::micros;
use crate::scenario::{FaultSpan, ScenarioFailure};
use crate::transcript::{FaultLine, ProcessState, Transcript, TranscriptEntry};

/// The number of entries beyond which a page starts to omit some.
const ENTRIES_MAX: usize = 20_000;

pub(super) struct Line {
    pub(super) at: u64,
    /// The line's CSS class. The page never folds away a `fault` or a `violation`.
    mark: &'static str,
    pub(super) text: String,
    /// The index of the fault that the line is about.
    fault: Option<usize>,
}

/// The view changes and log lines that don't fit into a page.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Omission {
    pub(super) count: usize,
    /// The time of the last omitted line.
    until: u64,
}

impl Omission {
    /// Returns `None` if all of the `entries` fit.
    pub(super) fn of(transcript: &Transcript, entries: &[TranscriptEntry]) -> Option<Self> {
        let listed = entries.iter().filter(|entry| is_listed(entry));
        let surplus = listed.count().saturating_sub(ENTRIES_MAX);
        let omitted = entries.iter().filter(|it| is_expendable(it)).take(surplus);
        let (last, count) = omitted.zip(1..).last()?;
        let until = micros(transcript.elapsed(last.at()));
        Some(Self { count, until })
    }
}

/// Network faults are listed from their spans instead, just like node faults.
const fn is_listed(entry: &TranscriptEntry) -> bool {
    !matches!(
        entry,
        TranscriptEntry::Sent(_) | TranscriptEntry::Fault { .. }
    )
}

const fn is_expendable(entry: &TranscriptEntry) -> bool {
    matches!(
        entry,
        TranscriptEntry::Change(_) | TranscriptEntry::Log { .. }
    )
}

/// Returns the lines in order, without the first `skipped` view changes and log lines.
pub(super) fn lines(
    transcript: &Transcript,
    entries: &[TranscriptEntry],
    faults: &[FaultSpan],
    failure: Option<&ScenarioFailure>,
    skipped: usize,
) -> impl Iterator<Item = Line> {
    let mut faults = fault_lines(faults).into_iter().peekable();
    let mut others = entry_lines(transcript, entries, skipped).peekable();
    let merged = iter::from_fn(move || {
        let next = others.peek().map_or(u64::MAX, |line| line.at);
        let fault = faults.next_if(|line| line.at <= next);
        fault.or_else(|| others.next())
    });
    // The transcript records invariant violations but not failed expectations.
    let is_violation = |entry| matches!(entry, &TranscriptEntry::Violation { .. });
    let unrecorded = failure.filter(|_| !entries.iter().any(is_violation));
    merged.chain(unrecorded.map(|failure| Line {
        at: micros(failure.at),
        mark: "violation",
        text: format!("!! {}: {}", failure.rule, failure.message),
        fault: None,
    }))
}

fn fault_lines(faults: &[FaultSpan]) -> Vec<Line> {
    let mut edges = Vec::new();
    for (index, FaultSpan { text, from, to, .. }) in faults.iter().enumerate() {
        if *to == Some(*from) {
            edges.push((*from, FaultLine::Occurs(text), index));
        } else {
            edges.push((*from, FaultLine::Begins(text), index));
            edges.extend(to.map(|to| (to, FaultLine::Ends(text), index)));
        }
    }
    edges.sort_by_key(|(at, line, _)| (*at, !matches!(line, FaultLine::Ends(_))));
    let line = |(at, line, index): (_, FaultLine<'_>, _)| Line {
        at: micros(at),
        mark: "fault",
        text: line.to_string(),
        fault: Some(index),
    };
    edges.into_iter().map(line).collect()
}

fn entry_lines(
    transcript: &Transcript,
    entries: &[TranscriptEntry],
    mut skipped: usize,
) -> impl Iterator<Item = Line> {
    let kept = entries.iter().filter(move |entry| {
        let is_skipped = skipped > 0 && is_expendable(entry);
        skipped -= usize::from(is_skipped);
        is_listed(entry) && !is_skipped
    });
    let mut started = BTreeSet::new();
    kept.map(move |entry| {
        let mark = match entry {
            TranscriptEntry::Node {
                node,
                activity: Some(ProcessState::Up),
                ..
            } if !started.contains(node) => {
                started.insert(*node);
                ""
            }
            // A test can crash or pause a node without a plan, leaving no other trace of the fault.
            TranscriptEntry::Node { .. } => "fault",
            TranscriptEntry::Log { .. } => "log",
            TranscriptEntry::Violation { .. } => "violation",
            _ => "",
        };
        Line {
            at: micros(transcript.elapsed(entry.at())),
            mark,
            text: transcript.describe_entry(entry),
            fault: None,
        }
    })
}

/// Splits the lines at their punctuation and stores each distinct phrase once. View changes make up
/// most of a large report, and this shrinks them to about a third.
pub(super) fn share_phrases(lines: &[Line]) -> (Vec<&str>, Vec<Value>) {
    let mut phrases = Vec::new();
    let mut indices = HashMap::new();
    let mut rows = Vec::new();
    for Line {
        at,
        mark,
        text,
        fault,
    } in lines
    {
        let parts = text.split_inclusive([':', ',', '(']).map(|phrase| {
            *indices.entry(phrase).or_insert_with(|| {
                phrases.push(phrase);
                phrases.len() - 1
            })
        });
        rows.push(json!([at, mark, parts.collect::<Vec<_>>(), fault]));
    }
    (phrases, rows)
}
