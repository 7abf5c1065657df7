//! [`History`]: what the members have done and seen in a run, through the public API of their nodes.
//!
//! All times count from the start of the run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use super::faults::{Window, covers, overlaps};
use super::name;
use super::setup::Activity;
use crate::NodeId;
use phalanx_gossip::member::Generation;
use phalanx_messages::MessageError;
use phalanx_protocol::membership::QuorumStatus;

/// The time of something that has not happened.
pub(super) const NEVER: Duration = Duration::MAX;

/// A kind of work that has succeeded, or a failure that a run must provoke.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Work {
    /// A reply has come over the transport under test.
    Reply,
    OneWayMessage,
    Broadcast,
    FailedMessage,
    SlowReply,
    /// A stream has ended cleanly in both directions, over the transport under test.
    CompleteStream,
    /// A reader has got some bytes, and then an error.
    BrokenStream,
    MetadataChange,
    Renewal,
    ContactPoints,
    Drain,
    Leave,
    Majority,
    Minority,
}

impl Work {
    /// Each kind, with the activity that it needs.
    pub(super) const ALL: [(Self, Option<Activity>); 14] = [
        (Self::Reply, Some(Activity::Request)),
        (Self::OneWayMessage, Some(Activity::OneWayMessage)),
        (Self::Broadcast, Some(Activity::Broadcast)),
        (Self::FailedMessage, Some(Activity::Request)),
        (Self::SlowReply, Some(Activity::SlowRequests)),
        (Self::CompleteStream, Some(Activity::Stream)),
        (Self::BrokenStream, Some(Activity::Stream)),
        (Self::MetadataChange, Some(Activity::Metadata)),
        (Self::Renewal, Some(Activity::Renewal)),
        (Self::ContactPoints, Some(Activity::ContactPoints)),
        (Self::Drain, Some(Activity::DrainAndLeave)),
        (Self::Leave, Some(Activity::Leave)),
        (Self::Majority, None),
        (Self::Minority, None),
    ];
}

/// The records of all members.
#[derive(Default)]
pub(super) struct History {
    pub(super) work: BTreeMap<Work, usize>,
    /// Each node that has run, in the order of the starts.
    pub(super) lives: Vec<Life>,
    pub(super) messages: BTreeMap<MessageId, Message>,
    /// The messages that a handler has seen.
    pub(super) handled: BTreeSet<MessageId>,
}

/// The id of a message's payload, and its recipient. A broadcast has one payload for all.
pub(super) type MessageId = (u64, NodeId);

/// One node of a member. Each restart gives the member a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LifeId {
    pub(super) member: NodeId,
    pub(super) generation: Generation,
}

/// The records of one node.
pub(super) struct Life {
    pub(super) id: LifeId,
    pub(super) started_at: Duration,
    /// The time at which its program has begun to drain or to leave.
    pub(super) retired_at: Duration,
    pub(super) leave: Option<Leave>,
    /// The time at which it has stopped or was killed.
    pub(super) ended_at: Duration,
    /// Each change of the members in its live view.
    pub(super) views: Vec<(Duration, BTreeSet<LifeId>)>,
    /// Each change of the members that it considers alive or suspect. Unlike the live view, these
    /// include members that are draining or whose metadata is missing.
    pub(super) records: Vec<(Duration, BTreeSet<LifeId>)>,
    /// Each time at which a member has left its live view because it was dead.
    pub(super) deaths: Vec<(Duration, LifeId)>,
    /// Each time that it blamed a firewall, and for which member.
    pub(super) firewall_warnings: Vec<(Duration, NodeId)>,
    /// Its quorum status at each poll.
    pub(super) quorum: Vec<(Duration, QuorumStatus)>,
    /// The newest version of its own metadata.
    pub(super) metadata_version: u64,
    /// When it last changed its metadata.
    pub(super) metadata_changed_at: Option<Duration>,
    /// The newest version of each other node's metadata that its events have reported.
    pub(super) metadata_seen: BTreeMap<LifeId, u64>,
    /// The time for which each burst of slow requests can be open, and its recipient.
    pub(super) bursts: Vec<(Window, NodeId)>,
    /// The lifetime and recipient of each stream that it opened.
    pub(super) streams: Vec<(Window, NodeId)>,
}

