//! Certificates are renewed and trust changes while the cluster runs.

use std::time::Duration;

use super::tls::{
    Authority, STEP, add_nodes, cluster, options, two_authorities, was_nobody_doubted,
};
use crate::input::{Answer, Input};
use crate::tests::interference::Interference;
use crate::tests::secs;
use crate::world::World;
use crate::{Network, NetworkOptions, NodeId, plain_options};
use phalanx_gossip::member::MemberState;
use phalanx_gossip::wire::frame::Fault;
use phalanx_gossip::wire::refusal::Code;
use phalanx_node::DEFAULT_TRUST_OVERLAP;
use phalanx_protocol::membership::*;
use phalanx_trust::Trust;

fn at(network: &Network, node: NodeId) -> &Membership {
    network.membership(node).unwrap()
}

/// Returns the numbers of failed probes and failed syncs at all nodes.
fn failed(network: &Network, nodes: &[NodeId]) -> (u64, u64) {
    let stats = nodes.iter().map(|node| at(network, *node).stats());
    stats.fold((0, 0), |(probes, exchanges), stats| {
        (
            probes + stats.swim.probes_failed,
            exchanges + stats.exchanges.failed,
        )
    })
}

/// Returns five nodes of `authority` that know each other, with one sync per second.
fn busy(authority: &Authority, seed: u64) -> (Network, Vec<NodeId>) {
    let trust = |number| authority.trust(number, 0);
    cluster(5, seed, trust, |options| {
        options.params.sync_interval = secs(1);
    })
}

/// First all certificates are replaced, then the CA, then the gossip keys.
#[test]
fn all_that_trust_hangs_on_is_replaced_in_order_and_no_exchange_fails() {
    let authorities = [Authority::new(1), Authority::new(2)];
    let [old, new] = &authorities;
    let (mut network, nodes) = busy(old, 24);
    let before = network.transcript().entries().len();
    let failed_before = failed(&network, &nodes);
    let steps: [&dyn Fn(u32) -> Trust; 4] = [
        &|number| old.trust(number, 1),
        &|number| old.trust_with(number, 1, &authorities),
        &|number| new.trust_with(number, 2, &authorities),
        &|number| new.trust(number, 2),
    ];
    for step in steps {
        for (number, node) in (0..).zip(&nodes) {
            network.renew_certificate(*node, step(number), DEFAULT_TRUST_OVERLAP);
            network.run_for(secs(3)).unwrap();
        }
        assert!(network.views_are_complete(), "{}", network.transcript());
    }
    let rotate = |membership: &mut Membership, now| membership.rotate_keys(now);
    network.command(nodes[3], rotate).unwrap().unwrap();
    let is_rotated = |network: &Network| {
        let keys = |node: &NodeId| at(network, *node).keys().status().unwrap();
        let mut keys = nodes.iter().map(keys);
        keys.all(|keys| keys.active_epoch == 2 && keys.held == 1)
    };
    let rotated = network.run_until(secs(10), STEP, is_rotated).unwrap();
    assert!(rotated.is_some());
    network.run_for(secs(10)).unwrap();
    assert_eq!(failed(&network, &nodes), failed_before);
    assert!(
        was_nobody_doubted(&network, before),
        "{}",
        network.transcript()
    );
    for node in &nodes {
        assert!(at(&network, *node).stats().exchanges.completed > 30);
        assert!(at(&network, *node).certificates().untrusted().is_empty());
    }
}

#[test]
fn push_pulls_with_a_member_that_is_gone_are_counted_as_failed() {
    let (mut network, nodes) = busy(&Authority::new(1), 25);
    let (_, before) = failed(&network, &nodes[..4]);
    network.run_for(secs(10)).unwrap();
    assert_eq!(failed(&network, &nodes[..4]).1, before);
    network.vanish(nodes[4]);
    network.run_for(secs(10)).unwrap();
    assert!(failed(&network, &nodes[..4]).1 > before);
}

