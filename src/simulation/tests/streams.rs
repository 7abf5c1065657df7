//! The behaviour of connections when they carry bytes, are cut, or end.

use super::*;
use crate::connections::Phase;
use crate::input::{EndId, Occurrence, Segment};
use crate::traffic::Kind;
use crate::{Bandwidth, Effect, Loss, Path, Rate, Rule};
use phalanx_gossip::wire::frame::Frame;
use phalanx_protocol::admission::LinkId;

/// Opens a connection that the cores do not know, so that they do not close it. Returns the end of
/// `dialer`.
fn connect(network: &mut Network, dialer: NodeId, listener: NodeId) -> EndId {
    let link = LinkId::dialed(1_000_000);
    let connections = network.world.tcp.connections_mut();
    let id = connections.insert((dialer, link), listener, [0; 32]);
    let end = EndId::dialer(id);
    for end in [end, end.other()] {
        connections.open(end).expect("it was opening");
    }
    end
}

fn send(network: &mut Network, to: EndId) {
    send_segment(
        network,
        to,
        Segment::Frame(Kind::Control, Frame::Bye.encode().unwrap()),
    );
}

fn send_segment(network: &mut Network, to: EndId, segment: Segment) {
    let (tcp, mut medium) = network.world.tcp();
    tcp.send(&mut medium, to, segment);
}

/// Returns whether the dialer's end and the listener's end are open. An ended connection has no
/// ends any more.
fn open(network: &mut Network, dialer: EndId) -> [bool; 2] {
    let connections = network.world.tcp.connections_mut();
    [dialer, dialer.other()].map(|end| {
        let end = connections.end(end);
        end.is_some_and(|end| end.phase == Phase::Open)
    })
}

/// Returns when each sent segment arrives, in milliseconds from now. The length identifies the
/// segment.
fn arrivals(network: &mut Network) -> Vec<(u128, usize)> {
    let (now, mut arrivals) = (network.now(), Vec::new());
    while let Some((at, occurrence)) = network.world.queue.pop(Timestamp::MAX) {
        if let Occurrence::Segment(_, segment) = occurrence {
            let after = at.saturating_since(now);
            arrivals.push((after.as_millis(), segment.len()));
        }
    }
    arrivals
}

fn one_way(from: NodeId, to: NodeId, effect: Effect) -> Rule {
    Rule {
        path: Path::OneWay {
            from: from.into(),
            to: to.into(),
        },
        protocol: None,
        effect,
    }
}

#[test]
fn bytes_arrive_in_order_and_without_a_gap_whatever_the_link_does() {
    let wild = Link {
        latency: Latency::lognormal(TEN_MS, secs(1)),
        loss: Loss::percent(30),
        duplicate: Rate::percent(30),
        reorder: Rate::percent(30),
        ..PLAIN
    };
    let patient = NetworkOptions {
        stream_timeout: secs(1_000),
        ..options(wild)
    };
    let (mut network, [a, b]) = strangers_with(patient);
    let end = connect(&mut network, a, b);
    for len in 1..=500 {
        send_segment(&mut network, end.other(), Segment::Handshake(0, len));
    }
    let order: Vec<_> = arrivals(&mut network).iter().map(|(_, len)| *len).collect();
    assert_eq!(order, (1..=500).collect::<Vec<_>>());
}

/// A lost segment is late by 200 ms, 600 ms, 1.4 s and so on, because the pause of 200 ms doubles
/// each time.
#[test]
fn losses_delay_by_the_retransmission_timer() {
    let (mut network, [a, b]) = strangers(Link {
        loss: Loss::percent(50),
        ..PLAIN
    });
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..100 {
        let end = connect(&mut network, a, b);
        send_segment(&mut network, end, Segment::Handshake(9, 1));
        seen.extend(arrivals(&mut network).into_iter().map(|(after, _)| after));
    }
    // A segment that is lost five times would wait longer than the 3 s after which a sender gives
    // up.
    let expected = [10, 210, 610, 1_410];
    assert!(
        seen.iter()
            .all(|after| expected.contains(after) || *after == 3_010),
        "{seen:?}"
    );
    assert!(
        expected.iter().all(|after| seen.contains(after)),
        "{seen:?}"
    );
}

#[test]
fn a_narrow_link_spreads_a_long_frame_over_time() {
    let (mut network, [a, b]) = strangers(Link {
        bandwidth: Some(Bandwidth {
            bits_per_second: 8_000_000,
            queue: 3_000,
        }),
        ..PLAIN
    });
    let end = connect(&mut network, a, b);
    // There are 20 full segments of 1,460 bytes with headers of 40 bytes. Each takes 1.5 ms,
    // although the queue has room for only two.
    send_segment(&mut network, end, Segment::Handshake(0, 20 * 1_460));
    assert_eq!(arrivals(&mut network), [(40, 20 * 1_460)]);
}

