//! A scenario's nodes, against which selectors are resolved.

use std::collections::BTreeSet;
use std::ops::Index;
use std::sync::Arc;

use super::certificate::CertificateSpec;
use super::fault::FaultSpec;
use super::overrides::ConfigOverrides;
use super::scenario::{GroupSpec, NodesSpec, StartSchedule};
use super::selector::{NodeSelector, SelectorTerm};
use crate::NodeId;
use crate::model::rng::SimRng;
use phalanx_gossip::member::Role;

/// A scenario's nodes.
#[derive(Clone, Debug)]
pub(crate) struct NodeTable {
    specs: Vec<Arc<NodeSpec>>,
    /// The term for each group and zone.
    names: BTreeSet<SelectorTerm>,
}

/// A node's configuration, shared by all nodes in its group.
#[derive(Clone, Debug)]
pub struct NodeSpec {
    /// Whether the node is a broker or a gateway.
    pub role: Role,
    /// Whether the node uses TLS, unless `config` says otherwise.
    pub tls: bool,
    /// Layers of settings, with later layers overriding earlier ones.
    pub config: Vec<ConfigOverrides>,
    pub(crate) group: Option<String>,
    pub(crate) zone: Option<String>,
    pub(crate) contacts: Option<NodeSelector>,
    pub(crate) certificate: CertificateSpec,
    pub(crate) start: StartSchedule,
}

impl NodeSpec {
    /// Builds the spec for a node in `group`, or for every node if there are no groups.
    fn new(nodes: &NodesSpec, group: Option<&GroupSpec>) -> Arc<Self> {
        let config = [Some(&nodes.config), group.map(|group| &group.config)];
        let contacts = group.and_then(|group| group.contacts.clone());
        let certificate = group.and_then(|group| group.certificate.clone());
        Arc::new(Self {
            role: group.and_then(|group| group.role).unwrap_or(Role::Broker),
            tls: group.and_then(|group| group.tls).unwrap_or(nodes.tls),
            config: config.into_iter().flatten().flatten().cloned().collect(),
            group: group.map(|group| group.name.clone()),
            zone: group.and_then(|group| group.zone.clone()),
            contacts: contacts.or_else(|| nodes.contacts.clone()),
            certificate: certificate.unwrap_or_else(|| nodes.certificate.clone()),
            start: group.and_then(|group| group.start).unwrap_or(nodes.start),
        })
    }

    /// Returns whether the node is in the group or zone named by `term`.
    fn is_in(&self, term: &SelectorTerm) -> bool {
        match term {
            SelectorTerm::Group(name) => self.group.as_ref() == Some(name),
            SelectorTerm::Zone(name) => self.zone.as_ref() == Some(name),
            _ => false,
        }
    }
}

impl NodeTable {
    pub(crate) fn new(nodes: &NodesSpec) -> Self {
        let groups = nodes.groups.iter().map(|group| (group.count, Some(group)));
        let alike = nodes.count.map(|count| (count, None));
        let members = groups.chain(alike).flat_map(|(count, group)| {
            std::iter::repeat_n(NodeSpec::new(nodes, group), count as usize)
        });
        let names = nodes.groups.iter().flat_map(|group| {
            let zone = group.zone.clone().map(SelectorTerm::Zone);
            zone.into_iter()
                .chain([SelectorTerm::Group(group.name.clone())])
        });
        Self {
            specs: members.collect(),
            names: names.collect(),
        }
    }

    pub(crate) fn len(&self) -> u32 {
        u32::try_from(self.specs.len()).expect("node count fits in a u32")
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = (NodeId, &NodeSpec)> {
        NodeId::first(self.len()).zip(self.specs.iter().map(Arc::as_ref))
    }

    /// Returns each group's nodes along with their shared spec.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (Vec<NodeId>, &NodeSpec)> {
        let mut nodes = NodeId::first(self.len());
        let groups = self.specs.chunk_by(Arc::ptr_eq);
        groups.map(move |group| (nodes.by_ref().take(group.len()).collect(), &*group[0]))
    }

    #[cfg(test)]
    pub(crate) fn members_mut(&mut self) -> impl Iterator<Item = &mut NodeSpec> {
        self.specs.iter_mut().map(Arc::make_mut)
    }

