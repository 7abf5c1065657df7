//! Tests that a member starts a new generation if its memory is reverted to before a certificate
//! renewal, and that nobody can fake such a revert.

use std::time::Duration;

use super::cluster::{ATTACKER, AttackCluster, JOINER, Security, VICTIM};
use super::revocation::{is_attacker_live, own_entry};
use super::switches::{renew, switch_to};
use crate::sync::{pages, send_pages};
use phalanx_gossip::member::{IdentityDigest, Incarnation, MemberRecord};
use phalanx_gossip::wire::sync::SyncPageEntry;
use phalanx_gossip::wire::update::encode_record;

const SECOND: Duration = Duration::from_secs(1);

fn renew_with_same_key(cluster: &mut AttackCluster) {
    let trust = cluster.certificates[&cluster.id(ATTACKER)].clone();
    switch_to(cluster, trust);
}

/// Reverts the attacker to its state before `history`, and expects it back within 30 s.
#[track_caller]
fn assert_rejoins_after_revert(history: impl FnOnce(&mut AttackCluster)) {
    // These clusters are deterministic, so a second one can supply the snapshot.
    let snapshot = AttackCluster::new(Security::Tls).nodes.remove(ATTACKER);
    let mut cluster = AttackCluster::new(Security::Tls);
    let certificates = cluster.certificates.clone();
    history(&mut cluster);
    cluster.nodes[ATTACKER] = snapshot;
    cluster.certificates = certificates;
    cluster.advance(30 * SECOND);
    for peer in [VICTIM, JOINER] {
        let seen = cluster.nodes[peer].member(&cluster.id(ATTACKER)).unwrap();
        assert_eq!(seen.record(), cluster.nodes[ATTACKER].local().record());
        assert!(seen.state().is_live());
    }
}

#[test]
fn live_member_rejoins_after_revert() {
    assert_rejoins_after_revert(renew);
    assert_rejoins_after_revert(renew_with_same_key);
}

#[test]
fn dead_member_rejoins_after_revert() {
    for renew in [renew, renew_with_same_key] {
        assert_rejoins_after_revert(|cluster| {
            renew(cluster);
            let id = cluster.id(ATTACKER);
            // Take the member off the network by putting an unrelated node in its place.
            cluster.start(ATTACKER);
            cluster.advance(30 * SECOND);
            for peer in [VICTIM, JOINER] {
                assert!(!cluster.nodes[peer].member(&id).unwrap().state().is_live());
            }
        });
    }
}

#[test]
fn renewal_and_replayed_record_keep_generation() {
    let mut cluster = AttackCluster::new(Security::Tls);
    let generation = cluster.nodes[ATTACKER].context.local.generation();
    let before = own_entry(&cluster, ATTACKER);
    renew(&mut cluster);
    let link = cluster.member_link();
    send_pages(&mut cluster.nodes[VICTIM].context, link, vec![before]);
    cluster.advance(SECOND);
    assert_eq!(
        cluster.nodes[ATTACKER].context.local.generation(),
        generation
    );
    assert!(is_attacker_live(&cluster));
}

#[test]
fn forged_plaintext_record_keeps_generation() {
    let mut cluster = AttackCluster::new(Security::Plaintext);
    let own = cluster.nodes[VICTIM].local().record().clone();
    for incarnation in [100, u32::MAX] {
        let forged = MemberRecord {
            identity: Some(IdentityDigest([7; 16])),
            incarnation: Incarnation::new(incarnation),
            ..own.clone()
        };
        cluster.send(pages(vec![SyncPageEntry {
            record: encode_record(&forged, &[]),
            accusation: None,
        }]));
        let after = cluster.nodes[VICTIM].local().record();
        assert_eq!(after.generation, own.generation);
        assert_eq!(after.incarnation, Incarnation::new(101));
    }
}
