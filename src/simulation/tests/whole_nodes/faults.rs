//! The ground truth for a run: which links were faulty and which processes were paused at any given
//! time.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::history::{Life, NEVER};
use super::initial_cut::InitialCut;
use super::setup::Setup;
use crate::scenario::{FaultAction, PlanStep};
use crate::{FaultEffect, FaultRule, NodeId};

/// A time span, measured from the start of the run.
pub(super) type Window = RangeInclusive<Duration>;

/// Returns the window of length `len` that ends at `end`, clamped to the start of the run.
pub(super) const fn before(end: Duration, len: Duration) -> Window {
    end.saturating_sub(len)..=end
}

pub(super) fn overlaps(one: &Window, other: &Window) -> bool {
    one.start() <= other.end() && other.start() <= one.end()
}

pub(super) fn covers(outer: &Window, inner: &Window) -> bool {
    outer.start() <= inner.start() && inner.end() <= outer.end()
}

/// A run's faults and when they were active. Crashes and leaves are recorded in each node's history
/// instead.
#[derive(Clone, Default)]
pub(super) struct Faults {
    pub(super) rules: Vec<(Window, FaultRule)>,
    /// The rule that blocks UDP. Links behind this firewall still count as clean, except during
    /// `warm_ups`.
    firewall: Option<(Window, FaultRule)>,
    warm_ups: Vec<(Window, NodeId)>,
    pauses: Vec<(Window, NodeId)>,
    blackholes: Vec<(Window, NodeId)>,
    /// Periods during which a member may have no reachable address.
    outages: Vec<(Window, NodeId)>,
    /// The revoked member, from the moment the first node receives the list.
    revoked: Option<(Window, NodeId)>,
    /// The periods in which one member may refuse another's new key.
    pub(super) key_conflicts: Vec<(Window, [NodeId; 2])>,
    /// The period in which any member may refuse another's CA, or be backing off after a refusal.
    pub(super) one_step_rollout: Option<Window>,
    /// The period in which any member may refuse another with `ClustersOverlap`.
    pub(super) refused_merge: Option<Window>,
}

impl Faults {
    pub(super) fn new(steps: Vec<PlanStep>, setup: &Setup, lives: &[Life]) -> Self {
        let initial_cut = setup.initial_cut.as_ref().map(InitialCut::rule);
        let lost_host = setup.lasting.lost_host_rule(setup.members);
        let outage = setup.network_outage.as_ref();
        let outage = outage.map(|outage| outage.rule(setup.members));
        let mut faults = Self {
            rules: [initial_cut, lost_host, outage]
                .into_iter()
                .flatten()
                .collect(),
            firewall: setup.lasting.firewall_rule(),
            warm_ups: setup.lasting.warm_ups(setup.members, lives),
            outages: setup.addresses.outages(lives),
            revoked: setup
                .revocation
                .as_ref()
                .map(|it| (*it.rollout().start()..=NEVER, it.member)),
            ..Self::default()
        };
        let (mut rules, mut pauses) = (BTreeMap::new(), BTreeMap::new());
        for PlanStep { at, action, .. } in steps {
            match action {
                FaultAction::AddRule(number, rule) => drop(rules.insert(number, (at, rule))),
                FaultAction::RemoveRule(number) => {
                    let (since, rule) = rules.remove(&number).expect("the rule should be active");
                    faults.rules.push((since..=at, rule));
                }
                FaultAction::Pause(nodes) => pauses.extend(nodes.iter().map(|node| (*node, at))),
                FaultAction::Resume(nodes) => {
                    let ended = nodes.iter().map(|node| (pauses[node]..=at, *node));
                    faults.pauses.extend(ended);
                }
                FaultAction::Blackhole(nodes) => {
                    let hit = nodes.iter().map(|node| (at..=at, *node));
                    faults.blackholes.extend(hit);
                }
                _ => {}
            }
        }
        faults
    }

    /// Returns the pauses shorter than `limit`, and all the other faults.
    pub(super) fn split_off_pauses(&self, limit: Duration) -> (Vec<(Window, NodeId)>, Self) {
        let mut rest = self.clone();
        let is_short = |(span, _): &mut (Window, NodeId)| *span.end() < *span.start() + limit;
        let short = rest.pauses.extract_if(.., is_short).collect();
        (short, rest)
    }

