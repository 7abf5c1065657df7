//! Repeats the most expensive measurements with TLS enabled, where every node has to verify every
//! record and signed identity.

use std::time::Duration;

use super::membership::{POLL_INTERVAL, longest_death, millis, print_figure, shared_tls_context};
use crate::tests::{secs, start_and_converge};
use crate::{
    FaultEffect, FaultRule, LossModel, Network, NetworkOptions, NodeId, ObservedChange,
    plain_options,
};
use phalanx_gossip::member::{IdentityDigest, MemberState};
use phalanx_gossip::wire::datagram;
use phalanx_gossip::wire::update::{SIGNATURE_LEN, encode_record};
use phalanx_protocol::SwimConfig;

/// Adds `count` nodes with TLS enabled, without starting them.
fn nodes(count: u32, seed: u64) -> (Network, Vec<NodeId>) {
    let mut network = Network::new(NetworkOptions::default(), seed);
    let trust = shared_tls_context(network.now());
    let contact = plain_options(0).local.advertised;
    let nodes = (0..count)
        .map(|number| {
            let mut options = plain_options(number);
            options.certificate = Some((&trust).into());
            network.add_node(options, Some(trust.clone()), vec![contact.into()])
        })
        .collect();
    (network, nodes)
}

fn formed(count: u32, seed: u64) -> (Network, Vec<NodeId>) {
    let (mut network, nodes) = nodes(count, seed);
    start_and_converge(&mut network, secs(60));
    (network, nodes)
}

/// Starts `count` nodes evenly over one second, all with the same contact point. Returns how long
/// the views take to converge after the last start.
fn mass_join(count: u32) -> Duration {
    let (mut network, nodes) = nodes(count, 1);
    for node in &nodes {
        network.start(*node);
        network.run_for(secs(1) / count).unwrap();
    }
    let known = network
        .run_until(secs(60), POLL_INTERVAL, Network::views_are_complete)
        .unwrap()
        .expect("the views should converge within a minute");
    let records = nodes
        .iter()
        .map(|node| network.membership(*node).unwrap().stats().records);
    let (verified, fetched) = records.fold((0, 0), |(verified, fetched), records| {
        (verified + records.verified, fetched + records.fetched)
    });
    let pairs = u64::from(count) * u64::from(count - 1);
    print_figure(
        &format!("TLS, {count} nodes join within 1 s, all pairs known after"),
        millis(&[known]),
    );
    print_figure(
        &format!("TLS, {count} nodes: records verified and identities fetched, of {pairs} pairs"),
        format!("{verified}, {fetched}"),
    );
    known
}

#[test]
fn twenty_tls_nodes_converge_within_15s() {
    assert!(mass_join(20) <= secs(15));
}

#[test]
#[ignore = "large cluster"]
fn hundred_tls_nodes_converge_within_15s() {
    assert!(mass_join(100) <= secs(15));
}

/// Needs a minute of CPU time and a gigabyte of memory, since every node stores every other node's
/// signed identity and signature.
#[test]
#[ignore = "takes a minute and a gigabyte: cargo test --release --lib -- --ignored thousand_tls"]
fn thousand_tls_nodes_converge_within_15s() {
    assert!(mass_join(1_000) <= secs(15));
}

#[test]
fn long_tls_partition_heals_within_15s() {
    assert_long_partition_heals(6);
}

#[test]
#[ignore = "large cluster"]
fn long_partition_of_sixty_tls_nodes_heals_within_15s() {
    assert_long_partition_heals(60);
}

fn assert_long_partition_heals(count: u32) {
    let (mut network, nodes) = formed(count, 1);
    let (left, right) = nodes.split_at(nodes.len() / 2);
    let before = network.transcript().entries().len();
    let cut = network.add_rule(FaultRule::partition(&[left, right]));
    network.run_for(secs(600)).unwrap();
    network.remove_rule(cut);
    let heal_time = network
        .run_until(secs(120), POLL_INTERVAL, Network::views_are_complete)
        .unwrap()
        .expect("the partition should heal within two minutes");
    print_figure(
        &format!("TLS, halves of {count}, cut for 10 min, whole after"),
        millis(&[heal_time]),
    );
    assert!(heal_time <= secs(15));
    network.run_for(secs(30)).unwrap();
    let is_left = |node: NodeId| node.index() < left.len();
    let own = |change: &&ObservedChange| is_left(change.observer) == is_left(change.subject);
    let mut same_side = network.transcript().changes_since(before).filter(own);
    assert_eq!(
        same_side.find(|change| change.to.state != MemberState::Alive),
        None
    );
}

