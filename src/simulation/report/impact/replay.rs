//! Replays a transcript to find the faults that could have caused each suspicion and death.
//!
//! Nodes relay probes for each other, so an observer is only bound to lose a member when faults
//! leave no path between the two. Such faults explain the loss completely, which clears harmless
//! packet loss of a simultaneous crash, and a single cut link of a partition. A cause stays with the
//! pair until the observer sees the member as alive again, and follows an accusation as it spreads.
//! If a loss still has no explanation, every current or recent fault that touches the pair is a
//! possible cause.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::tracker::{Pair, Tracker};
use crate::model::nodes::{NodeId, NodeSet, components};
use crate::scenario::PlannedFault;
use crate::transcript::{ChangeCause, ObservedChange, ProcessState, Transcript, TranscriptEntry};
use phalanx_gossip::member::{Generation, MemberState, MemberVersion};

/// The start or end of a fault. Both bounds are inclusive: a start is applied before any transcript
/// entries with the same timestamp, and an end is applied after them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Edge {
    Start,
    End,
}

/// Numbers each node by the group within which it can communicate, directly or through relays.
#[derive(Default)]
struct Sides(Vec<usize>);

impl Sides {
    fn new(count: usize, faults: &[&PlannedFault]) -> Self {
        // A stopped node is a side of its own. Setting those aside keeps the search short in a
        // run with a thousand departures, each of which is a fault that never ends.
        let mut sides: Vec<_> = (0..count).collect();
        let stopped = faults.iter().filter_map(|fault| fault.stopped());
        let stopped: NodeSet = stopped.flat_map(NodeSet::iter).collect();
        let running = node_ids(count).filter(|node| !stopped.contains(*node));
        let others: Vec<_> = faults.iter().filter(|it| it.stopped().is_none()).collect();
        let is_cut = |one, other| others.iter().any(|fault| fault.separates(one, other));
        for group in components(running.collect(), is_cut) {
            for node in &group {
                sides[node.index()] = group[0].index();
            }
        }
        Self(sides)
    }

    fn divide(&self, (one, other): Pair) -> bool {
        self.0.get(one.index()) != self.0.get(other.index())
    }
}

/// What the replay knows about one node.
#[derive(Clone, Debug, Default)]
struct NodeState {
    is_running: bool,
    /// The node's view, indexed by member.
    view: Vec<Option<MemberVersion>>,
    /// The node's latest generation that anyone has seen.
    generation: Option<Generation>,
    /// The latest generation whose process has exited.
    exited_generation: Option<Generation>,
    /// The faults that made that process exit.
    exit_causes: Vec<usize>,
}

/// The state of a replay. Faults are identified by their index in `trackers`.
pub(super) struct Replay<'a> {
    trackers: Vec<Tracker<'a>>,
    /// The faults that have begun and may still have an effect. A long run has thousands of others,
    /// which a view change must not visit.
    open: BTreeSet<usize>,
    /// The active faults, and how each of them would divide the cluster on its own.
    active: BTreeMap<usize, Sides>,
    /// How the active faults divide the cluster together.
    sides: Sides,
    /// For each observer that doesn't see a member as alive, the faults that could be the cause.
    causes: BTreeMap<Pair, Vec<usize>>,
    nodes: Vec<NodeState>,
    /// Whether an observer ever sees a member, indexed as `[observer][member]`. Pairs that never
    /// meet, such as nodes in different clusters, have nothing to recover from.
    meets: Vec<Vec<bool>>,
}

impl<'a> Replay<'a> {
    pub(super) fn new(faults: &[&'a PlannedFault], transcript: &Transcript) -> Self {
        let count = transcript.names().len();
        let mut meets = vec![vec![false; count]; count];
        for change in transcript.changes() {
            meets[change.observer.index()][change.subject.index()] = true;
        }
        let node = NodeState {
            view: vec![None; count],
            ..NodeState::default()
        };
        Self {
            trackers: faults.iter().copied().map(Tracker::new).collect(),
            open: BTreeSet::new(),
            active: BTreeMap::new(),
            sides: Sides::default(),
            causes: BTreeMap::new(),
            nodes: vec![node; count],
            meets,
        }
    }

    pub(super) fn apply_edge(&mut self, now: Duration, edge: Edge, index: usize) {
        self.close_trackers(now);
        match edge {
            Edge::Start => self.start_fault(index),
            Edge::End => self.end_fault(now, index),
        }
    }

    pub(super) fn apply_entry(&mut self, now: Duration, entry: &TranscriptEntry) {
        match entry {
            TranscriptEntry::Change(change) => self.apply_change(now, change),
            TranscriptEntry::Node {
                node,
                activity: Some(ProcessState::Down),
                ..
            } => self.apply_exit(now, *node),
            TranscriptEntry::Node {
                node,
                activity: Some(_),
                ..
            } => self.nodes[node.index()].is_running = true,
            _ => {}
        }
    }

    pub(super) fn into_trackers(self) -> Vec<Tracker<'a>> {
        self.trackers
    }

