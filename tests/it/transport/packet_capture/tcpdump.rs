//! Runs tcpdump on the loopback device.
//!
//! To make sure that nothing is missed, we send a marker packet before stopping and wait for it to
//! appear in the capture.

use std::net::{Ipv4Addr, UdpSocket};
use std::ops::RangeInclusive;
use std::time::Duration;

use phalanx_test_support::{isolated_command, require, skip};
use tempfile::TempDir;

use super::pcap::PacketCapture;
use crate::support::{ChildProcess, wait_until};

/// A running tcpdump process.
pub(crate) struct Tcpdump {
    process: ChildProcess,
    mark_port: u16,
    _directory: TempDir,
}

impl Tcpdump {
    /// Starts capturing TCP and UDP traffic on `ports`, and waits until tcpdump is ready. The last
    /// port is used for the marker and must be left free.
    ///
    /// Reports a skip and returns `None` if tcpdump isn't installed or lacks permission.
    pub(crate) fn start(ports: &RangeInclusive<u16>) -> Option<Self> {
        if !require("tcpdump") {
            return None;
        }
        let directory = tempfile::tempdir().unwrap();
        let mut command = isolated_command("tcpdump");
        command
            .args(["-i", "lo", "-n", "-U"])
            .args(["-B", BUFFER_KIB])
            // Write to stdout, since tcpdump drops root privileges before opening its output file.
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

    /// Waits for all traffic so far to be captured, then stops tcpdump and parses the result.
    pub(crate) fn finish(self) -> PacketCapture {
        self.finish_with_file().0
    }

    /// Like `finish`, but also returns the raw capture file.
    pub(crate) fn finish_with_file(self) -> (PacketCapture, Vec<u8>) {
        let mark_port = self.mark_port;
        let file = self.finish_raw();
        let mut capture = PacketCapture::parse(&file).unwrap();
        capture
            .datagrams
            .retain(|datagram| datagram.target.port() != mark_port);
        (capture, file)
    }

    /// Like `finish`, but only returns the raw file, which contains every packet in full, including
    /// the marker.
    pub(crate) fn finish_raw(mut self) -> Vec<u8> {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let target = (Ipv4Addr::LOCALHOST, self.mark_port);
        wait_until("the mark is captured", TIMEOUT, || {
            // An error only means that nothing was listening for an earlier marker.
            let _ = socket.send_to(MARK, target);
            let file = self.process.stdout();
            let is_marked = file.windows(MARK.len()).any(|bytes| bytes == MARK);
            is_marked.then_some(()).ok_or_else(|| self.process.stderr())
        });
        self.process.signal("INT");
        let status = self.process.wait(TIMEOUT);
        let text = self.process.stderr();
        assert!(status.success(), "tcpdump failed: {text}");
        assert!(
            text.contains("\n0 packets dropped by kernel"),
            "tcpdump should drop no packets: {text}"
        );
        self.process.stdout()
    }
}

/// The size of the kernel buffer for packets that tcpdump hasn't read yet.
const BUFFER_KIB: &str = "32768";
const TIMEOUT: Duration = Duration::from_secs(30);
const MARK: &[u8] = b"phalanx test: end of the capture";
