//! Tests that unauthenticated peers can't flood the log.
//!
//! Each kind of line is logged a few times, after which repeats are only reported as a total. The
//! counters still record every occurrence.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpStream, UdpSocket};
use std::time::Duration;

use phalanx_test_support::isolated_command;
use serde_json::Value;

use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, all_but, phalanx, request_with,
    wait_for_view,
};
use crate::support::wait_until;

/// How often each attack is repeated, well above the per-kind log limit.
const REPETITIONS: usize = 60;
/// The maximum number of lines of one kind per minute.
const LINES_MAX: usize = 10;
/// How many unauthenticated connections to make after a death. This exceeds the number of events
/// that a node retains.
const FLOOD_CONNECTIONS: u64 = 1_200;
/// How many connections to make before waiting for them to be counted. A node stops counting
/// refusals while 128 results are queued for its event loop.
const BATCH_CONNECTIONS: u64 = 100;
/// A frame of an unknown kind, which a plaintext node refuses with `ProtocolViolation`.
pub(crate) const INVALID_FRAME: &[u8] = b"PH\x01\xff\0\0\0\0";

#[test]
fn connection_flood_logging_is_rate_limited() {
    let (_fixture, mut broker) = flooded_broker();
    // The log is only complete once the process has exited.
    broker.signal("TERM");
    broker.wait();
    assert_few_lines(&broker);
}

#[test]
#[ignore = "it waits a minute for the report"]
fn suppressed_log_lines_are_reported() {
    let (_fixture, broker) = flooded_broker();
    wait_until(
        "the suppressed repeated log lines are counted",
        Duration::from_secs(90),
        || {
            let log = broker.process.stderr();
            let is_logged = log.lines().any(|line| {
                let line: Value = serde_json::from_str(line).unwrap_or_default();
                line["code"] == "SecurityMismatch"
                    && line["message"]
                        .as_str()
                        .is_some_and(|text| text.starts_with("suppressed repeated log lines"))
                    && line["lines"].as_u64() >= Some((REPETITIONS - LINES_MAX) as u64)
            });
            is_logged.then_some(()).ok_or(log)
        },
    );
    assert_few_lines(&broker);
}

/// Asserts that each kind of line appears only a few times, and that empty connections aren't
/// logged at all.
fn assert_few_lines(broker: &BrokerProcess) {
    let kinds = kinds(broker);
    assert!(!kinds.is_empty(), "the flood should be logged");
    for (kind, lines) in &kinds {
        assert!(
            *lines <= LINES_MAX,
            "{kind} should be rate-limited, got {lines} lines"
        );
    }
    assert!(kinds.len() <= 6, "too many kinds of log line: {kinds:?}");
}

/// Starts a broker and floods it with everything that an unauthenticated peer can send.
fn flooded_broker() -> (BrokerFixture, BrokerProcess) {
    let fixture = BrokerFixture::new(1);
    let mut variables = fixture.variables(0, &fixture.certificates()[0], &[]);
    variables.extend([
        ("MANAGEMENT_SERVER_TOKEN", "8d6bff1b2c0e4a7f93".to_owned()),
        ("ZEEBE_BROKER_NETWORK_TRANSPORT", "quic".to_owned()),
    ]);
    let broker = fixture.start_with_args(0, &variables, &["--log-format", "json"]);
    wait_until("the node is ready", TIMEOUT, || {
        let (head, _) = request_with(fixture.admin_port(0), "GET", "/ready", "")?;
        head.contains(" 200 ").then_some(()).ok_or(head)
    });
    let bearer = "Authorization: Bearer 8d6bff1b2c0e4a7f93\r\n";
    let get = |path: &str| {
        let (_, body) = request_with(fixture.admin_port(0), "GET", path, bearer)?;
        Ok::<_, String>(body)
    };

    // Send the TLS node plaintext frames, malformed TLS, unrelated data and empty connections.
    let hello = b"PH\x01\x01\0\0\0\x04\0\0\0\0";
    let garbage = b"\x16\x03\x01\0\x04garbage that is no ClientHello";
    for (bytes, code) in [
        (&hello[..], "SecurityMismatch"),
        (&garbage[..], "HandshakeFailed"),
    ] {
        for _ in 0..REPETITIONS {
            send_and_close(fixture.port(0), bytes);
        }
        // Wait here to keep the backlog of uncounted refusals below `BATCH_CONNECTIONS`.
        wait_until(&format!("each {code} is counted"), TIMEOUT, || {
            let refusals: Value = serde_json::from_str(&get("/refusals")?).unwrap();
            let is_counted = refusals.as_array().unwrap().iter().any(|one| {
                one["code"] == code && one["count"].as_u64() >= Some(REPETITIONS as u64)
            });
            is_counted.then_some(()).ok_or_else(|| refusals.to_string())
        });
    }
    for _ in 0..REPETITIONS {
        send_and_close(fixture.port(0), &[]);
        send_and_close(fixture.port(0), b"GET / HTTP/1.1\r\n\r\n");
    }
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    for port in [fixture.port(0), fixture.port(0) + 1] {
        for length in 0..REPETITIONS {
            // It doesn't matter if the datagram is lost, since the node should neither answer nor
            // log it.
            let _ = socket.send_to(&[0xC3].repeat(length * 20), (Ipv4Addr::LOCALHOST, port));
        }
    }
    for headers in [
        "",
        "Host: rebound.example\r\n",
        "Origin: https://example.org\r\n",
    ] {
        for _ in 0..REPETITIONS {
            request_with(fixture.admin_port(0), "GET", "/members", headers).unwrap();
        }
    }

    let metrics = get("/metrics").unwrap();
    for reason in ["no_token", "foreign_host", "foreign_origin"] {
        let line =
            format!("phalanx_management_denied_total{{reason=\"{reason}\"}} {REPETITIONS}\n");
        assert!(metrics.contains(&line), "expected {line:?} in:\n{metrics}");
    }
    (fixture, broker)
}

