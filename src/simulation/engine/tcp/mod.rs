//! [`TcpStack`]: the connections of the state machines, with their handshakes and timeouts.
//!
//! ```text
//! dialer                            listener
//!   | 0  SYN ------------------------> |   no process, or a firewall that rejects: refused; no host: silence
//!   | <------------------- SYN-ACK  1  |   plaintext: the dialer's end is open
//!   | 2  ACK, ClientHello -----------> |   plaintext: the listener's end is open
//!   | <--------------- ServerHello  3  |   TLS: the dialer has verified the listener; its end is open
//!   | 4  Finished -------------------> |   TLS: the listener's end is open
//! ```
//!
//! [`crate::model::tcp`] decides when a segment arrives.
//!
//! If the segments to an end are not acknowledged within the timeout, the sending end is
//! *abandoned*. Its node learns that the connection is lost, and sends nothing more on it. The same
//! happens when a host vanishes. The other end is then half open until it sends something. It is
//! then reset, if the host is reachable.
//!
//! This part owns all [`TcpConnections`]. It sends segments through the [`NetContext`], and returns
//! a [`TcpEvent`] if the process at an end must learn something.

mod handshake;
pub(crate) mod table;

use std::net::SocketAddr;
use std::time::Duration;

use self::table::{TcpConnections, TcpState};
use super::input::{DriverResponse, NodeInput, ScheduledEvent, TcpEvent, TcpSegment};
use super::options::NetworkOptions;
use super::tls::{HostCredentials, records_len};
use crate::engine::net_context::NetContext;
use crate::model::fabric::{RETRANSMIT_TIMEOUT, SYN_RETRANSMIT_TIMEOUT};
use crate::model::nodes::NodeId;
use crate::model::rng::SimRng;
use crate::model::tcp::{RetransmitMode, SegmentInfo, TcpConnectionId, TcpEndpointId, TcpFlow};
use crate::model::traffic::PacketKind;
use phalanx_gossip::wire::frame::{FRAME_HEADER_LEN, Frame, FrameHeader};
use phalanx_gossip::wire::hello::{ConnectionSide, LinkSecurity};
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_protocol::admission::{LinkChange, LinkId};
use phalanx_time::Timestamp;

// The steps of the handshake.
const SYN: u8 = 0;
const SYN_ACK: u8 = 1;
const CLIENT_HELLO: u8 = 2;
const SERVER_HELLO: u8 = 3;
const FINISHED: u8 = 4;

/// The event that a process receives after a reset.
const LOST: LinkChange = LinkChange::Closed(RefusalCode::Unreachable);

/// TCP on all hosts.
#[derive(Debug)]
pub(crate) struct TcpStack {
    connections: TcpConnections,
    exporters: SimRng,
    connect_timeout: Duration,
    /// The time after which a sender without an acknowledgement gives up.
    stream_timeout: Duration,
}

// Called on behalf of the process at one end.
impl TcpStack {
    pub(crate) fn new(seed: u64, options: &NetworkOptions) -> Self {
        Self {
            connections: TcpConnections::default(),
            exporters: SimRng::new(seed, "exporters"),
            connect_timeout: options.connect_timeout,
            stream_timeout: options.stream_timeout,
        }
    }

    pub(crate) fn dial(
        &mut self,
        net: &mut NetContext<'_>,
        node: NodeId,
        link: LinkId,
        addr: SocketAddr,
    ) {
        let timeout = net.queue.now() + self.connect_timeout;
        let owner = net.hosts.node_at(addr);
        let is_rejected = owner.is_some_and(|owner| net.fabric.rejects(node, owner));
        let is_reachable = |owner: &NodeId| !is_rejected && net.hosts[*owner].is_reachable;
        let Some(listener) = owner.filter(is_reachable) else {
            let response =
                NodeInput::Response(net.hosts[node].starts, DriverResponse::DialFailed(link));
            let at = if is_rejected {
                net.queue.now()
            } else {
                timeout
            };
            return net.queue.push(at, ScheduledEvent::Input(node, response));
        };
        let exporter = self.exporters.bytes();
        let connection = self.connections.insert(node, link, listener, exporter);
        let timeout_event = ScheduledEvent::ConnectTimeout(connection);
        net.queue.push(timeout, timeout_event);
        self.send_step(net, TcpEndpointId::dialer(connection).other(), SYN);
    }

