//! Random fault generation.
//!
//! Faults are generated as ordinary timeline entries, so any of them could also have been written
//! by hand.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::fault::{ChaosSpec, CutSpec, FaultSpec, LinkDirection, RestartSpec};
use super::link::{LatencyRange, LatencySpec, LinkSpec, LossSpec};
use super::selector::NodeSelector;
use super::timeline::TimelineEntry;
use super::units::{DurationSpec, Percentage};
use crate::model::rng::SimRng;
use crate::{NodeId, Probability};

const FAULT_DURATION_MAX: Duration = Duration::from_secs(15);
const FAULT_DURATION_MIN: Duration = Duration::from_millis(100);
/// The upper limit for injected latency.
const LATENCY_MAX_MS: u64 = 500;
/// The minimum time allotted to each node in a rolling restart. The node is down for half of it.
#[cfg(test)]
const ROLLING_TURN_MIN: Duration = Duration::from_secs(2);

/// A kind of random fault, as passed to [`Chaos::without`](crate::Chaos::without).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FaultKind {
    /// A firewall forgets a member's established connections.
    Blackhole,
    /// A member is killed, and restarts when the fault ends.
    Crash,
    /// The link between two members is cut.
    Cut,
    /// The nodes are spread over three sites, and two of the sites are cut off from each other.
    #[cfg(test)]
    CutSites,
    /// A node can send but not receive.
    #[cfg(test)]
    Deaf,
    /// One member is cut off from the rest.
    Isolate,
    /// Every link gets up to 500 ms of latency.
    Latency,
    /// A member leaves gracefully, and restarts when the fault ends.
    Leave,
    /// Every link loses up to 50 % of its packets.
    Loss,
    /// A node can receive but not send.
    #[cfg(test)]
    Mute,
    /// The link between two members is cut in one direction.
    Oneway,
    /// The members are split into two sides.
    Partition,
    /// A member's process is paused.
    Pause,
    /// A firewall rejects all traffic between two members.
    Reject,
    /// A member is killed and restarts immediately.
    Restart,
    /// Nodes restart gracefully, one at a time.
    #[cfg(test)]
    RollingRestart,
    /// A node restarts while its traffic with another node is being dropped or rejected.
    #[cfg(test)]
    StartBehindCut,
}

#[cfg(test)]
impl FaultKind {
    /// All fault kinds. Reordering them changes which faults each seed generates.
    pub(crate) const ALL: &[Self] = &[
        Self::Crash,
        Self::Isolate,
        Self::Loss,
        Self::Partition,
        Self::Pause,
        Self::Blackhole,
        Self::Restart,
        Self::Oneway,
        Self::Latency,
        Self::Cut,
        Self::Reject,
        Self::Leave,
        Self::CutSites,
        Self::Deaf,
        Self::Mute,
        Self::RollingRestart,
        Self::StartBehindCut,
    ];
}

/// The kinds and lengths of fault to generate.
#[derive(Clone, Debug)]
pub(crate) struct FaultMix {
    pub(crate) kinds: Vec<FaultKind>,
    pub(crate) durations: RangeInclusive<Duration>,
}

impl Default for FaultMix {
    /// Returns the mix used by scenarios and chaos tests. Reordering it changes which faults each
    /// seed generates.
    fn default() -> Self {
        Self {
            kinds: vec![
                FaultKind::Crash,
                FaultKind::Isolate,
                FaultKind::Loss,
                FaultKind::Partition,
                FaultKind::Pause,
                FaultKind::Blackhole,
                FaultKind::Restart,
                FaultKind::Oneway,
                FaultKind::Latency,
                FaultKind::Cut,
                FaultKind::Reject,
                FaultKind::Leave,
            ],
            durations: FAULT_DURATION_MIN..=FAULT_DURATION_MAX,
        }
    }
}

impl ChaosSpec {
    /// Generates random faults, beginning at `start`.
    pub(crate) fn entries(
        &self,
        start: Duration,
        nodes: &[NodeId],
        mix: &FaultMix,
        rng: &mut SimRng,
    ) -> Vec<TimelineEntry> {
        let until = self.until.0;
        let gap_max = self.mean_gap.0 * 2;
        let mut entries: Vec<TimelineEntry> = Vec::new();
        // A fault is active while its end is still to come but its start isn't.
        let (mut starts, mut ends) = (FutureTimes::default(), FutureTimes::default());
        let mut at = start + rng.up_to(gap_max);
        let (shortest, longest) = (*mix.durations.start(), *mix.durations.end());
        while at + shortest < until {
            let lasts = shortest + rng.up_to((until - at).min(longest) - shortest);
            let kind = mix.kinds[rng.below(mix.kinds.len())];
            let drawn = random_entries(kind, at, lasts, nodes, rng);
            starts.remove_until(at);
            ends.remove_until(at);
            if ends.0.len() - starts.0.len() < self.max_at_once as usize {
                for entry in drawn {
                    starts.0.push(Reverse(entry.when.at.unwrap_or_default().0));
                    ends.0.push(Reverse(entry.end()));
                    entries.push(entry);
                }
            }
            at += rng.up_to(gap_max);
        }
        entries
    }
}

#[derive(Default)]
struct FutureTimes(BinaryHeap<Reverse<Duration>>);

