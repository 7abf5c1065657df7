//! Finds free ports for processes that have to be given one before they start.

use std::io::{self, Read};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::RangeInclusive;
use std::process;
use std::sync::atomic::{AtomicU16, Ordering};

/// Returns `count` consecutive loopback ports that are free for both TCP and UDP.
///
/// The ports lie below the ephemeral range, so capturing their traffic won't pick up unrelated
/// connections. They aren't reserved and should be used right away, although each call and each
/// process starts its search at a different port.
pub(crate) fn free_ports(count: u16) -> RangeInclusive<u16> {
    static CALLS: AtomicU16 = AtomicU16::new(0);
    assert!((1..=STRIDE).contains(&count), "count must be 1 to {STRIDE}");
    let slots = (LAST - FIRST) / STRIDE;
    let process = u16::try_from(process::id() % u32::from(slots)).unwrap();
    (0..slots)
        .map(|_| {
            let call = CALLS.fetch_add(1, Ordering::Relaxed);
            let first = FIRST + process.wrapping_add(call) % slots * STRIDE;
            first..=first + count - 1
        })
        .find(are_free)
        .unwrap_or_else(|| {
            panic!("failed to find {count} consecutive free ports in {FIRST}..{LAST}")
        })
}

/// Probes the ports by binding them, and returns only once they can be bound again.
fn are_free(ports: &RangeInclusive<u16>) -> bool {
    // If another test spawns a process during the probe, the child holds our sockets until it calls
    // `exec`. It holds this pipe for just as long, so reading to the end waits for it.
    let (mut reader, writer) = io::pipe().unwrap();
    let are_free = ports.clone().all(is_free);
    drop(writer);
    reader.read_to_end(&mut Vec::new()).unwrap();
    are_free
}

fn is_free(port: u16) -> bool {
    let address = (Ipv4Addr::UNSPECIFIED, port);
    TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
}

const FIRST: u16 = 20_000;
const LAST: u16 = 30_000;
const STRIDE: u16 = 48;