    pub(crate) fn send_frame(
        &mut self,
        net: &mut NetContext<'_>,
        node: NodeId,
        link: LinkId,
        frame: &Frame,
    ) {
        if let Some(end) = self.connections.find(node, link) {
            self.send(net, end.other(), frame_segment(frame));
        }
    }

    /// Closes an end. The other end learns that after all segments that were sent before.
    pub(crate) fn close(&mut self, net: &mut NetContext<'_>, node: NodeId, link: LinkId) {
        if let Some(end) = self.connections.find(node, link) {
            self.connections.remove_link_id(end);
            self.close_end(net, end);
        }
    }

    /// Closes the connections of a process that has ended. The kernel resets those with `unread`
    /// data (RFC 2525, section 2.17).
    pub(crate) fn close_all(
        &mut self,
        net: &mut NetContext<'_>,
        node: NodeId,
        unread: &[TcpEndpointId],
    ) {
        for end in self.connections.end_process(node) {
            if !unread.contains(&end) {
                self.close_end(net, end);
            } else if self.connections.close(end) {
                self.send(net, end.other(), TcpSegment::Reset);
            }
        }
    }

    /// Drops all further segments of the connections that a node has now, in both directions.
    pub(crate) fn blackhole(&mut self, node: NodeId) {
        for end in self.ends_of(node) {
            if let Some(end) = self.connections.end_mut(end) {
                end.inbound.is_blackholed = true;
            }
        }
    }

    /// Abandons the connections of a host that has vanished. The other ends are not notified.
    pub(crate) fn abandon_all(&mut self, node: NodeId) {
        for end in self.connections.end_process(node) {
            self.connections.abandon(end);
        }
    }
}

#[cfg(test)]
impl TcpStack {
    pub(crate) const fn connections_mut(&mut self) -> &mut TcpConnections {
        &mut self.connections
    }
}

// Called when an event of a connection happens.
impl TcpStack {
    /// Handles a segment that reaches a host. Returns the input for the process there.
    ///
    /// The kernel accepts a SYN even for a paused process, and resets a connection whose end is
    /// abandoned. The process handles everything else. A host that has vanished does not respond.
    pub(crate) fn arrive(
        &mut self,
        net: &mut NetContext<'_>,
        to: TcpEndpointId,
        segment: TcpSegment,
    ) -> Option<(NodeId, NodeInput)> {
        let end = self.connections.end_mut(to)?;
        let node = end.node;
        let is_abandoned = end.is_abandoned;
        let is_reachable = net.hosts[node].is_reachable;
        match segment {
            TcpSegment::Handshake(SYN, _) if !is_reachable => end.abandon(),
            segment if !is_reachable => {
                end.inbound.waiting.push(segment);
                self.await_ack(net, to);
            }
            _ if is_abandoned => self.send(net, to.other(), TcpSegment::Reset),
            TcpSegment::Handshake(SYN, _) => match net.hosts.process(node) {
                Some(_) => self.send_step(net, to.other(), SYN_ACK),
                None => self.refuse(net, to, RefusalCode::Unreachable),
            },
            segment => return Some((node, NodeInput::Segment(to, segment))),
        }
        None
    }

    /// Returns both ends of each connection of a node, in dial order.
    pub(crate) fn ends_of(&self, node: NodeId) -> Vec<TcpEndpointId> {
        self.connections
            .ends_of(node)
            .into_iter()
            .flat_map(|end| [end, end.other()])
            .collect()
    }

    /// Returns the nodes at both ends, first the one at the other end, or `None` if this end is
    /// closed.
    pub(crate) fn nodes_if_open(&self, to: TcpEndpointId) -> Option<(NodeId, NodeId)> {
        let is_closed = self.connections.end(to)?.state == TcpState::Closed;
        self.connections.nodes(to).filter(|_| !is_closed)
    }

    /// Handles a segment that a process receives. Returns the event for the process.
    pub(crate) fn receive(
        &mut self,
        net: &mut NetContext<'_>,
        to: TcpEndpointId,
        segment: TcpSegment,
    ) -> Option<TcpEvent> {
        match segment {
            TcpSegment::Fin => self.terminate(net, to, LinkChange::Ended),
            TcpSegment::Frame(_, bytes) => self.receive_frame(net, to, &bytes),
            TcpSegment::Handshake(step, _) => self.advance_handshake(net, to, step),
            TcpSegment::Refusal(code) if to.side == ConnectionSide::Listener => {
                self.handle_alert(net, to, code)
            }
            TcpSegment::Refusal(code) => self.terminate(net, to, LinkChange::Failed(code)),
            TcpSegment::Reset => self.terminate(net, to, LOST),
        }
    }

