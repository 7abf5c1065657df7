//! Measures how the cluster reacted to each fault in a scenario.
//!
//! The transcript is replayed while tracking which faults are in effect. Since faults can overlap,
//! a suspicion or death is attributed to the faults that explain it best (see [`Relevance`]), so
//! harmless packet loss isn't blamed for a simultaneous crash.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;

use crate::model::nodes::{NodeId, components, list_names};
use crate::scenario::{PlannedFault, ScenarioCase};
use crate::transcript::{ObservedChange, ProcessState, Transcript, TranscriptEntry};
use phalanx_gossip::member::{Generation, MemberState, MemberVersion};

/// How long a fault can still be blamed for a suspicion after the fault has ended. A disrupted
/// probe only fails at the end of the probe interval, and local health can make that interval up to
/// nine times longer.
const AFTERMATH: Duration = Duration::from_secs(10);

/// An observer and the member it observes.
type Pair = (NodeId, NodeId);

/// The side of a partition that detected it well before the rest of the cluster. If several sides
/// did so at about the same time, they count as one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct EarlyDetection {
    /// The number of nodes on this side.
    pub nodes: usize,
    /// The number of nodes on all sides.
    pub out_of: usize,
    /// The time from the start of the fault until this side had marked all of its lost members as
    /// dead or left.
    pub after_ms: u64,
    /// The names of the nodes that never found out, or else of those that found out late.
    #[serde(skip)]
    pub late: String,
}

/// One fault and the cluster's reaction to it. Anything that never happened is `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FaultImpact {
    /// The index of the fault's timeline entry.
    #[serde(skip)]
    pub entry: usize,
    /// A description of the fault.
    pub fault: String,
    /// When the fault began, measured from the start of the run.
    pub at_ms: u64,
    /// How long the fault lasted, or `None` if it outlasted the run.
    pub lasted_ms: Option<u64>,
    /// How many times the fault occurred. Repetitions are only merged if they all went unnoticed.
    pub times: usize,
    /// The time from the start of the fault until a member was first suspected.
    pub suspected_after_ms: Option<u64>,
    /// The time from the start of the fault until a member was first declared dead.
    pub first_death_after_ms: Option<u64>,
    /// Set if a partition's sides detected it at clearly different times.
    pub known_early: Option<EarlyDetection>,
    /// The time from the start of the fault until every node had marked all of its lost members as
    /// dead or left.
    pub known_to_all_after_ms: Option<u64>,
    /// The time from the end of the fault until the affected nodes saw each other as alive again.
    pub recovered_after_ms: Option<u64>,
    /// Whether a failure stopped the run early.
    #[serde(skip)]
    pub stopped_early: bool,
}

impl FaultImpact {
    /// Describes the fault and its duration, as in `pause n3 for 4 s`.
    #[must_use]
    pub fn cause(&self) -> String {
        let mut text = self.fault.clone();
        if let Some(lasted) = self.lasted_ms.filter(|lasted| *lasted > 0) {
            text += &format!(" for {}", format_millis(lasted));
        }
        if self.times > 1 {
            text += &format!(", {} times", self.times);
        }
        text
    }

    /// Describes the cluster's reaction in one line.
    #[must_use]
    pub fn effect(&self) -> String {
        let after = |event: &str, millis| format!("{event} after {}", format_millis(millis));
        let mut parts = Vec::new();
        if let Some(suspected) = self.suspected_after_ms {
            parts.push(after("first suspected", suspected));
        }
        let early = self.known_early.as_ref().map(|side| {
            let event = format!("known to {} of {} nodes", side.nodes, side.out_of);
            (after(&event, side.after_ms), &side.late)
        });
        let detection = match (early, self.known_to_all_after_ms, self.first_death_after_ms) {
            (Some((early, late)), Some(known), _) => {
                format!("{early} and {} (last: {late})", after("to all", known))
            }
            (Some((early, late)), None, _) => format!("{early} but not to {late}"),
            (None, Some(known), _) => after("known to all", known),
            (None, None, Some(death)) => after("first death", death),
            (None, None, None) if parts.is_empty() => "raised no suspicion".to_owned(),
            (None, None, None) => "no deaths".to_owned(),
        };
        parts.push(detection);
        match self.recovered_after_ms {
            _ if self.lasted_ms.is_none() || self.ended_unnoticed() => {}
            Some(0) => parts.push("no recovery needed".to_owned()),
            Some(took) => parts.push(format!("recovery took {}", format_millis(took))),
            None => parts.push(describe_unrecovered(self.stopped_early).to_owned()),
        }
        parts.join(", ")
    }

