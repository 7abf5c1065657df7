//! Node ids, and the sets of nodes and links that fault rules apply to.

use std::collections::BTreeSet;

/// Identifies a node in a simulated network.
///
/// Nodes are numbered from 0 in the order they are added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub(crate) u32);

impl NodeId {
    /// Returns the ids of the first `count` nodes.
    pub fn first(count: u32) -> impl Iterator<Item = Self> {
        (0..count).map(Self)
    }

    /// Returns the node's number, for use as an index.
    #[must_use]
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

/// A set of nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeSet(BTreeSet<NodeId>);

impl NodeSet {
    /// Returns `true` if the set contains `node`.
    #[must_use]
    pub fn contains(&self, node: NodeId) -> bool {
        self.0.contains(&node)
    }

    /// Iterates over the nodes in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = NodeId> {
        self.0.iter().copied()
    }
}

impl FromIterator<NodeId> for NodeSet {
    fn from_iter<T: IntoIterator<Item = NodeId>>(nodes: T) -> Self {
        Self(nodes.into_iter().collect())
    }
}

impl From<&[NodeId]> for NodeSet {
    fn from(nodes: &[NodeId]) -> Self {
        nodes.iter().copied().collect()
    }
}

impl From<NodeId> for NodeSet {
    fn from(node: NodeId) -> Self {
        Self(BTreeSet::from([node]))
    }
}

/// A list of node groups, which may overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeGroups(Vec<NodeSet>);

impl NodeGroups {
    /// Creates groups from lists of nodes.
    #[must_use]
    pub fn new(groups: &[&[NodeId]]) -> Self {
        groups.iter().map(|group| NodeSet::from(*group)).collect()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &NodeSet> {
        self.0.iter()
    }

    fn share_group(&self, one: NodeId, other: NodeId) -> bool {
        self.0
            .iter()
            .any(|group| group.contains(one) && group.contains(other))
    }
}

impl FromIterator<NodeSet> for NodeGroups {
    fn from_iter<T: IntoIterator<Item = NodeSet>>(groups: T) -> Self {
        Self(groups.into_iter().collect())
    }
}

/// A set of one-way links between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkSet {
    /// Links between nodes that don't share a group. A node in two groups bridges them, while a
    /// node in no group is isolated.
    Across(NodeGroups),
    /// All links.
    All,
    /// Links in both directions between two sets of nodes.
    Between(NodeSet, NodeSet),
    /// All inbound links to the given nodes.
    Into(NodeSet),
    /// Links from every node in one set to every node in another.
    OneWay {
        /// The sending nodes.
        from: NodeSet,
        /// The receiving nodes.
        to: NodeSet,
    },
    /// All outbound links from the given nodes.
    OutOf(NodeSet),
    /// Individual links, given as `(from, to)` pairs.
    Pairs(BTreeSet<(NodeId, NodeId)>),
}

impl LinkSet {
    /// Returns the nodes the set refers to, which is empty for partitions and network-wide sets.
    pub(crate) fn nodes(&self) -> NodeSet {
        match self {
            Self::Across(_) | Self::All => NodeSet::default(),
            Self::Between(one, other)
            | Self::OneWay {
                from: one,
                to: other,
            } => one.iter().chain(other.iter()).collect(),
            Self::Into(nodes) | Self::OutOf(nodes) => nodes.clone(),
            Self::Pairs(pairs) => pairs.iter().flat_map(|(from, to)| [*from, *to]).collect(),
        }
    }

