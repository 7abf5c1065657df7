//! The peer's role in a TLS connection, which determines the extended key usage it needs.

use std::fmt;

/// The side of the TLS connection that presented a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PeerRole {
    /// The peer dialed this node and presented a client certificate.
    Client,
    /// This node dialed the peer. Signed identities are also verified in this role.
    Server,
}

impl PeerRole {
    /// Returns the name of the extended key usage for this role (RFC 5280 §4.2.1.12).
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
