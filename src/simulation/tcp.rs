//! [`Tcp`]: connections, which carry bytes in order, late but never with a gap.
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
//! A lost segment is sent again. Therefore it arrives later, and so do all segments behind it.
//! While a path is cut, segments wait. They go on when the cut is lifted.
//!
//! If the segments to an end are not acknowledged within a time limit, the sending end is
//! *forgotten*. Its node learns that the connection is lost, and sends nothing more on it. The same
//! happens when a host vanishes. The other end is then half open until it sends something. It is
//! then reset, if a host can answer.
//!
//! This part owns all [`TcpConnections`]. It sends segments through the [`Medium`], and returns a
//! [`StreamEvent`] if the process at an end must learn something.

mod handshake;

use std::net::SocketAddr;
use std::time::Duration;

use super::chance::Chance;
use super::connections::{Phase, TcpConnections};
use super::fabric::Medium;
use super::input::{Answer, ConnectionId, EndId, Input, Occurrence, Segment, StreamEvent};
use super::nodes::NodeId;
use super::options::NetworkOptions;
use super::tls::{Credentials, records_len};
use super::traffic::Kind;
use super::transcript::{Fate, Sent};
use phalanx_gossip::wire::frame::{FRAME_HEADER_LEN, Frame, FrameHeader};
use phalanx_gossip::wire::hello::{LinkSecurity, Side};
use phalanx_gossip::wire::refusal::Code;
use phalanx_protocol::admission::{LinkChange, LinkId};
use phalanx_time::Timestamp;

// The steps of the handshake.
const SYN: u8 = 0;
const SYN_ACK: u8 = 1;
const CLIENT_HELLO: u8 = 2;
const SERVER_HELLO: u8 = 3;
const FINISHED: u8 = 4;

/// The event that a process receives after a reset.
const LOST: LinkChange = LinkChange::Closed(Code::Unreachable);
/// The pause before a lost segment is sent again. It doubles each time (RFC 6298 §5.5).
pub(super) const RETRANSMIT: Duration = Duration::from_millis(200);
/// The same pause for the first segments of a handshake (RFC 6298 §2.1).
pub(super) const RETRANSMIT_FIRST: Duration = Duration::from_secs(1);

/// TCP on all hosts.
#[derive(Debug)]
pub(super) struct Tcp {
    connections: TcpConnections,
    exporters: Chance,
    connect_timeout: Duration,
    /// The time after which a sender without an acknowledgement gives up.
    stream_timeout: Duration,
}

/// The moment at which waiting segments go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resume {
    /// They go on when the timer of the sender fires next. Its pause has grown in the meantime.
    AfterBackoff,
    AtOnce,
}

// Called on behalf of the process at one end.
impl Tcp {
    pub(super) fn new(seed: u64, options: &NetworkOptions) -> Self {
        Self {
            connections: TcpConnections::default(),
            exporters: Chance::new(seed, "exporters"),
            connect_timeout: options.connect_timeout,
            stream_timeout: options.stream_timeout,
        }
    }

    pub(super) fn dial(
        &mut self,
        medium: &mut Medium<'_>,
        node: NodeId,
        link: LinkId,
        addr: SocketAddr,
    ) {
        let timeout = medium.queue.now() + self.connect_timeout;
        let holder = medium.hosts.holder(addr);
        let is_rejected = holder.is_some_and(|holder| medium.fabric.rejects(node, holder));
        let is_there = |holder: &NodeId| !is_rejected && medium.hosts[*holder].is_reachable;
        let Some(listener) = holder.filter(is_there) else {
            let answer = Input::Answer(medium.hosts[node].lives, Answer::NobodyThere(link));
            let at = if is_rejected {
                medium.queue.now()
            } else {
                timeout
            };
            return medium.queue.push(at, Occurrence::Input(node, answer));
        };
        let exporter = self.exporters.bytes();
        let connection = self.connections.insert((node, link), listener, exporter);
        let timeout_event = Occurrence::ConnectTimeout(connection);
        medium.queue.push(timeout, timeout_event);
        self.send_step(medium, EndId::dialer(connection).other(), SYN);
    }

    pub(super) fn send_frame(
        &mut self,
        medium: &mut Medium<'_>,
        node: NodeId,
        link: LinkId,
        frame: &Frame,
    ) {
        if let Some(end) = self.connections.find(node, link) {
            self.send(medium, end.other(), frame_segment(frame));
        }
    }

