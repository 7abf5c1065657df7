//! [`ConnectionInfo`]: information about an authenticated connection, for applications.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use parking_lot::{Mutex, MutexGuard};

use crate::transport::Transport;
use crate::transport::tls::parameters::TlsParameters;
use phalanx_gossip::member::MemberId;
use phalanx_protocol::admission::LinkId;

/// One authenticated connection to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConnectionInfo {
    /// The member at the other end.
    pub member: MemberId,
    /// The address of the other end. If this node dialed, it is the member's advertised address.
    /// Otherwise it has the port from which the member dialed.
    pub peer: SocketAddr,
    /// True if this node opened it.
    pub is_dialed: bool,
    /// The encryption, or `None` without TLS.
    pub session: Option<TlsParameters>,
    /// The protocol of the connection: TCP or QUIC.
    pub transport: Transport,
    /// True if it carries messages and byte streams.
    pub has_messages: bool,
}

/// The other end and the encryption of each open connection. The driver writes them, and handles
/// read them.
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
