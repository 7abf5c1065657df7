//! Explains why this node isn't connected.

use std::collections::BTreeSet;
use std::time::Duration;

use super::problem::abbreviate;
use super::{FORGET, Problem, ProblemCode, is_explained_elsewhere, is_locked_out};
use crate::api::snapshot::NodeSnapshot;
use phalanx_common::RefusalCode;
use phalanx_gossip::member::MemberId;
use phalanx_protocol::{AdmissionWait, RefusalEffect};

/// How long a new process may wait for a connected member before that becomes a problem.
const ADMISSION_TIME_MAX: Duration = Duration::from_secs(30);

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
    let first_step = if silent.iter().all(|id| node.distrusted.contains_key(id)) {
        "this node distrusts them, so resolve that problem first"
    } else {
        "check this node's own network and firewall first"
    };
    Problem::about(
        ProblemCode::CutOff,
        silent,
        |names| format!("this node cannot reach {names}, which may be running without it"),
        format!("{first_step}, then compare with `phalanx status` on another node. {FORGET}"),
    )
}

/// Reports a process that is ready, but has yet to be connected for the first time.
pub(super) fn not_connected(node: &NodeSnapshot) -> Option<Problem> {
    match node.admission_wait.as_ref().filter(|_| node.has_joined)? {
        AdmissionWait::Listed(awaited) => Some(Problem::new(
            ProblemCode::NotConnected,
            format!(
                "this node is waiting for {}, since its contact points must all resolve and mostly \
                 list live members",
                abbreviate(awaited, ", ")
            ),
            "start those members or repair the network to them. If they are gone for good, remove \
             them from DNS or initialContactPoints. contactPointsComplete requires the contact \
             points to list each member's advertised address",
        )),
        // A lone node's failing contact points are a problem of their own.
        AdmissionWait::ConnectedMember
            if node.uptime < ADMISSION_TIME_MAX || !node.contact_failures.is_empty() =>
        {
            None
        }
        AdmissionWait::ConnectedMember => Some(Problem::new(
            ProblemCode::NotConnected,
            "this node has yet to hear from a connected member, so it may have joined a minority",
            "run `phalanx status` on the other members, and resolve whatever keeps them from \
             being connected",
        )),
    }
}
