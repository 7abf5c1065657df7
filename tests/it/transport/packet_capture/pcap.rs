//! Parses tcpdump's captures of loopback traffic.

use std::error::Error;
use std::net::SocketAddr;

use etherparse::{IpNumber, IpSlice, TcpSlice, UdpSlice};

/// Every captured datagram, and the first bytes of every TCP connection opened during the capture.
#[derive(Debug, Default)]
pub(crate) struct PacketCapture {
    pub(crate) datagrams: Vec<CapturedDatagram>,
    pub(crate) streams: Vec<CapturedStream>,
}

#[derive(Debug)]
pub(crate) struct CapturedDatagram {
    pub(crate) source: SocketAddr,
    pub(crate) target: SocketAddr,
    pub(crate) payload: Vec<u8>,
}

/// One direction of a TCP connection.
#[derive(Debug)]
pub(crate) struct CapturedStream {
    pub(crate) source: SocketAddr,
    pub(crate) target: SocketAddr,
    /// The sequence number of its first byte.
    first_seq: u32,
    /// The stream's first bytes, up to the first gap.
    pub(crate) head: Vec<u8>,
}

/// How many bytes to keep from each stream.
const HEAD_LEN_MAX: usize = 64;

// Header lengths for the file and its records (see `pcap-savefile(5)`), and for Ethernet, which
// Linux also uses on loopback.
const FILE_HEADER_LEN: usize = 24;
const RECORD_HEADER_LEN: usize = 16;
const ETHERNET_HEADER_LEN: usize = 14;

impl PacketCapture {
    /// Parses a capture file, which must have been written on this machine.
    pub(crate) fn parse(file: &[u8]) -> Result<Self, Box<dyn Error>> {
        let mut capture = Self::default();
        let mut rest = &file[FILE_HEADER_LEN..];
        while !rest.is_empty() {
            // The lengths follow an eight-byte timestamp.
            let [captured, sent] = [8, 12].map(|at| {
                let bytes = rest[at..at + 4].try_into().unwrap();
                u32::from_ne_bytes(bytes) as usize
            });
            assert_eq!(captured, sent, "tcpdump should capture whole packets");
            let (frame, later) = rest[RECORD_HEADER_LEN..].split_at(captured);
            capture.add(&IpSlice::from_slice(&frame[ETHERNET_HEADER_LEN..])?)?;
            rest = later;
        }
        Ok(capture)
    }

    fn add(&mut self, packet: &IpSlice<'_>) -> Result<(), Box<dyn Error>> {
        assert!(
            !packet.is_fragmenting_payload(),
            "packets should not be fragmented"
        );
        let payload = packet.payload().payload;
        let source = |port| SocketAddr::new(packet.source_addr(), port);
        let target = |port| SocketAddr::new(packet.destination_addr(), port);
        match packet.payload_ip_number() {
            IpNumber::UDP => {
                let datagram = UdpSlice::from_slice(payload)?;
                self.datagrams.push(CapturedDatagram {
                    source: source(datagram.source_port()),
                    target: target(datagram.destination_port()),
                    payload: datagram.payload().to_vec(),
                });
            }
            IpNumber::TCP => {
                let segment = TcpSlice::from_slice(payload)?;
                let source = source(segment.source_port());
                let target = target(segment.destination_port());
                self.add_segment(source, target, &segment);
            }
            _ => {}
        }
        Ok(())
    }

    fn add_segment(&mut self, source: SocketAddr, target: SocketAddr, segment: &TcpSlice<'_>) {
        if segment.syn() {
            self.streams.push(CapturedStream {
                source,
                target,
                first_seq: segment.sequence_number().wrapping_add(1),
                head: Vec::new(),
            });
            return;
        }
        // Search backwards, since an earlier connection may have used the same ports.
        let stream = self
            .streams
            .iter_mut()
            .rev()
            .find(|it| (it.source, it.target) == (source, target));
        if let Some(CapturedStream {
            first_seq, head, ..
        }) = stream
        {
            let offset = segment.sequence_number().wrapping_sub(*first_seq) as usize;
            if offset == head.len() && offset < HEAD_LEN_MAX {
                head.extend(segment.payload().iter().take(HEAD_LEN_MAX - offset));
            }
        }
    }
}