/// A call of `Node::leave`.
#[derive(Clone, Copy)]
pub(super) struct Leave {
    pub(super) at: Duration,
    pub(super) timeout: Duration,
    /// The version of the node's metadata before the call.
    pub(super) metadata_version: u64,
    /// True unless the process was killed first.
    pub(super) has_returned: bool,
    /// True if it returned `LeaveTimedOut`.
    pub(super) has_timed_out: bool,
}

/// A request, a one-way message, or the part of a broadcast for one member.
pub(super) struct Message {
    pub(super) activity: Activity,
    /// The index of the sender in [`History::lives`].
    pub(super) sender: usize,
    pub(super) sent_at: Duration,
    /// True if the sender had not called `Node::leave` yet.
    pub(super) precedes_leave: bool,
    /// What the sender was told, and when.
    pub(super) outcome: Option<(Duration, Result<(), MessageError>)>,
}

impl History {
    /// Returns the periods in which one member was running while another still saw its previous
    /// process as live.
    pub(super) fn unnoticed_restarts(&self) -> Vec<(Window, [NodeId; 2])> {
        let mut periods = Vec::new();
        for observer in &self.lives {
            let ends = observer.records.iter().skip(1).map(|(at, _)| *at);
            for ((since, records), until) in
                observer.records.iter().zip(ends.chain([observer.ended_at]))
            {
                for life in self.lives.iter().filter(|life| life.started_at < until) {
                    let is_previous =
                        |seen: &LifeId| seen.member == life.id.member && *seen < life.id;
                    if records.iter().any(is_previous) {
                        let members = [observer.id.member, life.id.member];
                        periods.push((life.started_at.max(*since)..=until, members));
                    }
                }
            }
        }
        periods
    }
}

impl Life {
    pub(super) const fn new(id: LifeId, started_at: Duration) -> Self {
        Self {
            id,
            started_at,
            retired_at: NEVER,
            leave: None,
            ended_at: NEVER,
            views: Vec::new(),
            records: Vec::new(),
            deaths: Vec::new(),
            firewall_warnings: Vec::new(),
            quorum: Vec::new(),
            metadata_version: 0,
            metadata_changed_at: None,
            metadata_seen: BTreeMap::new(),
            bursts: Vec::new(),
            streams: Vec::new(),
        }
    }

    /// Returns whether the node has run throughout the window, and has not begun to drain or leave.
    pub(super) fn runs(&self, window: &Window) -> bool {
        let end = self.retired_at.min(self.ended_at);
        covers(&(self.started_at..=end), window) && *window.end() != end
    }

    /// Returns whether it may have had slow requests open at another node in the window.
    pub(super) fn has_burst(&self, other: &Self, window: &Window) -> bool {
        let mut bursts = self.bursts.iter();
        bursts.any(|(open, to)| *to == other.id.member && overlaps(open, window))
    }

    /// Returns whether its live view had another node at this time.
    pub(super) fn sees(&self, other: &Self, at: Duration) -> bool {
        let view = self.views.iter().rfind(|(since, _)| *since <= at);
        view.is_some_and(|(_, view)| view.contains(&other.id))
    }

    /// Returns whether its live view had another node at any time until this one.
    pub(super) fn has_seen(&self, other: &Self, until: Duration) -> bool {
        let mut views = self.views.iter();
        views.any(|(since, view)| *since <= until && view.contains(&other.id))
    }
}

impl fmt::Display for Life {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (since {:?})", name(self.id.member), self.started_at)
    }
}