    /// Closes an end. The other end learns that after all segments that were sent before.
    pub(super) fn close(&mut self, medium: &mut Medium<'_>, node: NodeId, link: LinkId) {
        if let Some(end) = self.connections.find(node, link) {
            self.connections.remove_name(end);
            self.shut(medium, end);
        }
    }

    /// Closes the connections of a process that has ended.
    pub(super) fn close_all(&mut self, medium: &mut Medium<'_>, node: NodeId) {
        for end in self.connections.end_process(node) {
            self.shut(medium, end);
        }
    }

    /// Forgets the connections of a host that has vanished. The other ends do not learn that.
    pub(super) fn forget_all(&mut self, node: NodeId) {
        for end in self.connections.end_process(node) {
            self.connections.forget(end);
        }
    }
}

#[cfg(test)]
impl Tcp {
    pub(super) const fn connections_mut(&mut self) -> &mut TcpConnections {
        &mut self.connections
    }
}

// Called when an event of a connection happens.
impl Tcp {
    /// Handles a segment that reaches a host. Returns the input for the process there.
    ///
    /// The kernel answers a SYN even for a paused process, and resets a connection whose end is
    /// forgotten. The process handles everything else. A host that has vanished answers nothing.
    pub(super) fn arrive(
        &mut self,
        medium: &mut Medium<'_>,
        to: EndId,
        segment: Segment,
    ) -> Option<(NodeId, Input)> {
        let end = self.connections.end_mut(to)?;
        let (node, is_forgotten) = (end.node, end.is_forgotten);
        let is_reachable = medium.hosts[node].is_reachable;
        match segment {
            Segment::Handshake(SYN, _) if !is_reachable => end.forget(),
            segment if !is_reachable => {
                end.waiting.push(segment);
                self.await_acknowledgement(medium, to);
            }
            _ if is_forgotten => self.send(medium, to.other(), Segment::Reset),
            Segment::Handshake(SYN, _) => match medium.hosts.process(node) {
                Some(_) => self.send_step(medium, to.other(), SYN_ACK),
                None => self.refuse(medium, to, Code::Unreachable),
            },
            segment => return Some((node, Input::Segment(to, segment))),
        }
        None
    }

    /// Returns both ends of each connection of a node, in the order of dialling.
    pub(super) fn ends_of(&self, node: NodeId) -> Vec<EndId> {
        let ends = self.connections.of(node).into_iter();
        ends.flat_map(|end| [end, end.other()]).collect()
    }

    /// Returns the nodes at both ends, first the one at the other end, or `None` if this end is
    /// closed.
    pub(super) fn nodes_if_open(&self, to: EndId) -> Option<(NodeId, NodeId)> {
        let is_closed = self.connections.end(to)?.phase == Phase::Closed;
        self.connections.nodes(to).filter(|_| !is_closed)
    }

    /// Handles a segment that a process receives. Returns the event for the process.
    pub(super) fn receive(
        &mut self,
        medium: &mut Medium<'_>,
        to: EndId,
        segment: Segment,
    ) -> Option<StreamEvent> {
        match segment {
            Segment::End => self.lose(medium, to, LinkChange::Ended),
            Segment::Frame(_, bytes) => self.receive_frame(medium, to, &bytes),
            Segment::Handshake(step, _) => self.shake_hands(medium, to, step),
            Segment::Refusal(code) => self.lose(medium, to, LinkChange::Failed(code)),
            Segment::Reset => self.lose(medium, to, LOST),
        }
    }

    /// Ends an end with this change. Returns the event for its process.
    pub(super) fn lose(
        &mut self,
        medium: &mut Medium<'_>,
        end: EndId,
        change: LinkChange,
    ) -> Option<StreamEvent> {
        let is_open = self.connections.end(end)?.phase == Phase::Open;
        if is_open && matches!(change, LinkChange::Failed(_)) {
            return None; // The dial timed out while the process stood still, and succeeded before.
        }
        let lost = self.tell_lost(end, change);
        self.shut(medium, end);
        lost
    }

    /// Forgets an end that has waited too long for an acknowledgement. Returns the event for its
    /// process.
    pub(super) fn time_out(&mut self, end: EndId) -> Option<StreamEvent> {
        let lost = self.tell_lost(end, LOST);
        self.connections.forget(end);
        lost
    }

