//! Simulated IP addressing, routing and DNS.
//!
//! Addresses with the same first byte belong to the same network, and nothing is routed between
//! networks. A host sends from its first address in the target's network. If the host has no
//! address in that network, the packet is sent from the host's last address over the default route,
//! and is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use crate::model::dns::{DnsLag, ProcessLog};
use crate::model::nodes::NodeId;
use phalanx_common::Timestamp;

/// A DNS record with this name overrides all other records.
const WILDCARD: &str = "*";

#[derive(Debug, Default)]
pub(super) struct AddressTable {
    /// Each host's current addresses, in ascending order.
    pub(super) hosts: Vec<Vec<IpAddr>>,
    /// Addresses that a router forwards to a host, and whether the host can reach itself through
    /// the forwarded address (hairpin NAT).
    pub(super) forwards: BTreeMap<IpAddr, (NodeId, bool)>,
    /// Hosts that have lost the route to their first network. They keep their addresses and can
    /// still receive datagrams.
    pub(super) unrouted: BTreeSet<NodeId>,
    /// DNS overrides. An empty list makes the name fail to resolve.
    pub(super) records: BTreeMap<String, Vec<IpAddr>>,
    /// The name that follows the processes, if the test has defined one.
    pub(super) fleet_name: Option<(String, DnsLag)>,
    pub(super) processes: ProcessLog,
    /// Lookup delays for names that resolve slowly.
    pub(super) lookup_delays: BTreeMap<String, Duration>,
}

impl AddressTable {
    pub(super) fn add_host(&mut self, ip: IpAddr) {
        self.hosts.push(vec![ip]);
    }

    pub(super) fn ips(&self, node: NodeId) -> &[IpAddr] {
        &self.hosts[node.index()]
    }

    pub(super) fn is_local(&self, node: NodeId, ip: IpAddr) -> bool {
        ip.is_loopback() || self.ips(node).contains(&ip)
    }

    pub(super) fn has_route(&self, node: NodeId) -> bool {
        !self.unrouted.contains(&node)
    }

    /// Returns the source address that `node` uses to reach `target`.
    pub(super) fn source(&self, node: NodeId, target: IpAddr) -> Option<IpAddr> {
        if self.is_local(node, target) {
            return Some(target);
        }
        let ips = self.ips(node);
        let direct = ips.iter().find(|ip| is_same_network(**ip, target));
        let default = ips.last().filter(|ip| ip.is_ipv4() == target.is_ipv4());
        if self.has_route(node) {
            direct.or(default).copied()
        } else {
            default.copied().filter(|ip| !is_same_network(*ip, ips[0]))
        }
    }

    /// Returns which host receives a packet that `node` sends from `source` to `target`.
    pub(super) fn recipient(&self, node: NodeId, source: IpAddr, target: IpAddr) -> Option<NodeId> {
        if self.is_local(node, target) {
            return Some(node);
        }
        if !self.has_route(node) || !self.is_local(node, source) || !is_same_network(source, target)
        {
            return None;
        }
        if let Some(&(to, has_hairpin)) = self.forwards.get(&target) {
            return (has_hairpin || to != node).then_some(to);
        }
        let mut hosts = (0..).map(NodeId).zip(&self.hosts);
        hosts.find_map(|(host, ips)| ips.contains(&target).then_some(host))
    }

    /// Returns the addresses for `name`, if it is overridden or follows the processes.
    pub(super) fn record(&self, now: Timestamp, name: &str) -> Option<Vec<IpAddr>> {
        let record = self
            .records
            .get(WILDCARD)
            .or_else(|| self.records.get(name));
        record.cloned().or_else(|| {
            let (_, lag) = self.fleet_name.as_ref().filter(|(it, _)| it == name)?;
            Some(self.processes.listed(now, *lag))
        })
    }
}

fn is_same_network(one: IpAddr, other: IpAddr) -> bool {
    match (one, other) {
        (IpAddr::V4(one), IpAddr::V4(other)) => one.octets()[0] == other.octets()[0],
        (IpAddr::V6(one), IpAddr::V6(other)) => one.octets()[0] == other.octets()[0],
        _ => false,
    }
}