#[test]
fn who_is_no_longer_believed_is_dropped_but_counted_and_comes_back_with_trust() {
    let (mut network, nodes, authorities) = two_authorities(22);
    network.run_for(secs(5)).unwrap();
    let other = plain_options(2).local.id;
    network.renew_certificate(nodes[0], authorities[0].trust(0, 0), Duration::ZERO);
    network.run_for(secs(30)).unwrap();
    let state = at(&network, nodes[0]).member(&other).map(Member::state);
    assert_eq!(state, Some(MemberState::Dead), "in no view");
    let untrusted = at(&network, nodes[0]).certificates().untrusted();
    assert_eq!(untrusted.len(), 1);
    assert_eq!(
        (&untrusted[0].record.id, untrusted[0].code),
        (&other, Code::UnknownIssuer)
    );
    let hashes = hashes(&network, &nodes[..2]);
    assert_eq!(hashes[0], hashes[1], "views do not seem to differ");
    let own = Some(MemberState::Alive);
    assert_eq!(
        network.state_seen_by(nodes[1], nodes[2]),
        own,
        "others believe it"
    );
    assert_eq!(network.state_seen_by(nodes[1], nodes[0]), own);

    // Neither a new record of that member nor a new check of the files changes the decision.
    let set = |core: &mut Membership, now| core.set_metadata(now, "key", Some(vec![1]));
    for _ in 0..2 {
        network.command(nodes[2], set).unwrap().unwrap();
        network.run_for(secs(30)).unwrap();
        let state = at(&network, nodes[0]).member(&other).map(Member::state);
        assert_eq!(state, Some(MemberState::Dead));
        assert_eq!(at(&network, nodes[0]).certificates().untrusted().len(), 1);
        network.renew_certificate(nodes[0], authorities[0].trust(0, 0), Duration::ZERO);
    }

    network.renew_certificate(
        nodes[0],
        authorities[0].trust_with(0, 0, &authorities),
        DEFAULT_TRUST_OVERLAP,
    );
    let back = network.run_until(secs(15), STEP, Network::views_are_complete);
    assert!(back.unwrap().is_some(), "{}", network.transcript());
    assert!(at(&network, nodes[0]).certificates().untrusted().is_empty());
}

#[test]
fn a_newcomer_counts_whom_it_does_not_believe() {
    let (mut network, nodes, authorities) = two_authorities(23);
    let trust = authorities[0].trust(3, 0);
    let contact = plain_options(0).local.advertised;
    let newcomer = network.add_node(options(3, &trust), Some(trust), vec![contact.into()]);
    network.start(newcomer);
    network.run_for(secs(40)).unwrap();
    assert_eq!(network.live_members_seen_by(newcomer), 3);
    assert_eq!(at(&network, newcomer).certificates().untrusted().len(), 1);
    assert_eq!(
        at(&network, newcomer).certificates().untrusted()[0].code,
        Code::UnknownIssuer
    );
    let hashes = hashes(&network, &[nodes[0], newcomer]);
    assert_eq!(hashes[0], hashes[1]);
    let before = at(&network, newcomer).stats().records;
    network.run_for(secs(60)).unwrap();
    assert_eq!(
        at(&network, newcomer).stats().records,
        before,
        "it is asked for once"
    );
    // The newcomer sees the member die like the others do.
    network.crash(nodes[2]);
    network.run_for(secs(40)).unwrap();
    assert!(at(&network, newcomer).certificates().untrusted().is_empty());
}

fn hashes(network: &Network, nodes: &[NodeId]) -> Vec<u64> {
    let hash = |node: &NodeId| at(network, *node).swim().view().hash();
    nodes.iter().map(hash).collect()
}

#[test]
fn a_node_alone_renews_its_introduction() {
    let mut network = Network::new(NetworkOptions::default(), 1);
    let trust = |number| Authority::new(1).trust(number, 0);
    let alone = add_nodes(&mut network, 0..1, trust, |_| {});
    network.start_all();
    network.renew_certificate(
        alone[0],
        Authority::new(1).trust(0, 1),
        DEFAULT_TRUST_OVERLAP,
    );
    network.run_for(secs(1)).unwrap();
    assert!(introduction_of(at(&network, alone[0])).is_some());
}

/// The files change again before the last change is complete. At the end, they are the same as at
/// the beginning.
#[test]
fn the_last_of_several_changes_counts() {
    let authorities = [Authority::new(1), Authority::new(2)];
    let (mut network, nodes) = busy(&authorities[0], 26);
    let before = network.transcript().entries().len();
    for (authority, serial) in [(1, 1), (0, 0), (1, 2), (0, 3), (1, 4)] {
        for (number, node) in (0..).zip(&nodes) {
            let trust = authorities[authority].trust(number, serial);
            network.renew_certificate(*node, trust, DEFAULT_TRUST_OVERLAP);
            network.run_for(Duration::from_millis(50)).unwrap();
        }
    }
    network.run_for(secs(60)).unwrap();
    assert!(network.views_are_complete());
    assert!(
        was_nobody_doubted(&network, before),
        "{}",
        network.transcript()
    );
    let leaf = |trust: &Trust| *trust.leaf_sha256().as_bytes();
    for (number, node) in (0..).zip(&nodes) {
        let own = at(&network, *node).certificates();
        assert_eq!(own.waiting(), None);
        let shown = network.world.hosts[*node].trust();
        assert_eq!(leaf(shown), leaf(&authorities[1].trust(number, 4)));
        assert_eq!(shown.former_anchors().count(), 0, "they have ended");
    }
}