    /// Returns whether any node suspected or lost a member because of the fault.
    #[must_use]
    pub const fn was_detected(&self) -> bool {
        self.suspected_after_ms.is_some()
            || self.first_death_after_ms.is_some()
            || self.known_to_all_after_ms.is_some()
    }

    fn ended_unnoticed(&self) -> bool {
        !self.was_detected() && self.recovered_after_ms == Some(0)
    }
}

pub(super) const fn describe_unrecovered(stopped_early: bool) -> &'static str {
    if stopped_early {
        "not yet recovered when the run was stopped early"
    } else {
        "not recovered by the end of the run"
    }
}

/// Formats durations under a second in milliseconds, and longer ones in seconds to one decimal
/// place.
pub(super) fn format_millis(millis: u64) -> String {
    let tenths = (millis + 50) / 100;
    match (millis, tenths % 10) {
        (0, _) => "<1 ms".to_owned(),
        (..1_000, _) => format!("{millis} ms"),
        (_, 0) => format!("{} s", tenths / 10),
        (_, tenth) => format!("{}.{tenth} s", tenths / 10),
    }
}

pub(super) fn format_start(at_ms: u64) -> String {
    match at_ms {
        0 => "0 s".to_owned(),
        at => format_millis(at),
    }
}

pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Measures each fault's impact, returning the results ordered by start time.
///
/// `elapsed` is how far the run got, which is less than the scenario's duration if the run failed.
#[must_use]
pub fn fault_impacts(
    case: &ScenarioCase,
    transcript: &Transcript,
    elapsed: Duration,
) -> Vec<FaultImpact> {
    // Ignore anything after the scenario's duration. At that point, faults are healed for the
    // liveness checks.
    let end = elapsed.min(case.scenario.duration.0);
    let faults = case.plan.planned_faults.iter();
    let mut faults: Vec<_> = faults.filter(|fault| fault.from <= end).collect();
    if faults.is_empty() {
        return Vec::new();
    }
    faults.sort_by_key(|fault| fault.from);

    let mut edges = Vec::new();
    for (index, fault) in faults.iter().enumerate() {
        edges.push((fault.from, Edge::Start, index));
        edges.extend(fault.to.map(|to| (to, Edge::End, index)));
    }
    edges.retain(|(at, ..)| *at <= end);
    edges.sort_unstable();
    let mut edges = edges.into_iter().peekable();

    let mut replay = Replay::new(&faults, transcript);
    for entry in transcript.entries() {
        let now = transcript.elapsed(entry.at());
        if now > end {
            break;
        }
        while let Some((at, edge, index)) =
            edges.next_if(|(at, edge, _)| (*at, *edge) <= (now, Edge::Start))
        {
            replay.apply_edge(at, edge, index);
        }
        replay.apply_entry(now, entry);
    }
    for (at, edge, index) in edges {
        replay.apply_edge(at, edge, index);
    }
    for tracker in &mut replay.trackers {
        tracker.impact.known_early = tracker.early_detection(end, transcript);
        tracker.impact.stopped_early = end < case.scenario.duration.0;
    }
    merge_unnoticed_repetitions(replay.trackers)
}

/// Keeps a fault that harmlessly repeats hundreds of times from drowning out the others.
fn merge_unnoticed_repetitions(trackers: Vec<Tracker<'_>>) -> Vec<FaultImpact> {
    let mut merged: Vec<FaultImpact> = Vec::new();
    let mut latest_by_entry = BTreeMap::new();
    for Tracker { impact, .. } in trackers {
        let previous = latest_by_entry
            .get(&impact.entry)
            .and_then(|at: &usize| merged.get_mut(*at));
        match previous {
            Some(previous)
                if previous.ended_unnoticed()
                    && impact.ended_unnoticed()
                    && (&previous.fault, previous.lasted_ms)
                        == (&impact.fault, impact.lasted_ms) =>
            {
                previous.times += 1;
            }
            _ => {
                latest_by_entry.insert(impact.entry, merged.len());
                merged.push(impact);
            }
        }
    }
    merged
}

