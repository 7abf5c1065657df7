//! Checks that failing replication is reported, and that working replication isn't.
//!
//! Chaos faults are too short to raise the warning, so some runs end with a lasting TCP cut. It
//! starts after the other promises have been checked.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::sleep;

use super::faults::{Faults, before};
use super::member::Member;
use super::promises::{Promise, Verdicts};
use super::setup::{Bug, Setup};
use super::{Cluster, TestResult, name, number, secs};
use crate::model::rng::SimRng;
use crate::{FaultEffect, FaultRule, IpProtocol, LinkSet, NodeId};
use phalanx_node::{Node, ProblemCode};

/// How long a cut may go unreported.
const REPORT_TIME: Duration = secs(90);
/// How long the warning may outlast a repair.
const CLEAR_TIME: Duration = secs(75);
/// How long a fault on a link can justify the warning.
const BLAME_TIME: Duration = secs(90);

/// Decides whether a run ends by cutting TCP for one host, half the cluster or everyone.
pub(super) fn draw_cut(seed: u64, setup: &Setup) -> Option<LinkSet> {
    let rng = &mut SimRng::new(seed, "TCP cut");
    if rng.below(8) > 0 || !setup.has_udp || setup.lasting.blocked_udp.is_some() {
        return None;
    }
    let split = |at| {
        let (one, other) = (setup.nodes().take(at), setup.nodes().skip(at));
        LinkSet::Between(one.collect(), other.collect())
    };
    Some(match rng.below(3) {
        0 => split(1),
        1 => split(setup.members as usize / 2),
        _ => LinkSet::All,
    })
}

/// Returns the members named in the node's warning.
fn blamed_by(node: &Node, setup: &Setup) -> BTreeSet<NodeId> {
    match setup.imitated_bug {
        Some(Bug::SilentReplicationFailure) => BTreeSet::new(),
        Some(Bug::FalseReplicationWarning) => setup.nodes().collect(),
        _ => node
            .diagnosis()
            .problems
            .iter()
            .filter(|problem| problem.code == ProblemCode::ReplicationFailing)
            .flat_map(|problem| problem.members.iter().map(number))
            .collect(),
    }
}

impl Member {
    pub(super) fn record_replication_warnings(&self, now: Duration) {
        for peer in blamed_by(&self.node, &self.cluster.setup) {
            self.record(|life| life.replication_warnings.push((now, peer)));
        }
    }
}

/// Runs the TCP cut, if there is one, and then checks every warning since the start of the run.
pub(super) async fn check(
    cluster: &Cluster,
    mut faults: Faults,
    verdicts: &mut Verdicts,
) -> TestResult<()> {
    let network = &cluster.network;
    if let Some(links) = cluster.setup.tcp_cut.clone() {
        let rule = FaultRule {
            links,
            protocol: Some(IpProtocol::Tcp),
            effect: FaultEffect::Cut,
        };
        let cut_at = network.elapsed();
        let cut = network.add_rule(rule.clone());
        for node in cluster.survivors().values() {
            node.update_metadata([("cut", Some("tcp"))]).await?;
        }
        sleep(REPORT_TIME).await;
        check_stale_nodes(cluster, verdicts);

        network.remove_rule(cut);
        faults.rules.push((cut_at..=network.elapsed(), rule));
        sleep(CLEAR_TIME).await;
        for (id, node) in cluster.survivors() {
            let violation = (!blamed_by(&node, &cluster.setup).is_empty())
                .then(|| format!("{id} still warns {CLEAR_TIME:?} after the repair"));
            verdicts.record(Promise::ReplicationWarningIsTrue, violation);
        }
    }
    for life in &cluster.history.lock().lives {
        for (at, peer) in &life.replication_warnings {
            let violation = faults
                .is_clean(life.id.member, *peer, &before(*at, BLAME_TIME))
                .then(|| format!("{life} blames a clean link to {} at {at:?}", name(*peer)));
            verdicts.record(Promise::ReplicationWarningIsTrue, violation);
        }
    }
    Ok(())
}

/// Checks that every node with stale metadata either has the warning or is named in one.
fn check_stale_nodes(cluster: &Cluster, verdicts: &mut Verdicts) {
    let nodes = cluster.survivors();
    let mut reported = BTreeSet::new();
    for node in nodes.values() {
        for peer in blamed_by(node, &cluster.setup) {
            reported.extend([number(node.id()), peer]);
        }
    }
    for (id, node) in &nodes {
        let is_ahead = |owner: &Node| owner.metadata(owner.id()) != node.metadata(owner.id());
        if nodes.values().any(is_ahead) {
            let violation = (!reported.contains(&number(node.id())))
                .then(|| format!("nobody reports that {id} has been stale for {REPORT_TIME:?}"));
            verdicts.record(Promise::FailingReplicationIsReported, violation);
        }
    }
}
