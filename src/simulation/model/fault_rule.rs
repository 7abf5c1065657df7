//! Rules that describe network faults.
//!
//! A [`FaultRule`] applies an effect to the packets on a set of links. Each packet passes through
//! all active rules in the order they were added, followed by the link's own effects. The packet is
//! lost if any of them drops it. Queueing delays add up, and if several latencies are set, the
//! first one wins.

use std::fmt;

use super::latency::Latency;
use super::link::{Bandwidth, LossModel};
use super::nodes::{LinkSet, NodeGroups, NodeId, NodeNameFn};
use super::rng::Probability;

/// A handle for removing an active rule.
///
/// Rules are numbered from 0 in the order they are added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RuleId(pub(crate) usize);

/// A transport protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize, serde::Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum IpProtocol {
    /// TCP segments.
    Tcp,
    /// UDP datagrams.
    Udp,
}

/// A network fault, defined by which packets it matches and what it does to them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FaultRule {
    /// The links that the rule applies to.
    #[doc(hidden)]
    pub links: LinkSet,
    /// The protocol to match, or `None` to match both.
    pub protocol: Option<IpProtocol>,
    /// What happens to matching packets.
    pub effect: FaultEffect,
}

/// What a rule does to the packets it matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FaultEffect {
    /// Drops all packets. Connections stall and eventually time out.
    Cut,
    /// Overrides the link's latency.
    Delay(Latency),
    /// Delivers datagrams twice with the given probability.
    Duplicate(Probability),
    /// Holds datagrams back until the rule is removed. Connections stall and eventually time out.
    Hold,
    /// Drops packets at random, on top of any loss on the link itself.
    Lose(LossModel),
    /// Drops datagrams larger than this many bytes, including IP and UDP headers.
    Mtu(usize),
    /// Rejects packets like a firewall. This behaves like a cut, except that new connections are
    /// refused immediately.
    Reject,
    /// Reorders packets by delaying them a second time with the given probability.
    Reorder(Probability),
    /// Limits the bandwidth between each pair of nodes, separately in each direction.
    ///
    /// Simulated TCP has no window, so a single large write can fill the queue. The resulting
    /// datagram loss can get healthy members declared dead, which wouldn't happen on a real
    /// network.
    Throttle(Bandwidth),
}

impl FaultRule {
    /// Creates a rule that only lets nodes communicate if they share a group.
    #[doc(hidden)]
    #[must_use]
    pub fn partition(groups: &[&[NodeId]]) -> Self {
        Self {
            links: LinkSet::Across(NodeGroups::new(groups)),
            protocol: None,
            effect: FaultEffect::Cut,
        }
    }

    /// Creates a rule that applies to all links. If `protocol` is `None`, it matches both TCP and
    /// UDP.
    #[must_use]
    pub const fn everywhere(protocol: Option<IpProtocol>, effect: FaultEffect) -> Self {
        Self {
            links: LinkSet::All,
            protocol,
            effect,
        }
    }

    /// Returns the nodes the rule refers to, or an empty list for partitions and network-wide
    /// rules.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.links.nodes().iter().collect()
    }

    /// Returns whether the rule blocks all traffic from one node to another.
    pub(crate) fn blocks_all(&self, from: NodeId, to: NodeId) -> bool {
        self.blocks(from, to, IpProtocol::Tcp) && self.blocks(from, to, IpProtocol::Udp)
    }

    /// Returns whether the rule blocks all `protocol` traffic from one node to another.
    pub(crate) fn blocks(&self, from: NodeId, to: NodeId, protocol: IpProtocol) -> bool {
        self.is_total_loss() && self.matches(from, to, protocol)
    }

    /// Returns whether none of the packets that the rule matches get through.
    pub(crate) fn is_total_loss(&self) -> bool {
        match self.effect {
            FaultEffect::Cut | FaultEffect::Hold | FaultEffect::Reject => true,
            FaultEffect::Lose(loss) => loss.is_total(),
            _ => false,
        }
    }

    /// Returns whether the rule could affect any traffic between `nodes`. Network-wide rules also
    /// cover nodes that are added later.
    pub(crate) fn has_effect(&self, nodes: &[NodeId]) -> bool {
        let changes_packets = match self.effect {
            FaultEffect::Duplicate(_) | FaultEffect::Mtu(_)
                if self.protocol == Some(IpProtocol::Tcp) =>
            {
                false
            }
            FaultEffect::Duplicate(rate)
            | FaultEffect::Lose(LossModel::Uniform(rate))
            | FaultEffect::Reorder(rate) => rate != Probability::NEVER,
            _ => true,
        };
        let has_path = |from: &NodeId| {
            nodes
                .iter()
                .any(|to| from != to && self.links.contains(*from, *to))
        };
        changes_packets && (self.links == LinkSet::All || nodes.iter().any(has_path))
    }

    pub(crate) fn matches(&self, from: NodeId, to: NodeId, protocol: IpProtocol) -> bool {
        let matches_protocol = self.protocol.is_none_or(|kind| kind == protocol);
        matches_protocol && self.links.contains(from, to)
    }
}

