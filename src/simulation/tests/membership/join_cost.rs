//! Tests what one member's arrival costs a settled cluster.

use crate::tests::{formed, secs};
use crate::{FaultRule, Network, NetworkOptions, NodeId};
use phalanx_test_support::seeds;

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
