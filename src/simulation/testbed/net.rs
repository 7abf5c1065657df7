//! The hosts and in-flight packets behind a [`Testbed`](super::Testbed).
//!
//! As in the state machine simulator, [`NetworkFabric`] and [`TcpFlow`] decide whether and when
//! each packet arrives. From a node's point of view, sockets behave as they do on Linux:
//!
//! * Connecting to a closed port is refused immediately, while connecting over a cut path gets no
//!   response.
//! * Closing a socket resets the connection if there is unread data, or if more data arrives later.
//! * The kernel keeps accepting connections, data and datagrams while a process is paused.
//!
//! TCP windows and acknowledgements aren't modelled, so a one-way cut only stalls traffic in that
//! direction.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;
use tokio::sync::mpsc::{Sender, UnboundedSender};
use tokio::time::Instant;

use super::address_table::AddressTable;
use super::nodes::RunningNodes;
use crate::model::ca::{CertValidity, CertificateAuthority, NodeCertificate};
use crate::model::fabric::{NetworkFabric, RETRANSMIT_TIMEOUT, SYN_RETRANSMIT_TIMEOUT};
use crate::model::fault_rule::{FaultRule, RuleId};
use crate::model::link::LinkConfig;
use crate::model::nodes::NodeId;
use crate::model::rng::SimRng;
use crate::model::tcp::{RetransmitMode, SegmentInfo, TcpEndpointId, TcpFlow, TcpTable};
use crate::model::traffic::PacketKind;
use crate::transcript::{ProcessState, Transcript, TranscriptDetail};
use phalanx_common::Timestamp;
use phalanx_gossip::member::MemberId;
use phalanx_node::runtime::traits::NodeChange;

/// The wall-clock time at the start of every run.
const START: Timestamp = Timestamp::from_secs(1_800_000_000);
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(365 * 86_400);
/// The port that every member listens on.
const PORT: u16 = 26_502;
/// How long a sender keeps retransmitting without an ack. This is the Linux default.
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(924);

pub(super) struct SimNet {
    started: Instant,
    authority: CertificateAuthority,
    fabric: NetworkFabric<InFlightPacket>,
    pub(super) transcript: Transcript,
    pub(super) running: RunningNodes,
    pub(super) addresses: AddressTable,
    hosts: Vec<TestbedHost>,
    connections: TcpTable<SocketState>,
    in_flight: BTreeMap<(Timestamp, u64), InFlightPacket>,
    sent: u64,
    /// Wakes the delivery task when the next arrival moves earlier.
    pub(super) rescheduled: Arc<Notify>,
}

struct TestbedHost {
    certificate: NodeCertificate,
    random: SimRng,
    last_port: u16,
    listeners: BTreeMap<u16, UnboundedSender<(TcpEndpointId, ChunkReceiver, SocketAddr)>>,
    udp_sockets: BTreeMap<u16, Sender<(SocketAddr, Vec<u8>)>>,
    /// Sockets left behind by a killed process, and whether each had unread data.
    pending_closes: Option<BTreeMap<TcpEndpointId, bool>>,
}

/// One end of a connection, including the segments on their way to it.
struct SocketState {
    reader: UnboundedSender<StreamChunk>,
    is_closed: bool,
    inbound: TcpFlow<StreamChunk>,
    route: DialedRoute,
}

/// The dialing host, its source address and the address it dialed.
type DialedRoute = (NodeId, IpAddr, IpAddr);

/// A chunk of stream data. An empty chunk signals EOF, and an error resets the connection.
pub(super) type StreamChunk = Result<Bytes, ErrorKind>;
pub(super) type ChunkReceiver = tokio::sync::mpsc::UnboundedReceiver<StreamChunk>;

struct InFlightDatagram {
    from: SocketAddr,
    to: (NodeId, u16),
    payload: Vec<u8>,
}

enum InFlightPacket {
    Datagram(InFlightDatagram),
    Segment(TcpEndpointId, StreamChunk),
}

