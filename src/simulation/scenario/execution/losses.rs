//! Counts the members that nodes lose to faults.
//!
//! This runs while a file is being checked, so it works on bit sets instead of asking every fault
//! about each of up to a hundred million pairs.

use super::planned_fault::PlannedFault;
use crate::{LinkSet, NodeId, NodeSet};

/// Returns the maximum number of members that `faults` [separate](PlannedFault::separates) from any
/// node that they leave running.
pub(super) fn most_members_lost<'f>(
    faults: impl Iterator<Item = &'f PlannedFault>,
    nodes: u32,
) -> u32 {
    let all: NodeSet = NodeId::first(nodes).collect();
    let mut lost = PeerSets::new(nodes);
    let mut stopped = Vec::new();
    for fault in faults {
        stopped.extend(fault.stopped_nodes().into_iter().flat_map(NodeSet::iter));
        for links in fault.blocked_links() {
            match links {
                LinkSet::Across(groups) => {
                    let mut reachable = PeerSets::new(nodes);
                    groups.iter().for_each(|group| reachable.add(group, group));
                    lost.add_complement(&reachable);
                }
                LinkSet::All => lost.add(&all, &all),
                LinkSet::Between(one, other)
                | LinkSet::OneWay {
                    from: one,
                    to: other,
                } => {
                    lost.add(one, other);
                    lost.add(other, one);
                }
                LinkSet::Into(_) | LinkSet::OutOf(_) | LinkSet::Pairs(_) => {
                    unreachable!("no scenario fault expands to {links:?}")
                }
            }
        }
    }
    let stopped: NodeSet = stopped.into_iter().collect();
    lost.add(&all, &stopped);
    let everyone = words_of(&all);
    let running = all.iter().filter(|node| !stopped.contains(*node));
    running
        .map(|node| lost.count(node, &everyone))
        .fold(0, u32::max)
}

/// A set of peers for each node, with one bit per peer.
struct PeerSets(Vec<Vec<u128>>);

impl PeerSets {
    fn new(nodes: u32) -> Self {
        let words = nodes.div_ceil(u128::BITS) as usize;
        Self(vec![vec![0; words]; nodes as usize])
    }

    /// Adds `peers` to the set of each of `nodes`.
    fn add(&mut self, nodes: &NodeSet, peers: &NodeSet) {
        let words = words_of(peers);
        for node in nodes.iter() {
            let set = &mut self.0[node.index()];
            words.iter().for_each(|(at, bits)| set[*at] |= bits);
        }
    }

    /// Adds every peer that is missing from the same node's set in `other`.
    fn add_complement(&mut self, other: &Self) {
        for (word, other) in self.0.iter_mut().flatten().zip(other.0.iter().flatten()) {
            *word |= !other;
        }
    }

    /// Counts the nodes in `among` that are in `node`'s set, apart from `node` itself.
    fn count(&self, node: NodeId, among: &[(usize, u128)]) -> u32 {
        let set = &self.0[node.index()];
        let (own_at, own_bit) = position(node);
        let counts = among
            .iter()
            .map(|(at, bits)| (set[*at] & bits).count_ones());
        counts.sum::<u32>() - (set[own_at] & own_bit).count_ones()
    }
}

/// Returns the index and value of each word in which `nodes` set any bits.
fn words_of(nodes: &NodeSet) -> Vec<(usize, u128)> {
    let mut words = Vec::new();
    for (at, bit) in nodes.iter().map(position) {
        match words.last_mut() {
            Some((last, bits)) if *last == at => *bits |= bit,
            _ => words.push((at, bit)),
        }
    }
    words
}

const fn position(node: NodeId) -> (usize, u128) {
    ((node.0 / u128::BITS) as usize, 1 << (node.0 % u128::BITS))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::rng::SimRng;
    use crate::scenario::LoadedScenario;

    #[test]
    fn bit_sets_agree_with_checking_every_pair() {
        const FAULTS: [&str; 11] = [
            "crash: random:30%",
            "pause: random:1",
            "isolate: random:2",
            "partition: [minority, random:2, rest]",
            "majorities_ring: majority",
            "cut: {a: minority, b: majority}",
            "cut: {a: all, b: all, protocol: udp}",
            "oneway: {to: random:1}",
            "hold: {}",
            "link: {from: minority, to: minority, loss: 100%}",
            "link: {loss: 99%}",
        ];
        let mut rng = SimRng::new(1, "losses");
        for seed in 0..60 {
            let count = if seed < 5 { 130 } else { 3 + seed % 9 };
            let entries =
                [(); 2].map(|()| format!("{{at: 1s, {}}}", FAULTS[rng.below(FAULTS.len())]));
            let text = format!(
                "nodes: {{count: {count}}}\ntimeline: [{}]",
                entries.join(", ")
            );
            let loaded = LoadedScenario::parse(&text, "a.yaml".as_ref()).unwrap();
            let faults = loaded.case(seed.into()).plan.planned_faults;
            let is_lost =
                |node, peer| node != peer && faults.iter().any(|it| it.separates(node, peer));
            let expected = NodeId::first(count)
                .filter(|node| !faults.iter().any(|fault| fault.stops(*node)))
                .map(|node| {
                    NodeId::first(count)
                        .filter(|peer| is_lost(node, *peer))
                        .count()
                })
                .fold(0, usize::max);
            assert_eq!(
                most_members_lost(faults.iter(), count) as usize,
                expected,
                "{text}"
            );
        }
    }
}
