//! Tests a node's TLS listener against `openssl s_client`.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use phalanx_test_support::{isolated_command, require};

use crate::cli::fixture::BrokerFixture;
use crate::support::{ChildProcess, TIMEOUT, wait_until};

#[test]
fn openssl_client_connects_only_with_tls13() {
    if !require("openssl") {
        return;
    }
    let fixture = BrokerFixture::new(1);
    let _brokers = fixture.start_cluster(&fixture.certificates());

    // The exit status is ignored, since the node closes connections that negotiate no application
    // protocol. The key log (RFC 9850) shows whether the handshake got as far as the traffic keys.
    let mut client = s_client(&fixture, fixture.port(0), "-tls1_3");
    client.wait(TIMEOUT);
    let keys = fs::read_to_string(fixture.directory().join("keys.log")).unwrap();
    assert!(
        keys.contains("CLIENT_TRAFFIC_SECRET_0"),
        "{}",
        client.stderr()
    );

    // Relay the TLS 1.2 ClientHello by hand in order to see the node's reply.
    let relay = TcpListener::bind("127.0.0.1:0").unwrap();
    relay.set_nonblocking(true).unwrap();
    let client = s_client(&fixture, relay.local_addr().unwrap().port(), "-tls1_2");
    let (mut from_client, _) = wait_until("openssl connects", TIMEOUT, || {
        relay.accept().map_err(|_| client.stderr())
    });
    let mut node = TcpStream::connect(("127.0.0.1", fixture.port(0))).unwrap();
    node.write_all(&read_record(&mut from_client)).unwrap();
    assert_eq!(read_record(&mut node), PROTOCOL_VERSION_ALERT);
}

fn s_client(fixture: &BrokerFixture, port: u16, version: &str) -> ChildProcess {
    let mut command = isolated_command("openssl");
    command
        .args([
            "s_client",
            "-connect",
            &format!("127.0.0.1:{port}"),
            version,
        ])
        .arg("-keylogfile")
        .arg(fixture.directory().join("keys.log"));
    ChildProcess::spawn("s_client", &mut command, fixture.directory())
}

/// Reads one TLS record, including its header.
fn read_record(stream: &mut TcpStream) -> Vec<u8> {
    stream.set_nonblocking(false).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut header = [0; 5];
    stream.read_exact(&mut header).unwrap();
    let mut body = vec![0; u16::from_be_bytes([header[3], header[4]]).into()];
    stream.read_exact(&mut body).unwrap();
    [&header[..], &body].concat()
}

/// A record containing the fatal alert `protocol_version` (RFC 8446 §6).
const PROTOCOL_VERSION_ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 70];
