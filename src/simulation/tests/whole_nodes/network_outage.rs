//! A short outage of the whole network, as when a switch restarts.
//!
//! Every node misses acks at the same time, so there is no healthy node left to detect the next
//! failure quickly. The outage runs alongside the chaos faults and isn't removed by shrinking.

use std::slice;
use std::time::Duration;

use tokio::time::sleep;

use super::faults::Window;
use super::setup::Setup;
use super::{CHAOS_DURATION, secs};
use crate::model::rng::SimRng;
use crate::{FaultRule, NodeId, Testbed};

const DURATION_MIN: Duration = secs(2);
const DURATION_MAX: Duration = secs(7);
/// The maximum delay between the end of the outage and the loss of a host.
const HOST_LOSS_DELAY_MAX: Duration = secs(5);

#[derive(Debug)]
pub(super) struct NetworkOutage(pub(super) Window);

impl NetworkOutage {
    /// Draws an outage for about a quarter of the seeds. If a host is going to be lost, the outage
    /// is more likely, and is timed so that the nodes are still recovering from it.
    pub(super) fn draw(seed: u64, setup: &Setup) -> Option<Self> {
        let rng = &mut SimRng::new(seed, "network outage");
        let (one_in, end) = match setup.lasting.lost_host {
            Some((_, at)) => (2, at.saturating_sub(rng.up_to(HOST_LOSS_DELAY_MAX))),
            None => (6, rng.up_to(CHAOS_DURATION)),
        };
        let len = DURATION_MIN + rng.up_to(DURATION_MAX - DURATION_MIN);
        let start = end.saturating_sub(len).max(secs(1));
        (rng.below(one_in) == 0).then_some(Self(start..=start + len))
    }

    pub(super) fn rule(&self, members: u32) -> (Window, FaultRule) {
        let nodes: Vec<_> = NodeId::first(members).collect();
        let groups: Vec<_> = nodes.iter().map(slice::from_ref).collect();
        (self.0.clone(), FaultRule::partition(&groups))
    }

    /// Takes the network down and returns after restoring it.
    pub(super) async fn run(&self, network: &Testbed, members: u32) {
        let (window, rule) = self.rule(members);
        sleep(*window.start()).await;
        let rule = network.add_rule(rule);
        sleep(window.end().saturating_sub(network.elapsed())).await;
        network.remove_rule(rule);
    }
}
