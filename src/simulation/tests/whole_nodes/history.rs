//! A record of everything the members did and saw during a run, as observed through the public API.
//!
//! All times are measured from the start of the run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use super::faults::{Window, covers, overlaps};
use super::name;
use super::revocation::Breach;
use super::setup::Activity;
use crate::NodeId;
use phalanx_gossip::member::Generation;
use phalanx_messages::MessageError;
use phalanx_protocol::{QuorumStatus, Reachability};

/// The timestamp for something that hasn't happened.
pub(super) const NEVER: Duration = Duration::MAX;

/// An outcome that runs are expected to produce, whether successful work or a provoked failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Work {
    /// A reply arrived over the transport under test.
    Reply,
    OneWayMessage,
    Broadcast,
    FailedMessage,
    SlowReply,
    /// A stream over the transport under test finished cleanly in both directions.
    CompleteStream,
    /// A reader received some bytes followed by an error.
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
    /// Every outcome, paired with the activity needed to produce it.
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

#[derive(Default)]
pub(super) struct History {
    pub(super) work: BTreeMap<Work, usize>,
    /// Every node that ran, in start order.
    pub(super) lives: Vec<Life>,
    pub(super) messages: BTreeMap<MessageId, Message>,
    /// The messages that reached a handler.
    pub(super) handled: BTreeSet<MessageId>,
    /// When a node first refused a join with `ClustersOverlap`.
    pub(super) first_overlap: Option<Duration>,
}

/// A payload id and a recipient. Both are needed because a broadcast sends everyone the same
/// payload.
pub(super) type MessageId = (u64, NodeId);

/// Identifies one run of a member. Each restart creates a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LifeId {
    pub(super) member: NodeId,
    pub(super) generation: Generation,
}

/// Everything recorded about one node, from start to stop.
pub(super) struct Life {
    pub(super) id: LifeId,
    /// When the node's initial settings were read, just before it began to start.
    pub(super) configured_at: Duration,
    pub(super) started_at: Duration,
    pub(super) readiness: Option<Readiness>,
    /// When the program began to drain or leave.
    pub(super) retired_at: Duration,
    pub(super) leave: Option<Leave>,
    /// The members that the node was connected to when the program called `Node::leave`.
    pub(super) connected_at_leave: BTreeSet<NodeId>,
    /// The members that the leave gave no time to fetch the node's new certificate.
    pub(super) unable_to_verify_leave: BTreeSet<NodeId>,
    /// The peers that were up during a completed leave, and when each went down, if it did.
    pub(super) peers_during_leave: BTreeMap<LifeId, Option<Duration>>,
    /// When the node finished announcing its leave.
    pub(super) left_at: Duration,
    /// When the node stopped or was killed.
    pub(super) ended_at: Duration,
    /// The members in the node's live view, recorded at every change.
    pub(super) views: Vec<(Duration, BTreeSet<LifeId>)>,
    /// The members that the node considers alive or suspect, recorded at every change. Unlike the
    /// live view, this includes members that are draining or whose metadata is missing.
    pub(super) records: Vec<(Duration, BTreeSet<LifeId>)>,
    /// The members that the node removed from its live view as dead, each with the time of removal.
    pub(super) deaths: Vec<(Duration, LifeId)>,
    /// Every `MemberDied` event. Unlike `deaths`, this includes members that were draining or were
    /// replaced by a newer generation.
    pub(super) death_events: Vec<(Duration, LifeId)>,
    /// Each time the node blamed a firewall, and the member concerned.
    pub(super) firewall_warnings: Vec<(Duration, NodeId)>,
    /// The members that the node named in `ReplicationFailing`, sampled every second.
    pub(super) replication_warnings: Vec<(Duration, NodeId)>,
    /// The node's quorum status at each poll.
    pub(super) quorum: Vec<(Duration, QuorumStatus)>,
    /// The node's reachability at each poll.
    pub(super) reachability: Vec<(Duration, Reachability)>,
    /// The latest version of the node's own metadata.
    pub(super) metadata_version: u64,
    /// When the node last changed its metadata.
    pub(super) metadata_changed_at: Option<Duration>,
    /// For each other node, the latest metadata version that this node's events reported.
    pub(super) metadata_seen: BTreeMap<LifeId, u64>,
    /// When the node handled each message, and the message's payload id.
    pub(super) replies: Vec<(Duration, u64)>,
    /// For each burst of slow requests, the period in which it may have been in flight and its
    /// recipient.
    pub(super) bursts: Vec<(Window, NodeId)>,
    /// The lifetime and recipient of each stream that the node opened.
    pub(super) streams: Vec<(Window, NodeId)>,
    /// When each kind of breach was first seen, or `None` if the node never revoked anyone.
    pub(super) breaches: Option<BTreeMap<Breach, Duration>>,
    /// The members that the node reported as locked out, from the first poll to the last that agreed.
    pub(super) lockouts: Vec<(Window, BTreeSet<NodeId>)>,
    /// When the node began loading files that list the new CA.
    pub(super) trusts_new_ca_at: Duration,
    /// When the node was first seen presenting a certificate from the new CA.
    pub(super) switched_ca_at: Duration,
}

