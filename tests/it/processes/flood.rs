//! Strangers cannot fill a log, however often they repeat something. Each kind of line is logged a
//! few times, and after that only the number of further ones. The counters go on.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpStream, UdpSocket};
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use super::broker::{Broker, PATIENCE, Security, Site, all_but, all_see, phalanx, request_with};
use crate::support::wait_until;

/// The number of repetitions. It is far above the number of lines that are logged of one kind.
const TIMES: usize = 60;
/// The most lines of one kind in the log within a minute.
const LINES_MAX: usize = 10;
/// The number of strangers that connect after a death. It is above the number of events that a node
/// keeps.
const STRANGERS: u64 = 1_200;

#[test]
fn a_flood_of_strangers_is_told_in_a_few_lines_and_a_number() {
    let site = Site::new(1);
    let mut variables = site.variables(0, &site.certificates()[0], &[]);
    variables.extend([
        ("MANAGEMENT_SERVER_TOKEN", "8d6bff1b2c0e4a7f93".to_owned()),
        ("ZEEBE_BROKER_NETWORK_TRANSPORT", "quic".to_owned()),
    ]);
    let quiet = site.start_from(0, &variables, &["--log-format", "json"]);
    wait_until("it is ready", PATIENCE, || {
        let (head, _) = request_with(site.admin_port(0), "GET", "/ready", "")?;
        head.contains("204").then_some(()).ok_or(head)
    });
    let before = quiet.process.stderr().lines().count();

    // A TLS node receives plaintext frames, broken TLS, other data, and nothing at all.
    let hello = b"PH\x01\x01\0\0\0\x04\0\0\0\0";
    let garbage = b"\x16\x03\x01\0\x04garbage that is no ClientHello";
    for words in [
        &hello[..],
        &garbage[..],
        &b"GET / HTTP/1.1\r\n\r\n"[..],
        &[],
    ] {
        for _ in 0..TIMES {
            knock(site.port(0), words);
        }
    }
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    for port in [site.port(0), site.port(0) + 1] {
        for length in 0..TIMES {
            // The datagram may be lost, because the node must neither answer nor log it.
            let _ = socket.send_to(&[0xC3].repeat(length * 20), (Ipv4Addr::LOCALHOST, port));
        }
    }
    for headers in [
        "",
        "Host: rebound.example\r\n",
        "Origin: https://example.org\r\n",
    ] {
        for _ in 0..TIMES {
            request_with(site.admin_port(0), "GET", "/members", headers).unwrap();
        }
    }

    let bearer = "Authorization: Bearer 8d6bff1b2c0e4a7f93\r\n";
    let ask = |path: &str| {
        let (_, body) = request_with(site.admin_port(0), "GET", path, bearer)?;
        Ok::<_, String>(body)
    };
    wait_until("all is counted", PATIENCE, || {
        let refusals: Value = serde_json::from_str(&ask("/refusals")?).unwrap();
        let count = |code: &str| {
            let mut all = refusals.as_array().unwrap().iter();
            let found = all.find(|one| one["code"] == code);
            found.map_or(0, |one| one["count"].as_u64().unwrap())
        };
        let all = ["SecurityMismatch", "HandshakeFailed", "ProtocolViolation"];
        let is_counted = all.iter().all(|code| count(code) >= TIMES as u64);
        is_counted.then_some(()).ok_or_else(|| refusals.to_string())
    });
    let metrics = ask("/metrics").unwrap();
    for reason in ["no_token", "foreign_host", "foreign_origin"] {
        let line = format!("phalanx_management_denied_total{{reason=\"{reason}\"}} {TIMES}\n");
        assert!(metrics.contains(&line), "{line}{metrics}");
    }

    // There are only a few lines of each kind, and none about connections without data.
    let kinds = kinds(&quiet, before);
    assert!(!kinds.is_empty(), "it is told");
    for (kind, lines) in &kinds {
        assert!(*lines <= LINES_MAX, "{lines} lines of {kind}");
    }
    assert!(kinds.len() <= 6, "{kinds:?}");
    wait_until(
        "the rest is told as a number",
        Duration::from_secs(90),
        || {
            let log = quiet.process.stderr();
            let told = log.lines().any(|line| {
                let line: Value = serde_json::from_str(line).unwrap_or_default();
                line["code"] == "SecurityMismatch"
                    && line["message"]
                        .as_str()
                        .is_some_and(|text| text.starts_with("suppressed lines"))
                    && line["lines"].as_u64() >= Some((TIMES - LINES_MAX) as u64)
            });
            told.then_some(()).ok_or(log)
        },
    );
}