    /// Checks that a selector only refers to nodes that exist.
    pub(crate) fn validate(&self, set: &NodeSelector) -> Result<(), String> {
        match set.0.iter().find(|term| !self.is_valid_term(term)) {
            Some(term) => Err(format!(
                "{term} does not match the available nodes (n1..n{})",
                self.len()
            )),
            None => Ok(()),
        }
    }

    fn is_valid_term(&self, term: &SelectorTerm) -> bool {
        let count = self.len();
        match term {
            SelectorTerm::All
            | SelectorTerm::Majority
            | SelectorTerm::Minority
            | SelectorTerm::Rest
            | SelectorTerm::RandomShare(_) => true,
            SelectorTerm::Group(_) | SelectorTerm::Zone(_) => self.names.contains(term),
            SelectorTerm::Node(number) => (1..=count).contains(number),
            SelectorTerm::Range(first, last) => 1 <= *first && first <= last && *last <= count,
            SelectorTerm::Not(term) => self.is_valid_term(term),
            SelectorTerm::Random(wanted) => *wanted <= count,
        }
    }

    pub(crate) fn all(&self) -> Vec<NodeId> {
        NodeId::first(self.len()).collect()
    }

    /// Returns the selected nodes in ascending order. Random terms are resolved using `rng`.
    pub(crate) fn select(&self, set: &NodeSelector, rng: &mut SimRng) -> Vec<NodeId> {
        self.select_excluding(set, &[], rng)
    }

    /// Resolves a list of selectors together, so that `rest` gets the nodes that no other selector
    /// chose.
    pub(crate) fn select_each(&self, sets: &[NodeSelector], rng: &mut SimRng) -> Vec<Vec<NodeId>> {
        let mut taken = Vec::new();
        let mut groups = vec![Vec::new(); sets.len()];
        for is_rest in [false, true] {
            for (group, set) in groups.iter_mut().zip(sets) {
                if set.has_rest() == is_rest {
                    *group = self.select_excluding(set, &taken, rng);
                    taken.extend(group.iter().copied());
                }
            }
        }
        groups
    }

    /// Returns a node that `sets` can leave out, whether always or only for some seeds.
    pub(crate) fn find_unlisted(&self, sets: &[NodeSelector]) -> Option<NodeId> {
        let terms = sets.iter().flat_map(|set| &set.0);
        let fixed = NodeSelector(terms.filter(|term| !term.is_random()).cloned().collect());
        let listed = self.select(&fixed, &mut SimRng::new(1, "validation"));
        NodeId::first(self.len()).find(|node| listed.binary_search(node).is_err())
    }

    fn select_excluding(
        &self,
        set: &NodeSelector,
        taken: &[NodeId],
        rng: &mut SimRng,
    ) -> Vec<NodeId> {
        let mut nodes: Vec<_> = set
            .0
            .iter()
            .flat_map(|term| self.select_term(term, taken, rng))
            .collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    fn select_term(&self, term: &SelectorTerm, taken: &[NodeId], rng: &mut SimRng) -> Vec<NodeId> {
        let count = self.len();
        match term {
            SelectorTerm::All => self.all(),
            SelectorTerm::Group(_) | SelectorTerm::Zone(_) => self
                .groups()
                .filter(|(_, member)| member.is_in(term))
                .flat_map(|(nodes, _)| nodes)
                .collect(),
            SelectorTerm::Majority => self.sample(count / 2 + 1, rng),
            SelectorTerm::Minority => self.sample(count.saturating_sub(1) / 2, rng),
            SelectorTerm::Node(number) => vec![NodeId(number - 1)],
            SelectorTerm::Range(first, last) => (first - 1..*last).map(NodeId).collect(),
            SelectorTerm::Not(term) => {
                let excluded = self.select_term(term, taken, rng);
                self.without(&excluded)
            }
            SelectorTerm::Random(wanted) => self.sample(*wanted, rng),
            SelectorTerm::RandomShare(share) => {
                let wanted = u64::from(count) * u64::from(share.0.per_million()) / 1_000_000;
                self.sample(u32::try_from(wanted.max(1)).unwrap_or(count), rng)
            }
            SelectorTerm::Rest => self.without(taken),
        }
    }

    fn without(&self, excluded: &[NodeId]) -> Vec<NodeId> {
        let mut nodes: Vec<_> = NodeId::first(self.len()).map(Some).collect();
        for node in excluded {
            nodes[node.index()] = None;
        }
        nodes.into_iter().flatten().collect()
    }

    /// Picks `wanted` nodes uniformly at random, using a partial Fisher-Yates shuffle.
    fn sample(&self, wanted: u32, rng: &mut SimRng) -> Vec<NodeId> {
        let mut nodes = self.all();
        let wanted = (wanted as usize).min(nodes.len());
        for at in 0..wanted {
            let other = at + rng.below(nodes.len() - at);
            nodes.swap(at, other);
        }
        nodes.truncate(wanted);
        nodes
    }
}

impl Index<NodeId> for NodeTable {
    type Output = NodeSpec;

