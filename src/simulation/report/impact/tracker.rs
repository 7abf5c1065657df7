//! Follows one fault through a run, and collects the figures that it is credited with.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::figures::{EarlyDetection, FaultImpact, OverlappingFault, millis};
use crate::model::nodes::{NodeId, abbreviate_names, components};
use crate::scenario::PlannedFault;
use crate::transcript::Transcript;
use phalanx_gossip::member::MemberState;

/// How long a fault can still be blamed for a suspicion after the fault has ended. A disrupted
/// probe only fails at the end of the probe interval, and local health can make that interval up to
/// nine times longer.
const AFTERMATH: Duration = Duration::from_secs(10);

/// An observer and the member it observes.
pub(super) type Pair = (NodeId, NodeId);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Upcoming,
    Active,
    Ended(Duration),
}

pub(super) struct Tracker<'a> {
    fault: &'a PlannedFault,
    phase: Phase,
    /// Separated pairs whose observer hasn't noticed the loss yet.
    unaware: BTreeSet<Pair>,
    /// How long each observer took to notice all of its losses.
    aware_after_ms: BTreeMap<NodeId, u64>,
    /// Pairs in which this fault alone has caused the observer to stop seeing the member as alive.
    unrecovered: BTreeSet<Pair>,
    /// Whether the recovery also depended on another fault or an exit, so that its time is unknown.
    is_recovery_shared: bool,
    /// The indices of the faults with which this one shares an effect.
    overlaps: BTreeSet<usize>,
    impact: FaultImpact,
}

impl<'a> Tracker<'a> {
    pub(super) fn new(fault: &'a PlannedFault) -> Self {
        Self {
            fault,
            phase: Phase::Upcoming,
            unaware: BTreeSet::new(),
            aware_after_ms: BTreeMap::new(),
            unrecovered: BTreeSet::new(),
            is_recovery_shared: false,
            overlaps: BTreeSet::new(),
            impact: FaultImpact {
                entry: fault.entry,
                fault: fault.text.clone(),
                at_ms: millis(fault.from),
                times: 1,
                ..FaultImpact::default()
            },
        }
    }

    pub(super) fn start(&mut self, unaware: BTreeSet<Pair>) {
        self.phase = Phase::Active;
        self.unaware = unaware;
    }

    /// Ends the fault, whose recovery will be complete once the `unrecovered` pairs have recovered.
    pub(super) fn end(&mut self, now: Duration, unrecovered: BTreeSet<Pair>) {
        self.phase = Phase::Ended(now);
        self.impact.lasted_ms = Some(self.since_start(now));
        self.impact.recovered_after_ms = unrecovered.is_empty().then_some(0);
        self.unrecovered = unrecovered;
    }

    /// Credits this fault with a suspicion or death.
    pub(super) fn blame(&mut self, now: Duration, state: MemberState) {
        let after = self.since_start(now);
        if state == MemberState::Suspect {
            self.impact.suspected_after_ms.get_or_insert(after);
        } else {
            self.impact.first_death_after_ms.get_or_insert(after);
        }
    }

    /// Extends the recovery to a pair that this fault alone has disrupted.
    pub(super) fn await_recovery(&mut self, pair: Pair) {
        self.unrecovered.insert(pair);
        self.impact.recovered_after_ms = None;
    }

    /// Records that one of the `others` may be responsible for some of this fault's effects.
    pub(super) fn mark_overlap(&mut self, others: impl IntoIterator<Item = usize>) {
        self.overlaps.extend(others);
    }

    /// Stops waiting for a pair whose recovery no longer depends on this fault alone. If the fault
    /// has ended, there is no telling when its own recovery was complete.
    pub(super) fn disown(&mut self, pair: Pair) {
        self.unrecovered.remove(&pair);
        self.is_recovery_shared |= self.has_ended();
    }

    /// Records that an observer has lost a member. `is_credited` says whether this fault alone
    /// caused the loss.
    pub(super) fn mark_aware(&mut self, now: Duration, pair: Pair, is_credited: bool) {
        let is_ongoing = self.phase == Phase::Active || self.unrecovered.contains(&pair);
        if !is_ongoing || !self.unaware.remove(&pair) || !is_credited {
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

    pub(super) fn mark_recovered(&mut self, now: Duration, pair: Pair) {
        if self.unrecovered.remove(&pair)
            && self.unrecovered.is_empty()
            && let Phase::Ended(at) = self.phase
        {
            // Zero is reserved for faults that left nothing to recover from.
            self.impact.recovered_after_ms = Some(millis(now.saturating_sub(at)).max(1));
        }
    }

    /// Stops waiting for a node whose process has exited.
    pub(super) fn forget(&mut self, node: NodeId) {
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
            && self.overlaps.is_empty()
        {
            // The remaining nodes may have known long before this one exited.
            self.impact.known_to_all_after_ms = self.aware_after_ms.values().copied().max();
        }
        let pairs = self.unrecovered.iter().copied();
        let obsolete: Vec<_> = pairs.filter(|(a, b)| *a == node || *b == node).collect();
        for pair in obsolete {
            self.disown(pair);
        }
    }

    /// Returns the figures once the run has reached its `end`. `faults` lists all of its faults.
    pub(super) fn finish(
        self,
        end: Duration,
        faults: &[&PlannedFault],
        transcript: &Transcript,
    ) -> FaultImpact {
        let is_alone = self.overlaps.is_empty();
        let overlap = |index: &usize| OverlappingFault {
            fault: faults[*index].text.clone(),
            at_ms: millis(faults[*index].from),
        };
        let recovered = self.impact.recovered_after_ms;
        let recovered = recovered.filter(|_| !self.is_recovery_shared);
        FaultImpact {
            // Both of these are statements about all of the fault's effects.
            known_early: self.early_detection(end, transcript).filter(|_| is_alone),
            recovered_after_ms: recovered.filter(|took| is_alone || *took > 0),
            is_unrecovered: self.has_ended() && !self.unrecovered.is_empty(),
            overlaps: self.overlaps.iter().map(overlap).collect(),
            ..self.impact
        }
    }

    pub(super) const fn fault(&self) -> &'a PlannedFault {
        self.fault
    }

    pub(super) const fn unrecovered(&self) -> &BTreeSet<Pair> {
        &self.unrecovered
    }

    pub(super) const fn has_ended(&self) -> bool {
        matches!(self.phase, Phase::Ended(_))
    }

    /// Returns whether the fault has ended, but the cluster isn't known to have recovered from it.
    pub(super) const fn is_recovering(&self) -> bool {
        self.has_ended() && self.impact.recovered_after_ms.is_none()
    }

    /// Returns whether the fault has ended too long ago to raise a new suspicion.
    pub(super) fn has_faded(&self, now: Duration) -> bool {
        matches!(self.phase, Phase::Ended(at) if now > at + AFTERMATH)
    }

    fn since_start(&self, now: Duration) -> u64 {
        millis(now.saturating_sub(self.fault.from))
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
            late: abbreviate_names(late.iter().map(|node| transcript.name_of(*node))),
        })
    }
}