    /// Returns the same links with each node replaced by all of its `stand_ins`.
    pub(crate) fn expand<'a>(&self, stand_ins: impl Fn(NodeId) -> &'a [NodeId]) -> Self {
        let all = |nodes: &NodeSet| nodes.iter().flat_map(&stand_ins).copied().collect();
        match self {
            Self::Across(NodeGroups(groups)) => Self::Across(groups.iter().map(all).collect()),
            Self::All => Self::All,
            Self::Between(one, other) => Self::Between(all(one), all(other)),
            Self::Into(nodes) => Self::Into(all(nodes)),
            Self::OneWay { from, to } => Self::OneWay {
                from: all(from),
                to: all(to),
            },
            Self::OutOf(nodes) => Self::OutOf(all(nodes)),
            Self::Pairs(pairs) => {
                let mut links = BTreeSet::new();
                for (from, to) in pairs {
                    for from in stand_ins(*from) {
                        links.extend(stand_ins(*to).iter().map(|to| (*from, *to)));
                    }
                }
                Self::Pairs(links)
            }
        }
    }

    /// Returns `true` if the set contains the link from `from` to `to`.
    #[must_use]
    pub fn contains(&self, from: NodeId, to: NodeId) -> bool {
        match self {
            Self::Across(groups) => from != to && !groups.share_group(from, to),
            Self::All => true,
            Self::Between(one, other) => {
                one.contains(from) && other.contains(to) || one.contains(to) && other.contains(from)
            }
            Self::Into(nodes) => nodes.contains(to) && from != to,
            Self::OneWay {
                from: senders,
                to: recipients,
            } => senders.contains(from) && recipients.contains(to),
            Self::OutOf(nodes) => nodes.contains(from) && from != to,
            Self::Pairs(pairs) => pairs.contains(&(from, to)),
        }
    }
}

/// Splits nodes into sorted groups that can reach each other, directly or indirectly. A link only
/// counts if neither direction is cut.
pub(crate) fn components(
    mut nodes: Vec<NodeId>,
    is_cut: impl Fn(NodeId, NodeId) -> bool,
) -> Vec<Vec<NodeId>> {
    let mut components = Vec::new();
    while let Some(first) = nodes.pop() {
        let mut component = vec![first];
        let mut next = 0;
        while let Some(node) = component.get(next).copied() {
            let is_linked = |other: &mut NodeId| !is_cut(node, *other) && !is_cut(*other, node);
            component.extend(nodes.extract_if(.., is_linked));
            next += 1;
        }
        component.sort_unstable();
        components.push(component);
    }
    components
}

/// Looks up a node's name.
pub(crate) type NodeNameFn<'n> = &'n dyn Fn(NodeId) -> &'n str;

/// Longer lists of names are compressed into ranges or abbreviated.
const NAMES_MAX: usize = 8;

/// Lists every node by name. Long lists use ranges such as `n1..n45`, as scenarios do.
pub(crate) fn list_names<'n>(names: impl IntoIterator<Item = &'n str>) -> String {
    name_ranges(names.into_iter().collect()).join(", ")
}

/// Like [`list_names`], but cuts a long list short and gives the number of nodes instead.
pub(crate) fn abbreviate_names<'n>(names: impl IntoIterator<Item = &'n str>) -> String {
    let names: Vec<_> = names.into_iter().collect();
    let count = names.len();
    let ranges = name_ranges(names);
    match ranges.len() {
        ..=NAMES_MAX => ranges.join(", "),
        _ => format!("{}, … ({count})", ranges[..NAMES_MAX].join(", ")),
    }
}

fn name_ranges(mut names: Vec<&str>) -> Vec<String> {
    if names.len() <= NAMES_MAX {
        return names.into_iter().map(str::to_owned).collect();
    }
    let number = |name: &str| name.strip_prefix('n')?.parse::<u32>().ok();
    names.sort_by_key(|name| number(name));
    names
        .chunk_by(|one, next| {
            number(one)
                .zip(number(next))
                .is_some_and(|(a, b)| b - a == 1)
        })
        .map(|run| match run {
            [first, .., last] => format!("{first}..{last}"),
            _ => run.concat(),
        })
        .collect()
}