    fn start_fault(&mut self, index: usize) {
        let fault = self.fault(index);
        let unaware = self.pairs(|(observer, subject)| {
            let seen = self.nodes[observer.index()].view[subject.index()];
            seen.is_some_and(|seen| seen.state.is_live())
                && !fault.stops(observer)
                && fault.separates(observer, subject)
        });
        self.trackers[index].start(unaware);
        self.open.insert(index);
        let sides = Sides::new(self.nodes.len(), &[fault]);
        self.active.insert(index, sides);
        self.update_sides();
        for other in self.open.clone() {
            if self.trackers[other].has_ended() {
                self.disown_shared_pairs(other);
            }
        }
    }

    fn end_fault(&mut self, now: Duration, index: usize) {
        let sides = self.active.remove(&index).unwrap_or_default();
        self.update_sides();
        let unrecovered = self.pairs(|pair @ (_, subject)| {
            self.nodes[subject.index()].is_running
                && !self.sees_alive(pair)
                && (sides.divide(pair)
                    || self.causes.get(&pair).is_some_and(|it| it.contains(&index)))
        });
        self.trackers[index].end(now, unrecovered);
        self.disown_shared_pairs(index);
    }

    fn update_sides(&mut self) {
        let faults: Vec<_> = self.active.keys().map(|index| self.fault(*index)).collect();
        self.sides = Sides::new(self.nodes.len(), &faults);
    }

    /// Checks whether other faults have also disrupted the pairs that an ended fault is waiting for.
    fn disown_shared_pairs(&mut self, index: usize) {
        for pair in self.trackers[index].unrecovered().clone() {
            let mut causes = self.disconnecting_faults(pair);
            causes.extend(self.causes.get(&pair).into_iter().flatten());
            causes.insert(index);
            self.record_causes(pair, &causes);
        }
    }

    /// Remembers a pair's possible causes. If there are several, none of them gets to claim it.
    fn record_causes(&mut self, pair: Pair, causes: &BTreeSet<usize>) {
        self.causes.insert(pair, causes.iter().copied().collect());
        if causes.len() > 1 {
            for index in causes {
                let tracker = &mut self.trackers[*index];
                tracker.disown(pair);
                tracker.mark_overlap(causes.iter().copied().filter(|other| other != index));
            }
        }
    }

    fn close_trackers(&mut self, now: Duration) {
        self.open.retain(|index| {
            let tracker = &self.trackers[*index];
            !tracker.has_faded(now) || !tracker.unrecovered().is_empty()
        });
    }

    fn apply_exit(&mut self, now: Duration, node: NodeId) {
        let active = self.active.keys().copied();
        let exit_causes = active.filter(|index| {
            let fault = self.fault(*index);
            fault.stops(node) && !fault.stalls
        });
        let exit_causes = exit_causes.collect();
        let state = &mut self.nodes[node.index()];
        state.is_running = false;
        state.view.fill(None);
        state.exited_generation = state.generation;
        state.exit_causes = exit_causes;
        for subject in node_ids(self.nodes.len()) {
            self.causes.remove(&(node, subject));
        }
        self.close_trackers(now);
        for index in &self.open {
            self.trackers[*index].forget(node);
        }
    }

    fn apply_change(&mut self, now: Duration, change: &ObservedChange) {
        let pair @ (observer, subject) = (change.observer, change.subject);
        self.nodes[observer.index()].view[subject.index()] = Some(change.to);
        let generation = &mut self.nodes[subject.index()].generation;
        *generation = (*generation).max(Some(change.to.generation));

        if self.sees_alive(pair) {
            self.apply_recovery(now, pair);
        } else if change.to.state != MemberState::Alive
            && change.from.is_some_and(MemberState::is_live)
        {
            self.apply_loss(now, change);
        }
    }

