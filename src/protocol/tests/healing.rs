//! Single-node tests for when bootstrapping and partition healing dial the contact points.

use std::net::SocketAddr;
use std::time::Duration;

use super::{NOW, add_member, addr, dials, make_slow, node, outputs, record};
use crate::discovery::{JoinOutcome, JoinReason, JoinTarget};
use crate::*;
use phalanx_common::RefusalCode;
use phalanx_gossip::member::{Generation, MemberId};

/// Advances time to the healer's next turn, and returns the addresses that it dials.
fn heal(node: &mut Membership) -> Vec<SocketAddr> {
    // A single jump would look like a pause, during which no dial counts as silent.
    for _ in 0..8 {
        node.context.now += Duration::from_secs(1);
        node.run_to_quiescence();
    }
    outputs(node);
    let is_joining = node.outgoing.is_under_way();
    let steps = node
        .discovery
        .heal(&mut node.context, is_joining, |_| false);
    node.dispatch_discovery(steps);
    dials(node).into_iter().map(|(to, _)| to).collect()
}

#[test]
fn healer_dials_contact_point_while_another_is_silent() {
    let mut node = node(None);
    add_member(&mut node, &record("2", 2, 5));
    // A member's address counts as a successful join, and the other address never answers.
    node.join(NOW, &[addr(2).into(), addr(3).into()]);
    // Once the member has moved, its old address may lead to a separate cluster.
    add_member(&mut node, &record("2", 4, 6));
    assert_eq!(heal(&mut node), [addr(2)]);
}

#[test]
fn bootstrap_restarts_if_node_is_alone_again_before_round_ends() {
    let mut node = node(None);
    node.join(NOW, &[addr(2).into(), addr(3).into()]);
    dials(&mut node);
    // The join through the first address succeeds, but its only member is gone already.
    let target = JoinTarget::new(addr(2), JoinReason::Contact);
    node.discovery.handle_join_ended(
        &mut node.context,
        &node.identities,
        &target,
        JoinOutcome::Joined,
    );
    node.run_to_quiescence();
    node.discovery.resume_if_alone(&mut node.context);
    let mut steps = std::iter::from_fn(|| node.discovery.advance_bootstrap(&mut node.context));
    assert_eq!(steps.next().map(|lookups| lookups.len()), Some(2));
}

#[test]
fn slow_node_skips_healing_while_join_is_under_way() {
    for (is_slow, expected) in [(false, vec![addr(3)]), (true, vec![])] {
        let mut node = node(None);
        if is_slow {
            make_slow(&mut node);
        } else {
            add_member(&mut node, &record("b", 3, 1));
        }
        node.join(node.context.now, &[addr(3).into()]);
        add_member(&mut node, &record("b", 5, 2));
        outputs(&mut node);

        node.as_joiner().start_join(addr(9), JoinReason::Contact);
        let (_, link) = dials(&mut node)[0];
        let (id, generation) = (MemberId::new("d").unwrap(), Generation::new(1));
        let link = node
            .context
            .links
            .assume_authenticated(link, &id, generation);
        node.as_joiner().request_join(&link).unwrap();
        assert_eq!(heal(&mut node), expected);
    }
}

#[test]
fn busy_contact_point_does_not_cancel_backoff() {
    let (busy, closed) = (addr(2), addr(3));
    let mut node = node(None);
    node.join(NOW, &[busy.into(), closed.into()]);
    let mut dialed = Vec::new();
    while node.context.now < NOW + Duration::from_secs(30) {
        let due = dials(&mut node);
        if due.is_empty() {
            node.handle_timeout(node.wakeup.unwrap());
        }
        for (to, link) in due {
            let code = if to == busy {
                RefusalCode::Busy
            } else {
                RefusalCode::Unreachable
            };
            node.handle_link(node.context.now, link, LinkChange::Failed(code));
            dialed.push((to, node.context.now));
        }
    }
    for (addr, first_retry) in [(busy, 100), (closed, 625)] {
        let times = dialed.iter().filter(|(to, _)| *to == addr);
        let times: Vec<_> = times.map(|(_, at)| at.saturating_since(NOW)).collect();
        assert!(times.len() <= 11, "{addr} got {} dials", times.len());
        assert!(times[1] <= Duration::from_millis(first_retry), "{times:?}");
    }
}