    /// Handles the time limit of a dial. Returns the input for the dialer, if it still waits.
    pub(super) fn connect_timeout(&mut self, connection: ConnectionId) -> Option<(NodeId, Input)> {
        let end = EndId::dialer(connection);
        let dialer = self.connections.end(end)?;
        let is_opening = dialer.phase == Phase::Opening;
        let silence = Segment::Refusal(Code::Unreachable);
        is_opening.then_some((dialer.node, Input::Segment(end, silence)))
    }

    /// Makes the sender to an end give up if nothing was acknowledged since this time. Returns the
    /// input for the sender. A dialer does not give up here, because it has a time limit of its
    /// own.
    pub(super) fn stream_timeout(
        &mut self,
        medium: &mut Medium<'_>,
        to: EndId,
        since: Timestamp,
    ) -> Option<(NodeId, Input)> {
        let sender = self.connections.end(to.other())?;
        let (node, is_opening) = (sender.node, sender.phase == Phase::Opening);
        let end = self.connections.end_mut(to)?;
        if end.unacknowledged_since != Some(since) {
            return None;
        }
        if to.side == Side::Listener && is_opening {
            end.unacknowledged_since = None;
            self.await_acknowledgement(medium, to);
            return None;
        }
        end.waiting.clear();
        Some((node, Input::TimedOut(to.other())))
    }

    /// Continues the connections whose path is open again. With [`Resume::AtOnce`], waiting
    /// segments are sent at once. Otherwise they wait for the sender's next timer, at most as long
    /// as they have already waited.
    pub(super) fn resume(&mut self, medium: &mut Medium<'_>, resume: Resume) {
        for to in self.connections.unacknowledged() {
            if let Some((from, recipient)) = self.connections.nodes(to)
                && reaches(medium, from, recipient)
            {
                self.send_again(medium, to, from, resume);
            }
        }
    }
}

// Segments on their way.
impl Tcp {
    /// Sends a segment to this end.
    pub(super) fn send(&mut self, medium: &mut Medium<'_>, to: EndId, segment: Segment) {
        if let Some((from, _)) = self.connections.nodes(to) {
            let (kind, len) = (segment.kind(), segment.len());
            medium.fabric.count_sent(from, kind, len);
            self.carry(medium, to, segment);
        }
    }

    /// Schedules the arrival of a segment, or keeps the segment while it cannot arrive.
    fn carry(&mut self, medium: &mut Medium<'_>, to: EndId, segment: Segment) {
        let stream_timeout = self.stream_timeout;
        let Some((from, recipient)) = self.connections.nodes(to) else {
            return;
        };
        let Some(end) = self.connections.end_mut(to) else {
            return;
        };
        // Later segments stay behind segments that wait.
        let may_leave = end.waiting.is_empty() && reaches(medium, from, recipient);
        let at = match may_leave {
            true => arrival(medium, (from, recipient), &segment, stream_timeout),
            false => None,
        };
        let is_heard_of = at.is_some() && !medium.fabric.is_stalled(recipient, from);
        let (now, at) = (medium.queue.now(), at.map(|at| end.arrival(at)));
        medium.transcript.sent(Sent {
            at: now,
            from,
            to: recipient,
            kind: segment.kind(),
            len: segment.len(),
            fate: at.map_or(Fate::Waits, |at| Fate::Arrives(at.saturating_since(now))),
        });
        match at {
            None => end.waiting.push(segment),
            Some(at) => medium.queue.push(at, Occurrence::Segment(to, segment)),
        }
        if !is_heard_of {
            self.await_acknowledgement(medium, to);
        }
    }

    fn receive_frame(
        &mut self,
        medium: &mut Medium<'_>,
        to: EndId,
        bytes: &[u8],
    ) -> Option<StreamEvent> {
        let (header, payload) = bytes
            .split_first_chunk::<FRAME_HEADER_LEN>()
            .expect("we encoded it");
        let frame = FrameHeader::decode(header)
            .and_then(|header| Frame::decode(header, payload))
            .expect("what we encode, we decode");
        if let Some(link) = self.connections.end(to)?.link {
            return Some(StreamEvent::Frame(link, frame));
        }
        // The dialer uses plaintext, and the listener TLS.
        self.say_refused(medium, to, Code::SecurityMismatch);
        self.lose(medium, to, LOST)
    }