#[test]
fn connection_flood_does_not_evict_death_event() {
    let fixture = BrokerFixture::new(2);
    let mut brokers = fixture.start_cluster(&[BrokerSecurity::Plain, BrokerSecurity::Plain]);
    drop(brokers.pop());
    let survivor = &brokers[0];
    wait_for_view(&[survivor], &all_but([0], 1, "dead"));

    for batch in 1..=FLOOD_CONNECTIONS / BATCH_CONNECTIONS {
        for _ in 0..BATCH_CONNECTIONS {
            send_and_close(fixture.port(0), INVALID_FRAME);
        }
        survivor.wait_for_refusals("ProtocolViolation", batch * BATCH_CONNECTIONS);
    }

    let events = survivor.get("/events/recent").unwrap();
    let events = events["events"].as_array().unwrap();
    let of_kind = |kind: &str| events.iter().filter(|event| event["kind"] == kind).count();
    assert_eq!(of_kind("MemberDied"), 1);
    let refused = of_kind("Refused");
    assert!(
        (1..=2 * LINES_MAX).contains(&refused),
        "refusals should be logged but rate-limited, got {refused} lines"
    );
    let admin = fixture.admin_url(0);
    let output = phalanx(&[]).args(["events", "--admin", &admin]).output();
    let stdout = String::from_utf8(output.unwrap().stdout).unwrap();
    assert!(stdout.contains("1 was declared dead"), "{stdout}");
    assert!(stdout.contains("ProtocolViolation"), "{stdout}");
}

// Requires `/proc` and `prlimit`.
#[cfg(target_os = "linux")]
#[test]
fn file_descriptor_exhaustion_is_logged_once() {
    if !phalanx_test_support::require("prlimit") {
        return;
    }
    let fixture = BrokerFixture::new(1);
    let broker = fixture.start(0, &BrokerSecurity::Plain);
    wait_until("the node listens", TIMEOUT, || broker.states());
    let process = broker.process.id().to_string();
    let open = || {
        let descriptors = fs::read_dir(format!("/proc/{process}/fd"));
        descriptors.unwrap().count()
    };
    let limit = open() + 4;
    let status = isolated_command("prlimit")
        .args(["--pid", &process, &format!("--nofile={limit}")])
        .status();
    assert!(status.unwrap().success());

    let warnings = || {
        let log = broker.process.stderr();
        let is_warning = |line: &&str| line.contains("cannot accept connections");
        log.lines()
            .filter(is_warning)
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    let is_full = |wanted: bool| {
        let open = open();
        ((open >= limit) == wanted)
            .then_some(())
            .ok_or_else(|| format!("{open} descriptors of {limit}"))
    };
    let start = tokio::time::Instant::now();

    // Whenever connections close, the node accepts more until it runs out of descriptors again.
    for _ in 0..20 {
        // More than 4 descriptors may be free, since the count can include connections that are
        // still closing.
        let connections: Vec<_> = (0..12)
            .map(|_| TcpStream::connect((Ipv4Addr::LOCALHOST, fixture.port(0))).unwrap())
            .collect();
        wait_until("no descriptor is left", TIMEOUT, || is_full(true));
        let warning = wait_until("the log has a warning", TIMEOUT, || {
            warnings().pop().ok_or_else(|| broker.process.stderr())
        });
        assert!(warning.contains("LimitNOFILE"), "{warning}");
        drop(connections);
        wait_until("descriptors are freed", TIMEOUT, || is_full(false));
    }
    // The warning repeats once a minute.
    let warnings = warnings();
    let minutes = start.elapsed().as_secs() / 60;
    assert!(
        warnings.len() as u64 <= 1 + minutes,
        "expected at most one warning per minute: {warnings:#?}"
    );
}

/// Connects, sends `bytes` and waits for the peer to close the connection.
pub(crate) fn send_and_close(port: u16, bytes: &[u8]) {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let _ = stream.write_all(bytes);
    let _ = stream.shutdown(Shutdown::Write);
    let _ = stream.read_to_end(&mut Vec::new());
}

/// Counts the log lines of each kind, starting at the first refusal. Counting stops when the node
/// leaves or first reports suppressed lines.
///
/// Only call this once the line that stops the count has appeared, or the log may be incomplete.
fn kinds(broker: &BrokerProcess) -> std::collections::BTreeMap<String, usize> {
    let mut kinds = std::collections::BTreeMap::new();
    let log = broker.process.stderr();
    let flood = log
        .lines()
        .skip_while(|line| !line.contains("SecurityMismatch"))
        .take_while(|line| {
            !line.contains("suppressed repeated log lines") && !line.contains("leaving the cluster")
        });
    for line in flood {
        let line: Value = serde_json::from_str(line).unwrap();
        let kind = format!("{} {}", line["message"], line["code"]);
        *kinds.entry(kind).or_default() += 1;
    }
    kinds
}