    /// Handles a live member being suspected, declared dead or seen to leave.
    fn apply_loss(&mut self, now: Duration, change: &ObservedChange) {
        let pair @ (observer, subject) = (change.observer, change.subject);
        let state = change.to.state;
        let causes = self.possible_causes(now, change);
        self.record_causes(pair, &causes);
        let credited = causes.first().copied().filter(|_| causes.len() == 1);
        if let Some(index) = credited {
            if state != MemberState::Left && self.fault(index).affects(observer, subject) {
                self.trackers[index].blame(now, state);
            }
            self.trackers[index].await_recovery(pair);
            self.open.insert(index);
        }
        if !state.is_live() {
            for index in &self.open {
                self.trackers[*index].mark_aware(now, pair, credited == Some(*index));
            }
        }
    }

    fn apply_recovery(&mut self, now: Duration, pair @ (observer, subject): Pair) {
        self.causes.remove(&pair);
        for index in &self.open {
            let tracker = &self.trackers[*index];
            if tracker.has_ended() && tracker.unrecovered().contains(&pair) {
                // Loss or latency can't prevent a recovery, but may have slowed it down.
                let mut delays: Vec<_> = self.active.keys().copied().collect();
                delays.retain(|other| self.fault(*other).affects(observer, subject));
                self.trackers[*index].mark_overlap(delays);
            }
            self.trackers[*index].mark_recovered(now, pair);
        }
    }

    fn possible_causes(&self, now: Duration, change: &ObservedChange) -> BTreeSet<usize> {
        let (observer, subject) = (change.observer, change.subject);
        // The observer may merely be repeating another node's accusation.
        let accuser = match change.cause {
            ChangeCause::Accused(Some(accuser)) => accuser,
            _ => observer,
        };
        let pairs = [(observer, subject), (accuser, subject)];
        let disconnecting = pairs.map(|pair| self.disconnecting_faults(pair));
        let mut causes: BTreeSet<_> = disconnecting.into_iter().flatten().collect();
        let member = &self.nodes[subject.index()];
        if member.exited_generation == Some(change.to.generation) {
            causes.extend(&member.exit_causes);
        }
        let earlier = pairs.iter().filter_map(|pair| self.causes.get(pair));
        causes.extend(earlier.flatten());
        let is_explained = !causes.is_empty();
        causes.extend(self.open.iter().filter(|index| {
            let (tracker, fault) = (&self.trackers[**index], self.fault(**index));
            let is_involved = |&(one, other): &Pair| {
                if is_explained {
                    // The failed probe may date from an outage that has only just ended.
                    tracker.is_recovering() && fault.separates(one, other)
                } else {
                    fault.affects(one, other)
                }
            };
            !tracker.has_faded(now) && pairs.iter().any(is_involved)
        }));
        causes
    }

    /// Returns the active faults that leave no path between a pair, on their own or else together.
    fn disconnecting_faults(&self, pair @ (one, other): Pair) -> BTreeSet<usize> {
        let alone = self.active.iter().filter(|(_, sides)| sides.divide(pair));
        let mut faults: BTreeSet<_> = alone.map(|(index, _)| *index).collect();
        if faults.is_empty() && self.sides.divide(pair) {
            faults.extend(self.active.keys().filter(|index| {
                let fault = self.fault(**index);
                node_ids(self.nodes.len())
                    .any(|relay| fault.separates(one, relay) || fault.separates(other, relay))
            }));
        }
        faults
    }

    fn fault(&self, index: usize) -> &'a PlannedFault {
        self.trackers[index].fault()
    }

    /// Returns the pairs that satisfy `is_wanted` and whose observer is running.
    fn pairs(&self, is_wanted: impl Fn(Pair) -> bool) -> BTreeSet<Pair> {
        let nodes = || node_ids(self.nodes.len());
        nodes()
            .filter(|observer| self.nodes[observer.index()].is_running)
            .flat_map(|observer| nodes().map(move |subject| (observer, subject)))
            .filter(|(observer, subject)| self.meets[observer.index()][subject.index()])
            .filter(|pair| is_wanted(*pair))
            .collect()
    }

    /// Returns whether the observer sees the member's current process as alive.
    fn sees_alive(&self, (observer, subject): Pair) -> bool {
        let exited = self.nodes[subject.index()].exited_generation;
        self.nodes[observer.index()].view[subject.index()]
            .is_some_and(|seen| seen.state == MemberState::Alive && Some(seen.generation) > exited)
    }
}

fn node_ids(count: usize) -> impl Iterator<Item = NodeId> {
    (0..).map(NodeId).take(count)
}
