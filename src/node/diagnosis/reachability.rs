//! Explains why this node isn't connected.

use std::collections::BTreeSet;
use std::time::Duration;

use super::problem::abbreviate;
use super::{FORGET, Problem, ProblemCode, is_explained_elsewhere, is_locked_out};
use crate::api::snapshot::NodeSnapshot;
use phalanx_common::RefusalCode;
use phalanx_gossip::member::MemberId;
use phalanx_protocol::{Awaited, RefusalEffect, SilentVoters};

/// How long a new process may wait for running members before that becomes a problem.
const ADMISSION_TIME_MAX: Duration = Duration::from_secs(30);
const UNLIST: &str = "remove them from DNS or initialContactPoints. Kubernetes lists a pod until it \
                      is deleted, which on a lost Node takes deleting that Node or tainting it \
                      out-of-service";

/// Reports the silent members, apart from those whose silence another problem explains.
pub(super) fn cut_off(node: &NodeSnapshot, unreachable: &BTreeSet<MemberId>) -> Option<Problem> {
    if is_locked_out(node) {
        return None;
    }
    // A member that refuses a join is evidently reachable, but a stranger at its address is no sign
    // of it.
    let refusals = node.contact_failures.refusals.iter();
    let refusals = refusals.filter(|(refusal, effect)| {
        let is_stranger = matches!(
            refusal.code,
            RefusalCode::ClusterNameMismatch | RefusalCode::ProtocolViolation
        );
        *effect != RefusalEffect::Tolerated
            && !is_stranger
            && !is_explained_elsewhere(node, refusal)
    });
    let refusing: BTreeSet<_> = refusals.map(|(refusal, _)| refusal.peer).collect();
    let mut silent = unreachable.clone();
    for member in node
        .members
        .iter()
        .filter(|it| refusing.contains(&it.addr()))
    {
        silent.remove(member.id());
    }
    if let Some(Awaited::Voters(voters)) = &node.awaited {
        silent.retain(|id| voters.ids.contains(id));
    }
    let first_step = if silent.iter().all(|id| node.distrusted.contains_key(id)) {
        "this node distrusts them, so resolve that problem first"
    } else {
        "check this node's own network and firewall first"
    };
    let (consequence, last_step) = match &node.awaited {
        Some(Awaited::Voters(voters)) => (
            format!(
                "and needs {} of its {} voters",
                voters.len / 2 + 1,
                voters.len
            ),
            format!("If they aren't running, {}", restore(voters)),
        ),
        Some(Awaited::Listed(listed)) => (
            format!(
                "and won't resume by itself while its contact points include {}",
                abbreviate(listed, ", ")
            ),
            format!("{FORGET}. If nothing runs at those addresses, {UNLIST}"),
        ),
        _ => (
            "which may be running without it".to_owned(),
            FORGET.to_owned(),
        ),
    };
    Problem::about(
        ProblemCode::CutOff,
        silent,
        |names| format!("this node cannot reach {names}, {consequence}"),
        format!("{first_step}, then compare with `phalanx status` on another node. {last_step}"),
    )
}

/// Reports a process that is ready, but has yet to be connected for the first time.
pub(super) fn not_connected(node: &NodeSnapshot) -> Option<Problem> {
    match node.awaited.as_ref().filter(|_| node.has_joined)? {
        // Voters that are running normally answer within moments.
        Awaited::Voters(voters)
            if node.uptime < ADMISSION_TIME_MAX && are_most_live(node, voters) =>
        {
            None
        }
        Awaited::Voters(voters) => Problem::about(
            ProblemCode::NotConnected,
            voters.ids.iter().cloned(),
            |names| {
                let (needed, len) = (voters.len / 2 + 1, voters.len);
                format!("this node needs {needed} of its {len} voters, and is waiting for {names}")
            },
            format!(
                "repair the network to them or, if they aren't running, {}",
                restore(voters)
            ),
        ),
        Awaited::Listed(awaited) => Some(Problem::new(
            ProblemCode::NotConnected,
            format!(
                "this node is waiting for {}, since its contact points must all resolve and mostly \
                 list live members",
                abbreviate(awaited, ", ")
            ),
            format!(
                "start those members or repair the network to them. If they are gone for good, \
                 {UNLIST}. contactPointsComplete requires the contact points to list each member's \
                 advertised address"
            ),
        )),
        // A lone node's failing contact points are a problem of their own.
        Awaited::Members
            if node.uptime < ADMISSION_TIME_MAX || !node.contact_failures.is_empty() =>
        {
            None
        }
        Awaited::Members => Some(Problem::new(
            ProblemCode::NotConnected,
            "this node has yet to hear from a connected member, so it may have joined a minority",
            "run `phalanx status` on the other members, and resolve whatever keeps them from \
             being connected",
        )),
    }
}

/// Returns whether the voters would have a majority if all the live ones answered.
fn are_most_live(node: &NodeSnapshot, voters: &SilentVoters) -> bool {
    let live = node.count(|it| it.state().is_live() && voters.ids.contains(it.id()));
    2 * (voters.ids.len() - live) < voters.len
}

/// Returns the remedy for voters that aren't running.
const fn restore(voters: &SilentVoters) -> &'static str {
    if voters.is_configured {
        "start them under the same ids. If they are gone for good or the ids are wrong, set voters \
         to running members on every node and restart the nodes. If voters isn't set, clusterSize \
         implies ids numbered from 0"
    } else {
        "start them under the same ids. This node only follows their voter list, so if they are \
         gone for good, run `phalanx forget ID` on it for each one"
    }
}