#[test]
fn what_is_sent_into_a_cut_waits_for_its_end() {
    for (effect, at_most) in [
        (Effect::Cut, 2_000),
        (Effect::Reject, 2_000),
        (Effect::Jam, 0),
    ] {
        let (mut network, [a, b]) = strangers(PLAIN);
        let end = connect(&mut network, a, b);
        let rule = network.impose(Rule::everywhere(None, effect));
        send(&mut network, end);
        send_segment(&mut network, end, Segment::Handshake(0, 77));
        network.run_for(secs(2)).unwrap();
        assert_eq!(open(&mut network, end), [true, true]);
        network.lift(rule);
        // The segment is late at most by the time that it has waited. It arrives at once if it was
        // only held.
        let arrived = arrivals(&mut network);
        let last = arrived.last().unwrap();
        assert_eq!(last.1, 77, "{effect}");
        assert!(
            (10..=10 + at_most).contains(&last.0),
            "{effect}: {arrived:?}"
        );
    }
}

#[test]
fn only_the_end_that_waits_for_an_acknowledgement_gives_up() {
    for (name, rules, open_after) in [
        ("both ways", vec![(0, 1), (1, 0)], [true, false]),
        ("bytes", vec![(1, 0)], [true, false]),
        ("acknowledgements", vec![(0, 1)], [true, false]),
    ] {
        let (mut network, nodes) = strangers(PLAIN);
        let end = connect(&mut network, nodes[0], nodes[1]);
        let rules: Vec<_> = rules
            .into_iter()
            .map(|(from, to)| network.impose(one_way(nodes[from], nodes[to], Effect::Cut)))
            .collect();
        send(&mut network, end);
        network.run_for(secs(3) - TEN_MS).unwrap();
        assert_eq!(open(&mut network, end), [true, true], "{name}");
        network.run_for(2 * TEN_MS).unwrap();
        assert_eq!(open(&mut network, end), open_after, "{name}");
        for rule in rules {
            network.lift(rule);
        }
        network.run_for(secs(60)).unwrap();
        assert_eq!(
            open(&mut network, end),
            open_after,
            "{name}: nobody says anything"
        );
        send(&mut network, end.other());
        network.run_for(secs(1)).unwrap();
        assert_eq!(
            open(&mut network, end),
            [false, false],
            "{name}: and then it is reset"
        );
    }
}

#[test]
fn a_connection_on_which_nothing_is_sent_outlives_any_cut() {
    let (mut network, [a, b]) = strangers(PLAIN);
    let end = connect(&mut network, a, b);
    let cut = network.impose(Rule::partition(&[&[a]]));
    network.run_for(secs(3_600)).unwrap();
    network.lift(cut);
    send(&mut network, end);
    network.run_for(secs(1)).unwrap();
    assert_eq!(open(&mut network, end), [true, true]);
}

#[test]
fn a_process_that_is_killed_resets_its_connections() {
    let (mut network, [a, b]) = strangers(PLAIN);
    let end = connect(&mut network, a, b);
    network.crash(a);
    network.run_for(TEN_MS / 2).unwrap();
    assert_eq!(open(&mut network, end), [false, true]);
    network.run_for(TEN_MS).unwrap();
    assert_eq!(open(&mut network, end), [false, false]);
}

#[test]
fn a_reset_ends_all_connections_of_a_node_at_both_ends_and_no_others() {
    let (mut network, [a, b]) = strangers(PLAIN);
    let c = network.add_node(plain_options(2), None, Vec::new());
    network.start(c);
    let [dialled, accepted, other] =
        [(b, a), (c, b), (a, c)].map(|(dialer, listener)| connect(&mut network, dialer, listener));
    network.reset_connections(b);
    assert_eq!(open(&mut network, dialled), [false, false]);
    assert_eq!(open(&mut network, accepted), [false, false]);
    assert_eq!(open(&mut network, other), [true, true]);
}

#[test]
fn a_host_that_vanishes_leaves_the_other_end_half_open() {
    for (name, sends, comes_back, is_open_after) in [
        ("nothing is sent", false, false, true),
        ("nothing is sent to the new life", false, true, true),
        ("what is sent is not acknowledged", true, false, false),
        ("what is sent is reset by the new life", true, true, false),
    ] {
        let (mut network, [a, b]) = strangers(PLAIN);
        let end = connect(&mut network, a, b);
        network.vanish(a);
        network.run_for(secs(1)).unwrap();
        assert_eq!(open(&mut network, end), [false, true], "{name}");
        if comes_back {
            network.start(a);
        }
        if sends {
            send(&mut network, end);
        }
        network
            .run_for(if comes_back { 3 * TEN_MS } else { secs(4) })
            .unwrap();
        assert_eq!(open(&mut network, end), [false, is_open_after], "{name}");
    }
}

#[test]
fn what_was_sent_before_a_host_vanished_still_times_out() {
    let (mut network, [a, b]) = strangers(PLAIN);
    let end = connect(&mut network, a, b);
    send(&mut network, end);
    network.vanish(a);
    network.run_for(secs(2)).unwrap();
    assert_eq!(open(&mut network, end), [false, true]);
    network.run_for(secs(2)).unwrap();
    assert_eq!(open(&mut network, end), [false, false]);
}