    /// Records that a segment to this end is not acknowledged for now.
    fn await_acknowledgement(&mut self, medium: &mut Medium<'_>, to: EndId) {
        let now = medium.queue.now();
        let timeout = now + self.stream_timeout;
        if let Some(end) = self.connections.end_mut(to)
            && end.await_acknowledgement(now)
        {
            let event = Occurrence::StreamTimeout(to, now);
            medium.queue.push(timeout, event);
        }
    }

    fn send_again(&mut self, medium: &mut Medium<'_>, to: EndId, from: NodeId, resume: Resume) {
        let (now, longest) = (medium.queue.now(), self.stream_timeout);
        let Some(end) = self.connections.end_mut(to) else {
            return;
        };
        let waiting = std::mem::take(&mut end.waiting);
        let Some(since) = end.unacknowledged_since.take() else {
            return;
        };
        let late = match resume {
            Resume::AfterBackoff => {
                let waited = now.saturating_since(since);
                medium.fabric.draw_backoff(from, waited.min(longest))
            }
            Resume::AtOnce => Duration::ZERO,
        };
        end.arrival(now + late);
        for segment in waiting {
            self.carry(medium, to, segment);
        }
    }
}

// Ends.
impl Tcp {
    /// Closes an end. The other end learns that, unless it is closed too.
    fn shut(&mut self, medium: &mut Medium<'_>, end: EndId) {
        if self.connections.close(end) {
            self.send(medium, end.other(), Segment::End);
        }
    }

    /// Returns the event for the process whose end has ended, unless its core already knows that.
    /// Removes the name of the end.
    fn tell_lost(&mut self, end: EndId, change: LinkChange) -> Option<StreamEvent> {
        let phase = self.connections.end(end)?.phase;
        let link = self.connections.remove_name(end)?;
        let change = match (phase, change) {
            (Phase::Closed, _) => return None,
            (Phase::Opening, LinkChange::Closed(_) | LinkChange::Ended) => {
                LinkChange::Failed(Code::Unreachable)
            }
            _ => change,
        };
        Some(StreamEvent::Link(link, change))
    }
}

fn frame_segment(frame: &Frame) -> Segment {
    // A real driver would close the connection. Here, that would hide a fault of the protocol.
    let bytes = frame.encode().expect("a node splits or cuts long frames");
    Segment::Frame(Kind::of_frame(frame), bytes)
}

/// Returns whether segments of a connection can reach a node now.
pub(super) fn reaches(medium: &Medium<'_>, from: NodeId, to: NodeId) -> bool {
    medium.hosts[to].is_reachable && !medium.fabric.is_stalled(from, to)
}

/// Returns when a segment arrives, after all repetitions of its packets, or `None` if that takes
/// longer than the sender waits.
fn arrival(
    medium: &mut Medium<'_>,
    (from, to): (NodeId, NodeId),
    segment: &Segment,
    stream_timeout: Duration,
) -> Option<Timestamp> {
    let retransmit = match segment {
        Segment::Handshake(SYN | SYN_ACK, _) => RETRANSMIT_FIRST,
        _ => RETRANSMIT,
    };
    // Nodes with TLS send their bytes in records.
    let records = match segment {
        Segment::Frame(_, bytes) if medium.hosts[from].is_tls() => records_len(bytes.len()),
        _ => 0,
    };
    let (now, len) = (medium.queue.now(), segment.len() + records);
    let waits = (retransmit, stream_timeout);
    medium.fabric.send_segment(now, (from, to), len, waits)
}

/// Returns the facts that a node learns about a connection from TLS.
fn channel(
    medium: &Medium<'_>,
    (node, peer): (NodeId, NodeId),
    side: Side,
    exporter: [u8; 32],
) -> LinkSecurity {
    let (node, peer) = (&medium.hosts[node], &medium.hosts[peer]);
    if !node.is_tls() {
        return LinkSecurity::Plain;
    }
    let is_shown = side == Side::Dialer || node.asks_for_certificate();
    let shown = peer.credentials().map(Credentials::leaf);
    LinkSecurity::Tls {
        exporter,
        peer_leaf: shown.filter(|_| is_shown),
        our_leaf: node.credentials().map(Credentials::leaf),
    }
}
