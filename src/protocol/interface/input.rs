//! What the driver reports to the state machine, apart from connections.

use std::net::SocketAddr;

use crate::crypto::Token;
use phalanx_common::{RefusalCode, WallClock};

/// How confident the driver is that the advertised address is correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressStatus {
    /// The address was configured as a literal IP address or belongs to this machine.
    Known,
    /// The address is probably correct. Examples are a forwarded address found in DNS and a route's
    /// source address.
    ///
    /// A failed dial-back won't stop the node, since DNS or the routing table may still change.
    Likely,
    /// The address may be wrong.
    ///
    /// A failed dial-back won't stop the node, but the node won't become ready until a contact
    /// point has accepted the address.
    Unverified,
}

/// A change in a running node's environment.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum EnvironmentChange {
    /// Sets the advertised address. If the address has changed, the node starts a new generation
    /// and rejoins the cluster.
    AdvertisedAddr(SocketAddr, AddressStatus),
    /// Replaces the join token for future joins, both incoming and outgoing.
    JoinToken(Token),
    /// Starts tracking quorum on the application's behalf. Voters always track quorum, so they
    /// don't need this.
    QuorumNeeded,
    /// The wall clock has moved further than the monotonic clock, so the machine may have been
    /// suspended. Recent acks no longer count towards the quorum status or reachability.
    Suspended,
    /// The wall clock was stepped. Since this affects certificate validity, all members are
    /// re-verified.
    WallClock(WallClock),
}

/// Why the driver rejected a signed identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdentityRejection {
    /// The code to send to the peer.
    pub code: RefusalCode,
    /// The underlying error, which is only reported locally.
    pub detail: Option<String>,
}

impl From<RefusalCode> for IdentityRejection {
    fn from(code: RefusalCode) -> Self {
        Self { code, detail: None }
    }
}