/// The start or end of a fault. Both bounds are inclusive: a start is applied before any transcript
/// entries with the same timestamp, and an end is applied after them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Edge {
    Start,
    End,
}

/// How well a fault explains why one node suspects another, from weakest to strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Relevance {
    /// The fault was degrading traffic between the pair, but recently ended at the given time.
    Disturbed(Duration),
    /// The fault is degrading traffic between the pair, but some still gets through.
    Disturbs,
    /// The fault was separating the pair, but recently ended at the given time.
    Separated(Duration),
    /// The fault is currently separating the pair.
    Separates,
    /// The fault has stopped or paused the suspected member.
    Stops,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Upcoming,
    Active,
    Ended(Duration),
}

/// Follows one fault through the run.
struct Tracker<'a> {
    fault: &'a PlannedFault,
    phase: Phase,
    /// Separated pairs whose observer hasn't noticed the loss yet.
    unaware: BTreeSet<Pair>,
    /// How long each observer took to notice all of its losses.
    aware_after_ms: BTreeMap<NodeId, u64>,
    /// Pairs in which this fault has caused the observer to stop seeing the member as alive.
    unrecovered: BTreeSet<Pair>,
    impact: FaultImpact,
}

impl Tracker<'_> {
    fn relevance(&self, now: Duration, pair: Pair) -> Option<Relevance> {
        let (observer, subject) = pair;
        let separates = || self.fault.separates(observer, subject);
        match self.phase {
            Phase::Upcoming => None,
            _ if !self.fault.affects(observer, subject) => None,
            Phase::Active if self.fault.stops(subject) => Some(Relevance::Stops),
            Phase::Active if separates() => Some(Relevance::Separates),
            Phase::Active => Some(Relevance::Disturbs),
            Phase::Ended(at) if now > at + AFTERMATH && !self.unrecovered.contains(&pair) => None,
            Phase::Ended(at) if separates() => Some(Relevance::Separated(at)),
            Phase::Ended(at) => Some(Relevance::Disturbed(at)),
        }
    }

    /// Returns whether nothing that happens from `now` on can be due to the fault.
    fn is_over(&self, now: Duration) -> bool {
        matches!(self.phase, Phase::Ended(at) if now > at + AFTERMATH)
            && self.unrecovered.is_empty()
    }

    fn since_start(&self, now: Duration) -> u64 {
        millis(now.saturating_sub(self.fault.from))
    }

    /// Attributes a suspicion or death to this fault.
    fn blame(&mut self, now: Duration, pair: Pair, state: MemberState) {
        let after = self.since_start(now);
        if state == MemberState::Suspect {
            self.impact.suspected_after_ms.get_or_insert(after);
        } else {
            self.impact.first_death_after_ms.get_or_insert(after);
        }
        self.unrecovered.insert(pair);
        self.impact.recovered_after_ms = None;
    }

    fn mark_aware(&mut self, now: Duration, pair: Pair) {
        let is_ongoing = self.phase == Phase::Active || self.unrecovered.contains(&pair);
        if !is_ongoing || !self.unaware.remove(&pair) {
            return;
        }
        let (observer, _) = pair;
        let own_pairs = (observer, NodeId(0))..=(observer, NodeId(u32::MAX));
        if self.unaware.range(own_pairs).next().is_none() {
            self.aware_after_ms.insert(observer, self.since_start(now));
        }
        if self.unaware.is_empty() {
            self.impact.known_to_all_after_ms = Some(self.since_start(now));
        }
    }

    /// Compares the sides' detection times once the run has reached its `end`.
    fn early_detection(&self, end: Duration, transcript: &Transcript) -> Option<EarlyDetection> {
        let mut late: Vec<_> = self.unaware.iter().map(|(observer, _)| *observer).collect();
        late.dedup();
        let mut observers = late.clone();
        observers.extend(self.aware_after_ms.keys());
        let out_of = observers.len();
        let sides = components(observers, |one, other| self.fault.separates(one, other));
        let aware_sides = sides.iter().filter_map(|side| {
            let mut times = side.iter().map(|node| self.aware_after_ms.get(node));
            let last = times.try_fold(0, |last, time| Some(last.max(*time?)))?;
            Some((last, side.len()))
        });

        // Probe order alone makes equal sides differ, so allow 50% slack, and at least 10 s.
        let (first, _) = aware_sides.clone().min()?;
        let cutoff = first + (first / 2).max(10_000);
        let (after_ms, nodes) = aware_sides
            .filter(|(time, _)| *time <= cutoff)
            .reduce(|(last, sum), (time, len)| (last.max(time), sum + len))?;
        // A side that never found out is only late if the fault lasted long enough to tell.
        let waited = self.impact.known_to_all_after_ms.or(self.impact.lasted_ms);
        let waited = waited.unwrap_or_else(|| self.since_start(end));
        if late.is_empty() {
            let slow = self
                .aware_after_ms
                .iter()
                .filter(|(_, time)| **time > cutoff);
            late.extend(slow.map(|(node, _)| node));
        }
        (nodes < out_of && waited > cutoff).then(|| EarlyDetection {
            nodes,
            out_of,
            after_ms,
            late: list_names(late.iter().map(|node| transcript.name_of(*node))),
        })
    }

    fn mark_recovered(&mut self, now: Duration, pair: Pair) {
        if self.unrecovered.remove(&pair)
            && self.unrecovered.is_empty()
            && let Phase::Ended(at) = self.phase
        {
            // Zero is reserved for faults that left nothing to recover from.
            self.impact.recovered_after_ms = Some(millis(now.saturating_sub(at)).max(1));
        }
    }

    /// Stops waiting for a node whose process has exited.
    fn forget(&mut self, now: Duration, node: NodeId) {
        // A node that exits right after its own restart has not recovered.
        if self.fault.stops(node) {
            return;
        }
        let had_unaware = !self.unaware.is_empty();
        self.unaware.retain(|(observer, _)| *observer != node);
        if had_unaware
            && self.unaware.is_empty()
            && self.phase == Phase::Active
            && self.impact.first_death_after_ms.is_some()
        {
            // The remaining nodes may have known long before this one exited.
            self.impact.known_to_all_after_ms = self.aware_after_ms.values().copied().max();
        }
        let pairs = self.unrecovered.iter().copied();
        let obsolete: Vec<_> = pairs.filter(|(a, b)| *a == node || *b == node).collect();
        for pair in obsolete {
            self.mark_recovered(now, pair);
        }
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
}

