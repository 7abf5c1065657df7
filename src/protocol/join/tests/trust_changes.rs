//! Tests for certificates that change or stop being valid partway through a handshake or join.

use std::assert_matches;
use std::time::Duration;

use super::harness::{AdmissionNetwork, trust};
use super::timeouts::{show_progress, start_unfinished_join};
use super::*;

#[test]
fn distrusted_peer_loses_its_unfinished_join() {
    for (n, peer) in [(0, 1), (1, 0)] {
        for is_member in [false, true] {
            let mut world = AdmissionNetwork::tls(2);
            world.nodes[n].also_trusts = Some(world.change_key(peer));
            if is_member {
                world.add_member(n, peer);
            }
            start_unfinished_join(&mut world);
            let link = world.nodes[n].membership.context.links.ids()[0];
            show_progress(&mut world, n);
            assert!(!world.closed.contains(&(n, link)));

            world.nodes[n].also_trusts = None;
            world.with(n, |node| node.reload_tls(node.context.now));
            world.run();
            assert!(
                world.closed.contains(&(n, link)),
                "node {n} should have closed the join's connection"
            );
        }
    }
}

#[test]
fn expired_peer_cannot_continue_its_join() {
    for n in [0, 1] {
        let mut world = AdmissionNetwork::tls(2);
        world.now = trust().not_after();
        start_unfinished_join(&mut world);
        let link = world.nodes[n].membership.context.links.ids()[0];
        world.now += Duration::from_secs(1);
        show_progress(&mut world, n);
        assert!(world.closed.contains(&(n, link)));
    }
}

#[test]
fn unlisted_contact_gets_no_member_connection() {
    let mut world = AdmissionNetwork::tls(2);
    world.interceptor = Some(Box::new(|_, frame| {
        if let Frame::Page { entries, .. } = frame {
            entries.clear();
        }
        true
    }));
    world.start_join(1, 0);
    while !world.joined(1) {
        assert!(world.step());
    }
    assert_eq!(world.nodes[1].membership.context.links.members().count(), 0);
}

#[test]
fn join_starts_over_after_harmless_reload() {
    let mut world = AdmissionNetwork::tls(2);
    world.start_join(1, 0);
    while !world.sent(0).contains(&"JoinAccept") {
        assert!(world.step());
    }
    world.with(1, |node| node.reload_tls(node.context.now));
    world.run();
    assert_matches!(
        world.outcomes(1)[..],
        [JoinOutcome::Retry { .. }, JoinOutcome::Joined]
    );
    assert_eq!(world.refusals_by(1), []);
}

#[test]
fn join_survives_renewal_at_any_step() {
    for (n, peer, has_client_auth) in [(1, 0, false), (0, 1, false), (1, 0, true), (0, 1, true)] {
        for steps in 0.. {
            let mut world = AdmissionNetwork::tls(2);
            world.has_client_auth = has_client_auth;
            // The check would object to an answer that crosses the joiner's `Bye`.
            world.checks_secrecy = false;
            world.start_join(1, 0);
            if !(0..steps).all(|_| world.step()) {
                break;
            }
            let new = world.renew_before_tls(n);
            world.nodes[peer].also_trusts = Some(new.clone());
            world.nodes[n].also_trusts = world.nodes[n].trust.replace(new);
            world.run();
            if let [JoinOutcome::Busy { .. }] = world.outcomes(1)[..] {
                world.join(1, 0);
            }

            let outcomes = world.outcomes(1);
            let context = format!("node {n} renewed after {steps} steps: {outcomes:?}");
            assert_eq!(outcomes.last(), Some(&JoinOutcome::Joined), "{context}");
            for (code, _) in [world.refusals_by(0), world.refusals_by(1)].concat() {
                // A dial-back may already be under way when the join starts over.
                let is_harmless = matches!(code, RefusalCode::Busy | RefusalCode::NotPending);
                assert!(is_harmless, "refused with {code}; {context}");
            }
        }
    }
}

#[test]
fn join_survives_two_renewals_while_dialing() {
    let mut world = AdmissionNetwork::tls(2);
    world.has_client_auth = true;
    world.start_join(1, 0);
    world.renew_before_tls(1);
    let new = world.renew_before_tls(1);
    world.nodes[0].also_trusts = Some(new.clone());
    world.nodes[1].also_trusts = world.nodes[1].trust.replace(new);
    world.run();
    assert_eq!(world.outcomes(1).last(), Some(&JoinOutcome::Joined));
    assert_eq!(world.refusals_by(0), []);
}

/// A refusal would make the contact point believe that the process at the old address is gone.
#[test]
fn old_address_check_survives_renewal() {
    let mut world = AdmissionNetwork::tls(2);
    world.has_client_auth = true;
    world.nodes[1].also_trusts = Some(world.renew_before_tls(0));
    let timeout = Duration::from_secs(1);
    world.dial(0, 1, LinkOwner::OldAddress { timeout });
    assert_eq!(world.refusals_by(1), []);
    assert!(world.sent(1).contains(&"Hello"));
}

#[test]
fn handshake_ending_after_expiry_opens_no_connection() {
    for owner in [LinkOwner::MemberDial, LinkOwner::MessageDial] {
        for (delay, open) in [(Duration::ZERO, 1), (Duration::from_secs(1), 0)] {
            let mut world = AdmissionNetwork::tls(2);
            world.add_member(0, 1);
            world.now = trust().not_after();
            world.interceptor = Some(Box::new(|_, frame| *frame != Frame::Ready));
            world.dial(1, 0, owner(world.id(0)));
            world.now += delay;
            world.inject(0, LinkId::accepted(1), Frame::Ready);
            assert_eq!(
                world.authenticated(0).len() + world.handed_over(0).len(),
                open
            );
            world.assert_idle(0);
        }
    }
}