// Hosts.
impl SimNet {
    /// Creates an empty network that follows the current runtime's virtual clock.
    pub(super) fn new(seed: u64) -> Self {
        Self {
            started: Instant::now(),
            authority: CertificateAuthority::new(seed, "testbed", validity()),
            fabric: NetworkFabric::new(seed, LinkConfig::LAN),
            transcript: Transcript::new(seed, START, TranscriptDetail::Packets),
            running: RunningNodes::default(),
            addresses: AddressTable::default(),
            hosts: Vec::new(),
            connections: TcpTable::default(),
            in_flight: BTreeMap::new(),
            sent: 0,
            rescheduled: Arc::default(),
        }
    }

    /// Returns a member's host, creating it on first use.
    pub(super) fn host(&mut self, id: &MemberId) -> NodeId {
        if let Some(known) = self.find(id.as_str()) {
            return known;
        }
        let node = NodeId(u32::try_from(self.hosts.len()).expect("too many hosts"));
        let ip = self.addr(node).ip().to_string();
        self.hosts.push(TestbedHost {
            certificate: self.authority.issue(id.as_str(), validity(), &[&ip]),
            random: SimRng::new(self.transcript.seed(), &format!("randomness of {id}")),
            last_port: PORT,
            listeners: BTreeMap::new(),
            udp_sockets: BTreeMap::new(),
            pending_closes: None,
        });
        self.addresses.add_host(self.addr(node).ip());
        self.transcript.add_node(id);
        self.fabric.add_host(id.as_str());
        node
    }

    pub(super) fn find(&self, id: &str) -> Option<NodeId> {
        self.transcript.find(id)
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        (0..).map(NodeId).take(self.hosts.len())
    }

    /// Returns a host's initial address, with the member port. Addresses are assigned from 10.0.0.1
    /// upwards.
    pub(super) fn addr(&self, node: NodeId) -> SocketAddr {
        let [_, b, c, d] = (node.0 + 1).to_be_bytes();
        SocketAddr::from(([10, b, c, d], PORT))
    }

    pub(super) fn certificate(&self, node: NodeId) -> &NodeCertificate {
        &self.hosts[node.index()].certificate
    }

    pub(super) fn random_bytes(&mut self, node: NodeId) -> [u8; 32] {
        self.hosts[node.index()].random.bytes()
    }

    pub(super) fn record_activity(&mut self, node: NodeId, activity: ProcessState, text: &str) {
        self.transcript
            .record_node_event(self.now(), node, Some(activity), text);
    }

    pub(super) fn record_host_event(&mut self, node: NodeId, text: &str) {
        self.transcript
            .record_node_event(self.now(), node, None, text);
    }

    pub(super) fn observe(&mut self, node: NodeId, change: NodeChange<'_>) {
        let now = self.now();
        match change {
            NodeChange::Started(_) => {
                let ip = self.addr(node).ip();
                self.addresses.processes.record_start(now, node, ip);
            }
            NodeChange::Stopped => self.addresses.processes.record_end(now, node),
            _ => {}
        }
        self.running.apply(now, node, change, &mut self.transcript);
    }

    /// Closes a terminating process's ports so that it can't send anything more.
    pub(super) fn close_ports(&mut self, node: NodeId, text: &str) {
        self.record_activity(node, ProcessState::Down, text);
        self.running.remove(node);
        self.addresses.processes.record_end(self.now(), node);
        let host = &mut self.hosts[node.index()];
        host.listeners.clear();
        host.udp_sockets.clear();
    }

    /// Keeps a process's connections open until [`Self::close_sockets`], since tokio drops a
    /// runtime's tasks in a nondeterministic order.
    pub(super) fn defer_closes(&mut self, node: NodeId) {
        self.hosts[node.index()].pending_closes = Some(BTreeMap::new());
    }

    /// Closes a terminated process's connections in a deterministic order.
    pub(super) fn close_sockets(&mut self, node: NodeId) {
        for (end, is_unread) in self.hosts[node.index()]
            .pending_closes
            .take()
            .into_iter()
            .flatten()
        {
            self.close(end, is_unread);
        }
    }

    /// Returns the source address and the receiving host for packets sent to `target`.
    pub(super) fn route(&self, from: NodeId, target: IpAddr) -> Option<(IpAddr, NodeId)> {
        let source = self.addresses.source(from, target)?;
        Some((source, self.addresses.recipient(from, source, target)?))
    }

