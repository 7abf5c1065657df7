//! The connection table, which tracks the state of both ends of every connection.

use std::collections::BTreeMap;

use crate::engine::input::TcpSegment;
use crate::model::nodes::NodeId;
use crate::model::tcp::{TcpConnectionId, TcpEndpointId, TcpFlow, TcpTable};
use phalanx_common::Timestamp;
use phalanx_protocol::LinkId;

#[derive(Debug, Default)]
pub(crate) struct TcpConnections {
    table: TcpTable<TcpEndpoint>,
    /// For each node, the current process's connections by link id.
    process_links: Vec<ProcessLinks>,
}

#[derive(Debug, Default)]
struct ProcessLinks {
    ends: BTreeMap<LinkId, TcpEndpointId>,
    accepted: u64,
}

/// One end of a connection, including the segments on their way to it.
#[derive(Debug)]
pub(crate) struct TcpEndpoint {
    pub(crate) node: NodeId,
    /// The id that the local state machine uses for this connection.
    pub(crate) link: Option<LinkId>,
    pub(crate) state: TcpState,
    /// Whether the endpoint was closed without telling the peer. Anything that arrives triggers a
    /// reset.
    pub(crate) is_abandoned: bool,
    /// When the dialer gives up on the TLS handshake, if this has replaced the connect timeout.
    pub(crate) tls_deadline: Option<Timestamp>,
    /// The TLS exporter value, which is the same at both ends.
    exporter: [u8; 32],
    pub(crate) inbound: TcpFlow<TcpSegment>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TcpState {
    Opening,
    Open,
    Closed,
}

impl TcpConnections {
    /// Adds a connection that has yet to start its handshake.
    pub(crate) fn insert(
        &mut self,
        dialer: NodeId,
        link: LinkId,
        listener: NodeId,
        exporter: [u8; 32],
    ) -> TcpConnectionId {
        let id = self.table.insert(
            TcpEndpoint::new(dialer, listener, Some(link), exporter),
            TcpEndpoint::new(listener, dialer, None, exporter),
        );
        let table = self.process_links_mut(dialer);
        table.ends.insert(link, TcpEndpointId::dialer(id));
        id
    }

    /// Marks an endpoint as open after its handshake. Returns the link id and TLS exporter value,
    /// or `None` if it wasn't in the `Opening` state.
    pub(crate) fn open(&mut self, end: TcpEndpointId) -> Option<(LinkId, [u8; 32])> {
        let endpoint = self.end(end)?;
        let node = endpoint.node;
        let known = endpoint.link;
        if endpoint.state != TcpState::Opening {
            return None;
        }
        let link = known.unwrap_or_else(|| {
            let table = self.process_links_mut(node);
            let link = LinkId::accepted(table.accepted);
            table.accepted += 1;
            table.ends.insert(link, end);
            link
        });
        let endpoint = self.end_mut(end)?;
        endpoint.state = TcpState::Open;
        endpoint.link = Some(link);
        Some((link, endpoint.exporter))
    }

    /// Closes an endpoint, returning `true` if the peer needs to be notified.
    pub(crate) fn close(&mut self, end: TcpEndpointId) -> bool {
        let Some(endpoint) = self.end_mut(end) else {
            return false;
        };
        let was_closed =
            std::mem::replace(&mut endpoint.state, TcpState::Closed) == TcpState::Closed;
        !self.remove_if_closed(end.connection) && !was_closed
    }

    /// Closes an endpoint without telling the peer, discarding any segments it had queued.
    pub(crate) fn abandon(&mut self, end: TcpEndpointId) {
        if let Some(endpoint) = self.end_mut(end) {
            endpoint.abandon();
        }
        if let Some(other) = self.end_mut(end.other()) {
            other.inbound.waiting.clear();
            other.inbound.unacknowledged_since = None;
        }
        self.remove_if_closed(end.connection);
    }

    /// Clears a terminated process's link ids and returns its endpoints in dial order.
    pub(crate) fn end_process(&mut self, node: NodeId) -> Vec<TcpEndpointId> {
        *self.process_links_mut(node) = ProcessLinks::default();
        self.ends_of(node)
    }

    /// Returns a node's unclosed endpoints in dial order.
    pub(crate) fn ends_of(&self, node: NodeId) -> Vec<TcpEndpointId> {
        self.table
            .ends(|end| end.node == node && end.state != TcpState::Closed)
    }

    pub(crate) fn remove_link_id(&mut self, end: TcpEndpointId) -> Option<LinkId> {
        let endpoint = self.end(end)?;
        let node = endpoint.node;
        let link = endpoint.link?;
        self.process_links_mut(node).ends.remove(&link);
        Some(link)
    }

    pub(crate) fn end_mut(&mut self, id: TcpEndpointId) -> Option<&mut TcpEndpoint> {
        self.table.end_mut(id)
    }

    pub(crate) fn end(&self, id: TcpEndpointId) -> Option<&TcpEndpoint> {
        self.table.end(id)
    }

    /// Looks up an endpoint by its process's link id.
    pub(crate) fn find(&self, node: NodeId, link: LinkId) -> Option<TcpEndpointId> {
        self.process_links
            .get(node.index())?
            .ends
            .get(&link)
            .copied()
    }

    /// Returns the remote and local nodes for an endpoint.
    pub(crate) fn nodes(&self, to: TcpEndpointId) -> Option<(NodeId, NodeId)> {
        let flow = &self.end(to)?.inbound;
        Some((flow.from, flow.to))
    }

    /// Returns the endpoints with unacknowledged inbound segments that could still arrive, in dial
    /// order.
    pub(crate) fn unacknowledged(&self) -> Vec<TcpEndpointId> {
        self.table
            .ends(|end| end.inbound.unacknowledged_since.is_some() && !end.inbound.is_blackholed)
    }

    fn remove_if_closed(&mut self, id: TcpConnectionId) -> bool {
        self.table
            .remove_if_closed(id, |end| end.state == TcpState::Closed)
    }

    fn process_links_mut(&mut self, node: NodeId) -> &mut ProcessLinks {
        if self.process_links.len() <= node.index() {
            self.process_links
                .resize_with(node.index() + 1, ProcessLinks::default);
        }
        &mut self.process_links[node.index()]
    }
}

impl TcpEndpoint {
    const fn new(node: NodeId, peer: NodeId, link: Option<LinkId>, exporter: [u8; 32]) -> Self {
        Self {
            node,
            link,
            state: TcpState::Opening,
            is_abandoned: false,
            tls_deadline: None,
            exporter,
            inbound: TcpFlow::new(peer, node),
        }
    }

    /// Closes the endpoint without telling the peer.
    pub(crate) const fn abandon(&mut self) {
        self.state = TcpState::Closed;
        self.is_abandoned = true;
    }
}