    /// Returns `true` if no fault affected either member or the link between them during `window`.
    pub(super) fn is_clean(&self, one: NodeId, other: NodeId, window: &Window) -> bool {
        let mut warm_ups = self.warm_ups.iter();
        self.is_clean_for_tcp(one, other, window)
            && !warm_ups.any(|(span, node)| [one, other].contains(node) && overlaps(span, window))
    }

    /// Like [`Self::is_clean`], but makes no allowance for noticing a UDP firewall.
    pub(super) fn is_clean_for_tcp(&self, one: NodeId, other: NodeId, window: &Window) -> bool {
        let mut refusals = self.one_step_rollout.iter().chain(&self.refused_merge);
        self.is_working(one, other, window) && !refusals.any(|span| overlaps(span, window))
    }

    /// Like [`Self::is_clean_for_tcp`], but makes no allowance for a rollout or a refused merge.
    pub(super) fn is_working(&self, one: NodeId, other: NodeId, window: &Window) -> bool {
        let on_link = self.rules.iter().filter(|(_, rule)| {
            one != other && (rule.links.contains(one, other) || rule.links.contains(other, one))
        });
        let of_members = self
            .pauses
            .iter()
            .chain(&self.revoked)
            .chain(&self.blackholes)
            .chain(&self.outages);
        let of_members = of_members.filter(|(_, node)| [one, other].contains(node));
        let mut spans = on_link.map(|it| &it.0).chain(of_members.map(|it| &it.0));
        let mut conflicts = self.key_conflicts.iter();
        let is_pair = |members: &[NodeId; 2]| [[one, other], [other, one]].contains(members);
        !spans.any(|span| overlaps(span, window))
            && !conflicts.any(|(span, members)| is_pair(members) && overlaps(span, window))
    }

    /// Returns `true` if datagrams between two members could have been lost during `window` while
    /// their connection kept working.
    pub(super) fn loses_only_datagrams(&self, one: NodeId, other: NodeId, window: &Window) -> bool {
        let is_lossy =
            |(_, rule): &&(Window, FaultRule)| matches!(rule.effect, FaultEffect::Lose(_));
        let rules = self.rules.iter().filter(is_lossy).chain(&self.firewall);
        let on_link = rules
            .filter(|(_, rule)| rule.links.contains(one, other) || rule.links.contains(other, one));
        // A member with an unreachable address can still dial out.
        let outages = self
            .outages
            .iter()
            .filter(|(_, node)| [one, other].contains(node));
        let mut spans = on_link.map(|it| &it.0).chain(outages.map(|it| &it.0));
        spans.any(|span| overlaps(span, window))
    }

    /// Returns `true` if the link between two members was cut in either direction at any time
    /// during `window`.
    pub(super) fn is_interrupted(&self, one: NodeId, other: NodeId, window: &Window) -> bool {
        self.rules.iter().any(|(span, rule)| {
            overlaps(span, window) && (rule.blocks_all(one, other) || rule.blocks_all(other, one))
        })
    }

    /// Returns `true` if a firewall dropped the member's connections during `window`.
    pub(super) fn is_blackholed(&self, node: NodeId, window: &Window) -> bool {
        let mut blackholes = self.blackholes.iter();
        blackholes.any(|(span, hit)| *hit == node && overlaps(span, window))
    }

    /// Returns `true` if a single rule dropped every packet from `from` to `to` throughout
    /// `window`.
    pub(super) fn is_cut(&self, from: NodeId, to: NodeId, window: &Window) -> bool {
        let mut rules = self.rules.iter();
        rules.any(|(span, rule)| covers(span, window) && rule.blocks_all(from, to))
    }

    /// Returns `true` if any pause or network fault ended during `window`.
    pub(super) fn has_repair(&self, window: &Window) -> bool {
        let of_members = self.pauses.iter().chain(&self.outages).map(|it| &it.0);
        let mut spans = self.rules.iter().map(|it| &it.0).chain(of_members);
        spans.any(|span| window.contains(span.end()))
    }

    /// Returns `true` if the process was paused throughout `window`.
    pub(super) fn is_paused(&self, node: NodeId, window: &Window) -> bool {
        let mut pauses = self.pauses.iter();
        pauses.any(|(span, paused)| *paused == node && covers(span, window))
    }
}