    /// Returns whether both ends of a connection still have their addresses and routes.
    fn is_routed(&self, end: &SocketState) -> bool {
        let (dialer, source, target) = end.route;
        let host = self.addresses.recipient(dialer, source, target);
        let listener = if end.inbound.to == dialer {
            end.inbound.from
        } else {
            end.inbound.to
        };
        host == Some(listener) && self.addresses.has_route(listener)
    }

    /// Picks the address to bind. Port 0 selects a free port, and if the host doesn't own the IP,
    /// the host's initial address is used instead.
    fn open_port(&mut self, node: NodeId, mut addr: SocketAddr) -> SocketAddr {
        if !addr.ip().is_unspecified() && !self.addresses.ips(node).contains(&addr.ip()) {
            addr.set_ip(self.addr(node).ip());
        }
        if addr.port() == 0 {
            let host = &mut self.hosts[node.index()];
            host.last_port += 1;
            addr.set_port(host.last_port);
        }
        addr
    }
}

// Time and faults.
impl SimNet {
    /// Returns the current time in whole milliseconds, which is the precision to which all runtimes
    /// agree.
    pub(super) fn now(&self) -> Timestamp {
        let elapsed = self.started.elapsed().as_millis();
        START + Duration::from_millis(u64::try_from(elapsed).unwrap_or(u64::MAX))
    }

    /// Delivers all packets that are due and returns when the next packet is due.
    pub(super) fn deliver(&mut self) -> Option<Instant> {
        let now = self.now();
        while let Some(entry) = self
            .in_flight
            .first_entry()
            .filter(|entry| entry.key().0 <= now)
        {
            match entry.remove() {
                InFlightPacket::Datagram(datagram) => {
                    let (node, port) = datagram.to;
                    if let Some(socket) = self.hosts[node.index()].udp_sockets.get(&port) {
                        // Like the kernel, drop the new datagram if the buffer is full.
                        let _ = socket.try_send((datagram.from, datagram.payload));
                    }
                }
                InFlightPacket::Segment(to, segment) => self.arrive(to, segment),
            }
        }
        let ((at, _), _) = self.in_flight.first_key_value()?;
        Some(self.started + at.saturating_since(START))
    }

    /// Adds a rule that the transcript calls `name`, if there is one.
    pub(super) fn add_rule(&mut self, rule: FaultRule, name: Option<&str>) -> RuleId {
        let now = self.now();
        self.fabric.add_rule(now, rule, name, &mut self.transcript)
    }

    /// Records that `rule` will be removed `duration` from now.
    pub(super) fn set_rule_duration(&mut self, rule: RuleId, duration: Duration) {
        self.fabric.set_rule_end(rule, self.now() + duration);
    }

    #[cfg(test)]
    pub(super) fn set_link(&mut self, from: NodeId, to: NodeId, link: LinkConfig) {
        self.fabric.set_link(from, to, link);
    }

    pub(super) fn rules(&self) -> impl Iterator<Item = (RuleId, &FaultRule)> {
        self.fabric.rules()
    }

    /// Drops all future segments on a host's current connections. Returns `true` if any of them was
    /// still working.
    pub(super) fn blackhole(&mut self, node: NodeId) -> bool {
        self.record_host_event(node, "has all its connections blackholed");
        let ends = self.connections.ends(|SocketState { inbound, .. }| {
            !inbound.is_blackholed && [inbound.from, inbound.to].contains(&node)
        });
        for end in &ends {
            if let Some(end) = self.connections.end_mut(*end) {
                end.inbound.is_blackholed = true;
            }
        }
        !ends.is_empty()
    }

    pub(super) fn remove_rule(&mut self, rule: RuleId) {
        let now = self.now();
        let removed = self.fabric.remove_rule(now, rule, &mut self.transcript);
        let Some((effect, datagrams)) = removed else {
            return;
        };
        for (delay, arrival) in datagrams {
            self.push(now + delay, arrival);
        }
        self.resume_connections(RetransmitMode::after(effect));
    }