#[test]
fn false_deaths_under_loss_are_refuted_quickly() {
    assert_false_deaths_are_refuted(10);
}

#[test]
#[ignore = "large cluster"]
fn false_deaths_among_sixty_are_refuted_quickly() {
    assert_false_deaths_are_refuted(60);
}

fn assert_false_deaths_are_refuted(count: u32) {
    let (mut network, _) = formed(count, 1);
    let loss = network.add_rule(FaultRule::everywhere(
        None,
        FaultEffect::Lose(LossModel::percent(20)),
    ));
    network.run_for(secs(300)).unwrap();
    let longest = longest_death(&network);
    print_figure(
        &format!("TLS, 20 % loss for 300 s, {count} nodes: longest death"),
        millis(&[longest]),
    );
    assert!(longest <= secs(5));
    network.remove_rule(loss);
    let complete = network.run_until(secs(15), POLL_INTERVAL, Network::views_are_complete);
    assert!(complete.unwrap().is_some());
}

/// Gossip and syncs repeat the same updates many times, but a node should only verify an update's
/// signature the first time.
#[test]
fn known_update_is_never_verified_twice() {
    let (mut network, nodes) = formed(30, 1);
    let counted = |network: &Network| {
        let stats = nodes
            .iter()
            .map(|node| network.membership(*node).unwrap().stats());
        stats.fold((0, 0), |(verified, received), stats| {
            (
                verified + stats.records.verified,
                received + stats.datagrams.received,
            )
        })
    };
    // Each node has seen one version of every other node's record. Records received during a join
    // don't need a separate check.
    let (verified, received) = counted(&network);
    let pairs = 30 * 29;
    assert!(
        (pairs / 2..=pairs).contains(&verified),
        "expected 0.5 to 1 verifications for each of {pairs} pairs, got {verified}"
    );
    network.run_for(secs(120)).unwrap();
    let (since, more) = counted(&network);
    print_figure(
        "TLS, 30 nodes: records verified as they join, and in the two minutes after",
        format!("{verified}, {}", since - verified),
    );
    assert_eq!(
        since,
        verified,
        "{} further datagrams should need no verification",
        more - received
    );
    assert!(
        more - received > 30 * 120,
        "each node should receive over one datagram per second"
    );
}

/// The figures assume a four-digit id and an IPv4 address.
#[test]
fn datagram_fits_eight_signed_records() {
    let (network, nodes) = formed(1, 1);
    let mut record = network
        .membership(nodes[0])
        .unwrap()
        .local()
        .record()
        .clone();
    record.id = plain_options(1_234).local.id;
    record.identity = None;
    let plain = encode_record(&record, &[]).len();
    record.identity = Some(IdentityDigest([0xff; 16]));
    let signed = encode_record(&record, &[0xff; SIGNATURE_LEN]).len();
    let len_max = SwimConfig::lan().datagram_len_max;
    // A message without fields takes one byte.
    let fit = |len: usize, tagged| (len_max - datagram::overhead("1234", "5678", tagged) - 1) / len;
    let updates = [fit(plain, false), fit(signed, true)];
    print_figure(
        "bytes of a record, plain and signed",
        format!("{plain}, {signed}"),
    );
    print_figure(
        "records in a datagram, plain and signed",
        format!("{updates:?}"),
    );
    assert_eq!(
        signed - plain,
        SIGNATURE_LEN + 16,
        "signing should add only a signature and an identity digest"
    );
    assert!(
        updates[1] >= 8,
        "eight signed records should fit: {updates:?}"
    );
}