impl LinkSet {
    /// Describes the links for the transcript.
    pub(crate) fn describe(&self, name: NodeNameFn<'_>) -> String {
        let of = |nodes: &NodeSet| list_names(nodes.iter().map(name));
        match self {
            Self::Across(NodeGroups(groups)) => {
                let groups: Vec<_> = groups.iter().map(of).collect();
                format!("between {}", groups.join(" | "))
            }
            Self::All => "everywhere".into(),
            Self::Between(one, other) => {
                // A node in both sets, such as an isolated node, forms a side of its own.
                let alone: Vec<_> = one.0.intersection(&other.0).copied().map(name).collect();
                let mut sides = vec![
                    of(&NodeSet(&one.0 - &other.0)),
                    alone.join(" | "),
                    of(&NodeSet(&other.0 - &one.0)),
                ];
                sides.retain(|side| !side.is_empty());
                format!("between {}", sides.join(" | "))
            }
            Self::Into(nodes) => format!("into {}", of(nodes)),
            Self::OneWay { from, to } => format!("from {} to {}", of(from), of(to)),
            Self::OutOf(nodes) => format!("out of {}", of(nodes)),
            Self::Pairs(pairs) => {
                let arrow =
                    |(from, to): &(NodeId, NodeId)| format!("{} → {}", name(*from), name(*to));
                let shown: Vec<_> = pairs.iter().take(NAMES_MAX).map(arrow).collect();
                match pairs.len() {
                    ..=NAMES_MAX => format!("on {}", shown.join(", ")),
                    len => format!("on {}, … ({len} paths)", shown.join(", ")),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId(0);
    const B: NodeId = NodeId(1);
    const C: NodeId = NodeId(2);
    const Z: NodeId = NodeId(100);

    /// Each row lists whether the set contains A-B, B-A, A-Z, Z-A, B-Z, Z-B and A-A.
    #[test]
    fn fault_direction_matches_only_intended_node_pairs() {
        let set = |nodes: &[NodeId]| NodeSet::from(nodes);
        let pairs = [(A, B), (B, A), (A, Z), (Z, A), (B, Z), (Z, B), (A, A)];
        for (path, expected) in [
            (LinkSet::All, [true; 7]),
            (
                LinkSet::Across(NodeGroups::new(&[&[A, Z], &[B, Z]])),
                [true, true, false, false, false, false, false],
            ),
            (
                LinkSet::Across(NodeGroups::new(&[&[A, B]])),
                [false, false, true, true, true, true, false],
            ),
            (
                LinkSet::Between(set(&[A]), set(&[B, C])),
                [true, true, false, false, false, false, false],
            ),
            (
                LinkSet::OneWay {
                    from: set(&[A]),
                    to: set(&[B, Z]),
                },
                [true, false, true, false, false, false, false],
            ),
            (
                LinkSet::Into(set(&[B])),
                [true, false, false, false, false, true, false],
            ),
            (
                LinkSet::OutOf(set(&[B])),
                [false, true, false, false, true, false, false],
            ),
            (
                LinkSet::Pairs(BTreeSet::from([(Z, A)])),
                [false, false, false, true, false, false, false],
            ),
        ] {
            let has = pairs.map(|(from, to)| path.contains(from, to));
            assert_eq!(has, expected, "{path:?}");
        }
    }

    #[test]
    fn link_set_description_names_every_node() {
        const NAMES: [&str; 10] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];
        let set = |range: std::ops::Range<u32>| range.map(NodeId).collect::<NodeSet>();
        let groups = [set(0..2), set(2..4)].into_iter().collect();
        for (path, expected) in [
            (LinkSet::Across(groups), "between a, b | c, d"),
            (LinkSet::Into(set(0..8)), "into a, b, c, d, e, f, g, h"),
            (
                LinkSet::OutOf(set(0..10)),
                "out of a, b, c, d, e, f, g, h, i, j",
            ),
            (LinkSet::Pairs([(A, B), (C, A)].into()), "on a → b, c → a"),
        ] {
            assert_eq!(path.describe(&|node| NAMES[node.index()]), expected);
        }
        assert_eq!(abbreviate_names(NAMES), "a, b, c, d, e, f, g, h, … (10)");
    }
}