    /// Retransmits stalled segments whose path has cleared.
    pub(super) fn resume_connections(&mut self, mode: RetransmitMode) {
        let now = self.now();
        let can_resume = |end @ SocketState { inbound, .. }: &SocketState| {
            !inbound.waiting.is_empty()
                && !self.fabric.is_stalled(inbound.from, inbound.to)
                && self.is_routed(end)
        };
        for to in self.connections.ends(can_resume) {
            let Some(end) = self.connections.end_mut(to) else {
                continue;
            };
            for segment in end
                .inbound
                .resume(now, mode, TCP_USER_TIMEOUT, &mut self.fabric)
            {
                self.send(to, segment);
            }
        }
    }

    fn push(&mut self, at: Timestamp, arrival: InFlightPacket) {
        let first = self.in_flight.first_key_value();
        if first.is_none_or(|((first, _), _)| at < *first) {
            self.rescheduled.notify_one();
        }
        self.in_flight.insert((at, self.sent), arrival);
        self.sent += 1;
    }
}

// Datagrams.
impl SimNet {
    /// Binds a UDP socket and returns its address. Fails if the port is in use.
    pub(super) fn bind(
        &mut self,
        node: NodeId,
        addr: SocketAddr,
        socket: Sender<(SocketAddr, Vec<u8>)>,
    ) -> Result<SocketAddr, ErrorKind> {
        let addr = self.open_port(node, addr);
        let sockets = &mut self.hosts[node.index()].udp_sockets;
        sockets.retain(|_, socket| !socket.is_closed());
        if sockets.contains_key(&addr.port()) {
            return Err(ErrorKind::AddrInUse);
        }
        sockets.insert(addr.port(), socket);
        Ok(addr)
    }

    pub(super) fn send_datagram(
        &mut self,
        node: NodeId,
        mut from: SocketAddr,
        to: SocketAddr,
        payload: &[u8],
    ) {
        // A killed process's node still tries to announce its departure, but its socket is gone.
        let is_open = self.hosts[node.index()]
            .udp_sockets
            .contains_key(&from.port());
        let now = self.now();
        if from.ip().is_unspecified()
            && let Some(source) = self.addresses.source(node, to.ip())
        {
            from.set_ip(source);
        }
        let host = self.addresses.recipient(node, from.ip(), to.ip());
        let Some(recipient) = host.filter(|_| is_open) else {
            return;
        };
        let kind = match PacketKind::of_datagram(payload) {
            // Real nodes never send malformed gossip, so this must be a QUIC packet.
            PacketKind::Malformed => PacketKind::Application,
            kind => kind,
        };
        let (held_by, copies) = self.fabric.send_datagram(
            now,
            node,
            recipient,
            kind,
            payload.to_vec(),
            &mut self.transcript,
        );
        for (at, payload) in copies {
            let datagram = InFlightDatagram {
                from,
                to: (recipient, to.port()),
                payload,
            };
            let arrival = InFlightPacket::Datagram(datagram);
            match held_by {
                Some(rule) => self.fabric.hold(rule, at.saturating_since(now), arrival),
                None => self.push(at, arrival),
            }
        }
    }
}

// Connections.
impl SimNet {
    /// Binds a TCP listener and returns its address. Fails if the port is in use.
    pub(super) fn listen(
        &mut self,
        node: NodeId,
        addr: SocketAddr,
        listener: UnboundedSender<(TcpEndpointId, ChunkReceiver, SocketAddr)>,
    ) -> Result<SocketAddr, ErrorKind> {
        let addr = self.open_port(node, addr);
        let listeners = &mut self.hosts[node.index()].listeners;
        listeners.retain(|_, listener| !listener.is_closed());
        if listeners.contains_key(&addr.port()) {
            return Err(ErrorKind::AddrInUse);
        }
        listeners.insert(addr.port(), listener);
        Ok(addr)
    }

    /// Sends a SYN. Returns the delays for the SYN and its response, or `None` if either is lost.
    pub(super) fn send_syn(
        &mut self,
        node: NodeId,
        to: SocketAddr,
    ) -> Result<Option<(Duration, Duration)>, ErrorKind> {
        let now = self.now();
        let route = self.route(node, to.ip());
        let Some((_, host)) = route.filter(|(_, host)| self.addresses.has_route(*host)) else {
            return Ok(None);
        };
        if self.fabric.rejects(node, host) {
            return Err(ErrorKind::ConnectionRefused);
        }
        let mut delay = |from, to| {
            // Send the segment only once, since the dialer does its own retrying.
            let at = self.fabric.send_segment(
                now,
                from,
                to,
                0,
                SYN_RETRANSMIT_TIMEOUT,
                SYN_RETRANSMIT_TIMEOUT,
            )?;
            let is_stalled = self.fabric.is_stalled(from, to);
            (!is_stalled).then(|| at.saturating_since(now))
        };
        Ok(delay(node, host).zip(delay(host, node)))
    }

