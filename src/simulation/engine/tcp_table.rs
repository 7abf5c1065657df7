//! [`TcpConnections`]: the table of all connections, with the state of both ends.

use std::collections::BTreeMap;

use super::input::{EndpointId, TcpConnectionId, TcpSegment};
use crate::model::nodes::NodeId;
use phalanx_gossip::wire::hello::Side;
use phalanx_protocol::admission::LinkId;
use phalanx_time::Timestamp;

/// The table of all connections.
#[derive(Debug, Default)]
pub(crate) struct TcpConnections {
    open: BTreeMap<TcpConnectionId, TcpConnection>,
    dialed: u64,
    /// The connections of each node's process, by link id.
    link_tables: Vec<LinkTable>,
}

#[derive(Debug, Default)]
struct LinkTable {
    ends: BTreeMap<LinkId, EndpointId>,
    accepted: u64,
}

#[derive(Debug)]
struct TcpConnection {
    dialer: TcpEndpoint,
    listener: TcpEndpoint,
    /// The value that both nodes export from TLS.
    exporter: [u8; 32],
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
    pub(crate) unacknowledged_since: Option<Timestamp>,
    last_arrival: Timestamp,
    /// The stalled segments. Later segments queue behind them.
    pub(crate) waiting: Vec<TcpSegment>,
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
        let id = TcpConnectionId(self.dialed);
        self.dialed += 1;
        let connection = TcpConnection {
            dialer: TcpEndpoint::new(dialer, Some(link)),
            listener: TcpEndpoint::new(listener, None),
            exporter,
        };
        self.open.insert(id, connection);
        let table = self.link_table_mut(dialer);
        table.ends.insert(link, EndpointId::dialer(id));
        id
    }

    /// Opens an end whose handshake is complete. Returns its link id and the value that both nodes
    /// export from TLS, or `None` if the end was not opening.
    pub(crate) fn open(&mut self, end: EndpointId) -> Option<(LinkId, [u8; 32])> {
        let exporter = self.open.get(&end.connection)?.exporter;
        let endpoint = self.end(end)?;
        let node = endpoint.node;
        let known = endpoint.link;
        if endpoint.state != TcpState::Opening {
            return None;
        }
        let link = known.unwrap_or_else(|| {
            let table = self.link_table_mut(node);
            let link = LinkId::accepted(table.accepted);
            table.accepted += 1;
            table.ends.insert(link, end);
            link
        });
        let endpoint = self.end_mut(end)?;
        endpoint.state = TcpState::Open;
        endpoint.link = Some(link);
        Some((link, exporter))
    }

    /// Closes an end. Returns whether the other end must be notified.
    pub(crate) fn close(&mut self, end: EndpointId) -> bool {
        let Some(connection) = self.open.get_mut(&end.connection) else {
            return false;
        };
        let state = &mut connection.end_mut(end.side).state;
        let was_closed = std::mem::replace(state, TcpState::Closed) == TcpState::Closed;
        !self.remove_if_closed(end.connection) && !was_closed
    }

    /// Closes an end without notice. Its waiting segments are lost.
    pub(crate) fn abandon(&mut self, end: EndpointId) {
        let Some(connection) = self.open.get_mut(&end.connection) else {
            return;
        };
        connection.end_mut(end.side).abandon();
        let other = connection.end_mut(end.other().side);
        other.waiting.clear();
        other.unacknowledged_since = None;
        self.remove_if_closed(end.connection);
    }

    /// Returns the ends of a process that has ended, in dial order, and clears their link ids.
    pub(crate) fn end_process(&mut self, node: NodeId) -> Vec<EndpointId> {
        *self.link_table_mut(node) = LinkTable::default();
        self.ends_of(node)
    }

    /// Returns the ends of a node that are not closed, in dial order.
    pub(crate) fn ends_of(&self, node: NodeId) -> Vec<EndpointId> {
        self.ends(|end| end.node == node && end.state != TcpState::Closed)
    }

    /// Removes the link id of an end, and returns it.
    pub(crate) fn remove_link_id(&mut self, end: EndpointId) -> Option<LinkId> {
        let endpoint = self.end(end)?;
        let node = endpoint.node;
        let link = endpoint.link?;
        self.link_table_mut(node).ends.remove(&link);
        Some(link)
    }

    pub(crate) fn end_mut(&mut self, id: EndpointId) -> Option<&mut TcpEndpoint> {
        let connection = self.open.get_mut(&id.connection)?;
        Some(connection.end_mut(id.side))
    }

    pub(crate) fn end(&self, id: EndpointId) -> Option<&TcpEndpoint> {
        let connection = self.open.get(&id.connection)?;
        Some(match id.side {
            Side::Dialer => &connection.dialer,
            Side::Listener => &connection.listener,
        })
    }

    /// Returns the end to which a process gives this link id.
    pub(crate) fn find(&self, node: NodeId, link: LinkId) -> Option<EndpointId> {
        self.link_tables.get(node.index())?.ends.get(&link).copied()
    }

    /// Returns the node that sends to this end, and the node that holds it.
    pub(crate) fn nodes(&self, to: EndpointId) -> Option<(NodeId, NodeId)> {
        Some((self.end(to.other())?.node, self.end(to)?.node))
    }

    /// Returns the ends with segments that are not acknowledged, in dial order.
    pub(crate) fn unacknowledged(&self) -> Vec<EndpointId> {
        self.ends(|end| end.unacknowledged_since.is_some())
    }

    fn ends(&self, is_wanted: impl Fn(&TcpEndpoint) -> bool) -> Vec<EndpointId> {
        self.open
            .iter()
            .flat_map(|(id, connection)| {
                let dialer = EndpointId::dialer(*id);
                [
                    (dialer, &connection.dialer),
                    (dialer.other(), &connection.listener),
                ]
            })
            .filter(|(_, end)| is_wanted(end))
            .map(|(id, _)| id)
            .collect()
    }

    fn remove_if_closed(&mut self, id: TcpConnectionId) -> bool {
        let is_closed = |end: &TcpEndpoint| end.state == TcpState::Closed;
        let connection = self.open.get(&id);
        let is_finished = connection.is_some_and(|connection| {
            is_closed(&connection.dialer) && is_closed(&connection.listener)
        });
        if is_finished {
            self.open.remove(&id);
        }
        is_finished
    }

    fn link_table_mut(&mut self, node: NodeId) -> &mut LinkTable {
        if self.link_tables.len() <= node.index() {
            self.link_tables
                .resize_with(node.index() + 1, LinkTable::default);
        }
        &mut self.link_tables[node.index()]
    }
}

