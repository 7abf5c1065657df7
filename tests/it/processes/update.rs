//! A cluster changes from plaintext to TLS and back, one broker after the other, as orchestrators
//! do it.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use phalanx_gossip::wire::datagram;
use phalanx_gossip::wire::frame::Frame;
use phalanx_gossip::wire::refusal::Code;

use super::broker::{Broker, PATIENCE, Security, Site, alive, all_see, request};
use crate::capture::pcap::Capture;
use crate::capture::tcpdump::Tcpdump;
use crate::support::{now, wait_until};

const SIZE: usize = 3;

/// Starts broker `id` at its own address, so that a capture shows the sender of each packet. It is
/// ready when it knows all others.
fn start(site: &Site, id: usize, security: &Security, more: &[(&'static str, &str)]) -> Broker {
    let all: Vec<usize> = (0..SIZE).collect();
    let mut variables = site.variables(id, security, &all);
    let contacts = all
        .iter()
        .map(|id| format!("{}:{}", address(*id), site.port(*id)));
    variables.extend([
        ("ZEEBE_BROKER_NETWORK_HOST", address(id).to_string()),
        (
            "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS",
            contacts.collect::<Vec<_>>().join(","),
        ),
        ("ZEEBE_BROKER_CLUSTER_JOINRETRYREFUSED", "true".to_owned()),
        ("ZEEBE_BROKER_CLUSTER_READYMEMBERS", SIZE.to_string()),
    ]);
    variables.extend(
        more.iter()
            .map(|(name, value)| (*name, (*value).to_owned())),
    );
    site.start_as(id, &variables)
}

fn address(id: usize) -> IpAddr {
    Ipv4Addr::new(127, 0, 0, 2 + u8::try_from(id).unwrap()).into()
}

fn is_ready(site: &Site, id: usize) -> Result<(), String> {
    let (head, _) = request(site.admin_port(id), "GET", "/ready")?;
    match head.starts_with("HTTP/1.0 204") {
        true => Ok(()),
        false => Err(head),
    }
}

fn until_ready(site: &Site, id: usize) {
    wait_until(&format!("{id} is ready"), PATIENCE, || is_ready(site, id));
}

/// Pods are replaced from the last to the first, and each must be ready before the next one is
/// replaced.
#[test]
fn a_rolling_update_brings_tls_and_no_restarted_broker_speaks_plaintext() {
    let site = Site::new(u16::try_from(SIZE).unwrap());
    let security = site.certificates();
    let mut brokers: Vec<_> = (0..SIZE)
        .map(|id| start(&site, id, &Security::Plain, &[]))
        .collect();
    all_see(&brokers.iter().collect::<Vec<_>>(), &alive(0..SIZE));

    let mut last_restart = now();
    for id in (0..SIZE).rev() {
        brokers[id].signal("TERM");
        brokers[id].wait();
        let tcpdump = Tcpdump::start(&site.cluster_ports());
        last_restart = now();
        brokers[id] = start(&site, id, &security[id], &[]);
        until_ready(&site, id);
        if id > 0 {
            let log = brokers[id].process.stderr();
            assert!(log.contains("contact points have no TLS"), "{log}");
        }
        if let Some(tcpdump) = tcpdump {
            assert_no_plaintext(&tcpdump.finish(), id);
        }
    }
    all_see(&brokers.iter().collect::<Vec<_>>(), &alive(0..SIZE));
    assert!(now().saturating_since(last_restart) < Duration::from_secs(20));
}

/// Checks that the brokers from `first` on have sent only TLS records, tagged datagrams, and the
/// fixed answer to plaintext dialers. `it::capture::cluster` shows that such a check finds
/// plaintext.
fn assert_no_plaintext(capture: &Capture, first: usize) {
    let have_tls: Vec<IpAddr> = (first..SIZE).map(address).collect();
    let refusal = Frame::Refused {
        code: Code::SecurityMismatch,
        after_ms: 0,
    };
    let refusal = refusal.encode().unwrap();
    let mut tls_streams = 0;
    let streams = capture.streams.iter();
    for stream in streams.filter(|stream| have_tls.contains(&stream.source.ip())) {
        match &stream.head[..] {
            [] => {}
            [0x16, 0x03, ..] => tls_streams += 1,
            head => assert_eq!(head, refusal, "{:?}", stream.source),
        }
    }
    assert!(tls_streams > 0, "{:?}", capture.streams);
    let datagrams = capture.datagrams.iter();
    for sent in datagrams.filter(|sent| have_tls.contains(&sent.source.ip())) {
        assert!(datagram::parse(&sent.payload).unwrap().tag.is_some());
    }
}

/// TLS is dropped only with an explicit setting, because a broker whose switch was forgotten must
/// not serve alone.
#[test]
fn a_rolling_update_drops_tls_only_if_it_is_switched_off_by_hand() {
    let site = Site::new(u16::try_from(SIZE).unwrap());
    let security = site.certificates();
    let mut brokers: Vec<_> = (0..SIZE)
        .map(|id| start(&site, id, &security[id], &[]))
        .collect();
    all_see(&brokers.iter().collect::<Vec<_>>(), &alive(0..SIZE));

    brokers[2].signal("TERM");
    brokers[2].wait();
    brokers[2] = start(&site, 2, &Security::Plain, &[]);
    wait_until("it is refused twice by both", PATIENCE, || {
        brokers[2].states()?;
        match brokers[2].refusals("SecurityMismatch") {
            4.. => Ok(()),
            count => Err(count.to_string()),
        }
    });
    assert!(is_ready(&site, 2).is_err());

    let off = [("ZEEBE_BROKER_NETWORK_SECURITY_ENABLED", "false")];
    for id in (0..SIZE).rev() {
        brokers[id].signal("TERM");
        brokers[id].wait();
        brokers[id] = start(&site, id, &Security::Plain, &off);
        until_ready(&site, id);
    }
    all_see(&brokers.iter().collect::<Vec<_>>(), &alive(0..SIZE));
}
