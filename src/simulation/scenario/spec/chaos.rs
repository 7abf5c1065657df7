//! [`ChaosSpec`]: random faults. The seed draws them as entries of the timeline, so a person could
//! have written the same faults.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::fault::{FaultSpec, LinkDirection, RestartSpec};
use super::link::{LatencyRange, LatencySpec, LinkSpec, LossSpec};
use super::selector::NodeSelector;
use super::timeline::TimelineEntry;
use super::units::{DurationSpec, Percentage};
use crate::model::rng::SimRng;
use crate::{NodeId, Probability};

/// Random faults. The seed decides their kinds, nodes and lengths.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ChaosSpec {
    /// The average time from the start of one fault to the start of the next.
    pub mean_gap: DurationSpec,
    /// The most faults at the same time.
    #[serde(default = "default_max_at_once")]
    pub max_at_once: u32,
    /// The time at which the last fault ends.
    pub until: DurationSpec,
}

const fn default_max_at_once() -> u32 {
    2
}

/// The longest fault.
const FAULT_DURATION_MAX: Duration = Duration::from_secs(15);
/// The shortest fault.
const FAULT_DURATION_MIN: Duration = Duration::from_millis(100);
/// The longest latency of a slow network, in milliseconds.
const LATENCY_MAX_MS: u64 = 500;

/// The kinds of faults to draw from. The value is their number.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FaultKinds {
    /// The kinds of scenarios. A further kind would change what each of their seeds draws.
    Scenario = 7,
    /// Also one-way cuts and latency.
    All = 9,
}

impl ChaosSpec {
    /// Returns the faults from `start` on.
    pub(crate) fn entries(
        &self,
        start: Duration,
        nodes: &[NodeId],
        kinds: FaultKinds,
        rng: &mut SimRng,
    ) -> Vec<TimelineEntry> {
        let until = self.until.0;
        let gap_max = self.mean_gap.0 * 2;
        let mut entries: Vec<TimelineEntry> = Vec::new();
        let mut at = start + rng.up_to(gap_max);
        while at + FAULT_DURATION_MIN < until {
            let left = (until - at).min(FAULT_DURATION_MAX);
            let lasts = FAULT_DURATION_MIN + rng.up_to(left - FAULT_DURATION_MIN);
            let fault = random_fault(nodes, kinds, rng);
            let active = entries.iter().filter(|entry| entry.end() > at).count();
            if active < self.max_at_once as usize {
                let is_one_shot = fault.is_one_shot();
                entries.push(TimelineEntry::once(
                    at,
                    (!is_one_shot).then_some(lasts),
                    fault,
                ));
            }
            at += rng.up_to(gap_max);
        }
        entries
    }
}

fn random_fault(nodes: &[NodeId], kinds: FaultKinds, rng: &mut SimRng) -> FaultSpec {
    let one = |rng: &mut SimRng| NodeSelector::from_nodes(&nodes[rng.below(nodes.len())..][..1]);
    match rng.below(kinds as usize) {
        0 => FaultSpec::Crash(one(rng)),
        1 => FaultSpec::Isolate(one(rng)),
        2 => FaultSpec::Link(loss(1 + rng.below(50))),
        3 => {
            let side = |rng: &mut SimRng| rng.below(2) == 0;
            let (left, right): (Vec<_>, Vec<_>) = nodes.iter().partition(|_| side(rng));
            let sides = [left, right].into_iter().filter(|side| !side.is_empty());
            FaultSpec::Partition(sides.map(|side| NodeSelector::from_nodes(&side)).collect())
        }
        4 => FaultSpec::Pause(one(rng)),
        5 => FaultSpec::Blackhole(one(rng)),
        6 => FaultSpec::Restart(RestartSpec {
            nodes: one(rng),
            down: DurationSpec::default(),
            config: None,
        }),
        7 => {
            let mut others = nodes.to_vec();
            let from = others.remove(rng.below(nodes.len()));
            let to = others[rng.below(others.len())];
            FaultSpec::Oneway(LinkDirection {
                from: Some(NodeSelector::from_nodes(&[from])),
                to: Some(NodeSelector::from_nodes(&[to])),
                protocol: None,
            })
        }
        _ => {
            let max = Duration::from_millis(rng.between(10, LATENCY_MAX_MS));
            FaultSpec::Link(LinkSpec {
                latency: Some(LatencySpec::Range(LatencyRange(max / 2, max))),
                ..LinkSpec::default()
            })
        }
    }
}

fn loss(percent: usize) -> LinkSpec {
    let percent = u32::try_from(percent).unwrap_or(100);
    LinkSpec {
        loss: Some(LossSpec::Even(Percentage(Probability::percent(percent)))),
        ..LinkSpec::default()
    }
}
