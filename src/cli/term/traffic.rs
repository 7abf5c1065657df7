//! The one-line summary of transport security shown by `status` and `local`.

use std::fmt;

use serde::Serialize;

/// How the traffic between nodes is protected.
#[derive(Clone, Copy, Serialize)]
pub(crate) struct TrafficProtection {
    pub(crate) tls: bool,
    pub(crate) udp: bool,
}

impl fmt::Display for TrafficProtection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.tls, self.udp) {
            (true, true) => "TLS 1.3 over TCP; UDP gossip is authenticated but not encrypted",
            (true, false) => "TLS 1.3 over TCP, including gossip (UDP is disabled)",
            (false, _) => "not encrypted or authenticated (TLS is disabled)",
        })
    }
}
