//! Tests of how nodes find, join and rejoin a cluster.

mod advertised_address;
mod cluster_origin;
mod concurrent_start;
mod contact_points;
mod duplicate_id;
mod new_key;
mod overlapping_ids;
mod pod_churn;
mod refusal_alert;

use std::net::SocketAddr;

use phalanx_node::{DEFAULT_PORT, Node};

fn addrs(hosts: &[u8]) -> impl Iterator<Item = SocketAddr> {
    hosts
        .iter()
        .map(|host| ([10, 0, 0, *host], DEFAULT_PORT).into())
}

fn sees(observer: &Node, subject: &Node) -> bool {
    let member = observer.member(subject.id());
    member.is_some_and(|member| member.state().is_live() && member.addr() == subject.addr())
}

fn is_whole(nodes: &[Node]) -> bool {
    let sees_all = |node| nodes.iter().all(|other| sees(node, other));
    nodes.iter().all(|node| node.is_ready() && sees_all(node))
}
