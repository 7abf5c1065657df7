//! A link that is already broken when the members first start.
//!
//! Chaos faults only begin once all members are running, by which time they have usually met. Like
//! the address faults, this fault runs alongside them, so shrinking doesn't remove it.

use std::time::Duration;

use tokio::time::sleep;

use super::faults::Window;
use super::setup::pick;
use super::{name, secs};
use crate::model::rng::SimRng;
use crate::{FaultEffect, FaultRule, LinkSet, NodeId, Testbed};

const DURATION_MIN: Duration = secs(1);
const DURATION_MAX: Duration = secs(25);

#[derive(Debug)]
pub(super) struct InitialCut {
    pub(super) ends: [NodeId; 2],
    /// Whether packets are dropped silently or rejected.
    pub(super) effect: FaultEffect,
    pub(super) until: Duration,
}

impl InitialCut {
    pub(super) fn draw(rng: &mut SimRng, members: u32) -> Self {
        let one = rng.below(members as usize) as u32;
        let other = (one + 1 + rng.below(members as usize - 1) as u32) % members;
        let millis = rng.between(
            DURATION_MIN.as_millis() as u64,
            DURATION_MAX.as_millis() as u64,
        );
        Self {
            ends: [NodeId(one), NodeId(other)],
            effect: pick(rng, &[FaultEffect::Cut, FaultEffect::Reject]),
            until: Duration::from_millis(millis),
        }
    }

    pub(super) fn rule(&self) -> (Window, FaultRule) {
        let [a, b] = self.ends.map(Into::into);
        let rule = FaultRule {
            links: LinkSet::Between(a, b),
            protocol: None,
            effect: self.effect,
        };
        (Duration::ZERO..=self.until, rule)
    }

    /// Breaks the link and returns after repairing it. Must be polled before any member starts.
    pub(super) async fn run(&self, network: &Testbed, members: u32) {
        // The hosts must exist before the rule is added, and must be created in order.
        for node in NodeId::first(members) {
            drop(network.node(name(node)));
        }
        let rule = network.add_rule(self.rule().1);
        sleep(self.until).await;
        network.remove_rule(rule);
    }
}
