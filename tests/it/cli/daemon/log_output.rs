//! Tests a node's log output, and that the node keeps running when the log can't be written or
//! nobody reads it.

use std::fs::OpenOptions;
use std::io::{PipeReader, Read, Write, pipe};
use std::process::{Command, Stdio};
use std::thread;

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, TIMEOUT, phalanx, request};
use crate::support::{free_ports, send_signal, wait_until};

/// A reason why the log can't be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LogOutputFault {
    FullDisk,
    ClosedPipe,
    BlockedPipe,
}

const BROKEN_OUTPUTS: [LogOutputFault; 3] = [
    LogOutputFault::FullDisk,
    LogOutputFault::ClosedPipe,
    LogOutputFault::BlockedPipe,
];

impl LogOutputFault {
    /// Opens an output with this fault. For a blocked pipe, also returns the read end, which must
    /// be kept open.
    fn open(self) -> (Stdio, Option<PipeReader>) {
        if self == Self::FullDisk {
            let full = OpenOptions::new().write(true).open("/dev/full");
            return (full.unwrap().into(), None);
        }
        let (reader, mut writer) = pipe().unwrap();
        let reader = (self == Self::BlockedPipe).then_some(reader);
        if reader.is_some() {
            // Fill the pipe. This thread blocks until someone reads from it.
            let mut filler = writer.try_clone().unwrap();
            thread::spawn(move || filler.write_all(&[b'\n'; 1 << 17]));
        } else {
            // Another test's child process may hold a copy of the read end between fork and exec.
            wait_until("the pipe has no reader", TIMEOUT, || {
                let is_closed = writer.write_all(b"\n").is_err();
                is_closed
                    .then_some(())
                    .ok_or_else(|| "still open".to_owned())
            });
        }
        (writer.into(), reader)
    }
}

/// Runs a command until the node at `admin` is ready and its metrics satisfy `is_as_expected`, then
/// terminates it. Returns whatever can still be read from its output.
fn run_with_broken_output(
    log: LogOutputFault,
    command: &mut Command,
    admin: u16,
    is_as_expected: fn(&str) -> bool,
) -> String {
    let (stderr, reader) = log.open();
    let mut child = command.stderr(stderr).spawn().unwrap();
    wait_until(&format!("{log:?}: the node responds"), TIMEOUT, || {
        request(admin, "GET", "/ready")?;
        let (_, metrics) = request(admin, "GET", "/metrics")?;
        is_as_expected(&metrics).then_some(()).ok_or(metrics)
    });
    // A reader that resumes should still get the final lines.
    let reader = reader.map(|mut reader| {
        thread::spawn(move || {
            let mut text = String::new();
            reader.read_to_string(&mut text).unwrap();
            text
        })
    });
    assert!(send_signal("TERM", child.id().into()));
    let status = wait_until(&format!("{log:?}: the node exits"), TIMEOUT, || {
        child
            .try_wait()
            .unwrap()
            .ok_or_else(|| "still running".to_owned())
    });
    assert_eq!(status.code(), Some(0), "{log:?}");
    // Drop our copy of the write end so that the reader sees EOF.
    *command = phalanx(&[]);
    reader.map_or_else(String::new, |reader| reader.join().unwrap())
}

// Requires `/dev/full`.
#[cfg(target_os = "linux")]
#[test]
fn daemon_keeps_running_when_log_output_is_unwritable() {
    for log in BROKEN_OUTPUTS {
        let fixture = BrokerFixture::new(1);
        let mut command = phalanx(&fixture.variables(0, &BrokerSecurity::Plain, &[0]));
        let admin = fixture.admin_port(0);
        let is_expected = match log {
            // Lines that are waiting for a reader don't count as lost.
            LogOutputFault::BlockedPipe => {
                |metrics: &str| metrics.contains("phalanx_log_lines_lost_total 0")
            }
            _ => |metrics: &str| {
                let lost = metrics
                    .lines()
                    .find_map(|line| line.strip_prefix("phalanx_log_lines_lost_total "));
                lost.is_some_and(|lost| lost != "0")
            },
        };
        let text = run_with_broken_output(log, command.arg("broker"), admin, is_expected);
        let is_logged = text.contains("broker started") && text.contains("left the cluster");
        assert_eq!(is_logged, log == LogOutputFault::BlockedPipe, "{text}");
    }
}

// Requires `/dev/full`.
#[cfg(target_os = "linux")]
#[test]
fn local_cluster_survives_unwritable_output() {
    for log in BROKEN_OUTPUTS {
        let base = *free_ports(16).start();
        let mut command = phalanx(&[]);
        command.args(["local", "--nodes", "2", "--base-port", &base.to_string()]);
        // Leave stdout open, or the command would exit.
        let (stdout, _reader) = match log {
            LogOutputFault::ClosedPipe => (Stdio::null(), None),
            log => log.open(),
        };
        let has_converged = |metrics: &str| metrics.contains("phalanx_members{state=\"alive\"} 2");
        run_with_broken_output(log, command.stdout(stdout), base + 5, has_converged);
    }
}

#[test]
fn plaintext_node_logs_unauthenticated_gossip() {
    let fixture = BrokerFixture::new(1);
    let broker = fixture.start(0, &BrokerSecurity::Plain);
    let line = wait_until("the start is logged", TIMEOUT, || {
        let log = broker.process.stderr();
        let line = log.lines().find(|line| line.contains("gossip: "));
        line.map(str::to_owned).ok_or(log)
    });
    assert!(
        line.contains("unauthenticated") && !line.contains("signed"),
        "{line}"
    );
}

#[test]
fn zeebe_log_level_overrides_rust_log() {
    let fixture = BrokerFixture::new(1);
    let mut variables = fixture.variables(0, &BrokerSecurity::Plain, &[0]);
    variables.extend([
        ("ZEEBE_LOG_LEVEL", "INFO".to_owned()),
        ("RUST_LOG", "off".to_owned()),
    ]);
    let broker = fixture.start_with_env(0, &variables);
    broker.process.wait_for_stderr("broker started");
}

#[test]
fn info_lines_have_no_spans() {
    let fixture = BrokerFixture::new(2);
    for mut broker in fixture.start_cluster(&fixture.certificates()) {
        broker.signal("TERM");
        broker.wait();
        let log = broker.process.stderr();
        let version = concat!("version=", env!("CARGO_PKG_VERSION"));
        assert!(
            log.contains(version) && log.contains("member joined"),
            "{log}"
        );
        assert!(!log.contains("connection{"), "{log}");
    }
}
