//! Tests messaging across restarts, address changes, certificate rotation and idle timeouts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use phalanx::{MessageError, MessagingConfig, Node};
use phalanx_test_support::quick_or_full;

use super::echo;
use super::fixture::{
    NodeFixture, TIMEOUT, abort_and_reserve_port, id, send_request, until, wait_converged,
    with_timeout,
};
use crate::support::node_tests;
use phalanx_node::AdminHandle;

over_all_transports!(
    requests_reach_member_restarted_at_new_address,
    leaving_node_fails_requests_with_node_stopped,
    idle_connection_closes_and_reopens_on_demand,
    messenger_does_not_keep_node_alive,
);
node_tests!(Simulated, [tls, #[ignore = "takes seconds without --release"] quic]: credential_rotation_fails_no_request);

/// An existing messenger must follow a member that restarts with a new generation and address.
async fn requests_reach_member_restarted_at_new_address(fixture: NodeFixture) {
    let (one, two) = fixture.pair().await;
    let echoes = two.messenger().handle("echo", echo);
    let call = async || send_request(&one, "2", "echo", "x").await;
    assert_eq!(call().await.unwrap(), "x");
    let previous_addr = two.addr();
    let _port = abort_and_reserve_port(&two).await;
    drop(echoes);
    let two = fixture.start("2", Some(&one)).await;
    assert_ne!(two.addr(), previous_addr);
    let _echo = two.messenger().handle("echo", echo);
    wait_converged(&[&one, &two]).await;
    until(|| one.member(&id("2")).unwrap().addr() == two.addr()).await;
    assert_eq!(call().await.unwrap(), "x");
    // The other direction works too.
    let _here = one.messenger().handle("echo", echo);
    let back = send_request(&two, "1", "echo", "y").await;
    assert_eq!(back.unwrap(), "y");
    assert_eq!(
        AdminHandle::new(&one)
            .snapshot()
            .stats
            .messaging
            .connections,
        1
    );
    two.leave(TIMEOUT).await;
    let gone = call().await;
    assert_eq!(gone, Err(MessageError::NotAMember));
    until(|| {
        AdminHandle::new(&one)
            .snapshot()
            .stats
            .messaging
            .connections
            == 0
    })
    .await;
}

/// While the node waits for a dead member to acknowledge its leave, errors must make clear which of
/// the two is gone.
async fn leaving_node_fails_requests_with_node_stopped(fixture: NodeFixture) {
    let (one, two) = fixture.pair().await;
    let _port = abort_and_reserve_port(&two).await;
    let messenger = one.messenger();
    let leaver = one.clone();
    let leaves = tokio::spawn(async move { leaver.leave(Duration::from_secs(1)).await });
    let mut errors = Vec::new();
    while !leaves.is_finished() || errors.is_empty() {
        match messenger.request(&id("2"), "x", "").await.unwrap_err() {
            // A request made before the leave fails because the dial fails or the member is
            // declared dead.
            MessageError::Unreachable { .. } => {}
            MessageError::NotAMember if one.live().get(&id("2")).is_none() => {}
            error => errors.push(error),
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    for error in errors {
        assert!(matches!(error, MessageError::NodeStopped { .. }), "{error}");
    }
}

/// Each node sends a steady stream of requests to the next one while first the certificates and
/// then the CA are replaced.
async fn credential_rotation_fails_no_request(mut fixture: NodeFixture) {
    let nodes = fixture.trio().await;
    let _echo = nodes
        .each_ref()
        .map(|node| node.messenger().handle("echo", echo));
    let stop = Arc::new(AtomicBool::new(false));
    let replies = Arc::new(AtomicUsize::new(0));
    let callers: Vec<_> = nodes
        .iter()
        .zip(["2", "3", "1"])
        .map(|(node, next)| {
            let messenger = node.messenger().clone();
            let next = id(next);
            let stop = Arc::clone(&stop);
            let replies = Arc::clone(&replies);
            tokio::spawn(async move {
                while !stop.load(Ordering::SeqCst) {
                    assert_eq!(messenger.request(&next, "echo", "x").await.unwrap(), "x");
                    replies.fetch_add(1, Ordering::SeqCst);
                }
            })
        })
        .collect();
    let until_more_replies = async || {
        let so_far = replies.load(Ordering::SeqCst);
        until(|| replies.load(Ordering::SeqCst) > so_far + quick_or_full(30, 300)).await;
    };

    for has_new_ca in [false, false, true] {
        if has_new_ca {
            fixture.replace_ca();
        }
        let before = identity_digests(&nodes);
        for (node, name) in nodes.iter().zip(["1", "2", "3"]) {
            fixture.issue(name);
            with_timeout(node.reload_tls()).await.unwrap();
            until_more_replies().await;
        }
        until(|| {
            let now = identity_digests(&nodes);
            now.iter().zip(&before).all(|(now, before)| now != before)
        })
        .await;
        until_more_replies().await;
    }

    stop.store(true, Ordering::SeqCst);
    for caller in callers {
        with_timeout(caller).await.unwrap();
    }
    // Connections that used the old certificates get closed.
    until(|| {
        AdminHandle::new(&nodes[0])
            .snapshot()
            .stats
            .messaging
            .connections
            <= 4
    })
    .await;
    let _who = nodes[0]
        .messenger()
        .handle("who", async |request: phalanx::Request| {
            let certificate = request.sender_certificate().copied();
            Ok::<_, phalanx::HandlerError>(certificate.map_or_else(Vec::new, Vec::from))
        });
    // A connection with the old certificate stays in use until its replacement is open.
    let current = fixture.certificate("2").unwrap();
    with_timeout(async {
        while send_request(&nodes[1], "1", "who", "").await.unwrap()[..] != current {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

/// Returns every node's copy of each member's identity digest, which changes with the certificate.
fn identity_digests(nodes: &[Node]) -> Vec<Option<phalanx_gossip::member::IdentityDigest>> {
    nodes
        .iter()
        .flat_map(|node| node.members().to_vec())
        .map(|member| member.record().identity)
        .collect()
}

async fn idle_connection_closes_and_reopens_on_demand(fixture: NodeFixture) {
    let mut options = MessagingConfig::default();
    options.idle_timeout = Duration::from_millis(200);
    let (one, two) = fixture.pair_with(options).await;
    let _echo = two.messenger().handle("echo", echo);
    let mut before = 0;
    for _ in 0..3 {
        let reply = send_request(&one, "2", "echo", "x").await;
        assert_eq!(reply.unwrap(), "x");
        until(|| {
            AdminHandle::new(&one)
                .snapshot()
                .stats
                .messaging
                .connections
                == 0
        })
        .await;
        until(|| {
            AdminHandle::new(&two)
                .snapshot()
                .stats
                .messaging
                .connections
                == 0
        })
        .await;
        let bytes = AdminHandle::new(&one).snapshot().stats.messaging.bytes_out;
        assert!(
            bytes > before,
            "the total should include closed connections"
        );
        before = bytes;
    }
    let suspected = AdminHandle::new(&one)
        .snapshot()
        .stats
        .membership
        .swim
        .probes_failed;
    assert_eq!(suspected, 0);
}

/// A messenger can outlive its node, in which case its calls fail instead of hanging.
async fn messenger_does_not_keep_node_alive(fixture: NodeFixture) {
    let (one, two) = fixture.pair().await;
    let messenger = two.messenger().clone();
    let _echo = messenger.handle("echo", echo);
    drop(two);
    until(|| {
        let left = phalanx_gossip::member::MemberState::Left;
        one.member(&id("2")).is_some_and(|it| it.state() == left)
    })
    .await;
    until(|| messenger.stats().subjects == 0).await;
    let error = with_timeout(messenger.request(&id("1"), "x", ""))
        .await
        .unwrap_err();
    assert!(matches!(error, MessageError::NodeStopped { .. }), "{error}");
}
