//! Tests the timing of simulated TCP and TLS handshakes, both successful and failed.

use crate::tests::*;
use crate::{FaultEffect, FaultRule, LossModel, SentPacket};

/// Returns the send time in milliseconds and the sender for each of the run's first `count`
/// packets.
fn first_packets(network: &Network, count: usize) -> Vec<(u64, usize)> {
    let start = network.transcript().start();
    let sent = network
        .transcript()
        .entries()
        .iter()
        .filter_map(|entry| match entry {
            TranscriptEntry::Sent(SentPacket { at, from, .. }) => Some((*at, from.index())),
            _ => None,
        });
    let in_millis = |(at, from): (Timestamp, usize)| {
        let after = at.saturating_since(start).as_millis();
        (u64::try_from(after).unwrap(), from)
    };
    sent.map(in_millis).take(count).collect()
}

#[test]
fn plaintext_handshake_takes_one_round_trip() {
    let mut network = Network::new(options(IDEAL_LINK), 1);
    let listener = network.add_node(plain_options(0), None, Vec::new());
    let contact = plain_options(0).local.advertised;
    network.add_node(plain_options(1), None, vec![contact.into()]);
    network.start(listener);
    network.start_all();
    network.run_for(secs(1)).unwrap();
    // SYN, SYN-ACK, then ACK followed by the hello.
    let expected = [(0, 1), (10, 0), (20, 1), (20, 1)];
    assert_eq!(first_packets(&network, 4), expected);
}

#[test]
fn simulated_tls_handshake_has_expected_timing_and_sizes() {
    use crate::TlsFlights;
    let constant = NetworkOptions {
        signing: Latency::constant(Duration::ZERO),
        ..options(IDEAL_LINK)
    };
    let (mut network, _) = with_tls(2, constant, 1, valid_for(3_600));
    network.start_all();
    network.run_for(secs(1)).unwrap();
    // SYN, SYN-ACK, ClientHello, the server's flight, then Finished followed by the hello.
    let expected = [(0, 1), (10, 0), (20, 1), (30, 0), (40, 1), (40, 1)];
    assert_eq!(first_packets(&network, 6), expected);
    let lens: Vec<_> = network
        .transcript()
        .entries()
        .iter()
        .filter_map(|entry| match entry {
            TranscriptEntry::Sent(sent) => Some(sent.len),
            _ => None,
        })
        .take(5)
        .collect();
    let flights = TlsFlights::of(network.world.hosts[network.nodes()[0]].trust());
    let expected = [
        0,
        0,
        flights.client_hello,
        flights.server,
        flights.client_finished,
    ];
    assert_eq!(lens, expected);
}

/// Starts a TLS listener and a dialer that are 200 times slower than real nodes. They take 96 ms
/// per message, 115 ms per dialer flight, 230 ms per listener flight and 52 ms per identity.
fn slow_tls_pair() -> (Network, [NodeId; 2]) {
    let constant = NetworkOptions {
        signing: Latency::constant(Duration::ZERO),
        ..options(IDEAL_LINK)
    };
    let (mut network, nodes) = with_tls(2, constant, 1, valid_for(3_600));
    network.start_all();
    // Let the nodes sign their identities first, so that their queues are empty.
    network.run_for(Duration::from_millis(1)).unwrap();
    for node in &nodes {
        network.world.hosts[*node].service_time.per_message = Duration::from_millis(96);
    }
    (network, [nodes[0], nodes[1]])
}

/// Runs the network until `millis` after its start, and returns whether `node` is busy then.
fn is_busy_at(network: &mut Network, node: NodeId, millis: u64) -> bool {
    let at = network.transcript().start() + Duration::from_millis(millis);
    network.run_for(at.saturating_since(network.now())).unwrap();
    !network.world.hosts.process(node).unwrap().inputs.is_idle()
}

