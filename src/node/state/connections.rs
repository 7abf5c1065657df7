//! Lets applications inspect a node's connections.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use parking_lot::{Mutex, MutexGuard};

use crate::transport::Transport;
use crate::transport::tls::parameters::TlsParameters;
use phalanx_gossip::member::MemberId;
use phalanx_protocol::LinkId;

/// Describes an authenticated connection to another member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConnectionInfo {
    /// The peer's member id.
    pub member: MemberId,
    /// The peer's address.
    ///
    /// For an outgoing connection, this is the member's advertised address. For an incoming one, it
    /// includes the port that the member dialed from.
    pub peer: SocketAddr,
    /// Whether this node opened the connection.
    pub is_dialed: bool,
    /// The negotiated TLS parameters, or `None` without TLS.
    pub session: Option<TlsParameters>,
    /// Whether the connection uses TCP or QUIC.
    pub transport: Transport,
    /// Whether the connection carries messages and byte streams.
    pub has_messages: bool,
}

/// The peer address, TLS parameters and transport of each open connection, written by the driver
/// and read by handles.
#[derive(Debug, Default)]
pub(crate) struct ConnectionTable(Mutex<BTreeMap<LinkId, ConnectionEntry>>);

pub(crate) type ConnectionEntry = (SocketAddr, Option<TlsParameters>, Transport);

impl ConnectionTable {
    pub(crate) fn insert(
        &self,
        link: LinkId,
        peer: SocketAddr,
        session: Option<TlsParameters>,
        transport: Transport,
    ) {
        self.lock().insert(link, (peer, session, transport));
    }

    pub(crate) fn remove(&self, link: LinkId) {
        self.lock().remove(&link);
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, BTreeMap<LinkId, ConnectionEntry>> {
        self.0.lock()
    }
}
