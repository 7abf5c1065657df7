//! Everything a node needs from its environment: sockets, DNS, time, randomness and threads.

pub(crate) mod clock;
pub(crate) mod socket_options;
pub mod system;
pub mod traits;
pub(crate) mod verify_queue;

use std::net::SocketAddr;

pub use socket_options::{SocketOptions, set_dual_stack};

/// Chooses which of a host name's addresses to listen on.
///
/// This is normally the first. However, `localhost` often resolves to `::1` ahead of `127.0.0.1`,
/// which is where the default contact point and the command-line client look for a node.
///
/// # Panics
///
/// Panics if `addrs` is empty.
#[must_use]
pub fn listen_addr(addrs: &[SocketAddr]) -> SocketAddr {
    let mut loopback = addrs.iter().take_while(|addr| addr.ip().is_loopback());
    *loopback.find(|addr| addr.is_ipv4()).unwrap_or(&addrs[0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listener_prefers_ipv4_only_on_loopback() {
        for (addrs, expected) in [
            ("[::1]:1 127.0.0.1:1", "127.0.0.1:1"),
            ("[::1]:1 10.0.0.1:1", "[::1]:1"),
            ("[fd00::1]:1 127.0.0.1:1", "[fd00::1]:1"),
        ] {
            let addrs: Vec<_> = addrs.split(' ').map(|addr| addr.parse().unwrap()).collect();
            assert_eq!(listen_addr(&addrs).to_string(), expected);
        }
    }
}
