//! [`Transcript`]: the events of a run, in order, and the trace hash. Equal runs have the same
//! hash.
//!
//! Each [`TranscriptEntry`] is a value, and [`Transcript`] prints them as text.
//! [`TranscriptDetail`] decides which entries are recorded.
//!
//! The trace hash covers every entry, even if it is not recorded. It also covers the time,
//! recipient, kind and length of every packet that reached a node. It does not cover payloads,
//! because some keys make random signatures.

mod entry;
mod hash;
mod text;

pub use entry::{
    ChangeCause, FaultPhase, ObservedChange, PacketOutcome, ProcessState, RefusalEntry,
    RefusalKind, SentPacket, TranscriptDetail, TranscriptEntry,
};

use std::time::Duration;

use self::hash::{TraceEventKind, TraceHash};
use crate::model::nodes::NodeId;
use crate::model::traffic::PacketKind;
use phalanx_gossip::event::Event;
use phalanx_gossip::member::MemberId;
use phalanx_time::Timestamp;

/// The events of a run. It prints as text, with one line for each entry.
#[derive(Clone, Debug)]
pub struct Transcript {
    seed: u64,
    start: Timestamp,
    detail: TranscriptDetail,
    names: Vec<MemberId>,
    entries: Vec<TranscriptEntry>,
    hash: TraceHash,
    changes_len: u64,
}

impl Transcript {
    pub(super) fn new(seed: u64, start: Timestamp, detail: TranscriptDetail) -> Self {
        Self {
            seed,
            start,
            detail,
            names: Vec::new(),
            entries: Vec::new(),
            hash: TraceHash::default(),
            changes_len: 0,
        }
    }

    pub(super) fn add_node(&mut self, name: &MemberId) {
        self.names.push(name.clone());
    }

    /// Changes the name of a node, also in earlier entries.
    pub(super) fn rename(&mut self, node: NodeId, name: MemberId) {
        self.names[node.index()] = name;
    }

    /// Adds an entry that is recorded at any level of detail. The hash covers its text, and
    /// therefore all its fields.
    pub(super) fn push(&mut self, entry: TranscriptEntry) {
        let text = self.format_entry(&entry);
        self.hash.add(entry.at(), TraceEventKind::Text, 0, &[]);
        self.hash.add_text(&text);
        self.entries.push(entry);
    }

    /// Adds an event that changes no view. If the event concerns a member, `about` is that member's
    /// node, because the transcript may use another name for it.
    pub(super) fn record_event(
        &mut self,
        at: Timestamp,
        node: NodeId,
        event: &Event,
        about: Option<NodeId>,
    ) {
        let name = about.map(|about| self.id_of(about).clone());
        let event = Box::new(match (event, name) {
            (Event::UdpReachable(_), Some(name)) => Event::UdpReachable(name),
            (Event::UdpUnreachable(_), Some(name)) => Event::UdpUnreachable(name),
            (event, _) => event.clone(),
        });
        self.push(TranscriptEntry::Event { at, node, event });
    }

    /// Adds an event of a node, and its new activity if that has changed.
    pub(super) fn record_node_event(
        &mut self,
        at: Timestamp,
        node: NodeId,
        activity: Option<ProcessState>,
        text: &str,
    ) {
        self.push(TranscriptEntry::Node {
            at,
            node,
            activity,
            text: text.into(),
        });
    }

    pub(super) fn record_change(&mut self, change: ObservedChange) {
        self.changes_len += 1;
        let version = change.to;
        let numbers = [
            change.subject.0.into(),
            version.generation.get(),
            version.incarnation.get().into(),
            version.state as u64,
        ];
        let observer = change.observer.0.into();
        self.hash
            .add(change.at, TraceEventKind::Change, observer, &numbers);
        if self.detail >= TranscriptDetail::Views {
            self.entries.push(TranscriptEntry::Change(change));
        }
    }

    /// Adds a log line. The hash does not cover it, because it may contain random keys.
    pub(super) fn record_log(&mut self, at: Timestamp, node: Option<NodeId>, text: &str) {
        let text = text.into();
        self.entries.push(TranscriptEntry::Log { at, node, text });
    }

    /// Adds a packet that was sent. The hash covers it when it arrives.
    pub(super) fn record_sent(&mut self, sent: SentPacket) {
        if self.detail >= TranscriptDetail::Packets {
            self.entries.push(TranscriptEntry::Sent(sent));
        }
    }

    /// Counts a packet that reached a node.
    pub(super) fn record_delivery(
        &mut self,
        at: Timestamp,
        node: NodeId,
        kind: PacketKind,
        len: usize,
    ) {
        let numbers = [kind as u64, len as u64];
        self.hash
            .add(at, TraceEventKind::Delivery, node.0.into(), &numbers);
    }

    /// Returns the seed of the run.
    #[must_use]
    pub const fn seed(&self) -> u64 {
        self.seed
    }

    /// Returns the start of the run. The times in a printed transcript count from here.
    #[must_use]
    pub const fn start(&self) -> Timestamp {
        self.start
    }

    /// Returns the time that has passed since the start of the run.
    #[must_use]
    pub const fn elapsed(&self, at: Timestamp) -> Duration {
        at.saturating_since(self.start)
    }

    /// Returns the events so far, in order.
    #[must_use]
    pub fn entries(&self) -> &[TranscriptEntry] {
        &self.entries
    }

    /// Returns the number of changes of views, including those that are not recorded.
    #[must_use]
    pub const fn changes_len(&self) -> u64 {
        self.changes_len
    }

    /// Returns the changes of views, in order. There are none below [`TranscriptDetail::Views`].
    pub fn changes(&self) -> impl Iterator<Item = &ObservedChange> {
        self.changes_since(0)
    }

    /// Returns the same changes, but skips the first `skip` values of [`Transcript::entries`].
    pub fn changes_since(&self, skip: usize) -> impl Iterator<Item = &ObservedChange> {
        let entries = self.entries.get(skip..).unwrap_or_default();
        entries.iter().filter_map(|entry| match entry {
            TranscriptEntry::Change(change) => Some(change),
            _ => None,
        })
    }

    /// Returns the trace hash, a number that depends on all events so far. Equal runs have the same
    /// hash on every machine.
    #[must_use]
    pub const fn trace_hash(&self) -> u64 {
        self.hash.get()
    }

    /// Returns the names of all nodes, in the order in which they were added.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.names.iter().map(MemberId::as_str)
    }

    /// Returns the node with this name.
    pub(super) fn find(&self, name: &str) -> Option<NodeId> {
        let mut nodes = (0..).map(NodeId).zip(self.names());
        nodes.find_map(|(node, known)| (known == name).then_some(node))
    }

    pub(super) fn id_of(&self, node: NodeId) -> &MemberId {
        &self.names[node.index()]
    }

    /// Returns the name of a node in this transcript.
    ///
    /// # Panics
    ///
    /// If the node belongs to another network.
    #[must_use]
    pub fn name_of(&self, node: NodeId) -> &str {
        self.names[node.index()].as_str()
    }
}
