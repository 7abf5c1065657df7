//! Simulates port checks, which open a TCP connection just to see whether a process is listening.
//!
//! ```text
//! node                                host
//!   | SYN ----------------------------> |   a process, even a paused one: SYN-ACK
//!   | <-------------------- SYN-ACK, RST |   no process: RST
//! ```
//!
//! The check times out if the host has vanished or the path is cut. Losing a single packet has the
//! same effect, since a SYN is only retransmitted after a second. A firewall that rejects
//! connections refuses the check immediately.
//!
//! Like the real driver, the node holds an accepted connection open for the requested time. If the
//! listener closes during that time, the node tries once more.

use std::net::SocketAddr;
use std::time::Duration;

use super::input::{DriverResponse, NodeInput, PortCheckSyn, ScheduledEvent};
use super::net_context::NetContext;
use super::tcp::is_path_open;
use crate::model::fabric::SYN_RETRANSMIT_TIMEOUT;
use crate::model::nodes::NodeId;
use crate::model::traffic::PacketKind;
use crate::transcript::{PacketOutcome, SentPacket};
use phalanx_common::Timestamp;
use phalanx_gossip::swim::{PORT_CHECK_TIMEOUT, PortState};

impl PortCheckSyn {
    /// Starts a port check. The node always receives exactly one result.
    pub(crate) fn begin(
        net: &mut NetContext<'_>,
        node: NodeId,
        seq: u64,
        addr: SocketAddr,
        wait: Duration,
    ) {
        let now = net.queue.now();
        let process_number = net.hosts[node].starts;
        let deadline = now + PORT_CHECK_TIMEOUT;
        let Some(host) = net.hosts.node_at(addr) else {
            let response = DriverResponse::PortChecked {
                host: None,
                seq,
                state: PortState::NoResponse,
            };
            let input = NodeInput::Response(process_number, response);
            return net.queue.push(deadline, ScheduledEvent::Input(node, input));
        };
        let check = Self {
            node,
            process_number,
            seq,
            host,
            deadline,
            wait,
        };
        check.dial(net);
    }

    fn dial(self, net: &mut NetContext<'_>) {
        if net.fabric.rejects(self.node, self.host) {
            let now = net.queue.now();
            return self.respond(net, now, PortState::Refused);
        }
        match self.send(net, self.node, self.host) {
            Some(at) => net.queue.push(at, ScheduledEvent::PortCheck(self)),
            None => self.respond(net, self.deadline, PortState::NoResponse),
        }
    }

    /// Handles the SYN arriving at the host, whose kernel responds immediately.
    pub(crate) fn arrive(self, net: &mut NetContext<'_>) {
        if !net.hosts[self.host].is_reachable {
            return self.respond(net, self.deadline, PortState::NoResponse);
        }
        let closes_at = self.listener_closes_at(net);
        match self.send(net, self.host, self.node) {
            None => self.respond(net, self.deadline, PortState::NoResponse),
            Some(at) if closes_at <= net.queue.now() => self.respond(net, at, PortState::Refused),
            Some(at) if self.wait.is_zero() => self.respond(net, at, PortState::Open),
            Some(at) => {
                let ends_at = closes_at.clamp(at, at + self.wait);
                net.queue
                    .push(ends_at, ScheduledEvent::PortCheckWaited(self));
            }
        }
    }

    /// Reports the port as open, or retries if the host has reset the connection.
    pub(crate) fn finish_wait(mut self, net: &mut NetContext<'_>) {
        let now = net.queue.now();
        if self.listener_closes_at(net) > now || !is_path_open(net, self.node, self.host) {
            return self.respond(net, now, PortState::Open);
        }
        self.deadline = now + PORT_CHECK_TIMEOUT;
        self.wait = Duration::ZERO;
        self.dial(net);
    }

    fn listener_closes_at(self, net: &NetContext<'_>) -> Timestamp {
        match net.hosts.process(self.host) {
            Some(_) => Timestamp::MAX,
            None => net.hosts[self.host].listens_until,
        }
    }

    /// Sends a segment and returns its arrival time, or `None` if it would miss the deadline.
    fn send(self, net: &mut NetContext<'_>, from: NodeId, to: NodeId) -> Option<Timestamp> {
        let now = net.queue.now();
        let at = if is_path_open(net, from, to) {
            net.fabric
                .send_segment(now, from, to, 0, SYN_RETRANSMIT_TIMEOUT, PORT_CHECK_TIMEOUT)
        } else {
            None
        };
        let at = at.filter(|at| *at <= self.deadline);
        net.fabric.count_sent(from, PacketKind::Control, 0);
        net.transcript.record_sent(SentPacket {
            at: now,
            from,
            to,
            kind: PacketKind::Control,
            len: 0,
            outcome: at.map_or(PacketOutcome::Lost, |at| {
                PacketOutcome::Arrives(at.saturating_since(now))
            }),
        });
        at
    }

    fn respond(self, net: &mut NetContext<'_>, at: Timestamp, state: PortState) {
        let response = DriverResponse::PortChecked {
            host: Some(self.host),
            seq: self.seq,
            state,
        };
        let input = NodeInput::Response(self.process_number, response);
        net.queue.push(at, ScheduledEvent::Input(self.node, input));
    }
}
