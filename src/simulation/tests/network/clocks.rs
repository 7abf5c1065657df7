//! Tests how a node behaves when its simulated clock is wrong.

use crate::tests::*;
use crate::{ClockChange, ClockSelection};

/// A node with a frozen clock still acks pings, but never starts a probe.
#[test]
fn probe_timers_follow_monotonic_clock() {
    let probes = |change| {
        let (mut network, nodes) = formed(2, NetworkOptions::default(), 5);
        network.set_clock(nodes[0], ClockSelection::Both, change);
        let started = |network: &Network| {
            let stats = network.membership(nodes[0]).unwrap().stats();
            stats.swim.probes_started
        };
        let before = started(&network);
        network.run_for(secs(100)).unwrap();
        assert!(
            network.views_are_complete(),
            "the views should have converged\n{}",
            network.transcript()
        );
        started(&network) - before
    };
    let baseline = probes(ClockChange::Drift(0));
    assert!(
        baseline >= 90,
        "expected about one probe a second, got {baseline}"
    );
    for (change, percent) in [
        (ClockChange::Drift(200), 100),
        (ClockChange::Drift(500_000), 150),
        (ClockChange::Drift(-500_000), 50),
        (ClockChange::Freeze, 0),
    ] {
        let seen = probes(change);
        let expected = baseline * percent / 100;
        assert!(
            seen.abs_diff(expected) <= 1 + baseline / 50,
            "{change}: expected about {expected}, got {seen}"
        );
    }
}
