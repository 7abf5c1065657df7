//! [`PeerRole`]: the side of a TLS connection, which selects the extended key usage.

use std::fmt;

/// The end of the TLS connection that sent the certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PeerRole {
    /// The peer has dialed this node, and presented a client certificate.
    Client,
    /// This node has dialed the peer. Signed identities are also verified in this role.
    Server,
}

impl PeerRole {
    /// Returns the extended key usage (RFC 5280 §4.2.1.12) of this role.
    #[must_use]
    pub const fn usage(self) -> &'static str {
        match self {
            Self::Client => "clientAuth",
            Self::Server => "serverAuth",
        }
    }
}

impl fmt::Display for PeerRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Client => "client",
            Self::Server => "server",
        })
    }
}