#[test]
fn slow_nodes_delay_tls_handshake_but_not_tcp_handshake() {
    let (mut network, _) = slow_tls_pair();
    network.run_for(secs(1)).unwrap();
    // SYN, SYN-ACK, ClientHello, the server's flight, then Finished followed by the hello.
    let expected = [(0, 1), (10, 0), (135, 1), (375, 0), (500, 1), (500, 1)];
    assert_eq!(first_packets(&network, 6), expected);
}

#[test]
fn slow_node_spends_time_verifying_an_identity() {
    let (mut network, [listener, _]) = slow_tls_pair();
    // The listener asks for the identity at 606 ms, receives it at 722 ms and has read it by 818 ms.
    assert!(is_busy_at(&mut network, listener, 869));
    assert!(!is_busy_at(&mut network, listener, 871));
}

#[test]
fn abandoned_tls_handshake_keeps_only_the_listener_busy() {
    let (mut network, [listener, dialer]) = slow_tls_pair();
    // The dialer gives up while its ClientHello is in flight.
    assert!(!is_busy_at(&mut network, dialer, 140));
    let (tcp, mut net) = network.world.tcp();
    let end = tcp.ends_of(dialer)[0];
    let link = tcp.connections_mut().end(end).unwrap().link.unwrap();
    tcp.close(&mut net, dialer, link);
    assert!(is_busy_at(&mut network, listener, 374));
    assert!(!is_busy_at(&mut network, dialer, 386));
}

#[test]
fn dial_to_slow_tls_node_lasts_until_handshake_timeout() {
    let (mut network, [listener, dialer]) = slow_tls_pair();
    network.slow(listener, 1_000);
    let end = network.world.tcp.ends_of(dialer)[0];
    network.run_for(secs(9)).unwrap();
    assert!(network.world.tcp.nodes_if_open(end).is_some());
    network.run_for(secs(2)).unwrap();
    assert!(network.world.tcp.nodes_if_open(end).is_none());
}

/// Each row breaks the node's only contact point in a different way, and gives the time the node
/// should take to conclude that it's alone.
#[test]
fn node_with_unreachable_contact_reports_alone_on_time() {
    type InjectFault = fn(&mut Network, NodeId);
    let faults: [(&str, InjectFault, Duration); 6] = [
        ("no process", |_, _| {}, 2 * TEN_MS),
        (
            "no host",
            |network, listener| {
                network.start(listener);
                network.vanish(listener);
            },
            secs(5),
        ),
        (
            "a cut",
            |network, listener| {
                network.start(listener);
                network.add_rule(FaultRule::partition(&[&[listener]]));
            },
            secs(5),
        ),
        (
            "a firewall that rejects",
            |network, listener| {
                network.start(listener);
                network.add_rule(FaultRule::everywhere(None, FaultEffect::Reject));
            },
            Duration::ZERO,
        ),
        (
            "nothing passes",
            |network, listener| {
                network.start(listener);
                network.add_rule(FaultRule::everywhere(
                    None,
                    FaultEffect::Lose(LossModel::percent(100)),
                ));
            },
            secs(5),
        ),
        (
            "responses do not pass",
            |network, listener| {
                network.start(listener);
                let links = crate::LinkSet::OutOf(listener.into());
                network.add_rule(FaultRule {
                    links,
                    protocol: None,
                    effect: FaultEffect::Cut,
                });
            },
            secs(5),
        ),
    ];
    for (name, fault, expected) in faults {
        let mut network = Network::new(options(IDEAL_LINK), 1);
        let listener = network.add_node(plain_options(0), None, Vec::new());
        let contact = plain_options(0).local.advertised;
        let dialer = network.add_node(plain_options(1), None, vec![contact.into()]);
        fault(&mut network, listener);
        network.start(dialer);
        network.run_for(secs(10)).unwrap();
        let alone = first_event_time(&network, dialer, &Event::Alone).expect(name);
        let after = alone.saturating_since(network.transcript().start());
        assert_eq!(after, expected, "{name}");
    }
}