    fn index(&self, node: NodeId) -> &NodeSpec {
        &self.specs[node.index()]
    }
}

impl NodeSelector {
    /// Returns the selected nodes and replaces the selector with an explicit list of them, unless
    /// it is `all`.
    pub(crate) fn resolve(&mut self, node_table: &NodeTable, rng: &mut SimRng) -> Vec<NodeId> {
        let nodes = node_table.select(self, rng);
        self.fix_to(&nodes);
        nodes
    }
}

impl FaultSpec {
    /// Replaces each selector with an explicit list of nodes and returns those lists. Random
    /// selectors are resolved using `rng`.
    pub(crate) fn resolve_selectors(
        &mut self,
        node_table: &NodeTable,
        rng: &mut SimRng,
    ) -> Vec<Vec<NodeId>> {
        if let Self::Partition(sets) = self {
            let mut groups = node_table.select_each(sets, rng);
            groups.retain(|group| !group.is_empty());
            *sets = groups
                .iter()
                .map(|group| NodeSelector::from_nodes(group))
                .collect();
            return groups;
        }
        self.selectors_mut()
            .into_iter()
            .map(|set| set.resolve(node_table, rng))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::spec::deserialize::{TreeError, from_tree};
    use crate::scenario::spec::selector::node_number;
    use phalanx_config::source::yaml;

    fn read<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, TreeError> {
        from_tree("the value", &yaml::parse(text).unwrap())
    }

    fn node_table() -> NodeTable {
        let nodes = "{groups: [{name: a, count: 1, zone: east}, {name: b, count: 3, zone: west}, {name: c, count: 1}]}";
        NodeTable::new(&read(nodes).unwrap())
    }

    fn set(text: &str) -> NodeSelector {
        read(text).unwrap()
    }

    #[test]
    fn node_selector_syntax_resolves_to_expected_nodes() {
        for (text, expected) in [
            ("n2", &[2][..]),
            ("n2..n4", &[2, 3, 4]),
            ("[n4, n1, n4]", &[1, 4]),
            ("all", &[1, 2, 3, 4, 5]),
            ("group:b", &[2, 3, 4]),
            ("[group:c, zone:east]", &[1, 5]),
            ("not:zone:west", &[1, 5]),
        ] {
            let nodes = node_table().select(&set(text), &mut SimRng::new(1, "sets"));
            let numbers: Vec<_> = nodes.into_iter().map(node_number).collect();
            assert_eq!(numbers, expected, "{text}");
            assert_eq!(set(text).to_string(), text.replace(['[', ']'], ""));
        }
        let sets = [set("rest"), set("n2"), set("n4..n5")];
        let groups = node_table().select_each(&sets, &mut SimRng::new(1, "sets"));
        assert_eq!(groups[0], [NodeId(0), NodeId(2)]);
    }

    #[test]
    fn random_node_selection_is_reproducible_per_seed() {
        for (text, expected) in [
            ("minority", 2),
            ("majority", 3),
            ("random:4", 4),
            ("random:40%", 2),
            ("random:1%", 1),
            ("not:minority", 3),
        ] {
            let draw = |seed| node_table().select(&set(text), &mut SimRng::new(seed, "sets"));
            assert_eq!(draw(1).len(), expected, "{text}");
            assert_eq!(draw(1), draw(1));
            assert!(
                (2..50).any(|seed| draw(seed) != draw(1)),
                "{text} should vary with the seed"
            );
        }
    }

    #[test]
    fn scenario_selecting_unknown_nodes_is_rejected() {
        for text in ["n6", "n0", "n4..n2", "group:d", "zone:wst", "random:9"] {
            assert!(
                node_table().validate(&set(text)).is_err(),
                "{text} should be rejected"
            );
        }
        for text in ["al", "node3", "not:rest", "{}"] {
            assert!(
                read::<NodeSelector>(text).is_err(),
                "{text} should be rejected"
            );
        }
    }
}
