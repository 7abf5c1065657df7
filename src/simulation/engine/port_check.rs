//! How hosts respond to a [`PortCheckSyn`], a TCP connection that only tests whether a process
//! listens.
//!
//! ```text
//! node                                host
//!   | SYN ----------------------------> |   a process, even a paused one: SYN-ACK
//!   | <-------------------- SYN-ACK, RST |   no process: RST
//! ```
//!
//! The check times out if the host has vanished, the path is cut, or a packet is lost, because a
//! lost SYN is retransmitted only after a second. A firewall that rejects connections refuses this
//! one immediately.

use std::net::SocketAddr;

use super::input::{DriverResponse, NodeInput, PortCheckSyn, ScheduledEvent};
use super::net_context::NetContext;
use super::tcp::is_path_open;
use crate::model::fabric::SYN_RETRANSMIT_TIMEOUT;
use crate::model::nodes::NodeId;
use crate::model::traffic::PacketKind;
use crate::transcript::{PacketOutcome, SentPacket};
use phalanx_gossip::swim::{PORT_CHECK_TIMEOUT, PortState};
use phalanx_time::Timestamp;

impl PortCheckSyn {
    /// Sends the SYN of a node. The node always gets exactly one result.
    pub(crate) fn begin(net: &mut NetContext<'_>, node: NodeId, seq: u64, addr: SocketAddr) {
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
        };
        if net.fabric.rejects(node, host) {
            return check.respond(net, now, PortState::Refused);
        }
        match check.send(net, node, host) {
            Some(at) => net.queue.push(at, ScheduledEvent::PortCheck(check)),
            None => check.respond(net, deadline, PortState::NoResponse),
        }
    }

    /// Handles the SYN at the host, whose kernel responds immediately.
    pub(crate) fn arrive(self, net: &mut NetContext<'_>) {
        if !net.hosts[self.host].is_reachable {
            return self.respond(net, self.deadline, PortState::NoResponse);
        }
        let state = if net.hosts.process(self.host).is_some() {
            PortState::Open
        } else {
            PortState::Refused
        };
        match self.send(net, self.host, self.node) {
            Some(at) => self.respond(net, at, state),
            None => self.respond(net, self.deadline, PortState::NoResponse),
        }
    }

    /// Sends a segment. Returns when it arrives, or `None` if that is too late.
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
