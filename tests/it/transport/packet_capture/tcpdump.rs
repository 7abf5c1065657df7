//! Runs tcpdump on the loopback device. A mark in the traffic shows that tcpdump has seen
//! everything before it.

use std::net::{Ipv4Addr, UdpSocket};
use std::ops::RangeInclusive;
use std::process::Command;
use std::time::Duration;

use phalanx_test_support::{require, skip};
use tempfile::TempDir;

use super::pcap::PacketCapture;
use crate::support::{ChildProcess, wait_until};

/// A running tcpdump.
pub(crate) struct Tcpdump {
    process: ChildProcess,
    mark_port: u16,
    _directory: TempDir,
}

impl Tcpdump {
    /// Starts tcpdump for TCP and UDP packets from or to these ports, and waits until it captures.
    /// No program may use the last port, because the mark goes there.
    ///
    /// Reports a skip and returns `None` if tcpdump is not installed or not permitted.
    pub(crate) fn start(ports: &RangeInclusive<u16>) -> Option<Self> {
        if !require("tcpdump") {
            return None;
        }
        let directory = tempfile::tempdir().unwrap();
        let mut command = Command::new("tcpdump");
        command
            .args(["-i", "lo", "-n", "-U"])
            .args(["-B", BUFFER_KIB])
            // tcpdump writes to its standard output, because as root it becomes another user before
            // it opens a file.
            .args(["-w", "-"])
            .arg(format!("portrange {}-{}", ports.start(), ports.end()));
        let mut process = ChildProcess::spawn("tcpdump", &mut command, directory.path());
        let is_listening = wait_until("tcpdump listens", TIMEOUT, || {
            match process.exit_status() {
                Some(_) => Ok(false),
                // With `-U`, the file header is flushed as soon as the filter is in place.
                None if !process.stdout().is_empty() => Ok(true),
                None => Err(process.stderr()),
            }
        });
        if !is_listening {
            println!("tcpdump: {}", process.stderr());
            skip("the permission to capture packets");
            return None;
        }
        Some(Self {
            process,
            mark_port: *ports.end(),
            _directory: directory,
        })
    }

    /// Waits until all packets up to now are captured, ends tcpdump, and parses the capture.
    pub(crate) fn finish(self) -> PacketCapture {
        self.finish_with_file().0
    }

    /// Like `finish`, but also returns the file.
    pub(crate) fn finish_with_file(self) -> (PacketCapture, Vec<u8>) {
        let mark_port = self.mark_port;
        let file = self.finish_raw();
        let mut capture = PacketCapture::parse(&file).unwrap();
        capture
            .datagrams
            .retain(|datagram| datagram.target.port() != mark_port);
        (capture, file)
    }

    /// Like `finish`, but returns only the file. It has every byte of every packet, including the
    /// mark.
    pub(crate) fn finish_raw(mut self) -> Vec<u8> {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let target = (Ipv4Addr::LOCALHOST, self.mark_port);
        wait_until("the mark is captured", TIMEOUT, || {
            // An error means that no program received an earlier mark.
            let _ = socket.send_to(MARK, target);
            let file = self.process.stdout();
            let is_marked = file.windows(MARK.len()).any(|bytes| bytes == MARK);
            is_marked.then_some(()).ok_or_else(|| self.process.stderr())
        });
        self.process.signal("INT");
        let status = self.process.wait(TIMEOUT);
        let text = self.process.stderr();
        assert!(status.success(), "tcpdump: {text}");
        assert!(
            text.contains("\n0 packets dropped by kernel"),
            "the capture is not whole: {text}"
        );
        self.process.stdout()
    }
}

/// The size of the kernel's buffer for packets that tcpdump has not read yet.
const BUFFER_KIB: &str = "32768";
const TIMEOUT: Duration = Duration::from_secs(30);
const MARK: &[u8] = b"phalanx test: end of the capture";
