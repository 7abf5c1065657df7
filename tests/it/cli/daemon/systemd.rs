//! Tests the notifications that a broker sends to systemd with `Type=notify`.
//!
//! The broker is a real process, and the test plays systemd's part by owning the notification
//! socket.

use std::os::unix::net::UnixDatagram;

use crate::cli::fixture::{BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT};

/// Starts a broker the way systemd would, and returns it along with its notification socket.
fn start(fixture: &BrokerFixture, id: usize, watchdog: &str) -> (BrokerProcess, UnixDatagram) {
    let path = fixture.directory().join(format!("notify{id}"));
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut variables = fixture.variables(id, &BrokerSecurity::Plain, &[0]);
    variables.push(("NOTIFY_SOCKET", path.display().to_string()));
    variables.push(("WATCHDOG_USEC", watchdog.to_owned()));
    (fixture.start_with_env(id, &variables), socket)
}

fn next_notification(socket: &UnixDatagram) -> String {
    let mut buffer = [0; 256];
    let len = socket
        .recv(&mut buffer)
        .expect("a notification should arrive");
    String::from_utf8(buffer[..len].to_vec()).unwrap()
}

#[test]
fn daemon_sends_systemd_ready_watchdog_and_stopping() {
    let fixture = BrokerFixture::new(1);
    let (mut broker, socket) = start(&fixture, 0, "200000");
    assert_eq!(next_notification(&socket), "READY=1\n");
    for _ in 0..3 {
        assert_eq!(next_notification(&socket), "WATCHDOG=1\n");
    }
    broker.signal("TERM");
    let last = std::iter::repeat_with(|| next_notification(&socket))
        .find(|message| message != "WATCHDOG=1\n");
    assert_eq!(last.as_deref(), Some("STOPPING=1\n"));
    assert_eq!(broker.wait().code(), Some(0));
}

#[test]
fn daemon_refused_by_cluster_never_signals_systemd_readiness() {
    let fixture = BrokerFixture::new(2);
    let (_first, first_socket) = start(&fixture, 0, "0");
    assert_eq!(next_notification(&first_socket), "READY=1\n");
    // This broker reuses the first one's node id, so it will be refused.
    let path = fixture.directory().join("notify-second");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_nonblocking(true).unwrap();
    let mut variables = fixture.variables(1, &BrokerSecurity::Plain, &[0]);
    for (name, value) in &mut variables {
        if *name == "ZEEBE_BROKER_CLUSTER_NODEID" {
            "0".clone_into(value);
        }
    }
    variables.push(("NOTIFY_SOCKET", path.display().to_string()));
    let mut second = fixture.start_with_env(1, &variables);
    assert_eq!(second.wait().code(), Some(4));
    assert!(socket.recv(&mut [0; 256]).is_err());
    // The first broker sends no watchdog pings either, since its timeout is 0.
    first_socket.set_nonblocking(true).unwrap();
    assert!(first_socket.recv(&mut [0; 256]).is_err());
}