    /// Ends an end with this change. Returns the event for its process.
    pub(crate) fn terminate(
        &mut self,
        net: &mut NetContext<'_>,
        end: TcpEndpointId,
        change: LinkChange,
    ) -> Option<TcpEvent> {
        let is_open = self.connections.end(end)?.state == TcpState::Open;
        if is_open && matches!(change, LinkChange::Failed(_)) {
            return None; // The dial timed out while the process stood still, and succeeded before.
        }
        let lost = self.termination_event(end, change);
        self.close_end(net, end);
        lost
    }

    /// Abandons an end whose segments have timed out. Returns the event for its process.
    pub(crate) fn time_out(&mut self, end: TcpEndpointId) -> Option<TcpEvent> {
        let lost = self.termination_event(end, LOST);
        self.connections.abandon(end);
        lost
    }

    /// Handles the timeout of a dial. Returns the input for the dialer, if it still waits.
    pub(crate) fn connect_timeout(
        &mut self,
        connection: TcpConnectionId,
    ) -> Option<(NodeId, NodeInput)> {
        let end = TcpEndpointId::dialer(connection);
        let dialer = self.connections.end(end)?;
        let is_opening = dialer.state == TcpState::Opening;
        let timed_out = TcpSegment::Refusal(RefusalCode::Unreachable);
        is_opening.then_some((dialer.node, NodeInput::Segment(end, timed_out)))
    }

    /// Makes the sender to an end give up if nothing was acknowledged since this time. Returns the
    /// input for the sender. A dialer does not give up here, because it has a timeout of its own.
    pub(crate) fn stream_timeout(
        &mut self,
        net: &mut NetContext<'_>,
        to: TcpEndpointId,
        since: Timestamp,
    ) -> Option<(NodeId, NodeInput)> {
        let sender = self.connections.end(to.other())?;
        let node = sender.node;
        let is_opening = sender.state == TcpState::Opening;
        let end = self.connections.end_mut(to)?;
        if end.inbound.unacknowledged_since != Some(since) {
            return None;
        }
        if to.side == ConnectionSide::Listener && is_opening {
            end.inbound.unacknowledged_since = None;
            self.await_ack(net, to);
            return None;
        }
        end.inbound.waiting.clear();
        Some((node, NodeInput::TimedOut(to.other())))
    }

    /// Continues the connections whose path is open again. With [`RetransmitMode::Immediately`],
    /// waiting segments are sent immediately. Otherwise they wait for the sender's next timer, at
    /// most as long as they have already waited.
    pub(crate) fn resume(&mut self, net: &mut NetContext<'_>, resume: RetransmitMode) {
        for to in self.connections.unacknowledged() {
            if let Some((from, recipient)) = self.connections.nodes(to)
                && is_path_open(net, from, recipient)
            {
                self.retransmit(net, to, resume);
            }
        }
    }
}

// Segments in flight.
impl TcpStack {
    /// Sends a segment to this end.
    pub(crate) fn send(
        &mut self,
        net: &mut NetContext<'_>,
        to: TcpEndpointId,
        segment: TcpSegment,
    ) {
        if let Some((from, _)) = self.connections.nodes(to) {
            let kind = segment.kind();
            let len = segment.len();
            net.fabric.count_sent(from, kind, len);
            self.transmit(net, to, segment);
        }
    }

    /// Schedules the arrival of a segment, or keeps the segment while it cannot arrive.
    fn transmit(&mut self, net: &mut NetContext<'_>, to: TcpEndpointId, segment: TcpSegment) {
        let Some(end) = self.connections.end_mut(to) else {
            return;
        };
        let flow = &mut end.inbound;
        let transmission = transmission(net, flow, &segment, self.stream_timeout);
        let now = net.queue.now();
        let arrival = flow.transmit(now, segment, transmission, net.fabric, net.transcript);
        let is_acked = arrival.is_some() && !net.fabric.is_stalled(flow.to, flow.from);
        if let Some((at, segment)) = arrival {
            net.queue.push(at, ScheduledEvent::Segment(to, segment));
        }
        if !is_acked {
            self.await_ack(net, to);
        }
    }