impl FutureTimes {
    fn remove_until(&mut self, now: Duration) {
        while self.0.peek().is_some_and(|Reverse(at)| *at <= now) {
            self.0.pop();
        }
    }
}

/// Picks the nodes for a fault and returns its timeline entries. Most kinds need only one.
fn random_entries(
    kind: FaultKind,
    at: Duration,
    lasts: Duration,
    nodes: &[NodeId],
    rng: &mut SimRng,
) -> Vec<TimelineEntry> {
    let only = |node| NodeSelector::from_nodes(&[node]);
    let one = |rng: &mut SimRng| only(nodes[rng.below(nodes.len())]);
    let two = |rng: &mut SimRng| {
        let mut others = nodes.to_vec();
        let first = others.remove(rng.below(nodes.len()));
        // With only one node, this cuts the node's link to itself, which has no effect.
        let second = others.get(rng.below(others.len().max(1)));
        [first, second.copied().unwrap_or(first)]
    };
    let between = |[a, b]: [NodeSelector; 2]| CutSpec {
        a,
        b,
        protocol: None,
    };
    let oneway = |from, to| {
        let protocol = None;
        FaultSpec::Oneway(LinkDirection { from, to, protocol })
    };
    let restart = |nodes| {
        FaultSpec::Restart(RestartSpec {
            nodes,
            down: DurationSpec::default(),
            config: None,
        })
    };
    let entry = |fault: FaultSpec| {
        let lasts = (!fault.is_one_shot()).then_some(lasts);
        TimelineEntry::once(at, lasts, fault)
    };
    vec![entry(match kind {
        FaultKind::Blackhole => FaultSpec::Blackhole(one(rng)),
        FaultKind::Crash => FaultSpec::Crash(one(rng)),
        FaultKind::Cut => FaultSpec::Cut(between(two(rng).map(only))),
        #[cfg(test)]
        FaultKind::CutSites => {
            let firsts = two(rng);
            let mut sites = firsts.map(|first| vec![first]);
            for node in nodes.iter().filter(|node| !firsts.contains(node)) {
                if let Some(site) = sites.get_mut(rng.below(3)) {
                    site.push(*node);
                }
            }
            FaultSpec::Cut(between(sites.map(|site| NodeSelector::from_nodes(&site))))
        }
        #[cfg(test)]
        FaultKind::Deaf => oneway(None, Some(one(rng))),
        FaultKind::Isolate => FaultSpec::Isolate(one(rng)),
        FaultKind::Latency => {
            let max = Duration::from_millis(rng.between(10, LATENCY_MAX_MS));
            FaultSpec::Link(LinkSpec {
                latency: Some(LatencySpec::Range(LatencyRange(max / 2, max))),
                ..LinkSpec::default()
            })
        }
        FaultKind::Leave => FaultSpec::Leave(one(rng)),
        FaultKind::Loss => FaultSpec::Link(loss(1 + rng.below(50))),
        #[cfg(test)]
        FaultKind::Mute => oneway(Some(one(rng)), None),
        FaultKind::Oneway => {
            let [from, to] = two(rng).map(only);
            oneway(Some(from), Some(to))
        }
        FaultKind::Partition => {
            let side = |rng: &mut SimRng| rng.below(2) == 0;
            let (left, right): (Vec<_>, Vec<_>) = nodes.iter().partition(|_| side(rng));
            let sides = [left, right].into_iter().filter(|side| !side.is_empty());
            FaultSpec::Partition(sides.map(|side| NodeSelector::from_nodes(&side)).collect())
        }
        FaultKind::Pause => FaultSpec::Pause(one(rng)),
        FaultKind::Reject => FaultSpec::Reject(between(two(rng).map(only))),
        FaultKind::Restart => restart(one(rng)),
        #[cfg(test)]
        FaultKind::RollingRestart => return rolling_restart(at, lasts, nodes),
        #[cfg(test)]
        FaultKind::StartBehindCut => {
            let ends = two(rng);
            let cut = [FaultSpec::Cut, FaultSpec::Reject][rng.below(2)](between(ends.map(only)));
            return vec![entry(cut), entry(restart(only(ends[0])))];
        }
    })]
}

/// Gracefully restarts as many nodes as `lasts` allows, but always at least one.
#[cfg(test)]
fn rolling_restart(at: Duration, lasts: Duration, nodes: &[NodeId]) -> Vec<TimelineEntry> {
    let count = u32::try_from(nodes.len()).unwrap_or(u32::MAX);
    let turn = (lasts / count).max(ROLLING_TURN_MIN).min(lasts);
    let turns = (0..).take_while(|number| turn * (number + 1) <= lasts);
    let leave = |(node, number): (&NodeId, u32)| {
        let fault = FaultSpec::Leave(NodeSelector::from_nodes(&[*node]));
        TimelineEntry::once(at + turn * number, Some(turn / 2), fault)
    };
    nodes.iter().zip(turns).map(leave).collect()
}

fn loss(percent: usize) -> LinkSpec {
    let percent = u32::try_from(percent).unwrap_or(100);
    LinkSpec {
        loss: Some(LossSpec::Even(Percentage(Probability::percent(percent)))),
        ..LinkSpec::default()
    }
}
