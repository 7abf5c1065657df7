//! Faults that are repaired much later, or never.
//!
//! Chaos faults all heal, and a member's return can hide bugs. Lasting faults run alongside the
//! chaos faults and aren't removed by shrinking.

use std::time::Duration;

use tokio::time::sleep;

use super::faults::Window;
use super::history::{Life, NEVER};
use super::setup::{Setup, pick};
use super::{CHAOS_DURATION, name, secs};
use crate::model::rng::SimRng;
use crate::{FaultEffect, FaultRule, IpProtocol, LinkSet, NodeId, Testbed};
use phalanx_node::transport::Transport;

#[derive(Debug, Default)]
pub(super) struct LastingFaults {
    /// A host that drops off the network for good, and when.
    pub(super) lost_host: Option<(NodeId, Duration)>,
    /// The paths on which a firewall blocks UDP, and when it does so.
    pub(super) blocked_udp: Option<(LinkSet, Window)>,
}

impl LastingFaults {
    pub(super) fn draw(seed: u64, setup: &Setup) -> Self {
        let rng = &mut SimRng::new(seed, "lasting faults");
        let mut faults = Self::default();

        let host = NodeId(rng.below(setup.members as usize) as u32);
        let other_voters = setup.voters().filter(|voter| *voter != host).count();
        if rng.below(4) == 0 && setup.is_majority(other_voters) {
            faults.lost_host = Some((host, rng.up_to(CHAOS_DURATION)));
        }

        // The firewall would block QUIC too, which is a different fault.
        if rng.below(3) == 0 && setup.has_udp && setup.transport == Transport::Tcp {
            let host = NodeId(rng.below(setup.members as usize) as u32);
            let links = match rng.below(4) {
                0 => LinkSet::Into(host.into()),
                1 => LinkSet::OutOf(host.into()),
                _ => LinkSet::All,
            };
            let opens_at = rng.up_to(CHAOS_DURATION);
            let opens_at = pick(rng, &[opens_at, NEVER, NEVER]);
            let closes_at = rng.up_to(opens_at.min(CHAOS_DURATION) / 2);
            let closes_at = pick(rng, &[closes_at, Duration::ZERO, Duration::ZERO]);
            faults.blocked_udp = Some((links, closes_at..=opens_at));
        }
        faults
    }

    pub(super) fn lost_host_rule(&self, members: u32) -> Option<(Window, FaultRule)> {
        let (host, at) = self.lost_host?;
        let others = NodeId::first(members).filter(|other| *other != host);
        let rule = FaultRule {
            links: LinkSet::Between(host.into(), others.collect()),
            protocol: None,
            effect: FaultEffect::Cut,
        };
        Some((at..=NEVER, rule))
    }

    pub(super) fn firewall_rule(&self) -> Option<(Window, FaultRule)> {
        let (links, window) = self.blocked_udp.clone()?;
        let rule = FaultRule {
            links,
            protocol: Some(IpProtocol::Udp),
            effect: FaultEffect::Cut,
        };
        Some((window, rule))
    }

    /// Returns the periods during which members may not have noticed the firewall yet. Outside
    /// these periods, the firewall is no excuse for breaking a promise.
    pub(super) fn warm_ups(&self, members: u32, lives: &[Life]) -> Vec<(Window, NodeId)> {
        let Some((_, closed)) = &self.blocked_udp else {
            return Vec::new();
        };
        let two_probe_rounds = secs(2) * (members - 1);
        let warm_up = |life: &Life| {
            let since = life.started_at.max(*closed.start());
            let noticed_at = (since + two_probe_rounds).min(*closed.end());
            (since..=noticed_at, life.id.member)
        };
        let behind_firewall = lives.iter().filter(|life| life.started_at < *closed.end());
        behind_firewall.map(warm_up).collect()
    }

    /// Applies the faults. Must be polled before any member starts.
    pub(super) async fn run(&self, network: &Testbed, members: u32) {
        let apply = async |fault: Option<(Window, FaultRule)>| {
            let Some((window, rule)) = fault else { return };
            // The hosts must exist before the rule is added, and must be created in order.
            for node in NodeId::first(members) {
                drop(network.node(name(node)));
            }
            if !window.start().is_zero() {
                sleep(*window.start()).await;
            }
            let rule = network.add_rule(rule);
            if *window.end() != NEVER {
                sleep(*window.end() - *window.start()).await;
                network.remove_rule(rule);
            }
        };
        tokio::join!(biased; apply(self.firewall_rule()), apply(self.lost_host_rule(members)));
    }
}
