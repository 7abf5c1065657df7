//! Checks of datagrams that leave a node or reach one.

use std::net::SocketAddr;

use crate::engine::hosts::HostTable;
use crate::engine::views::ObservedViews;
use crate::model::nodes::NodeId;
use crate::model::violation::{Invariant, InvariantFailure};
use phalanx_gossip::swim::GossipBodyError;
use phalanx_protocol::membership::DatagramError;

/// Checks that a datagram is no longer than the agreed limit.
pub(super) fn datagrams_respect_size_limit(
    len: usize,
    len_max: usize,
) -> Result<(), InvariantFailure> {
    Invariant::DatagramsRespectSizeLimit.require(len <= len_max, || {
        (format!("at most {len_max} bytes"), format!("{len} bytes"))
    })
}

/// Checks that a datagram goes to an address where another node is or was.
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

/// Checks that a node replies to a refused datagram with no more bytes than it received. `budget`
/// is the number of bytes that it may still send.
pub(super) fn no_amplification(budget: &mut usize, len: usize) -> Result<(), InvariantFailure> {
    Invariant::NoAmplification.require(len <= *budget, || {
        let expected = format!("at most {budget} bytes more in reply to a refused datagram");
        (expected, format!("{len} bytes"))
    })?;
    *budget -= len;
    Ok(())
}

/// Checks that a refused datagram changes no view. A malformed datagram may change it, because the
/// updates before the malformed one count.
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

/// Checks that the sender has admitted every recipient of its datagrams. This check runs after the
/// sender has reported all its events. The result names the node that is now at the address.
pub(super) fn datagrams_go_to_members_only(
    hosts: &HostTable,
    views: &ObservedViews,
    from: NodeId,
    mut recipients: impl Iterator<Item = SocketAddr>,
) -> Result<(), InvariantFailure> {
    // An address belongs to a member if any node that has or had it is a member.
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
