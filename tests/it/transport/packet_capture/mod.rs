//! Uses tcpdump to check what nodes actually send over the network.

mod cluster;
pub(crate) mod pcap;
pub(crate) mod tcpdump;

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};

use self::tcpdump::Tcpdump;
use crate::support::free_ports;

/// Checks tcpdump and the parser together against known traffic.
#[ignore = "needs root; run by `.ci/run root`"]
#[test]
fn packet_capture_helper_records_known_udp_and_tcp_traffic() {
    let ports = free_ports(2);
    let Some(tcpdump) = Tcpdump::start(&ports) else {
        return;
    };
    let address = (Ipv4Addr::LOCALHOST, *ports.start());
    let tcp = TcpListener::bind(address).unwrap();
    let udp = UdpSocket::bind(address).unwrap();
    let sender = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    for number in 0..200_u8 {
        sender.send_to(&[number; 1_400], address).unwrap();
    }
    let mut dialer = TcpStream::connect(address).unwrap();
    let mut acceptor = tcp.accept().unwrap().0;
    dialer.write_all(b"question").unwrap();
    acceptor.read_exact(&mut [0; 8]).unwrap();
    acceptor.write_all(b"answer").unwrap();
    dialer.read_exact(&mut [0; 6]).unwrap();

    let capture = tcpdump.finish();
    let sender = sender.local_addr().unwrap();
    let udp = udp.local_addr().unwrap();
    assert_eq!(capture.datagrams.len(), 200);
    for (datagram, number) in capture.datagrams.iter().zip(0_u8..) {
        assert_eq!((datagram.source, datagram.target), (sender, udp));
        assert_eq!(datagram.payload, [number; 1_400]);
    }
    let heads: Vec<_> = capture
        .streams
        .iter()
        .map(|stream| (stream.source, stream.target, &stream.head[..]))
        .collect();
    let client = dialer.local_addr().unwrap();
    let server = tcp.local_addr().unwrap();
    assert_eq!(
        heads,
        [
            (client, server, &b"question"[..]),
            (server, client, b"answer"),
        ]
    );
}
