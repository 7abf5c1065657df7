//! Tests what one member's arrival costs a settled cluster.

use std::time::Duration;

use crate::tests::{TEN_MS, formed, secs, valid_for, with_tls};
use crate::{FaultEffect, FaultRule, LossModel, Network, NetworkOptions, NodeId};
use phalanx_test_support::{quick_or_full, seeds};

fn bytes_sent(network: &Network, nodes: &[NodeId]) -> u64 {
    let sent = |node: &NodeId| network.traffic(*node).all_sent().bytes;
    nodes.iter().map(sent).sum()
}

/// Returns what 20 members send in the 20 s after an isolated member returns, given how many
/// short-lived members came and went in its absence.
fn cost_of_return(leavers: u32, seed: u64) -> u64 {
    let (mut network, mut nodes) = formed(21, NetworkOptions::default(), seed);
    let absent = nodes.pop().unwrap();
    let jobs = network.add_plain_nodes(leavers);
    let rest = [&nodes[..], &jobs].concat();
    let partition = network.add_rule(FaultRule::partition(&[&[absent], &rest]));
    network.run_for(secs(30)).unwrap();
    for job in jobs {
        network.start(job);
        network.run_for(secs(1)).unwrap();
        network.leave(job);
    }
    network.run_for(secs(130 - u64::from(leavers))).unwrap();

    let before = bytes_sent(&network, &nodes);
    network.remove_rule(partition);
    network.run_for(secs(20)).unwrap();
    assert_eq!(network.live_members_seen_by(absent), 21);
    bytes_sent(&network, &nodes) - before
}

#[test]
fn return_does_not_repeat_every_leave_to_everyone() {
    for seed in seeds(1..=5) {
        let (quiet, busy) = (cost_of_return(0, seed), cost_of_return(100, seed));
        println!("{quiet} bytes without leaves, {busy} with");
        assert!(busy < 2 * quiet, "{busy} bytes against {quiet}");
    }
}

/// Returns the id of the latest connection that each node has dialed and still holds.
fn latest_dials(network: &Network, nodes: &[NodeId]) -> Vec<Option<phalanx_protocol::LinkId>> {
    let latest = |node: &NodeId| {
        let links = network.membership(*node).unwrap().connections().members();
        links
            .map(|(link, _)| link)
            .filter(|it| it.is_dialed())
            .max()
    };
    nodes.iter().map(latest).collect()
}

/// Adds a member to a settled TLS cluster. Returns how long it took to reach every view, and how
/// many of the other members dialed anyone meanwhile.
fn join_settled(size: u32, loss_percent: u32, seed: u64) -> (Duration, usize) {
    let (mut network, mut nodes) =
        with_tls(size + 1, NetworkOptions::default(), seed, valid_for(86_400));
    let joiner = nodes.pop().unwrap();
    nodes.iter().for_each(|node| network.start(*node));
    network.run_for(secs(120)).unwrap();
    if loss_percent > 0 {
        let loss = FaultEffect::Lose(LossModel::percent(loss_percent));
        network.add_rule(FaultRule::everywhere(None, loss));
    }

    let before = latest_dials(&network, &nodes);
    network.start(joiner);
    let time = network.run_until(secs(30), TEN_MS, Network::views_are_complete);
    let after = latest_dials(&network, &nodes);
    let dialers = before.iter().zip(&after).filter(|(old, new)| new > old);
    (
        time.unwrap().expect("the join should spread"),
        dialers.count(),
    )
}

#[test]
#[ignore = "slow without --release"]
fn join_makes_few_other_members_dial() {
    for size in quick_or_full(vec![150], vec![150, 400]) {
        for seed in seeds(1..=3) {
            let (time, dialers) = join_settled(size, 0, seed);
            println!("{size} members: known after {time:?}, {dialers} dialers");
            // The contact point dials back, and a probe that overtakes the news starts a sync.
            assert!(
                dialers <= size as usize / 30,
                "{dialers} of {size} members dialed"
            );
            assert!(time < secs(1), "{time:?}");
        }
    }
}

#[test]
#[ignore = "slow without --release"]
fn join_spreads_despite_packet_loss() {
    for seed in seeds(1..=3) {
        let (time, _) = join_settled(150, 20, seed);
        println!("known after {time:?}");
        assert!(time < secs(15), "{time:?}");
    }
}
