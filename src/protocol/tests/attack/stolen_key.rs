//! Tests in which a thief joins with a member's key and a generation that can't be exceeded. The
//! operator then revokes the key and restarts the id's owner with a new one.

use std::time::Duration;

use super::cluster::{ATTACKER, AttackCluster, JOINER, Security, VICTIM};
use crate::Member;
use phalanx_gossip::member::{Generation, MemberId};

const OWNER: usize = 3;
const SECOND: Duration = Duration::from_secs(1);
const STOLEN_ID: &str = "stolen";
const THIEF_GENERATION: Generation = Generation::new(Generation::MAX.get() - 1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    RevokeOn(usize),
    StartOwner,
    ThiefCrashes,
    ThiefLeaves,
    /// The thief crashes, and an operator then removes its tombstone.
    ThiefIsForgotten,
}

fn stolen_id() -> MemberId {
    MemberId::new(STOLEN_ID).unwrap()
}

fn join(cluster: &mut AttackCluster, node: usize) {
    let contact = cluster.addr(VICTIM);
    cluster.nodes[node].join(cluster.now, &[contact.into()]);
}

/// Returns a cluster that has admitted the thief. The key is revoked, but no node knows that yet.
fn cluster_with_thief(security: Security) -> AttackCluster {
    let mut cluster = AttackCluster::new(security);
    cluster.nodes[ATTACKER].leave(cluster.now, cluster.now + SECOND);
    cluster.run();
    cluster.start_as(ATTACKER, STOLEN_ID);
    let thief = &mut cluster.nodes[ATTACKER];
    thief.as_joiner().raise_generation(THIEF_GENERATION);
    cluster.run();
    join(&mut cluster, ATTACKER);
    cluster.advance(SECOND);
    for n in [VICTIM, JOINER] {
        let member = cluster.nodes[n].member(&stolen_id());
        assert_eq!(member.map(Member::generation), Some(THIEF_GENERATION));
    }
    // The next node to start with this id will be issued a new key.
    let stolen = cluster.certificates.remove(&stolen_id()).unwrap();
    cluster.revoked.insert(*stolen.key_sha256().as_bytes());
    cluster.unaware.extend([VICTIM, ATTACKER, JOINER]);
    cluster
}

fn perform(cluster: &mut AttackCluster, step: Step) {
    match step {
        Step::RevokeOn(n) => {
            cluster.unaware.remove(&n);
            cluster.nodes[n].reload_tls(cluster.now);
        }
        Step::StartOwner => {
            // Once every member has revoked the key, none may pass on the thief's record, so the
            // owner doesn't need to know about the revocation.
            if cluster.unaware.iter().all(|n| *n == ATTACKER) {
                cluster.unaware.insert(OWNER);
            }
            cluster.start_as(OWNER, STOLEN_ID);
            join(cluster, OWNER);
        }
        Step::ThiefLeaves => cluster.nodes[ATTACKER].leave(cluster.now, cluster.now + SECOND),
        Step::ThiefCrashes | Step::ThiefIsForgotten => {
            cluster.start(ATTACKER);
            cluster.advance(12 * SECOND);
            if step == Step::ThiefIsForgotten {
                // This fails if the owner has already returned.
                let _ = cluster.nodes[VICTIM].forget(cluster.now, &stolen_id());
            }
        }
    }
    cluster.advance(SECOND);
}

fn is_owner_back(cluster: &AttackCluster) -> bool {
    let owner = &cluster.nodes[OWNER];
    let sees_owner = |n: &usize| {
        let member = cluster.nodes[*n].member(&stolen_id());
        member.map(Member::version) == Some(owner.local().version())
    };
    owner.context.local.is_running() && [VICTIM, JOINER].iter().all(sees_owner)
}

fn assert_owner_returns(security: Security, steps: &[Step]) {
    let mut cluster = cluster_with_thief(security);
    for step in steps {
        perform(&mut cluster, *step);
    }
    // While its contact point trusts a running thief, the owner is rightly refused as a duplicate.
    let position = |step| steps.iter().position(|it| *it == step);
    let was_early = position(Step::StartOwner) < position(Step::RevokeOn(VICTIM));
    if was_early && cluster.nodes[OWNER].context.local.is_stopped() {
        perform(&mut cluster, Step::StartOwner);
    }
    // Give up before the thief's tombstone expires.
    let has_returned = (0..30).any(|_| {
        cluster.advance(SECOND);
        is_owner_back(&cluster)
    });
    assert!(
        has_returned,
        "{security:?}: the owner should return after {steps:?}"
    );
}

fn permutations(steps: &[Step]) -> Vec<Vec<Step>> {
    let Some((first, rest)) = steps.split_first() else {
        return vec![Vec::new()];
    };
    let mut all = Vec::new();
    for shorter in permutations(rest) {
        for position in 0..=shorter.len() {
            let mut order = shorter.clone();
            order.insert(position, *first);
            all.push(order);
        }
    }
    all
}

#[test]
fn owner_returns_once_thief_is_revoked() {
    use Step::{RevokeOn, StartOwner, ThiefCrashes, ThiefIsForgotten, ThiefLeaves};
    let fates = [
        None,
        Some(ThiefCrashes),
        Some(ThiefLeaves),
        Some(ThiefIsForgotten),
    ];
    for security in [Security::Tls, Security::BoundIds] {
        for fate in fates {
            let mut steps = vec![RevokeOn(VICTIM), RevokeOn(JOINER), StartOwner];
            steps.extend(fate);
            for order in permutations(&steps) {
                assert_owner_returns(security, &order);
            }
        }
    }
}
