//! Checks that the cluster recovers once all faults have ended.

use std::time::Duration;

use crate::engine::hosts::HostTable;
use crate::engine::views::ObservedViews;
use crate::model::nodes::NodeId;
use crate::model::violation::{Invariant, InvariantFailure};
use crate::transcript::Transcript;
use phalanx_gossip::member::{MemberState, MemberVersion};
use phalanx_protocol::{MemberMetadata, Membership};

/// The highest local health score that late acks alone can cause.
const LATE_ACKS_SCORE_MAX: u32 = 2;

/// Options for checking that a network recovers from its faults.
#[derive(Clone, Debug)]
pub struct RecoveryOptions {
    /// How long the network may take to recover.
    pub timeout: Duration,
    /// How long all views must remain unchanged after recovering.
    pub stable_for: Duration,
    /// The groups of nodes that are expected to form a cluster.
    ///
    /// If `None`, nodes are grouped together when they share a cluster name and security mode and
    /// are connected through their contact points.
    pub groups: Option<Vec<Vec<NodeId>>>,
}

/// Groups nodes into the clusters they should form, based on their settings and contact points.
pub(crate) fn compatible_groups(hosts: &HostTable) -> Vec<Vec<NodeId>> {
    let mut groups: Vec<Vec<NodeId>> = Vec::new();
    for node in hosts.nodes() {
        let is_same_cluster =
            |other| hosts.are_compatible(other, node) && hosts.share_contact_points(other, node);
        let joins = |group: &Vec<_>| group.iter().copied().any(is_same_cluster);
        let (joined, others) = groups.into_iter().partition::<Vec<_>, _>(joins);
        groups = others;
        groups.push([joined.concat(), vec![node]].concat());
    }
    groups
}

/// Checks whether the network has recovered. If it hasn't, returns the first failure and the
/// offending node.
pub(crate) fn check(
    hosts: &HostTable,
    views: &ObservedViews,
    groups: &[Vec<NodeId>],
) -> Result<(), (NodeId, InvariantFailure)> {
    for group in groups {
        for observer in group {
            let checked = check_view(hosts, views, *observer, group);
            checked.map_err(|failure| (*observer, failure))?;
        }
    }
    Ok(())
}

/// Checks one node's view of its group.
fn check_view(
    hosts: &HostTable,
    views: &ObservedViews,
    observer: NodeId,
    group: &[NodeId],
) -> Result<(), InvariantFailure> {
    let Some(process) = hosts.process(observer) else {
        return Ok(());
    };
    let membership = &process.membership;
    live_addresses_are_unique(membership)?;
    for subject in group.iter().filter(|subject| **subject != observer) {
        let seen = views.get(observer, *subject).map(|seen| seen.version);
        let owner = hosts.process(*subject).map(|process| &process.membership);
        let checked = match owner {
            None => crashes_are_detected(seen.map(|seen| seen.state)),
            Some(owner) => views_converge(seen, owner.local().version())
                .and_then(|()| metadata_converges(membership, owner)),
        };
        checked.map_err(|failure| failure.about(*subject))?;
    }
    let swim = membership.swim();
    let timeout = hosts[observer].options().membership.probe_timeout;
    let round_trip = |id: &str| swim.peer_stats(id)?.round_trip;
    let round_trips = swim
        .members()
        .filter_map(|member| round_trip(member.id().as_str()));
    let longest = round_trips.max().unwrap_or_default();
    // Only a successful probe lowers the score, and a lone survivor has nobody to probe.
    if swim.view().live_len() > 1 {
        local_health_recovers(swim.prober().awareness(), longest, timeout)?;
    }
    gossip_queue_empties(swim.queue().len())
}

/// Checks that views haven't changed since they converged. `before` is the number of view changes
/// at the time of convergence.
pub(crate) fn views_stay_stable(
    transcript: &Transcript,
    before: u64,
    first: Option<NodeId>,
) -> Result<(), (NodeId, InvariantFailure)> {
    let changes = transcript.changes_len() - before;
    let (Some(node), true) = (first, changes > 0) else {
        return Ok(());
    };
    let failure = Invariant::ViewsStayStable.failure("no change", format!("{changes} changes"));
    Err(match transcript.changes().last() {
        Some(last) => (last.observer, failure.about(last.subject)),
        None => (node, failure),
    })
}

/// Checks that a running node is seen as alive at its latest version, reporting a stale generation
/// separately.
fn views_converge(
    seen: Option<MemberVersion>,
    actual: MemberVersion,
) -> Result<(), InvariantFailure> {
    if seen == Some(actual) {
        return Ok(());
    }
    let invariant = match seen {
        Some(seen) if seen.generation < actual.generation => Invariant::NewGenerationReplacesOld,
        _ => Invariant::ViewsConverge,
    };
    let seen = seen.map_or_else(|| "nothing".to_owned(), |seen| seen.to_string());
    Err(invariant.failure(actual.to_string(), seen))
}

/// Checks that `observer` has `owner`'s latest metadata.
fn metadata_converges(observer: &Membership, owner: &Membership) -> Result<(), InvariantFailure> {
    let id = owner.local().id();
    let published = owner.metadata(id);
    let seen = observer.metadata(id);
    let shown = |metadata: Option<&MemberMetadata>| match metadata {
        Some(metadata) => format!("version {}, {:?}", metadata.version, metadata.entries),
        None => "none".to_owned(),
    };
    Invariant::MetadataConverges.require(published == seen, || (shown(published), shown(seen)))
}

/// Checks that no two live members in a view share an address.
fn live_addresses_are_unique(membership: &Membership) -> Result<(), InvariantFailure> {
    let live = membership
        .members()
        .filter(|member| member.state().is_live());
    let mut addrs: Vec<_> = live
        .map(|member| (member.record().addr, member.id()))
        .collect();
    addrs.sort_unstable();
    match addrs.array_windows().find(|[a, b]| a.0 == b.0) {
        None => Ok(()),
        Some([(addr, first), (_, second)]) => Err(Invariant::LiveAddressesAreUnique.failure(
            "one member at each address",
            format!("{first} and {second} at {addr}"),
        )),
    }
}

/// Checks that a stopped node is no longer seen as live.
fn crashes_are_detected(state: Option<MemberState>) -> Result<(), InvariantFailure> {
    let is_live = state.is_some_and(MemberState::is_live);
    Invariant::CrashesAreDetected.require(!is_live, || {
        let seen = state.map_or("unknown", MemberState::as_str);
        ("dead, left or unknown", seen)
    })
}

/// Checks that the local health score has returned to 0. Some leeway is allowed when round trips
/// exceed the probe timeout, since late acks raise the score by design.
fn local_health_recovers(
    score: u32,
    round_trip: Duration,
    probe_timeout: Duration,
) -> Result<(), InvariantFailure> {
    // An ack that misses even the scaled timeout can't lower the score, whatever raised it.
    if round_trip > probe_timeout * (score + 1) {
        return Ok(());
    }
    let max = if round_trip > probe_timeout {
        LATE_ACKS_SCORE_MAX
    } else {
        0
    };
    Invariant::LocalHealthRecovers.require(score <= max, || {
        (format!("at most {max}"), score.to_string())
    })
}

fn gossip_queue_empties(waiting: usize) -> Result<(), InvariantFailure> {
    Invariant::GossipQueueEmpties.require(waiting == 0, || {
        ("no queued updates", format!("{waiting} updates"))
    })
}
