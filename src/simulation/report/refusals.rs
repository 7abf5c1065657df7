//! Finds a run's refused joins, and lists them among its faults.

use serde::Serialize;

use super::impact::{FaultImpact, format_start, millis};
use crate::model::nodes::abbreviate_names;
use crate::transcript::{RefusalKind, Transcript, TranscriptEntry};
use phalanx_common::RefusalCode;
use phalanx_protocol::Event;

/// All the joins that were refused with one code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RefusedJoins {
    /// Why the joins were refused.
    pub code: RefusalCode,
    /// When the first join was refused, measured from the start of the run.
    pub at_ms: u64,
    /// The nodes that tried to join.
    pub nodes: Vec<String>,
}

/// Returns a run's refused joins, grouped by code so that retries don't flood the timeline.
#[must_use]
pub fn refused_joins(transcript: &Transcript) -> Vec<RefusedJoins> {
    let refusals = transcript.entries().iter().filter_map(|entry| match entry {
        TranscriptEntry::Refusal(refusal) if refusal.kind == RefusalKind::Join => {
            Some((refusal.at, refusal.node, refusal.code))
        }
        // With `joinRetryRefused`, a node in the wrong TLS mode reports this instead.
        TranscriptEntry::Event { at, node, event }
            if matches!(**event, Event::TlsModeMismatch { .. }) =>
        {
            Some((*at, *node, RefusalCode::SecurityMismatch))
        }
        _ => None,
    });
    let mut groups: Vec<RefusedJoins> = Vec::new();
    for (at, node, code) in refusals {
        let node = transcript.name_of(node).to_owned();
        match groups.iter_mut().find(|group| group.code == code) {
            Some(group) if group.nodes.contains(&node) => {}
            Some(group) => group.nodes.push(node),
            None => groups.push(RefusedJoins {
                code,
                at_ms: millis(transcript.elapsed(at)),
                nodes: vec![node],
            }),
        }
    }
    groups
}

/// A fault or refusal, as shown in the terminal and the report.
#[derive(Clone, Debug, Serialize)]
pub struct TimelineRow {
    /// When it happened.
    pub start: String,
    /// What happened.
    pub cause: String,
    /// How the cluster reacted.
    pub effect: String,
}

/// Describes faults and refused joins in chronological order.
#[must_use]
pub fn timeline_rows(impacts: &[FaultImpact], refusals: &[RefusedJoins]) -> Vec<TimelineRow> {
    let faults = impacts.iter().map(|it| (it.at_ms, it.cause(), it.effect()));
    let joins = refusals.iter().map(|it| {
        let nodes = abbreviate_names(it.nodes.iter().map(String::as_str));
        let cause = format!("{nodes} tried to join");
        (it.at_ms, cause, format!("refused with {}", it.code))
    });
    let mut rows: Vec<_> = faults.chain(joins).collect();
    rows.sort_by_key(|(at_ms, ..)| *at_ms);
    let row = |(at_ms, cause, effect)| TimelineRow {
        start: format_start(at_ms),
        cause,
        effect,
    };
    rows.into_iter().map(row).collect()
}
