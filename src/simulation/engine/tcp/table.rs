//! [`TcpConnections`]: the table of all connections, with the state of both ends.

use std::collections::BTreeMap;

use crate::engine::input::TcpSegment;
use crate::model::nodes::NodeId;
use crate::model::tcp::{TcpConnectionId, TcpEndpointId, TcpFlow, TcpTable};
use phalanx_protocol::admission::LinkId;

/// The table of all connections.
#[derive(Debug, Default)]
pub(crate) struct TcpConnections {
    table: TcpTable<TcpEndpoint>,
    /// The connections of each node's process, by link id.
    process_links: Vec<ProcessLinks>,
}

#[derive(Debug, Default)]
struct ProcessLinks {
    ends: BTreeMap<LinkId, TcpEndpointId>,
    accepted: u64,
}

/// One end of a connection: its state, and the segments in flight to it.
#[derive(Debug)]
pub(crate) struct TcpEndpoint {
    pub(crate) node: NodeId,
    /// The link id that the state machine of its process gives the connection.
    pub(crate) link: Option<LinkId>,
    pub(crate) state: TcpState,
    /// True if the end was closed without notice. It resets the connection when anything arrives.
    pub(crate) is_abandoned: bool,
    /// The value that both nodes export from TLS.
    exporter: [u8; 32],
    pub(crate) inbound: TcpFlow<TcpSegment>,
}

/// The state of an end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TcpState {
    Opening,
    Open,
    Closed,
}

impl TcpConnections {
    /// Adds a connection whose handshake has not begun.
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

    /// Opens an end whose handshake is complete. Returns its link id and the value that both nodes
    /// export from TLS, or `None` if the end was not opening.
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

    /// Closes an end. Returns whether the other end must be notified.
    pub(crate) fn close(&mut self, end: TcpEndpointId) -> bool {
        let Some(endpoint) = self.end_mut(end) else {
            return false;
        };
        let was_closed =
            std::mem::replace(&mut endpoint.state, TcpState::Closed) == TcpState::Closed;
        !self.remove_if_closed(end.connection) && !was_closed
    }

    /// Closes an end without notice. Its waiting segments are lost.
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

    /// Returns the ends of a process that has ended, in dial order, and clears their link ids.
    pub(crate) fn end_process(&mut self, node: NodeId) -> Vec<TcpEndpointId> {
        *self.process_links_mut(node) = ProcessLinks::default();
        self.ends_of(node)
    }

    /// Returns the ends of a node that are not closed, in dial order.
    pub(crate) fn ends_of(&self, node: NodeId) -> Vec<TcpEndpointId> {
        self.table
            .ends(|end| end.node == node && end.state != TcpState::Closed)
    }

    /// Removes the link id of an end, and returns it.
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

    /// Returns the end to which a process gives this link id.
    pub(crate) fn find(&self, node: NodeId, link: LinkId) -> Option<TcpEndpointId> {
        self.process_links
            .get(node.index())?
            .ends
            .get(&link)
            .copied()
    }

    /// Returns the node that sends to this end, and the node that holds it.
    pub(crate) fn nodes(&self, to: TcpEndpointId) -> Option<(NodeId, NodeId)> {
        let flow = &self.end(to)?.inbound;
        Some((flow.from, flow.to))
    }

    /// Returns the ends with segments that are not acknowledged and can still arrive, in dial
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
            exporter,
            inbound: TcpFlow::new(peer, node),
        }
    }

    /// Closes the end without notice.
    pub(crate) const fn abandon(&mut self) {
        self.state = TcpState::Closed;
        self.is_abandoned = true;
    }
}
