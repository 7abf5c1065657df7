//! Simulated UDP, including an attacker that forges datagrams.
//!
//! The attacker isn't a member, but it can capture every datagram that members send. See
//! [`ForgeryKind`] for the forgeries it supports.

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::input::{NodeInput, ScheduledEvent};
use super::net_context::NetContext;
use crate::model::nodes::NodeId;
use crate::model::rng::SimRng;
use crate::model::traffic::PacketKind;

/// How many captured datagrams the attacker keeps.
const CAPTURED_MAX: usize = 64;
/// The maximum length of a random datagram.
const RANDOM_LEN_MAX: u64 = 1_400;
/// A documentation address (RFC 5737) that no node uses.
const ATTACKER_ADDR: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 66)), 26_502);

/// How a datagram is forged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize, serde::Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ForgeryKind {
    /// Random bytes.
    Random,
    /// A captured datagram, unmodified.
    Replayed,
    /// A captured datagram with one byte changed.
    Corrupted,
    /// A captured datagram cut short.
    Truncated,
}

#[derive(Debug)]
pub(crate) struct UdpStack {
    attacker: Attacker,
    /// Whether the attacker captures members' datagrams.
    eavesdrop: bool,
}

impl UdpStack {
    pub(crate) fn new(seed: u64, eavesdrop: bool) -> Self {
        let attacker = Attacker {
            rng: SimRng::new(seed, "eavesdropper"),
            captured: VecDeque::new(),
        };
        Self {
            attacker,
            eavesdrop,
        }
    }

    /// Forges a datagram. Returns `None` if that requires a captured datagram and there are none
    /// yet.
    pub(crate) fn forge(&mut self, forgery: ForgeryKind) -> Option<NodeInput> {
        let (from, payload) = self.attacker.forge(forgery)?;
        Some(NodeInput::Datagram {
            from,
            kind: PacketKind::of_datagram(&payload),
            payload,
        })
    }

    /// Sends a datagram, dropping it if no node has the address.
    pub(crate) fn send(
        &mut self,
        net: &mut NetContext<'_>,
        from: NodeId,
        to: SocketAddr,
        payload: Vec<u8>,
    ) {
        let Some(recipient) = net.hosts.node_at(to) else {
            return;
        };
        if self.eavesdrop {
            self.attacker.capture(net.hosts[from].addr(), &payload);
        }
        let now = net.queue.now();
        let addr = net.hosts[from].addr();
        let kind = PacketKind::of_datagram(&payload);
        let (held_by, copies) =
            net.fabric
                .send_datagram(now, from, recipient, kind, payload, net.transcript);
        if !net.hosts[recipient].options().local.udp {
            return;
        }
        for (at, payload) in copies {
            let input = NodeInput::Datagram {
                from: addr,
                kind,
                payload,
            };
            let arrival = ScheduledEvent::Input(recipient, input);
            match held_by {
                Some(rule) => net.fabric.hold(rule, at.saturating_since(now), arrival),
                None => net.queue.push(at, arrival),
            }
        }
    }
}

#[derive(Debug)]
struct Attacker {
    rng: SimRng,
    /// Sender addresses and payloads, oldest first.
    captured: VecDeque<(SocketAddr, Box<[u8]>)>,
}

impl Attacker {
    fn capture(&mut self, from: SocketAddr, payload: &[u8]) {
        if self.captured.len() == CAPTURED_MAX {
            self.captured.pop_front();
        }
        self.captured.push_back((from, payload.into()));
    }

    /// Returns a spoofed source address and a payload, or `None` if nothing has been captured to
    /// base them on.
    fn forge(&mut self, forgery: ForgeryKind) -> Option<(SocketAddr, Vec<u8>)> {
        if forgery == ForgeryKind::Random {
            let len = self.rng.between(1, RANDOM_LEN_MAX);
            let bytes = (0..len).map(|_| self.rng.byte()).collect();
            return Some((ATTACKER_ADDR, bytes));
        }
        let last = u64::try_from(self.captured.len()).ok()?.checked_sub(1)?;
        let drawn = usize::try_from(self.rng.between(0, last)).ok()?;
        let (from, payload) = self.captured.get(drawn)?;
        let from = *from;
        let mut payload = payload.to_vec();
        let end = u64::try_from(payload.len()).ok()?.checked_sub(1)?;
        let at = usize::try_from(self.rng.between(0, end)).ok()?;
        match forgery {
            ForgeryKind::Random | ForgeryKind::Replayed => {}
            ForgeryKind::Corrupted => payload[at] ^= self.rng.byte() | 1,
            ForgeryKind::Truncated => payload.truncate(at),
        }
        Some((from, payload))
    }
}
