//! Builds the JSON data embedded in the report.
//!
//! Times are in microseconds since the start of the run, and nodes are numbered in the order they
//! were added.

use std::cmp::Reverse;
use std::time::Duration;

use serde_json::{Value, json};

use super::impact::{FaultImpact, millis};
use super::lines::{Omission, lines, share_phrases};
use super::refusals::{refused_joins, timeline_rows};
use super::timeline::{ChartSeries, entries_until, micros};
use crate::model::nodes::NodeId;
use crate::scenario::{ExpectationLine, FailedRule, FaultSpan, ScenarioFailure, TlsUsage};
use crate::transcript::{FaultPhase, PacketOutcome, Transcript, TranscriptEntry};
use phalanx_common::{escape_line, needs_escaping};

/// The maximum number of messages in a report. The report notes when any were omitted.
const MESSAGES_MAX: usize = 200_000;
/// The largest cluster whose lanes stay in node order.
const UNSORTED_LANES_MAX: usize = 12;

/// Report details that aren't available from the transcript.
#[derive(Clone, Debug, Default)]
pub struct HtmlReportMeta<'a> {
    /// The report's title.
    pub title: &'a str,
    /// A one- or two-sentence description of the run.
    pub description: &'a str,
    /// Whether the nodes used TLS, if known.
    pub tls: Option<TlsUsage>,
    /// A command that reproduces the run.
    pub replay_command: &'a str,
    /// The run's expectations. If `failure` refers to one of them, it is marked as failed.
    pub expectations: Vec<ExpectationLine>,
    /// Whether the run checked the protocol invariants.
    pub checks_invariants: bool,
    /// The failed invariant or expectation, or `None` if the run succeeded.
    pub failure: Option<&'a ScenarioFailure>,
    /// How long the run was planned to last.
    pub duration: Duration,
    /// How long the run really lasted, including any recovery check. A failed run's report ends at
    /// the failure instead.
    pub elapsed: Duration,
    /// Node faults to draw, in addition to the network faults recorded in the transcript.
    pub fault_spans: Vec<FaultSpan>,
    /// The cluster's reaction to each fault, as measured by `fault_impacts`.
    pub impacts: &'a [FaultImpact],
    /// Each node's final view, one line per node.
    pub views: Vec<String>,
    /// Where the initially visible time range ends.
    ///
    /// If `None`, the page opens on the seconds around the failure. For a successful run, it opens
    /// on the whole run.
    pub shown_until: Option<Duration>,
    /// Whether to link to an `index.html` in the same directory.
    pub has_index: bool,
    /// The name of the file in the same directory that contains the whole transcript, as returned by
    /// [`write_long_transcript`](super::write_long_transcript).
    pub transcript_file: Option<String>,
}

pub(super) fn data(transcript: &Transcript, meta: &HtmlReportMeta<'_>) -> Value {
    let end = run_length(transcript, meta);
    let entries = entries_until(transcript, micros(end));
    let faults = fault_spans(transcript, meta);
    let series = ChartSeries::new(transcript, micros(end));
    let omission = Omission::of(transcript, entries);
    let skipped = omission.map_or(0, |it| it.count);
    let lines: Vec<_> = lines(transcript, entries, &faults, meta.failure, skipped).collect();
    let (phrases, lines) = share_phrases(&lines);
    let (messages, total_messages) = messages(transcript, entries);
    let mut refusals = refused_joins(transcript);
    refusals.retain(|it| it.at_ms <= millis(end));
    let mut data = json!({
        "title": escape_line(meta.title),
        "about": meta.description,
        "expectations": expectations(meta),
        "replay": meta.replay_command,
        // Use a string, since JavaScript numbers can't hold 64-bit integers.
        "seed": transcript.seed().to_string(),
        "trace_hash": format!("{:016x}", transcript.trace_hash()),
        // The planned duration. A failure ends the run sooner, and the recovery check later.
        "length": micros(meta.duration),
        "end": micros(end).max(1),
        "failure": meta.failure.map(|failure| json!({
            "rule": failure.rule.to_string(),
            "message": failure.message,
            "at": micros(failure.at),
            "node": failure.node.map(NodeId::index),
        })),
        "nodes": transcript.names().collect::<Vec<_>>(),
        "tls": meta.tls.map(|tls| tls.to_string()),
        "faults": faults.iter().map(fault_json).collect::<Vec<_>>(),
        "impacts": timeline_rows(meta.impacts, &refusals),
        "activities": series.activities,
        "statuses": series.statuses,
        "views": meta.views,
        "shown_until": meta.shown_until.map(micros),
        "has_index": meta.has_index,
        "lanes": series.views.lanes,
        "lane_order": lane_order(transcript, node_faults(meta, end), &series),
        "observers": series.views.observers,
        "curve": series.views.convergence,
        "merge_window": series.views.merge_window,
        "phrases": phrases,
        // Each entry is `[time, mark, indices into the phrases, index into the faults or null]`.
        "entries": lines,
        "omitted": omission,
        "transcript_file": meta.transcript_file,
        // Each message is `[time, sender, recipient, kind, bytes, arrival time or "lost" or "held"]`.
        "messages": messages,
        "messages_total": total_messages,
    });
    escape_controls(&mut data);
    data
}

/// Returns when the run stopped. Expectations are checked periodically, so the transcript may
/// continue briefly after a failure, but the report doesn't.
pub(super) fn run_length(transcript: &Transcript, meta: &HtmlReportMeta<'_>) -> Duration {
    if let Some(failure) = meta.failure {
        return failure.at;
    }
    let last = transcript.entries().last();
    let last = last.map_or(Duration::ZERO, |entry| transcript.elapsed(entry.at()));
    meta.duration.max(meta.elapsed).max(last)
}