    /// Establishes a connection and returns the dialer's end, or `None` if nothing is listening.
    pub(super) fn connect(
        &mut self,
        node: NodeId,
        to: SocketAddr,
    ) -> Option<(TcpEndpointId, ChunkReceiver)> {
        let (source, host) = self.route(node, to.ip())?;
        let from = self.open_port(node, SocketAddr::new(source, 0));
        let route = (node, source, to.ip());
        let listener = self.hosts[host.index()]
            .listeners
            .get(&to.port())
            .filter(|listener| !listener.is_closed())?;
        let (near, arriving) = SocketState::new(node, host, route);
        let (far, accepted) = SocketState::new(host, node, route);
        let dialer = TcpEndpointId::dialer(self.connections.insert(near, far));
        listener.send((dialer.other(), accepted, from)).ok()?;
        Some((dialer, arriving))
    }

    /// Sends a segment to the peer of `from`.
    pub(super) fn send_from(&mut self, from: TcpEndpointId, segment: StreamChunk) {
        self.send(from.other(), segment);
    }

    /// Sends a segment to `to`, queueing it while the path is blocked.
    fn send(&mut self, to: TcpEndpointId, segment: StreamChunk) {
        let now = self.now();
        let end = self.connections.end(to);
        let is_reachable = end.is_some_and(|end| self.is_routed(end));
        let Some(SocketState { inbound, .. }) = self.connections.end_mut(to) else {
            return;
        };
        let transmission = SegmentInfo {
            kind: PacketKind::Application,
            len: segment.as_ref().map_or(0, Bytes::len),
            // A real node's data already includes the TLS record overhead.
            records_len: 0,
            retransmit: RETRANSMIT_TIMEOUT,
            timeout: TCP_USER_TIMEOUT,
            is_reachable,
        };
        let arrival = inbound.transmit(
            now,
            segment,
            transmission,
            &mut self.fabric,
            &mut self.transcript,
        );
        if let Some((at, segment)) = arrival {
            self.push(at, InFlightPacket::Segment(to, segment));
        } else {
            inbound.await_ack(now);
        }
    }

    fn arrive(&mut self, to: TcpEndpointId, segment: StreamChunk) {
        let is_data = segment.as_ref().is_ok_and(|bytes| !bytes.is_empty());
        // Retransmissions can delay a segment by seconds, so it may arrive after a blackhole began.
        if let Some(end) = self.connections.end(to)
            && !end.inbound.is_blackholed
            && end.reader.send(segment).is_err()
            && is_data
        {
            self.send_from(to, Err(ErrorKind::ConnectionReset));
        }
    }

    /// Closes a socket the way the kernel does when its last handle is dropped.
    pub(super) fn close(&mut self, id: TcpEndpointId, is_unread: bool) {
        let Some(end) = self.connections.end_mut(id) else {
            return;
        };
        if let Some(pending) = &mut self.hosts[end.inbound.to.index()].pending_closes {
            pending.insert(id, is_unread);
            return;
        }
        end.is_closed = true;
        let last = if is_unread {
            Err(ErrorKind::ConnectionReset)
        } else {
            Ok(Bytes::new())
        };
        self.send_from(id, last);
        self.connections
            .remove_if_closed(id.connection, |end| end.is_closed);
    }
}

impl SocketState {
    fn new(node: NodeId, peer: NodeId, route: DialedRoute) -> (Self, ChunkReceiver) {
        let (reader, arriving) = tokio::sync::mpsc::unbounded_channel();
        let end = Self {
            reader,
            is_closed: false,
            inbound: TcpFlow::new(peer, node),
            route,
        };
        (end, arriving)
    }
}

/// Returns the validity period for all certificates, backdated by an hour to allow for slow clocks.
fn validity() -> CertValidity {
    CertValidity::lasting(START - Duration::from_secs(3_600), CERTIFICATE_LIFETIME)
}
