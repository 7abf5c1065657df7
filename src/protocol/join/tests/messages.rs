//! Tests for message connections, which are handed over after the handshake.

use super::handshake::assert_refused;
use super::harness::AdmissionNetwork;
use super::join::with_impostor;
use super::*;

#[test]
fn messaging_layer_takes_over_connection_after_handshake() {
    for mut world in AdmissionNetwork::both(2) {
        world.add_member(0, 1);
        let link = world.dial_for_messages(1, 0);
        let [(dialed, listener)] = &world.handed_over(1)[..] else {
            panic!("the dialer should hand over exactly one connection");
        };
        let [(accepted, dialer)] = &world.handed_over(0)[..] else {
            panic!("the listener should hand over exactly one connection");
        };
        assert_eq!((*dialed, &listener.id), (link, &world.id(0)));
        assert_eq!(dialer.id, world.id(1));
        assert_eq!(dialer.identity, world.identity_hash(1));
        assert_eq!(world.sent(1).last(), Some(&"Ready"));
        let accepted = *accepted;
        // The node now ignores frames on this connection, and doesn't send any when closing it.
        let sent_count = world.frames.len();
        world.inject(0, accepted, Frame::Body(Vec::new()));
        world.inject(1, link, Frame::Bye);
        assert!(world.nodes.iter().all(|node| node.errors.is_empty()));
        world.with(1, |node| node.disconnect(node.context.now, link));
        world.run();
        assert_eq!(world.frames.len(), sent_count);
        assert_eq!(world.closed, [(1, link)]);
        (0..2).for_each(|n| world.assert_idle(n));
        assert!(world.nodes[0].membership.connections().ids().is_empty());
    }
}

#[test]
fn message_connection_carries_no_membership_frames() {
    let mut world = AdmissionNetwork::tls(2);
    world.add_member(0, 1);
    world.dial_for_messages(1, 0);
    let is_membership_frame = |(_, frame): &(usize, Frame)| {
        !matches!(
            frame,
            Frame::Hello { .. } | Frame::Identity(_) | Frame::Ready | Frame::WantIdentity
        )
    };
    assert!(
        !world.frames.iter().any(is_membership_frame),
        "no membership frames should be sent: {:?}",
        world.frames
    );
}

#[test]
fn message_connection_requires_authenticated_member() {
    let mut world = AdmissionNetwork::tls(2);
    world.add_member(0, 1);
    world.has_tls_proxy = true;
    world.dial_for_messages(1, 0);
    assert_eq!(world.dial_failures(1), [RefusalCode::ConnectionNotBound]);
    assert_refused(&world, 0, 1, RefusalCode::ConnectionNotBound);
    for mut world in AdmissionNetwork::both(3) {
        world.dial_for_messages(1, 0);
        assert_eq!(world.dial_failures(1), [RefusalCode::JoinFirst]);
        world.add_member(2, 0);
        world.diverted.insert(world.nodes[1].addr, 2);
        world.dial_for_messages(0, 1);
        assert_eq!(world.dial_failures(0), [RefusalCode::WrongMember]);
        assert!((0..3).all(|n| world.handed_over(n).is_empty()));
    }
    // The dialer can also refuse the peer that answers.
    let mut world = with_impostor(0);
    world.introduce(0, 1);
    world.introduce(1, 2);
    world.dial_for_messages(1, 0);
    assert_eq!(world.dial_failures(1), [RefusalCode::MemberIdInUse]);
    assert!((0..3).all(|n| world.handed_over(n).is_empty()));
}

#[test]
fn cancelled_message_dial_starts_no_rejoin() {
    let mut world = AdmissionNetwork::plain(2);
    world.add_member(0, 1);
    world.black_holes.insert(world.nodes[0].addr);
    world.dial_for_messages(1, 0);
    let id = world.id(0);
    world.with(1, |node| node.context.links_mut().cancel_message_dials(&id));
    assert_eq!(world.dial_failures(1), [RefusalCode::JoinFirst]);
    world.assert_idle(1);
}