/// The files list another CA than the one that has signed the certificates, or none.
#[test]
fn nobody_is_lost_when_the_overlap_ends_because_files_forget_the_authority_in_use() {
    let [old, new] = [Authority::new(1), Authority::new(2)];
    let forgetful: [&dyn Fn(u32) -> Trust; 3] = [
        &|number| old.trust_without(number, 0, Some(&new)),
        &|number| old.trust_without(number, 1, None),
        &|number| match number {
            0 | 1 => new.trust(number, 1),
            _ => old.trust_without(number, 0, Some(&new)),
        },
    ];
    for (seed, files) in (27..).zip(forgetful) {
        let (mut network, nodes) = busy(&old, seed);
        let before = network.transcript().entries().len();
        for (number, node) in (0..).zip(&nodes) {
            network.renew_certificate(*node, files(number), secs(60));
        }
        network.run_for(secs(200)).unwrap();
        let is_whole =
            |network: &Network| network.views_are_complete() && was_nobody_doubted(network, before);
        assert!(is_whole(&network), "{seed}: {}", network.transcript());

        // The operator corrects the files, one node after the other.
        for (number, node) in (0..).zip(&nodes) {
            network.renew_certificate(*node, new.trust(number, 2), secs(60));
            network.run_for(secs(5)).unwrap();
        }
        network.run_for(secs(200)).unwrap();
        assert!(is_whole(&network), "{seed}: {}", network.transcript());
        for node in &nodes {
            assert_eq!(
                network.world.hosts[*node].trust().former_anchors().count(),
                0
            );
        }
    }
}

/// The owner of a leaked CA is a member, and reports every new certificate as untrusted.
#[test]
fn healthy_nodes_stay_together_while_one_after_the_other_is_told_that_its_files_alone_count() {
    let [old, new] = [Authority::new(1), Authority::new(2)];
    for seed in 31..36 {
        let (mut network, nodes) = busy(&old, seed);
        network.run_for(secs(5)).unwrap();
        let (thief, healthy) = nodes.split_last().unwrap();
        for (number, node) in (0..).zip(healthy) {
            network.renew_certificate(*node, new.trust(number, 1), DEFAULT_TRUST_OVERLAP);
        }
        network.run_for(secs(30)).unwrap();
        assert!(network.views_are_complete(), "{}", network.transcript());
        network.renew_certificate(healthy[0], new.trust(0, 1), Duration::ZERO);
        network.run_for(secs(15)).unwrap();
        let alive = Some(MemberState::Alive);
        for node in healthy {
            for other in healthy.iter().filter(|other| *other != node) {
                let seen = network.state_seen_by(*node, *other);
                assert_eq!(seen, alive, "{seed}: {}", network.transcript());
            }
        }
        assert_ne!(network.state_seen_by(healthy[0], *thief), alive);
    }
}

#[test]
fn a_node_that_waits_asks_again_once_a_member_has_a_new_certificate() {
    let [old, new] = [Authority::new(1), Authority::new(2)];
    let (mut network, nodes) = busy(&old, 36);
    for (number, node) in (0..).zip(&nodes) {
        network.renew_certificate(*node, new.trust(number, 1), DEFAULT_TRUST_OVERLAP);
        network.run_for(Duration::from_millis(100)).unwrap();
    }
    network.run_for(secs(3)).unwrap();
    for node in &nodes {
        let waiting = at(&network, *node).certificates().waiting();
        assert_eq!(waiting, None, "{}", network.transcript());
    }
}

/// Makes all nodes except the first three report every certificate as untrusted.
fn doubt_everything(_: &mut World, node: NodeId, input: Input) -> Option<Input> {
    Some(match input {
        Input::Answer(life, Answer::ChainJudged(id, _)) if node.index() >= 3 => {
            let fault = Fault::new(Code::UnknownIssuer, "");
            Input::Answer(life, Answer::ChainJudged(id, Some(fault)))
        }
        input => input,
    })
}

#[test]
fn a_member_that_doubts_a_renewed_certificate_delays_it_by_ten_minutes_at_most() {
    let authority = Authority::new(1);
    // The members that report this share a certificate.
    for count in [4, 9] {
        let trust = |number: u32| authority.trust(number.min(3), 0);
        let (mut network, nodes) = cluster(count, 37, trust, |_| {});
        network.interfere(&[Interference::Input(doubt_everything)]);
        network.renew_certificate(nodes[0], authority.trust(0, 1), DEFAULT_TRUST_OVERLAP);
        network.run_for(secs(60)).unwrap();
        let waiting = |network: &Network| at(network, nodes[0]).certificates().waiting().cloned();
        let doubted_by = waiting(&network).unwrap().doubted_by;
        assert_eq!(doubted_by.len(), nodes.len() - 3);
        network.run_for(secs(600)).unwrap();
        assert_eq!(waiting(&network), None, "{count} members");
        assert!(network.views_are_complete(), "{}", network.transcript());
    }
}
