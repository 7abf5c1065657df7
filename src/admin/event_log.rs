//! [`EventLog`]: buffers recent events, so that clients can resume a stream.
//!
//! One task reads the node's events, and stores the text that all readers get. A reader has only a
//! position in this log, so a hundred readers cost the node no more than one.
//!
//! Unauthenticated peers can cause refusals. Therefore refusals have a separate limit, and cannot
//! evict other events.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::responses::MemberView;
use crate::responses::{EventView, SnapshotView};
use phalanx_gossip::event::Event;
use phalanx_node::{AdminHandle, EventStream, Node, StreamItem};
use phalanx_time::Timestamp;

/// The maximum number of buffered events, not counting refusals.
const EVENTS_MAX: usize = 1_024;
/// The maximum number of buffered refusals.
const REFUSALS_MAX: usize = 256;

/// The last events of a node.
#[derive(Debug)]
pub(super) struct EventLog {
    /// A number that distinguishes the events of this process from those of an earlier one.
    generation: u64,
    has_tls: bool,
    buffer: Mutex<EventBuffer>,
    last: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct EventBuffer {
    events: VecDeque<Arc<EventLogEntry>>,
    /// Events other than refusals may be missing up to this sequence number.
    lost_through: u64,
}

/// One event.
#[derive(Debug)]
pub(super) struct EventLogEntry {
    pub(super) seq: u64,
    pub(super) view: EventView,
    /// `view` as JSON.
    pub(super) json: String,
}

/// The events after a sequence number.
#[derive(Debug)]
pub(super) enum EventBacklog {
    /// These events. The list may be empty.
    Entries(Vec<Arc<EventLogEntry>>),
    /// Some events were evicted. The value counts all events after the sequence number.
    Lagged(u64),
}

impl EventLog {
    /// Returns an empty log. `generation` distinguishes this process from others.
    pub(super) fn new(generation: u64, has_tls: bool) -> Self {
        Self {
            generation,
            has_tls,
            buffer: Mutex::default(),
            last: watch::Sender::new(0),
        }
    }

    /// Stores events until the node has ended.
    pub(super) async fn record_from(&self, mut events: EventStream) {
        while let Some(event) = events.next().await {
            match event {
                StreamItem::Event(event) => self.push(events.position(), events.at(), &event),
                StreamItem::Snapshot(_) => self.skip(events.position()),
                // A snapshot follows missed events, and has the number of the last one.
                _ => {}
            }
        }
    }

    /// Returns the id of the event with this sequence number.
    pub(super) fn id(&self, seq: u64) -> String {
        format!("{}-{seq}", self.generation)
    }

    /// Returns the sequence number of the event with this id, or `None` if it is not from this
    /// process.
    pub(super) fn parse_id(&self, id: &str) -> Option<u64> {
        let (generation, seq) = id.split_once('-')?;
        let seq = seq.parse().ok()?;
        (generation.parse() == Ok(self.generation) && seq <= self.last()).then_some(seq)
    }

    /// Returns the sequence number of the last event.
    pub(super) fn last(&self) -> u64 {
        *self.last.borrow()
    }

    /// Returns all stored events.
    pub(super) fn all(&self) -> Vec<Arc<EventLogEntry>> {
        self.buffer().after(0)
    }

    /// Returns the events after this sequence number. Refusals are in the list only as far as they
    /// are stored.
    pub(super) fn after(&self, seq: u64) -> EventBacklog {
        let buffer = self.buffer();
        if seq < buffer.lost_through {
            EventBacklog::Lagged(self.last().saturating_sub(seq))
        } else {
            EventBacklog::Entries(buffer.after(seq))
        }
    }

    /// Waits for an event after this sequence number. If the node has ended, this waits forever.
    pub(super) async fn wait_after(&self, seq: u64) {
        let mut last = self.last.subscribe();
        let _ = last.wait_for(|last| *last > seq).await;
    }

    /// Returns the whole view, and the number of the last event before it.
    pub(super) fn snapshot(&self, node: &Node) -> (u64, SnapshotView) {
        let (seq, members) = AdminHandle::new(node).snapshot();
        let view = SnapshotView {
            id: self.id(seq),
            members: MemberView::all(&members),
        };
        (seq, view)
    }

