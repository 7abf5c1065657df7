//! Checks on incoming and outgoing datagrams.

use std::net::SocketAddr;

use crate::engine::hosts::HostTable;
use crate::engine::views::ObservedViews;
use crate::model::nodes::NodeId;
use crate::model::violation::{Invariant, InvariantFailure};
use phalanx_gossip::swim::GossipBodyError;
use phalanx_protocol::DatagramError;

pub(super) fn datagrams_respect_size_limit(
    len: usize,
    len_max: usize,
) -> Result<(), InvariantFailure> {
    Invariant::DatagramsRespectSizeLimit.require(len <= len_max, || {
        (format!("at most {len_max} bytes"), format!("{len} bytes"))
    })
}

/// Checks that a datagram is addressed to another node's current or former address.
pub(super) fn recipient_is_other_node(
    hosts: &HostTable,
    from: NodeId,
    to: SocketAddr,
) -> Result<(), InvariantFailure> {
    let is_other = hosts.node_at(to) != Some(from);
    let to_itself = || ("datagrams to others", "a datagram to itself");
    Invariant::NodeNeverTargetsItself.require(is_other, to_itself)?;
    let was_assigned = hosts.nodes_ever_at(to).next().is_some();
    Invariant::DatagramsGoToMembersOnly.require(was_assigned, || {
        let seen = format!("one to {to}, which no node ever had");
        ("datagrams to members", seen)
    })
}

/// Checks that the reply to a refused datagram is no larger than the datagram itself. `budget`
/// tracks how many bytes remain.
pub(super) fn no_amplification(budget: &mut usize, len: usize) -> Result<(), InvariantFailure> {
    Invariant::NoAmplification.require(len <= *budget, || {
        let expected = format!("at most {budget} bytes more in reply to a refused datagram");
        (expected, format!("{len} bytes"))
    })?;
    *budget -= len;
    Ok(())
}

/// Checks that a refused datagram left the view unchanged. Malformed datagrams are exempt because
/// updates before the malformed one are still applied.
pub(super) fn refused_datagrams_change_nothing(
    result: Result<(), DatagramError>,
    before: u64,
    after: u64,
) -> Result<(), InvariantFailure> {
    match result {
        Ok(()) | Err(DatagramError::Body(GossipBodyError::Malformed(_))) => Ok(()),
        Err(error) => Invariant::RefusedDatagramsChangeNothing.require(before == after, || {
            ("an unchanged view", format!("a change by {error}"))
        }),
    }
}

/// Checks that the sender has admitted all of its recipients.
///
/// This runs after the sender has reported all its events. A failure names the address's current
/// owner.
pub(super) fn datagrams_go_to_members_only(
    hosts: &HostTable,
    views: &ObservedViews,
    from: NodeId,
    mut recipients: impl Iterator<Item = SocketAddr>,
) -> Result<(), InvariantFailure> {
    // Accept the address if any of its current or former owners is a member.
    let is_member = |node: NodeId| views.state(from, node).is_some();
    let is_non_member = |to: &SocketAddr| !hosts.nodes_ever_at(*to).any(is_member);
    match recipients.find(is_non_member) {
        None => Ok(()),
        Some(to) => {
            let failure = Invariant::DatagramsGoToMembersOnly
                .failure("datagrams to members", "one to a node it never admitted");
            Err(failure.about(hosts.node_at(to)))
        }
    }
}