impl FaultRule {
    /// Describes the rule for the transcript.
    pub(crate) fn describe(&self, name: NodeNameFn<'_>) -> String {
        let packets = match self.protocol {
            Some(IpProtocol::Tcp) => "TCP",
            Some(IpProtocol::Udp) => "UDP",
            None => "packets",
        };
        format!("{packets} {} {}", self.effect, self.links.describe(name))
    }
}

impl fmt::Display for FaultEffect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cut => f.write_str("cut"),
            Self::Delay(latency) => write!(f, "delayed ({latency})"),
            Self::Duplicate(rate) => write!(f, "duplicated ({rate})"),
            Self::Hold => f.write_str("held"),
            Self::Lose(loss) => write!(f, "lost ({loss})"),
            Self::Mtu(mtu) => write!(f, "lost beyond {mtu} bytes"),
            Self::Reject => f.write_str("rejected"),
            Self::Reorder(rate) => write!(f, "reordered ({rate})"),
            Self::Throttle(bandwidth) => write!(f, "throttled ({bandwidth})"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const A: NodeId = NodeId(0);
    const B: NodeId = NodeId(1);

    #[test]
    fn fault_rule_matches_direction_and_protocol() {
        let rule = FaultRule {
            links: LinkSet::OneWay {
                from: A.into(),
                to: B.into(),
            },
            protocol: Some(IpProtocol::Udp),
            effect: FaultEffect::Cut,
        };
        assert!(rule.blocks(A, B, IpProtocol::Udp));
        assert!(!rule.blocks(B, A, IpProtocol::Udp));
        assert!(!rule.blocks(A, B, IpProtocol::Tcp));
    }

    #[test]
    fn partial_loss_or_delay_never_blocks_simulated_tcp() {
        for (effect, expected) in [
            (FaultEffect::Cut, true),
            (FaultEffect::Hold, true),
            (FaultEffect::Reject, true),
            (FaultEffect::Lose(LossModel::percent(100)), true),
            (FaultEffect::Lose(LossModel::percent(99)), false),
            (FaultEffect::Delay(Latency::constant(Duration::MAX)), false),
            (FaultEffect::Mtu(0), false),
        ] {
            let rule = FaultRule::everywhere(None, effect);
            assert_eq!(rule.blocks(A, B, IpProtocol::Tcp), expected, "{rule:?}");
        }
    }

    #[test]
    fn fault_rule_description_names_effect_and_links() {
        let one_way = LinkSet::OneWay {
            from: A.into(),
            to: B.into(),
        };
        let burst = LossModel::Burst {
            turns_bad: Probability::new(1_000),
            turns_good: Probability::percent(10),
            loss_when_bad: Probability::percent(80),
        };
        let slow = Latency::constant(Duration::from_millis(80));
        for (effect, links, expected) in [
            (FaultEffect::Cut, one_way, "UDP cut from a to b"),
            (
                FaultEffect::Delay(slow),
                LinkSet::All,
                "UDP delayed (80ms) everywhere",
            ),
            (
                FaultEffect::Lose(burst),
                LinkSet::Into(B.into()),
                "UDP lost (80 % in bursts that begin at 0.1 % and end at 10 %) into b",
            ),
        ] {
            let rule = FaultRule {
                links,
                protocol: Some(IpProtocol::Udp),
                effect,
            };
            assert_eq!(rule.describe(&|node| ["a", "b"][node.index()]), expected);
        }
    }
}