/// What a node knew when `Node::ready` returned.
pub(super) struct Readiness {
    pub(super) at: Duration,
    /// The members that the node considered alive or suspect.
    pub(super) known: BTreeSet<NodeId>,
    pub(super) view: BTreeSet<LifeId>,
    /// The members that switched certificates during the join.
    pub(super) renewed: BTreeSet<NodeId>,
}

/// A call to `Node::leave`.
#[derive(Clone, Copy)]
pub(super) struct Leave {
    pub(super) at: Duration,
    pub(super) timeout: Duration,
    /// The node's metadata version before the call.
    pub(super) metadata_version: u64,
    /// False if the process was killed before the call returned.
    pub(super) has_returned: bool,
    /// Whether the call returned `LeaveTimedOut`.
    pub(super) has_timed_out: bool,
}

/// A request, a one-way message or one recipient's copy of a broadcast.
pub(super) struct Message {
    pub(super) activity: Activity,
    /// The sender's index in [`History::lives`].
    pub(super) sender: usize,
    pub(super) sent_at: Duration,
    /// Whether it was sent before the sender called `Node::leave`.
    pub(super) precedes_leave: bool,
    /// What the sender was told, and when.
    pub(super) outcome: Option<(Duration, Result<(), MessageError>)>,
}

impl History {
    /// Returns the periods in which a member had restarted but another member still saw the
    /// previous process as live.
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
    pub(super) const fn new(id: LifeId, configured_at: Duration, started_at: Duration) -> Self {
        Self {
            id,
            configured_at,
            started_at,
            readiness: None,
            retired_at: NEVER,
            leave: None,
            connected_at_leave: BTreeSet::new(),
            unable_to_verify_leave: BTreeSet::new(),
            peers_during_leave: BTreeMap::new(),
            left_at: NEVER,
            ended_at: NEVER,
            views: Vec::new(),
            records: Vec::new(),
            deaths: Vec::new(),
            death_events: Vec::new(),
            firewall_warnings: Vec::new(),
            replication_warnings: Vec::new(),
            quorum: Vec::new(),
            reachability: Vec::new(),
            metadata_version: 0,
            metadata_changed_at: None,
            metadata_seen: BTreeMap::new(),
            replies: Vec::new(),
            bursts: Vec::new(),
            streams: Vec::new(),
            breaches: None,
            lockouts: Vec::new(),
            trusts_new_ca_at: NEVER,
            switched_ca_at: NEVER,
        }
    }

    /// Returns `true` if the node was running throughout `window` and hadn't begun to drain or
    /// leave.
    pub(super) fn runs(&self, window: &Window) -> bool {
        let end = self.retired_at.min(self.ended_at);
        covers(&(self.started_at..=end), window) && *window.end() != end
    }

    /// Returns `true` if slow requests to `other` may have been in flight during `window`.
    pub(super) fn has_burst(&self, other: &Self, window: &Window) -> bool {
        let mut bursts = self.bursts.iter();
        bursts.any(|(open, to)| *to == other.id.member && overlaps(open, window))
    }

    /// Returns `true` if `other` was in this node's live view at time `at`.
    pub(super) fn sees(&self, other: &Self, at: Duration) -> bool {
        let view = self.views.iter().rfind(|(since, _)| *since <= at);
        view.is_some_and(|(_, view)| view.contains(&other.id))
    }

    /// Returns `true` if `other` was in this node's live view for the whole of `window`.
    pub(super) fn sees_throughout(&self, other: &Self, window: &Window) -> bool {
        let mut changes = self.views.iter().filter(|(at, _)| window.contains(at));
        self.sees(other, *window.start()) && changes.all(|(_, view)| view.contains(&other.id))
    }

    /// Returns `true` if this node considered `other` alive or suspect at any time in `window`.
    pub(super) fn lists(&self, other: &Self, window: &Window) -> bool {
        let ends = self.records.iter().skip(1).map(|(at, _)| *at);
        let mut periods = self.records.iter().zip(ends.chain([self.ended_at]));
        periods.any(|((since, live), until)| {
            live.contains(&other.id) && overlaps(&(*since..=until), window)
        })
    }

    /// Returns `true` if `other` was in this node's live view at any time up to `until`.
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