struct Replay<'a> {
    trackers: Vec<Tracker<'a>>,
    /// The indices of the faults that have begun and aren't over. A long run has thousands of
    /// others, which a view change must not visit.
    open: Vec<usize>,
    nodes: Vec<NodeState>,
    /// Whether an observer ever sees a member, indexed as `[observer][member]`. Pairs that never
    /// meet, such as nodes in different clusters, have nothing to recover from.
    meets: Vec<Vec<bool>>,
}

impl<'a> Replay<'a> {
    fn new(faults: &[&'a PlannedFault], transcript: &Transcript) -> Self {
        let count = transcript.names().len();
        let mut meets = vec![vec![false; count]; count];
        for change in transcript.changes() {
            meets[change.observer.index()][change.subject.index()] = true;
        }
        let node = NodeState {
            view: vec![None; count],
            ..NodeState::default()
        };
        let tracker = |fault: &&'a PlannedFault| Tracker {
            fault,
            phase: Phase::Upcoming,
            unaware: BTreeSet::new(),
            aware_after_ms: BTreeMap::new(),
            unrecovered: BTreeSet::new(),
            impact: FaultImpact {
                entry: fault.entry,
                fault: fault.text.clone(),
                at_ms: millis(fault.from),
                times: 1,
                ..FaultImpact::default()
            },
        };
        Self {
            trackers: faults.iter().map(tracker).collect(),
            open: Vec::new(),
            nodes: vec![node; count],
            meets,
        }
    }

