//! The log of a node. A node runs on even if its output cannot be written or read.

use std::fs::OpenOptions;
use std::io::{PipeReader, Read, Write, pipe};
use std::process::{Command, Stdio};
use std::thread;

use super::broker::{PATIENCE, Security, Site, phalanx, request};
use crate::support::{free_ports, wait_until};

/// The ways in which a log cannot be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Log {
    FullDisk,
    ReaderGone,
    ReaderStandsStill,
}

const LOGS: [Log; 3] = [Log::FullDisk, Log::ReaderGone, Log::ReaderStandsStill];

impl Log {
    /// Returns an output of this kind. It also returns the reader that stands still, because the
    /// pipe must stay open.
    fn open(self) -> (Stdio, Option<PipeReader>) {
        if self == Self::FullDisk {
            let full = OpenOptions::new().write(true).open("/dev/full");
            return (full.unwrap().into(), None);
        }
        let (reader, writer) = pipe().unwrap();
        let reader = (self == Self::ReaderStandsStill).then_some(reader);
        if reader.is_some() {
            // Fills the pipe, and waits until it is read.
            let mut filler = writer.try_clone().unwrap();
            thread::spawn(move || filler.write_all(&[b'\n'; 1 << 17]));
        }
        (writer.into(), reader)
    }
}

/// Starts a command, and waits until the node at `admin` is ready and `is_as_expected` returns
/// true. Then it ends the command, and returns the output that its reader can read after that.
fn outlive(
    log: Log,
    command: &mut Command,
    admin: u16,
    is_as_expected: fn(&str) -> bool,
) -> String {
    let (stderr, reader) = log.open();
    let mut child = command.stderr(stderr).spawn().unwrap();
    wait_until(&format!("{log:?}: it serves"), PATIENCE, || {
        request(admin, "GET", "/ready")?;
        let (_, metrics) = request(admin, "GET", "/metrics")?;
        is_as_expected(&metrics).then_some(()).ok_or(metrics)
    });
    // If the reader goes on, it receives the last lines.
    let reader = reader.map(|mut reader| {
        thread::spawn(move || {
            let mut said = String::new();
            reader.read_to_string(&mut said).unwrap();
            said
        })
    });
    let id = child.id().to_string();
    assert!(
        Command::new("kill")
            .args(["-TERM", &id])
            .status()
            .unwrap()
            .success()
    );
    let status = wait_until(&format!("{log:?}: it ends"), PATIENCE, || {
        child
            .try_wait()
            .unwrap()
            .ok_or_else(|| "it runs".to_owned())
    });
    assert_eq!(status.code(), Some(0), "{log:?}");
    // The pipe must have no other writer.
    *command = phalanx(&[]);
    reader.map_or_else(String::new, |reader| reader.join().unwrap())
}

#[test]
fn a_broker_outlives_its_log() {
    for log in LOGS {
        let site = Site::new(1);
        let mut command = phalanx(&site.variables(0, &Security::Plain, &[0]));
        let admin = site.admin_port(0);
        let is_expected = match log {
            // Lines that wait for a reader are not lost.
            Log::ReaderStandsStill => {
                |metrics: &str| metrics.contains("phalanx_log_lines_lost_total 0")
            }
            _ => |metrics: &str| {
                let lost = metrics
                    .lines()
                    .find_map(|line| line.strip_prefix("phalanx_log_lines_lost_total "));
                lost.is_some_and(|lost| lost != "0")
            },
        };
        let said = outlive(log, command.arg("broker"), admin, is_expected);
        let is_heard = said.contains("broker started") && said.contains("left the cluster");
        assert_eq!(is_heard, log == Log::ReaderStandsStill, "{said}");
    }
}

#[test]
fn a_local_cluster_outlives_what_it_says() {
    for log in LOGS {
        let base = *free_ports(16).start();
        let mut command = phalanx(&[]);
        command.args(["local", "--nodes", "2", "--base-port", &base.to_string()]);
        // The command ends if the reader of its picture is gone.
        let (stdout, _reader) = match log {
            Log::ReaderGone => (Stdio::null(), None),
            log => log.open(),
        };
        let whole = |metrics: &str| metrics.contains("phalanx_members{state=\"alive\"} 2");
        outlive(log, command.stdout(stdout), base + 5, whole);
    }
}

#[test]
fn plaintext_node_logs_unauthenticated_gossip() {
    let site = Site::new(1);
    let broker = site.start(0, &Security::Plain);
    let line = wait_until("the start is logged", PATIENCE, || {
        let log = broker.process.stderr();
        let line = log.lines().find(|line| line.contains("broker started"));
        line.map(str::to_owned).ok_or(log)
    });
    assert!(
        line.contains("unauthenticated") && !line.contains("signed"),
        "{line}"
    );
}
