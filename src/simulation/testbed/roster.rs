//! Maps the nodes in a chaos test's plan to the members that take their place over time.

use std::time::Duration;

use super::Testbed;
use crate::model::nodes::{LinkSet, NodeId};
use crate::scenario::{FaultAction, RunPlan};

/// The hosts behind each of a plan's nodes. Unless members are replaced, each node has just one.
#[derive(Debug)]
pub(super) struct Roster(Vec<Place>);

#[derive(Debug)]
struct Place {
    hosts: Vec<NodeId>,
    /// When each host after the first takes over.
    takeovers: Vec<Duration>,
    /// The index of the current host.
    current: usize,
}

impl Roster {
    pub(super) fn new(members: u32) -> Self {
        let place = |node| Place {
            hosts: vec![node],
            takeovers: Vec::new(),
            current: 0,
        };
        Self(NodeId::first(members).map(place).collect())
    }

    /// Creates a host for every restart in `plan`, and moves the report's faults to those hosts.
    ///
    /// The hosts must exist in advance, since a network fault also has to cover the replacements
    /// that start while it lasts.
    pub(super) fn add_replacements(&mut self, testbed: &Testbed, plan: &mut RunPlan) {
        for step in plan.steps.iter().filter(|step| step.entry.is_some()) {
            let FaultAction::Start(nodes) = &step.action else {
                continue;
            };
            for node in nodes {
                let place = &mut self.0[node.index()];
                let first = testbed.name_of(*node);
                let id = (2..=u32::MAX)
                    .map(|number| format!("{first}-{number}"))
                    .find(|id| testbed.network.lock().find(id).is_none())
                    .expect("some id should be unused");
                place.hosts.push(testbed.host(&id));
                place.takeovers.push(step.at);
            }
        }
        for span in &mut plan.fault_spans {
            for node in &mut span.nodes {
                let place = &self.0[node.index()];
                *node = place.hosts[place.takeovers.partition_point(|at| *at < span.from)];
            }
        }
    }

    /// Moves on to a node's next host, if it has one.
    pub(super) fn advance(&mut self, node: NodeId) {
        let place = &mut self.0[node.index()];
        place.current = (place.current + 1).min(place.hosts.len() - 1);
    }

    pub(super) fn host(&self, node: NodeId) -> NodeId {
        let place = &self.0[node.index()];
        place.hosts[place.current]
    }

    /// Returns the current hosts of all nodes except `node`.
    pub(super) fn peers(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        let hosts = self.0.iter().map(|place| place.hosts[place.current]);
        hosts.filter(move |host| *host != self.host(node))
    }

    /// Extends `links` to every past and future host of their nodes.
    pub(super) fn cover(&self, links: &LinkSet) -> LinkSet {
        links.expand(|node| &self.0[node.index()].hosts)
    }
}

/// Returns the member id that a scenario would use for `node`.
pub(super) fn name(node: NodeId) -> String {
    format!("n{}", node.index() + 1)
}
