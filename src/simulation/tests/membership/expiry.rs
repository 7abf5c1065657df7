//! Certificates that expire while the cluster runs.

use std::time::Duration;

use super::tls::{Authority, cluster};
use crate::{Network, NetworkOptions, NodeId, plain_options};
use phalanx_gossip::member::MemberState;
use phalanx_gossip::wire::refusal::Code;
use phalanx_protocol::membership::*;

/// The time for which the certificate of the last node is valid.
const LIFE: Duration = Duration::from_secs(60);

/// Returns three nodes that know each other. The certificate of the last one expires after
/// [`LIFE`].
fn formed(policy: ExpiredMember, age: Option<Duration>) -> (Network, Vec<NodeId>) {
    let authority = Authority::new(1);
    let end = NetworkOptions::default().start + LIFE;
    let trust = |number| match number {
        2 => authority.trust_until(number, end),
        _ => authority.trust(number, 0),
    };
    cluster(3, 31, trust, |options| {
        options.expired_member = policy;
        options.trust_age_max = age;
    })
}

fn links_to(network: &Network, node: NodeId, number: u32) -> usize {
    let id = plain_options(number).local.id;
    let held = network.membership(node).unwrap();
    held.connections()
        .members()
        .filter(|(_, member)| **member == id)
        .count()
}

fn untrusted(network: &Network, node: NodeId) -> Vec<Code> {
    let held = network.membership(node).unwrap();
    held.certificates()
        .untrusted()
        .iter()
        .map(|member| member.code)
        .collect()
}

#[test]
fn a_member_kept_beyond_its_certificate_stays_in_views_without_connections() {
    let (mut network, nodes) = formed(ExpiredMember::Keep, None);
    let [first, second, last] = nodes[..] else {
        panic!("three nodes");
    };
    assert_eq!(links_to(&network, first, 2), 1, "it has joined there");
    let soonest = network
        .membership(first)
        .unwrap()
        .certificates()
        .soonest_expiry()
        .unwrap();
    assert_eq!(soonest.member, plain_options(2).local.id);
    network.run_for(LIFE + Duration::from_secs(60)).unwrap();
    for node in [first, second] {
        let seen = network.state_seen_by(node, last);
        assert_eq!(seen, Some(MemberState::Alive), "{}", network.transcript());
        assert_eq!(links_to(&network, node, 2), 0);
    }
    assert!(links_to(&network, first, 1) > 0, "others keep theirs");
}

#[test]
fn a_member_evicted_with_its_certificate_is_untrusted() {
    let (mut network, nodes) = formed(ExpiredMember::Evict, None);
    let [first, second, last] = nodes[..] else {
        panic!("three nodes");
    };
    network.run_for(LIFE + Duration::from_secs(30)).unwrap();
    for node in [first, second] {
        assert_eq!(untrusted(&network, node), [Code::CertificateExpired]);
        assert_ne!(network.state_seen_by(node, last), Some(MemberState::Alive));
        assert_eq!(links_to(&network, node, 2), 0);
    }
}

#[test]
fn a_verdict_that_is_old_is_made_again_in_place() {
    let age = Some(Duration::from_secs(10));
    let (mut network, nodes) = formed(ExpiredMember::Keep, age);
    let first = nodes[0];
    let before = links_to(&network, first, 1);
    let membership = network.membership(first).unwrap();
    let judged = membership.certificates().judged_at();
    network.run_for(Duration::from_secs(25)).unwrap();
    let membership = network.membership(first).unwrap();
    assert_eq!(
        membership
            .certificates()
            .judged_at()
            .saturating_since(judged),
        Duration::from_secs(20)
    );
    assert_eq!(links_to(&network, first, 1), before, "nobody notices");
    assert!(network.views_are_complete());
}
