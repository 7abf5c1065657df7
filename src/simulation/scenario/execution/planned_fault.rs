//! Individual occurrences of faults, and which pairs of nodes they affect.

use std::time::Duration;

use super::action::FaultAction;
use super::expand::DelayedActions;
use crate::scenario::spec::fault::FaultSpec;
use crate::scenario::spec::selector::node_number;
use crate::{FaultRule, LinkSet, NodeId, NodeSet};

/// A node fault as shown in a report. Times are relative to the start of the run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultSpan {
    /// A description of the fault.
    pub text: String,
    /// When the fault begins.
    pub from: Duration,
    /// When the fault ends, or `None` if it never does.
    pub to: Option<Duration>,
    /// The affected nodes.
    pub nodes: Vec<NodeId>,
}

/// One occurrence of a fault, with its nodes and times resolved for a seed.
#[derive(Clone, Debug)]
pub(crate) struct PlannedFault {
    /// The index of the timeline entry it comes from.
    pub(crate) entry: usize,
    /// The fault's name in timelines, charts and transcripts.
    pub(crate) text: String,
    pub(crate) from: Duration,
    /// When it ends, or `None` if it never does.
    pub(crate) to: Option<Duration>,
    scope: Scope,
    /// Whether the fault keeps running processes from responding in time.
    pub(crate) stalls: bool,
}

#[derive(Clone, Debug)]
enum Scope {
    /// These rules apply to the network.
    Links(Vec<FaultRule>),
    /// These processes exit or are paused.
    Stopped(NodeSet),
    /// These nodes keep running, but their connections, clocks, speed or certificates change.
    Disturbed(NodeSet),
}

impl PlannedFault {
    /// Returns `None` for timeline entries that aren't faults, such as metadata updates.
    pub(super) fn new(
        entry: usize,
        spec: &FaultSpec,
        span: &FaultSpan,
        actions: &DelayedActions,
    ) -> Option<Self> {
        let nodes = || NodeSet::from(&span.nodes[..]);
        let scope = match &actions.first()?.1 {
            FaultAction::SetMetadata(..) | FaultAction::Start(_) => return None,
            FaultAction::AddRule(..) => {
                let rules = actions.iter().filter_map(|(_, action)| match action {
                    FaultAction::AddRule(_, rule) => Some(rule.clone()),
                    _ => None,
                });
                Scope::Links(rules.collect())
            }
            FaultAction::Crash(_)
            | FaultAction::Leave(_)
            | FaultAction::Pause(_)
            | FaultAction::Vanish(_) => Scope::Stopped(nodes()),
            FaultAction::Readdress(node, _) => Scope::Stopped((*node).into()),
            _ => Scope::Disturbed(nodes()),
        };
        let text = match (&scope, spec) {
            // These faults are clearer when described by name than as a list of the links they cut.
            (_, FaultSpec::Isolate(_) | FaultSpec::MajoritiesRing(_)) => span.text.clone(),
            (Scope::Links(rules), _) => describe_rules(rules, &span.nodes),
            _ => span.text.clone(),
        };
        Some(Self {
            entry,
            text,
            from: span.from,
            to: span.to,
            scope,
            stalls: matches!(spec, FaultSpec::Pause(_) | FaultSpec::Slow(_)),
        })
    }

    /// Ends an open-ended crash once later steps have started all of its nodes again.
    ///
    /// `starts` lists each node's start times in ascending order.
    pub(super) fn end_at_restart(&mut self, starts: &[Vec<Duration>]) {
        let Scope::Stopped(nodes) = &self.scope else {
            return;
        };
        let restart = |node: NodeId| {
            let times = &starts[node.index()];
            times
                .get(times.partition_point(|at| *at <= self.from))
                .copied()
        };
        let restarts: Option<Vec<_>> = nodes.iter().map(restart).collect();
        self.to = restarts.and_then(|times| times.into_iter().max());
    }

    /// Returns the nodes whose processes the fault stops or pauses.
    pub(super) fn stopped_nodes(&self) -> Option<&NodeSet> {
        match &self.scope {
            Scope::Stopped(nodes) => Some(nodes),
            Scope::Links(_) | Scope::Disturbed(_) => None,
        }
    }

    /// Returns the links on which the fault blocks all traffic.
    pub(super) fn blocked_links(&self) -> impl Iterator<Item = &LinkSet> {
        let rules = match &self.scope {
            Scope::Links(rules) => &rules[..],
            Scope::Stopped(_) | Scope::Disturbed(_) => &[],
        };
        let blocking = rules
            .iter()
            .filter(|rule| rule.protocol.is_none() && rule.is_total_loss());
        blocking.map(|rule| &rule.links)
    }

    /// Returns whether the fault stops or pauses this node's process.
    pub(crate) fn stops(&self, node: NodeId) -> bool {
        self.stopped().is_some_and(|nodes| nodes.contains(node))
    }

    /// Returns the processes that exit or are paused, if the fault is of that kind.
    pub(crate) const fn stopped(&self) -> Option<&NodeSet> {
        match &self.scope {
            Scope::Stopped(nodes) => Some(nodes),
            Scope::Links(_) | Scope::Disturbed(_) => None,
        }
    }

    /// Returns whether the fault prevents any direct round trip between two nodes.
    pub(crate) fn separates(&self, one: NodeId, other: NodeId) -> bool {
        match &self.scope {
            Scope::Links(rules) => rules
                .iter()
                .any(|rule| rule.blocks_all(one, other) || rule.blocks_all(other, one)),
            Scope::Stopped(_) => self.affects(one, other),
            Scope::Disturbed(_) => false,
        }
    }

    /// Returns whether the fault is of a kind that [silences](Self::silences) nodes.
    pub(super) const fn can_silence(&self) -> bool {
        self.stalls || matches!(self.scope, Scope::Links(_))
    }

    /// Returns whether the fault can make two running nodes look dead to each other, however good
    /// the failure detector is.
    pub(super) fn silences(&self, one: NodeId, other: NodeId) -> bool {
        match self.scope {
            Scope::Links(_) => self.separates(one, other),
            Scope::Stopped(_) | Scope::Disturbed(_) => self.stalls && self.affects(one, other),
        }
    }

    /// Returns whether the fault touches either node or the link between them.
    pub(crate) fn affects(&self, one: NodeId, other: NodeId) -> bool {
        match &self.scope {
            Scope::Links(rules) => rules
                .iter()
                .any(|rule| rule.links.contains(one, other) || rule.links.contains(other, one)),
            Scope::Stopped(nodes) | Scope::Disturbed(nodes) => {
                nodes.contains(one) || nodes.contains(other)
            }
        }
    }
}

/// Describes the rules that make up a fault. `nodes` must include every node they mention.
fn describe_rules(rules: &[FaultRule], nodes: &[NodeId]) -> String {
    let count = nodes.iter().max().map_or(0, |node| node_number(*node));
    let names: Vec<_> = (1..=count).map(|number| format!("n{number}")).collect();
    let describe = |rule: &FaultRule| rule.describe(&|node| &names[node.index()]);
    rules.iter().map(describe).collect::<Vec<_>>().join("; ")
}
