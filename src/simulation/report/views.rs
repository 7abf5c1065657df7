//! Tracks how each running node sees every other node while a transcript is replayed.
//!
//! A run can have millions of view changes, so the totals are updated rather than recounted.

use std::collections::BTreeMap;

use crate::model::fault_rule::{FaultRule, RuleId};
use crate::model::nodes::{NodeId, components};
use crate::transcript::ProcessState;
use phalanx_gossip::member::MemberState;

/// How many running nodes see a node as alive, suspect, dead and left, and how many don't know it.
pub(super) type StateCounts = [u32; 5];

/// The facts about a node that decide which records of it, and by it, are correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Situation {
    activity: ProcessState,
    /// The first of the running nodes that it can reach, or `None` if it is down.
    side: Option<NodeId>,
}

#[derive(Debug)]
pub(super) struct ClusterViews<'t> {
    /// Indexed by observer, then by subject.
    states: Vec<Vec<Option<MemberState>>>,
    /// For each subject, how many observers have a record in each state.
    known: Vec<[u32; 4]>,
    activities: Vec<ProcessState>,
    running: u32,
    /// The network faults in effect.
    rules: BTreeMap<RuleId, &'t FaultRule>,
    /// The situations against which `correct` was counted.
    situations: Vec<Situation>,
    /// Whether a process or rule has changed since `situations` was worked out.
    is_stale: bool,
    correct: usize,
}

impl<'t> ClusterViews<'t> {
    pub(super) fn new(nodes: usize) -> Self {
        let (activity, side) = (ProcessState::Down, None);
        Self {
            states: vec![vec![None; nodes]; nodes],
            known: vec![[0; 4]; nodes],
            activities: vec![activity; nodes],
            running: 0,
            rules: BTreeMap::new(),
            situations: vec![Situation { activity, side }; nodes],
            is_stale: false,
            correct: 0,
        }
    }

    pub(super) fn set_state(
        &mut self,
        observer: usize,
        subject: usize,
        state: Option<MemberState>,
    ) {
        if observer == subject || !self.is_running(observer) {
            return;
        }
        self.correct -= usize::from(self.is_correct(observer, subject));
        let before = std::mem::replace(&mut self.states[observer][subject], state);
        self.correct += usize::from(self.is_correct(observer, subject));
        if let Some(before) = before {
            self.known[subject][before as usize] -= 1;
        }
        if let Some(state) = state {
            self.known[subject][state as usize] += 1;
        }
    }

    /// Updates a node's process state. Nothing survives a restart, so going down clears its view.
    pub(super) fn set_activity(&mut self, node: usize, activity: ProcessState) {
        if activity == ProcessState::Down {
            for subject in 0..self.activities.len() {
                self.set_state(node, subject, None);
            }
        }
        self.running -= u32::from(self.is_running(node));
        self.activities[node] = activity;
        self.running += u32::from(self.is_running(node));
        self.is_stale = true;
    }

    /// Adds a network fault, or removes it if `rule` is `None`.
    pub(super) fn set_rule(&mut self, id: RuleId, rule: Option<&'t FaultRule>) {
        match rule {
            Some(rule) => self.rules.insert(id, rule),
            None => self.rules.remove(&id),
        };
        self.is_stale = true;
    }

    /// Returns how many in a thousand of the running nodes' records are correct, or `None` if no
    /// node is running. Rounding down reserves 1000 for when there are no mistakes.
    pub(super) fn correct_per_mille(&mut self) -> Option<usize> {
        if std::mem::take(&mut self.is_stale) {
            self.update_situations();
        }
        let records = self.running as usize * self.activities.len().saturating_sub(1);
        let share = (1_000 * self.correct).checked_div(records);
        (self.running > 0).then(|| share.unwrap_or(1_000))
    }

    fn update_situations(&mut self) {
        let nodes = (0..).map(NodeId).take(self.activities.len());
        let running = nodes.filter(|node| self.is_running(node.index()));
        let is_cut = |from, to| self.rules.values().any(|rule| rule.blocks_all(from, to));
        let mut sides = vec![None; self.activities.len()];
        for component in components(running.collect(), is_cut) {
            for node in &component {
                sides[node.index()] = Some(component[0]);
            }
        }
        for (node, side) in sides.into_iter().enumerate() {
            let activity = self.activities[node];
            let situation = Situation { activity, side };
            if situation != self.situations[node] {
                self.correct -= self.correct_involving(node);
                self.situations[node] = situation;
                self.correct += self.correct_involving(node);
            }
        }
    }

    pub(super) fn state(&self, observer: usize, subject: usize) -> Option<MemberState> {
        self.states[observer][subject]
    }

    pub(super) fn counts(&self, subject: usize) -> StateCounts {
        let [alive, suspect, dead, left] = self.known[subject];
        let observers = self.running - u32::from(self.is_running(subject));
        let unknown = observers - alive - suspect - dead - left;
        [alive, suspect, dead, left, unknown]
    }

    fn is_running(&self, node: usize) -> bool {
        self.activities[node] != ProcessState::Down
    }

    fn correct_involving(&self, node: usize) -> usize {
        let others = (0..self.activities.len()).filter(|other| *other != node);
        let pairs = others.flat_map(|other| [(node, other), (other, node)]);
        pairs.filter(|(a, b)| self.is_correct(*a, *b)).count()
    }

    /// A record is correct if it shows a reachable node as alive, or a stopped or unreachable node
    /// as not live. Any record of a paused node is correct, since a pause may or may not be long
    /// enough to count as a failure.
    fn is_correct(&self, observer: usize, subject: usize) -> bool {
        let state = self.states[observer][subject];
        let (observer, subject) = (self.situations[observer], self.situations[subject]);
        match (observer.activity, subject.activity) {
            (ProcessState::Down, _) => false,
            (_, ProcessState::Paused) => true,
            _ if observer.side == subject.side => state == Some(MemberState::Alive),
            _ => !state.is_some_and(MemberState::is_live),
        }
    }
}