    fn push(&self, seq: u64, at: Timestamp, event: &Event) {
        let view = EventView::new(self.id(seq), at, event, self.has_tls);
        let json = serde_json::to_string(&view).expect("an event should serialize");
        self.buffer()
            .push(Arc::new(EventLogEntry { seq, view, json }));
        self.last.send_replace(seq);
    }

    /// Marks events up to this number as lost, unless they are stored.
    fn skip(&self, seq: u64) {
        self.buffer().lost_through = seq;
        self.last.send_replace(seq);
    }

    fn buffer(&self) -> MutexGuard<'_, EventBuffer> {
        self.buffer.lock()
    }
}

impl EventBuffer {
    fn push(&mut self, entry: Arc<EventLogEntry>) {
        let is_refusal = entry.view.is_refusal();
        self.events.push_back(entry);
        let is_same_class = |entry: &Arc<EventLogEntry>| entry.view.is_refusal() == is_refusal;
        let capacity = if is_refusal { REFUSALS_MAX } else { EVENTS_MAX };
        if self
            .events
            .iter()
            .filter(|entry| is_same_class(entry))
            .count()
            > capacity
            && let Some(oldest) = self.events.iter().position(is_same_class)
            && let Some(oldest) = self.events.remove(oldest)
            && !is_refusal
        {
            self.lost_through = self.lost_through.max(oldest.seq);
        }
    }

    /// Returns the events with a higher number, in their order.
    fn after(&self, seq: u64) -> Vec<Arc<EventLogEntry>> {
        let first = self.events.partition_point(|entry| entry.seq <= seq);
        self.events.iter().skip(first).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use phalanx_gossip::wire::refusal::RefusalCode;

    fn log_with(events: u64) -> EventLog {
        let log = EventLog::new(7, false);
        for seq in 1..=events {
            log.push(seq, Timestamp::ZERO, &Event::Ready);
        }
        log
    }

    fn seqs(backlog: EventBacklog) -> Result<Vec<u64>, u64> {
        match backlog {
            EventBacklog::Entries(entries) => Ok(entries.iter().map(|entry| entry.seq).collect()),
            EventBacklog::Lagged(count) => Err(count),
        }
    }

    #[test]
    fn event_log_resumes_after_last_seen_event() {
        let log = log_with(5);
        assert_eq!(seqs(log.after(3)), Ok(vec![4, 5]));
        assert_eq!(seqs(log.after(5)), Ok(vec![]));
    }

    #[test]
    fn event_log_tells_slow_reader_about_evicted_events() {
        let capacity = EVENTS_MAX as u64;
        let log = log_with(capacity + 10);
        assert_eq!(seqs(log.after(9)), Err(capacity + 1));
        assert_eq!(seqs(log.after(10)).map(|all| all.len()), Ok(EVENTS_MAX));
    }

    #[test]
    fn refusal_events_evict_only_other_refusals() {
        let log = log_with(1);
        let refused = Event::refused(
            "127.0.0.1:1".parse().unwrap(),
            None,
            RefusalCode::ProtocolViolation,
            true,
            None,
        );
        let last = 1 + 2 * EVENTS_MAX as u64;
        for seq in 2..=last {
            log.push(seq, Timestamp::ZERO, &refused);
        }
        let newest = last - REFUSALS_MAX as u64 + 1..=last;
        let expected: Vec<u64> = std::iter::once(1).chain(newest.clone()).collect();
        assert_eq!(seqs(log.after(0)), Ok(expected));
        assert_eq!(seqs(log.after(1)), Ok(newest.collect()));
        assert_eq!(seqs(log.after(last)), Ok(vec![]));
    }

    #[test]
    fn event_log_reports_skipped_events_and_keeps_older() {
        let log = log_with(5);
        log.skip(9);
        log.push(10, Timestamp::ZERO, &Event::Ready);
        let all: Vec<u64> = log.all().iter().map(|entry| entry.seq).collect();
        assert_eq!(all, [1, 2, 3, 4, 5, 10]);
        assert_eq!(seqs(log.after(5)), Err(5));
        assert_eq!(seqs(log.after(9)), Ok(vec![10]));
    }

    #[test]
    fn event_log_rejects_foreign_or_malformed_ids() {
        let log = log_with(5);
        for (id, expected) in [
            ("7-5", Some(5)),
            ("7-0", Some(0)),
            ("7-6", None),
            ("8-5", None),
            ("7", None),
            ("", None),
            ("7-x", None),
        ] {
            assert_eq!(log.parse_id(id), expected, "{id:?}");
        }
    }
}
