//! Tests for nodes that start out with stale DNS answers or the wrong advertised address.

use std::time::Duration;

use super::{NOW, add_member, addr, node, outputs, record};
use crate::crypto::RngSeed;
use crate::{AddressStatus, ContactPoint, EnvironmentChange, Membership, MembershipOutput};
use phalanx_common::Timestamp;

/// Returns a node whose only contact point is a host name.
fn joining_node(ready_members: usize) -> Membership {
    let mut options = node(None).context.options.clone();
    options.ready_members = ready_members;
    let mut node = Membership::new(NOW, options, RngSeed::new([7; 32]));
    let contact = ContactPoint {
        host: "service".to_owned(),
        port: 26_502,
    };
    node.join(NOW, &[contact]);
    node
}

/// Runs the node for `duration` with DNS resolving to `hosts`, and returns the hosts it dialed.
fn run(node: &mut Membership, duration: Duration, hosts: &[u8]) -> Vec<u8> {
    let addrs: Vec<_> = hosts.iter().map(|host| addr(*host)).collect();
    let end: Timestamp = node.context.now + duration;
    let mut dialed = Vec::new();
    loop {
        match node.poll_output() {
            MembershipOutput::Resolve(point) => {
                node.handle_resolved(node.context.now, &point, &addrs)
            }
            MembershipOutput::Open { addr: to, .. } => {
                dialed.extend((1..=9).find(|host| addr(*host) == to))
            }
            MembershipOutput::Wait(Some(wakeup)) if wakeup <= end => {
                node.handle_timeout(wakeup.max(node.context.now));
            }
            MembershipOutput::Wait(_) => {
                node.context.now = end;
                return dialed;
            }
            _ => {}
        }
    }
}

#[test]
fn new_dns_answer_is_dialed_within_two_seconds() {
    // Dials to the old addresses never complete.
    for old in [&[][..], &[5, 6, 7]] {
        for secs in 25..40 {
            let mut node = joining_node(1);
            run(&mut node, Duration::from_secs(secs), old);
            let dialed = run(&mut node, Duration::from_secs(2), &[2]);
            assert!(
                dialed.contains(&2),
                "the new address should be dialed after {old:?} for {secs} s: {dialed:?}"
            );
        }
    }
}

#[test]
fn readiness_requires_working_contact_point() {
    let second = Duration::from_secs(1);
    for right_answer in [1, 2] {
        let mut node = joining_node(2);
        add_member(&mut node, &record("2", 2, 5));
        run(&mut node, second / 10, &[]);
        assert!(node.discovery().awaits_contact() && !node.discovery().is_ready());
        run(&mut node, second, &[right_answer]);
        assert!(node.discovery().is_ready());
    }
}

#[test]
fn unverified_address_delays_readiness() {
    let mut node = joining_node(1);
    let change = EnvironmentChange::AdvertisedAddr(addr(1), AddressStatus::Unverified);
    node.handle_environment_change(NOW, change);
    run(&mut node, Duration::from_secs(30), &[]);
    assert!(!node.discovery().is_ready());
    let before = node.local().record().generation;
    let change = EnvironmentChange::AdvertisedAddr(addr(9), AddressStatus::Known);
    node.handle_environment_change(node.context.now, change);
    outputs(&mut node);
    assert!(node.discovery().is_ready());
    let record = node.local().record();
    assert!(record.addr == addr(9) && record.generation > before);
}