/// Makes control characters visible, except for line breaks, so that they can't reorder the text.
fn escape_controls(value: &mut Value) {
    match value {
        Value::String(text) if text.contains(needs_escaping) => {
            *text = text.lines().map(escape_line).collect::<Vec<_>>().join("\n");
        }
        Value::Array(items) => items.iter_mut().for_each(escape_controls),
        Value::Object(fields) => fields.values_mut().for_each(escape_controls),
        _ => {}
    }
}

/// Lists each expectation and whether it failed, with a final line for the invariants.
fn expectations(meta: &HtmlReportMeta<'_>) -> Vec<Value> {
    let rule = meta.failure.map(|failure| &failure.rule);
    let failed = rule.and_then(FailedRule::expectation);
    let line = |text: &str, has_failed: bool| json!({ "text": text, "failed": has_failed });
    let stated = meta.expectations.iter();
    let stated = stated.map(|it| line(&it.text, failed == Some(it.id)));
    let invariants = line(
        "at all times: the protocol invariants hold",
        matches!(rule, Some(FailedRule::Invariant(_))),
    );
    stated
        .chain(meta.checks_invariants.then_some(invariants))
        .collect()
}

/// Returns the planned node faults that had begun by `end`.
fn node_faults<'a>(
    meta: &'a HtmlReportMeta<'_>,
    end: Duration,
) -> impl Iterator<Item = &'a FaultSpan> {
    let end = end.min(meta.duration);
    meta.fault_spans.iter().filter(move |it| it.from <= end)
}

/// Lists the network faults, followed by the node faults. A fault that outlasted the run has no end
/// time.
pub(super) fn fault_spans(transcript: &Transcript, meta: &HtmlReportMeta<'_>) -> Vec<FaultSpan> {
    let end = run_length(transcript, meta);
    let mut spans = Vec::new();
    for entry in entries_until(transcript, micros(end)) {
        let TranscriptEntry::Fault { at, fault, phase } = entry else {
            continue;
        };
        let at = transcript.elapsed(*at);
        match phase {
            FaultPhase::Begins { rule, text } => spans.push(FaultSpan {
                text: text.to_string(),
                from: at,
                to: None,
                nodes: rule.nodes(),
            }),
            FaultPhase::Ends => spans[fault.0].to = Some(at),
        }
    }
    // A fault with several effects, such as loss and latency, has a rule for each.
    spans.dedup();
    spans.extend(node_faults(meta, end).map(|span| FaultSpan {
        to: span.to.filter(|to| *to <= end),
        ..span.clone()
    }));
    spans
}

fn fault_json(span: &FaultSpan) -> Value {
    json!({
        "text": span.text,
        "from": micros(span.from),
        "to": span.to.map(micros),
        "nodes": span.nodes.iter().map(|node| node.index()).collect::<Vec<_>>(),
    })
}

/// Orders the nodes from top to bottom. A large cluster starts with the nodes that a majority saw
/// as dead, and is otherwise sorted by how many of each node's links the faults affect.
fn lane_order<'a>(
    transcript: &Transcript,
    node_faults: impl Iterator<Item = &'a FaultSpan>,
    series: &ChartSeries,
) -> Vec<usize> {
    let count = transcript.names().len();
    let mut order: Vec<_> = (0..count).collect();
    if count <= UNSORTED_LANES_MAX {
        return order;
    }
    let nodes = || (0..).map(NodeId).take(count);
    let mut affected = vec![0; count];
    for node in node_faults.flat_map(|span| &span.nodes) {
        affected[node.index()] += count - 1;
    }
    for entry in transcript.entries() {
        if let TranscriptEntry::Fault { phase, .. } = entry
            && let FaultPhase::Begins { rule, .. } = phase
        {
            let is_hit = |a, b| rule.links.contains(a, b) || rule.links.contains(b, a);
            for node in nodes() {
                affected[node.index()] += nodes().filter(|peer| is_hit(node, *peer)).count();
            }
        }
    }
    let has_died = |node: usize| {
        let mut samples = series.views.lanes[node].steps().iter();
        samples.any(|(_, [_, _, dead, ..])| 2 * *dead as usize > count)
    };
    order.sort_by_cached_key(|node| Reverse((has_died(*node), affected[*node])));
    order
}

/// Returns the most recent messages and the total number sent.
fn messages(transcript: &Transcript, entries: &[TranscriptEntry]) -> (Vec<Value>, usize) {
    let sent = entries.iter().filter_map(|entry| match entry {
        TranscriptEntry::Sent(sent) => Some(sent),
        _ => None,
    });
    let total = sent.clone().count();
    let rows = sent.skip(total.saturating_sub(MESSAGES_MAX)).map(|sent| {
        let at = transcript.elapsed(sent.at);
        let arrives = match sent.outcome {
            PacketOutcome::Arrives(after) => json!(micros(at + after)),
            PacketOutcome::ArrivesTwice(one, other) => json!(micros(at + one.min(other))),
            PacketOutcome::Lost => json!("lost"),
            PacketOutcome::Held => json!("held"),
        };
        let from = sent.from.index();
        let to = sent.to.index();
        json!([micros(at), from, to, sent.kind.as_str(), sent.len, arrives])
    });
    (rows.collect(), total)
}