#[test]
fn a_death_is_still_told_after_a_flood_of_strangers() {
    let site = Site::new(2);
    let mut brokers = site.form(&[Security::Plain, Security::Plain]);
    drop(brokers.pop());
    let survivor = &brokers[0];
    all_see(&[survivor], &all_but([0], 1, "dead"));

    for _ in 0..STRANGERS {
        knock(site.port(0), b"GET / HTTP/1.1\r\n\r\n");
    }
    survivor.wait_for_refusals("ProtocolViolation", STRANGERS);

    let events = survivor.get("/events/recent").unwrap();
    let events = events["events"].as_array().unwrap();
    let of_kind = |kind: &str| events.iter().filter(|event| event["kind"] == kind).count();
    assert_eq!(of_kind("MemberDied"), 1);
    let refused = of_kind("Refused");
    assert!((1..=2 * LINES_MAX).contains(&refused), "{refused}");
    let admin = format!("http://127.0.0.1:{}", site.admin_port(0));
    for command in [&["events"][..], &["top", "--count", "1"]] {
        let output = phalanx(&[])
            .args(command)
            .args(["--admin", &admin])
            .output();
        let said = String::from_utf8(output.unwrap().stdout).unwrap();
        assert!(said.contains("1 is dead, says"), "{command:?}: {said}");
        assert!(said.contains("ProtocolViolation"), "{command:?}: {said}");
    }
}

#[test]
fn a_lack_of_file_descriptors_is_told_once_with_its_remedy() {
    let site = Site::new(1);
    let broker = site.start(0, &Security::Plain);
    wait_until("it listens", PATIENCE, || broker.states());
    let process = broker.process.id().to_string();
    let open = || {
        let descriptors = fs::read_dir(format!("/proc/{process}/fd"));
        descriptors.unwrap().count()
    };
    let limit = open() + 4;
    let status = Command::new("prlimit")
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

    // Each time connections end, the node accepts others, until there is no free descriptor again.
    for _ in 0..20 {
        // More than 4 descriptors can be free, because the count may include closing connections.
        let connections: Vec<_> = (0..12)
            .map(|_| TcpStream::connect((Ipv4Addr::LOCALHOST, site.port(0))).unwrap())
            .collect();
        wait_until("no descriptor is left", PATIENCE, || is_full(true));
        let warning = wait_until("the log has a warning", PATIENCE, || {
            warnings().pop().ok_or_else(|| broker.process.stderr())
        });
        assert!(warning.contains("LimitNOFILE"), "{warning}");
        drop(connections);
        wait_until("some are free", PATIENCE, || is_full(false));
    }
    // The warning repeats once a minute.
    let warnings = warnings();
    let minutes = start.elapsed().as_secs() / 60;
    assert!(warnings.len() as u64 <= 1 + minutes, "{warnings:#?}");
}

/// Connects, sends `words` and waits until the other end closes the connection.
pub(super) fn knock(port: u16, words: &[u8]) {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let _ = stream.write_all(words);
    let _ = stream.shutdown(Shutdown::Write);
    let _ = stream.read_to_end(&mut Vec::new());
}

/// Returns the number of lines of each kind, starting with line `before`.
fn kinds(broker: &Broker, before: usize) -> std::collections::BTreeMap<String, usize> {
    let mut kinds = std::collections::BTreeMap::new();
    for line in broker.process.stderr().lines().skip(before) {
        let line: Value = serde_json::from_str(line).unwrap();
        let kind = format!("{} {}", line["message"], line["code"]);
        *kinds.entry(kind).or_default() += 1;
    }
    kinds
}
