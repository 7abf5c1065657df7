//! Checks that a leave only reports lost work if the history shows a cause for it.
//!
//! The warning may only mention handlers, calls or streams if any were active in the last
//! [`WIND_DOWN_TIME`] ([`DETECTION_TIME`] if the peer stopped or the link wasn't clean). The same
//! goes for replies, counting from any point in the leave. It may only mention metadata that changed
//! during the leave, in the [`RECENT_METADATA_TIME`] before it, or while the node had no clean link.

use std::time::Duration;

use super::faults::{before, overlaps};
use super::history::{Leave, Life, NEVER};
use super::promises::{DETECTION_TIME, Run};
use super::secs;
use crate::{NodeId, TranscriptEntry};

/// How long a leave treats a metadata change as recent, plus a second for publishing it.
const RECENT_METADATA_TIME: Duration = secs(6);
/// How long work can outlive its caller on a clean link, for example because a handler is sleeping.
const WIND_DOWN_TIME: Duration = secs(2);

impl Run<'_> {
    /// Checks a leave's warning and result against the history, and describes any mismatch.
    pub(super) fn false_report(&self, leaver: &Life, leave: Leave) -> Option<String> {
        let who = format!("{leaver}, which leaves at {:?},", leave.at);
        let warning = self.lost_work_warning(leaver, leave);
        if warning.is_some() != leave.has_timed_out {
            return Some(format!("{who} logs {warning:?}, but its result disagrees"));
        }
        let (at, text) = warning?;
        let reports_metadata = field(text, "unconfirmed_metadata") != Some("false");
        let reports_work = ["handlers", "calls", "streams"]
            .iter()
            .any(|name| field(text, name) != Some("0"));
        let reports_replies = field(text, "unconfirmed_replies_to").is_some();
        let mut during_leave = (0..)
            .map(|step| leave.at + secs(step))
            .take_while(|time| *time < at)
            .chain([at]);
        let is_false = reports_metadata && !self.has_recent_metadata(leaver, leave)
            || reports_replies && !during_leave.any(|time| self.has_work(leaver, time))
            || reports_work && !self.has_work(leaver, at);
        is_false.then(|| format!("{who} has no cause to log at {at:?}: {text}"))
    }

    fn lost_work_warning(&self, leaver: &Life, leave: Leave) -> Option<(Duration, &str)> {
        self.transcript.entries().iter().find_map(|entry| {
            let TranscriptEntry::Log { at, node, text } = entry else {
                return None;
            };
            let at = self.transcript.elapsed(*at);
            let is_match = *node == Some(leaver.id.member)
                && (leave.at..=leaver.ended_at).contains(&at)
                && field(text, "unconfirmed_metadata").is_some();
            is_match.then_some((at, &**text))
        })
    }

    /// Returns `true` if the node may have published metadata during its leave or shortly before.
    fn has_recent_metadata(&self, leaver: &Life, leave: Leave) -> bool {
        leaver.metadata_changed_at.is_some_and(|changed_at| {
            // A node postpones publishing while it can't hear from anyone.
            let window = before(changed_at + secs(1), RECENT_METADATA_TIME);
            let mut peers = self.running(window.clone());
            changed_at + RECENT_METADATA_TIME >= leave.at
                || !peers.any(|peer| peer.id != leaver.id && self.is_clean(leaver, peer, &window))
        })
    }

    /// Returns `true` if the node may have had a message or stream in flight, in either direction,
    /// at time `at`.
    fn has_work(&self, leaver: &Life, at: Duration) -> bool {
        let lives = &self.history.lives;
        let messages = self.history.messages.iter().map(|((_, to), message)| {
            let end = message.outcome.as_ref().map_or(NEVER, |(end, _)| *end);
            (&lives[message.sender], message.sent_at..=end, *to)
        });
        let others = lives.iter().flat_map(|life| {
            let spans = life.bursts.iter().chain(&life.streams);
            spans.map(move |(span, to)| (life, span.clone(), *to))
        });
        messages.chain(others).any(|(sender, span, to)| {
            let peer = match leaver.id.member {
                member if member == sender.id.member => to,
                member if member == to => sender.id.member,
                _ => return false,
            };
            let span = *span.start()..=sender.ended_at.min(*span.end());
            overlaps(&span, &before(at, self.wind_down_time(leaver, peer, at)))
        })
    }

    /// Returns how long the node may take to learn that its work with `member` is over.
    fn wind_down_time(&self, leaver: &Life, member: NodeId, at: Duration) -> Duration {
        let window = before(at, DETECTION_TIME);
        let mut lives = self.history.lives.iter();
        let has_ended = lives.any(|it| it.id.member == member && window.contains(&it.ended_at));
        if !has_ended && self.faults.is_clean(leaver.id.member, member, &window) {
            WIND_DOWN_TIME
        } else {
            DETECTION_TIME
        }
    }
}

/// Returns the value of a `name=value` field in a log line.
fn field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.split_whitespace()
        .find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
}
