//! Checks the simulator's TLS handshake sizes against real handshakes over loopback sockets.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::{fs, thread};

use phalanx_simulation::{
    CertValidity, CertificateAuthority, NetworkOptions, NodeCertificate, TlsFlights,
};
use phalanx_test_support::repository;
use phalanx_trust::TlsContext;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, ServerConnection};

use super::with_clock_at;

/// How far the model may deviate from a real handshake.
const TOLERANCE_PERCENT: usize = 2;

/// A stream that records the size and direction of each flight.
struct CountingStream {
    stream: TcpStream,
    flights: Vec<(FlightDirection, usize)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FlightDirection {
    In,
    Out,
}

impl CountingStream {
    fn count(&mut self, direction: FlightDirection, len: usize) {
        match self.flights.last_mut() {
            Some((last, total)) if *last == direction => *total += len,
            _ => self.flights.push((direction, len)),
        }
    }
}

impl Read for CountingStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.stream.read(buffer)?;
        self.count(FlightDirection::In, len);
        Ok(len)
    }
}

impl Write for CountingStream {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        let len = self.stream.write(buffer)?;
        self.count(FlightDirection::Out, len);
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

/// Runs a handshake with `trust` on both sides and returns its flights as seen by the dialer.
fn flights(trust: &TlsContext) -> Vec<(FlightDirection, usize)> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    let (server_config, _verdict) = trust.server_config();
    let server = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut connection = ServerConnection::new(server_config).unwrap();
        while connection.is_handshaking() {
            connection.complete_io(&mut stream).unwrap();
        }
        stream
    });
    let (client_config, _verdict) = trust.client_config(&[]);
    let name = ServerName::IpAddress(addr.ip().into());
    let mut connection = ClientConnection::new(Arc::clone(&client_config), name).unwrap();
    let mut counted = CountingStream {
        stream: TcpStream::connect(addr).unwrap(),
        flights: Vec::new(),
    };
    while connection.is_handshaking() || connection.wants_write() {
        connection.complete_io(&mut counted).unwrap();
    }
    server.join().unwrap();
    counted.flights
}

#[test]
fn simulated_handshake_sizes_match_real_tls() {
    let now = NetworkOptions::default().start;
    let validity = CertValidity::lasting(now, std::time::Duration::from_secs(3_600));
    let mut ca = CertificateAuthority::new(1, "red", validity);
    let ed25519 = ca.issue("a", validity, &["10.0.0.1"]);
    let fixtures = repository().join("src/simulation/fixtures");
    let read = |name| fs::read_to_string(fixtures.join(name)).unwrap();
    let rsa = NodeCertificate {
        chain: read("chainNodeA.pem"),
        key: read("nodeA.key"),
    };
    for (name, certificate) in [("Ed25519", ed25519), ("RSA", rsa)] {
        let trust = with_clock_at(&certificate.load(None, now).unwrap(), now);
        let model = TlsFlights::of(&trust);
        let expected = [
            (FlightDirection::Out, model.client_hello),
            (FlightDirection::In, model.server),
            (FlightDirection::Out, model.client_finished),
        ];
        let real = flights(&trust);
        println!("{name}: real {real:?}, model {expected:?}");
        let directions = |flights: &[(FlightDirection, usize)]| {
            flights
                .iter()
                .map(|(direction, _)| *direction)
                .collect::<Vec<_>>()
        };
        assert_eq!(directions(&real), directions(&expected), "{name}");
        for ((_, real), (_, model)) in real.iter().zip(&expected) {
            let off = real.abs_diff(*model);
            assert!(
                off * 100 <= real * TOLERANCE_PERCENT,
                "{name}: the modeled {model} bytes should be close to the real {real}"
            );
        }
    }
}