    fn receive_frame(
        &mut self,
        net: &mut NetContext<'_>,
        to: TcpEndpointId,
        bytes: &[u8],
    ) -> Option<TcpEvent> {
        let (header, payload) = bytes
            .split_first_chunk::<FRAME_HEADER_LEN>()
            .expect("we encoded it");
        let frame = FrameHeader::decode(header)
            .and_then(|header| Frame::decode(header, payload))
            .expect("our own frames decode");
        if let Some(link) = self.connections.end(to)?.link {
            return Some(TcpEvent::Frame(link, frame));
        }
        // The dialer uses plaintext, and the listener TLS.
        self.send_refusal(net, to, RefusalCode::SecurityMismatch);
        self.terminate(net, to, LOST)
    }

    /// Records that a segment to this end is not acknowledged for now.
    fn await_ack(&mut self, net: &mut NetContext<'_>, to: TcpEndpointId) {
        let now = net.queue.now();
        let timeout = now + self.stream_timeout;
        if let Some(end) = self.connections.end_mut(to)
            && end.inbound.await_ack(now)
        {
            let event = ScheduledEvent::StreamTimeout(to, now);
            net.queue.push(timeout, event);
        }
    }

    fn retransmit(&mut self, net: &mut NetContext<'_>, to: TcpEndpointId, resume: RetransmitMode) {
        let now = net.queue.now();
        let Some(end) = self.connections.end_mut(to) else {
            return;
        };
        for segment in end
            .inbound
            .resume(now, resume, self.stream_timeout, net.fabric)
        {
            self.transmit(net, to, segment);
        }
    }
}

// Ends.
impl TcpStack {
    /// Closes an end. The other end learns that, unless it is closed too.
    fn close_end(&mut self, net: &mut NetContext<'_>, end: TcpEndpointId) {
        if self.connections.close(end) {
            self.send(net, end.other(), TcpSegment::Fin);
        }
    }

    /// Returns the event for the process whose end has ended, unless its state machine already
    /// knows that. Removes the link id of the end.
    fn termination_event(&mut self, end: TcpEndpointId, change: LinkChange) -> Option<TcpEvent> {
        let phase = self.connections.end(end)?.state;
        let link = self.connections.remove_link_id(end)?;
        let change = match (phase, change) {
            (TcpState::Closed, _) => return None,
            (TcpState::Opening, LinkChange::Closed(_) | LinkChange::Ended) => {
                LinkChange::Failed(RefusalCode::Unreachable)
            }
            _ => change,
        };
        Some(TcpEvent::Link(link, change))
    }
}

fn frame_segment(frame: &Frame) -> TcpSegment {
    // A real driver would close the connection. Here, that would hide a fault of the protocol.
    let bytes = frame.encode().expect("frames fit the size limit");
    TcpSegment::Frame(PacketKind::of_frame(frame), bytes)
}

/// Returns whether segments of a connection can reach a node now.
pub(crate) fn is_path_open(net: &NetContext<'_>, from: NodeId, to: NodeId) -> bool {
    net.hosts[to].is_reachable && !net.fabric.is_stalled(from, to)
}

/// Returns the properties of a segment that decide when it arrives.
fn transmission(
    net: &NetContext<'_>,
    flow: &TcpFlow<TcpSegment>,
    segment: &TcpSegment,
    timeout: Duration,
) -> SegmentInfo {
    let retransmit = match segment {
        TcpSegment::Handshake(SYN | SYN_ACK, _) => SYN_RETRANSMIT_TIMEOUT,
        _ => RETRANSMIT_TIMEOUT,
    };
    // Nodes with TLS send their bytes in records.
    let records_len = match segment {
        TcpSegment::Frame(_, bytes) if net.hosts[flow.from].is_tls() => records_len(bytes.len()),
        _ => 0,
    };
    SegmentInfo {
        kind: segment.kind(),
        len: segment.len(),
        records_len,
        retransmit,
        timeout,
        is_reachable: net.hosts[flow.to].is_reachable,
    }
}

/// Returns the facts that a node learns about a connection from TLS.
fn link_security(
    net: &NetContext<'_>,
    node: NodeId,
    peer: NodeId,
    side: ConnectionSide,
    exporter: [u8; 32],
) -> LinkSecurity {
    let node = &net.hosts[node];
    let peer = &net.hosts[peer];
    if !node.is_tls() {
        return LinkSecurity::Plain;
    }
    let is_presented = side == ConnectionSide::Dialer || node.requests_client_certificate();
    let presented = peer.credentials().map(HostCredentials::leaf);
    LinkSecurity::Tls {
        exporter,
        peer_leaf: presented.filter(|_| is_presented),
        our_leaf: node.credentials().map(HostCredentials::leaf),
    }
}