impl TcpConnection {
    const fn end_mut(&mut self, side: Side) -> &mut TcpEndpoint {
        match side {
            Side::Dialer => &mut self.dialer,
            Side::Listener => &mut self.listener,
        }
    }
}

impl TcpEndpoint {
    const fn new(node: NodeId, link: Option<LinkId>) -> Self {
        Self {
            node,
            link,
            state: TcpState::Opening,
            is_abandoned: false,
            unacknowledged_since: None,
            last_arrival: Timestamp::ZERO,
            waiting: Vec::new(),
        }
    }

    /// Returns when a segment arrives that would arrive at `at` by itself. It never arrives before
    /// an earlier segment.
    pub(crate) fn schedule_arrival(&mut self, at: Timestamp) -> Timestamp {
        self.last_arrival = self.last_arrival.max(at);
        self.last_arrival
    }

    /// Records that a segment to this end is not acknowledged. Returns whether it is the first one.
    pub(crate) const fn await_ack(&mut self, now: Timestamp) -> bool {
        let is_first = self.unacknowledged_since.is_none();
        if is_first {
            self.unacknowledged_since = Some(now);
        }
        is_first
    }

    /// Closes the end without notice.
    pub(crate) const fn abandon(&mut self) {
        self.state = TcpState::Closed;
        self.is_abandoned = true;
    }
}