    fn apply_edge(&mut self, now: Duration, edge: Edge, index: usize) {
        self.close_trackers(now);
        let fault = self.trackers[index].fault;
        match edge {
            Edge::Start => {
                let unaware = self.pairs(|observer, subject| {
                    let seen = self.nodes[observer.index()].view[subject.index()];
                    seen.is_some_and(|seen| seen.state.is_live())
                        && !fault.stops(observer)
                        && fault.separates(observer, subject)
                });
                let tracker = &mut self.trackers[index];
                tracker.phase = Phase::Active;
                tracker.unaware = unaware;
                self.open.push(index);
            }
            Edge::End => {
                self.trackers[index].phase = Phase::Ended(now);
                let unrecovered = self.unrecovered_at_end(&self.trackers[index]);
                let tracker = &mut self.trackers[index];
                tracker.impact.lasted_ms = Some(tracker.since_start(now));
                tracker.impact.recovered_after_ms = unrecovered.is_empty().then_some(0);
                tracker.unrecovered = unrecovered;
            }
        }
    }

    fn close_trackers(&mut self, now: Duration) {
        self.open
            .retain(|index| !self.trackers[*index].is_over(now));
    }

    fn open_trackers(&self) -> impl Iterator<Item = &Tracker<'a>> {
        self.open.iter().map(|index| &self.trackers[*index])
    }

    fn apply_entry(&mut self, now: Duration, entry: &TranscriptEntry) {
        match entry {
            TranscriptEntry::Change(change) => self.apply_change(now, change),
            TranscriptEntry::Node {
                node,
                activity: Some(activity),
                ..
            } => {
                let state = &mut self.nodes[node.index()];
                state.is_running = *activity != ProcessState::Down;
                if !state.is_running {
                    state.view.fill(None);
                    state.exited_generation = state.generation;
                    self.close_trackers(now);
                    for index in &self.open {
                        self.trackers[*index].forget(now, *node);
                    }
                }
            }
            _ => {}
        }
    }

    fn apply_change(&mut self, now: Duration, change: &ObservedChange) {
        let pair @ (observer, subject) = (change.observer, change.subject);
        self.nodes[observer.index()].view[subject.index()] = Some(change.to);
        let generation = &mut self.nodes[subject.index()].generation;
        *generation = (*generation).max(Some(change.to.generation));

        let state = change.to.state;
        let was_live = change.from.is_some_and(MemberState::is_live);
        if was_live && matches!(state, MemberState::Suspect | MemberState::Dead) {
            let trackers = self.open_trackers();
            let best = trackers.filter_map(|it| it.relevance(now, pair)).max();
            for index in &self.open {
                let tracker = &mut self.trackers[*index];
                if best.is_some() && tracker.relevance(now, pair) == best {
                    tracker.blame(now, pair, state);
                }
            }
        }
        let is_alive = self.sees_alive(observer, subject);
        for index in &self.open {
            let tracker = &mut self.trackers[*index];
            if is_alive {
                tracker.mark_recovered(now, pair);
            } else if !state.is_live() {
                tracker.mark_aware(now, pair);
            }
        }
    }

    /// Returns the pairs that must see each other as alive before the cluster counts as recovered
    /// from a fault.
    fn unrecovered_at_end(&self, tracker: &Tracker<'_>) -> BTreeSet<Pair> {
        let is_wrong = |observer, subject: NodeId| {
            self.nodes[subject.index()].is_running && !self.sees_alive(observer, subject)
        };
        let is_blamed = |observer, subject| tracker.unrecovered.contains(&(observer, subject));
        let reachable = self.pairs(|observer, subject| {
            is_wrong(observer, subject)
                && (is_blamed(observer, subject) || tracker.fault.separates(observer, subject))
                && !self.is_separated(observer, subject)
        });
        if reachable.is_empty() {
            // If another fault blocks recovery entirely, count the time spent waiting for that
            // fault to end.
            self.pairs(|observer, subject| {
                is_wrong(observer, subject) && is_blamed(observer, subject)
            })
        } else {
            reachable
        }
    }

    /// Returns the pairs that satisfy `is_wanted` and whose observer is running.
    fn pairs(&self, is_wanted: impl Fn(NodeId, NodeId) -> bool) -> BTreeSet<Pair> {
        let nodes = || (0..).map(NodeId).take(self.nodes.len());
        nodes()
            .filter(|observer| self.nodes[observer.index()].is_running)
            .flat_map(|observer| nodes().map(move |subject| (observer, subject)))
            .filter(|(observer, subject)| self.meets[observer.index()][subject.index()])
            .filter(|(observer, subject)| is_wanted(*observer, *subject))
            .collect()
    }

    /// Returns whether the observer sees the member's current process as alive.
    fn sees_alive(&self, observer: NodeId, subject: NodeId) -> bool {
        let exited = self.nodes[subject.index()].exited_generation;
        self.nodes[observer.index()].view[subject.index()]
            .is_some_and(|seen| seen.state == MemberState::Alive && Some(seen.generation) > exited)
    }

    fn is_separated(&self, one: NodeId, other: NodeId) -> bool {
        let mut trackers = self.open_trackers();
        trackers.any(|it| it.phase == Phase::Active && it.fault.separates(one, other))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::path::Path;

    use super::*;
    use crate::scenario::{LoadedScenario, SimRunner, run};

    /// Runs five nodes with the given timeline entries. `rest` adds further top-level keys.
    fn simulate(timeline: &str, rest: &str) -> (Vec<FaultImpact>, SimRunner) {
        let text = format!("nodes: {{count: 5}}\ntimeline: [{timeline}]\n{rest}");
        let loaded = LoadedScenario::parse(&text, Path::new("impact.yaml")).unwrap();
        let case = loaded.case(1);
        let mut runner = SimRunner::new(&case);
        run(&case, &mut runner);
        let impacts = fault_impacts(&case, runner.network().transcript(), runner.elapsed());
        (impacts, runner)
    }

    fn impacts<const N: usize>(timeline: &str) -> [FaultImpact; N] {
        simulate(timeline, "").0.try_into().unwrap()
    }

    #[test]
    fn partition_figures_match_transcript() {
        let (impacts, runner) = simulate("{at: 10s, partition: [n1..n3, n4..n5], for: 30s}", "");
        let transcript = runner.network().transcript();
        let times = |state| -> Vec<_> {
            let changes = transcript.changes().filter(|it| it.to.state == state);
            changes
                .map(|it| millis(transcript.elapsed(it.at)))
                .collect()
        };
        let deaths = times(MemberState::Dead);
        assert_eq!(deaths.len(), 12);
        let expected = FaultImpact {
            entry: 0,
            fault: "packets cut between n1, n2, n3 | n4, n5".to_owned(),
            at_ms: 10_000,
            lasted_ms: Some(30_000),
            times: 1,
            suspected_after_ms: Some(times(MemberState::Suspect)[0] - 10_000),
            first_death_after_ms: Some(deaths[0] - 10_000),
            known_early: None,
            known_to_all_after_ms: Some(deaths[11] - 10_000),
            recovered_after_ms: Some(times(MemberState::Alive).last().unwrap() - 40_000),
            stopped_early: false,
        };
        assert_eq!(impacts, [expected]);
    }

    #[test]
    fn majority_time_is_kept_when_isolated_node_never_catches_up() {
        let (impacts, runner) = simulate("{at: 10s, isolate: n5, for: 18s}", "");
        let transcript = runner.network().transcript();
        let deaths = transcript
            .changes()
            .filter(|it| it.subject == NodeId(4) && it.to.state == MemberState::Dead);
        let last = millis(transcript.elapsed(deaths.last().unwrap().at));
        let took = format_millis(last - 10_000);
        let expected = format!("known to 4 of 5 nodes after {took} but not to n5");
        assert!(impacts[0].effect().contains(&expected), "{impacts:?}");
    }

    #[test]
    fn exit_of_isolated_node_is_not_a_detection() {
        let [cut, _] = impacts("{at: 10s, isolate: n5, for: 30s}, {at: 25s, crash: n5}");
        assert!(cut.known_to_all_after_ms.unwrap() < 15_000, "{cut:?}");
    }

    #[test]
    fn fault_that_is_over_ignores_later_exits() {
        let isolate = "{at: 10s, isolate: n5, for: 18s}";
        let [alone] = impacts(isolate);
        let [followed, _] = impacts(&format!("{isolate}, {{at: 2m, crash: n5}}"));
        assert_eq!(followed, alone);
    }

    #[test]
    fn harmless_loss_is_not_blamed_for_overlapping_crash() {
        let [loss, crash] = impacts("{at: 5s, link: {loss: 1%}, for: 30s}, {at: 10s, crash: n3}");
        assert_eq!(loss.effect(), "raised no suspicion");
        assert!(
            crash.known_to_all_after_ms.is_some(),
            "every node should learn of the crash: {crash:?}"
        );
        assert_eq!((crash.lasted_ms, crash.recovered_after_ms), (None, None));
    }

    #[test]
    fn crash_ends_when_later_entry_starts_node() {
        let [crash] = impacts("{at: 10s, crash: n3}, {at: 15s, start: {nodes: n3}}");
        assert_eq!(crash.cause(), "crash n3 for 5 s");
        assert_matches!(crash.recovered_after_ms, Some(1..2_000));
    }

    #[test]
    fn recovery_ignores_pairs_separated_by_another_fault() {
        let [partition, crash] = impacts(
            "{at: 5s, partition: [n1..n3, n4..n5], for: 50s}, {at: 30s, crash: n3, for: 5s}",
        );
        assert_matches!(crash.known_to_all_after_ms, Some(..1_000));
        assert_matches!(crash.recovered_after_ms, Some(1..2_000));
        assert_matches!(partition.recovered_after_ms, Some(1..15_000));
    }

    #[test]
    fn recovery_waits_for_fault_that_blocks_it_entirely() {
        let [isolate, _] =
            impacts("{at: 10s, isolate: n3, for: 10s}, {at: 19s, pause: n3, for: 6s}");
        assert_matches!(isolate.recovered_after_ms, Some(5_000..));
    }

    #[test]
    fn refused_restart_never_recovers() {
        let [restart] = impacts(
            "{at: 10s, restart: {nodes: n3, down: 1s, config: {zeebe.broker.cluster.clusterName: x}}}",
        );
        let effect = restart.effect();
        assert!(effect.ends_with("not recovered by the end of the run"));
    }

    #[test]
    fn short_pause_is_suspected_without_deaths() {
        let [pause] = impacts("{at: 10s, pause: n3, for: 4s}");
        let effect = pause.effect();
        assert!(effect.starts_with("first suspected after"), "{effect}");
        assert!(effect.contains("no deaths, recovery took"), "{effect}");
    }

    #[test]
    fn leave_is_known_without_suspicion() {
        let [leave] = impacts("{at: 10s, leave: n3}");
        assert!(leave.effect().starts_with("known to all"), "{leave:?}");
    }

    #[test]
    fn unnoticed_repetitions_are_merged() {
        let [inject, _] = impacts(
            "{at: 10s, every: 1s, times: 9, inject: {to: n1, kind: random}}, {at: 11s, pause: n3, for: 6s}",
        );
        assert_eq!(inject.cause(), "inject n1, 9 times");
        assert_eq!(inject.effect(), "raised no suspicion");
    }

    #[test]
    fn failed_run_omits_what_it_never_reached() {
        let (impacts, _) = simulate(
            "{at: 10s, isolate: n3, for: 30s}, {at: 50s, crash: n2}",
            "expect: {always: [{never: {who: all, as: suspect}}]}",
        );
        let [isolate] = impacts.try_into().unwrap();
        assert_eq!(isolate.cause(), "isolate n3");
        assert!(isolate.effect().ends_with("no deaths"), "{isolate:?}");
    }

    #[test]
    fn durations_are_rounded_for_display() {
        let texts = [0, 304, 1_000, 11_349, 11_950].map(format_millis);
        assert_eq!(texts, ["<1 ms", "304 ms", "1 s", "11.3 s", "12 s"]);
    }
}
