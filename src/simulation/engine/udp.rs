//! [`UdpStack`] sends the datagrams of hosts, and forges those of an attacker ([`ForgeryKind`]).
//!
//! The attacker is not a member, but can capture all datagrams that members send.

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::input::{NodeInput, ScheduledEvent};
use super::net_context::NetContext;
use crate::model::nodes::NodeId;
use crate::model::rng::SimRng;
use crate::model::traffic::PacketKind;

/// The most datagrams that an attacker stores.
const CAPTURED_MAX: usize = 64;
/// The longest datagram of random bytes.
const RANDOM_LEN_MAX: u64 = 1_400;
/// An address that no node has (RFC 5737).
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

/// The datagrams in flight.
#[derive(Debug)]
pub(crate) struct UdpStack {
    attacker: Attacker,
    /// True if the attacker can read what members send.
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

    /// Returns a forged datagram, or `None` if it needs a captured datagram and there is none.
    pub(crate) fn forge(&mut self, forgery: ForgeryKind) -> Option<NodeInput> {
        let (from, payload) = self.attacker.forge(forgery)?;
        Some(NodeInput::Datagram {
            from,
            kind: PacketKind::of_datagram(&payload),
            payload,
        })
    }

    /// Sends a datagram to the node at this address, if there is one.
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

/// An attacker who captures all datagrams.
#[derive(Debug)]
struct Attacker {
    rng: SimRng,
    /// Senders and payloads, the oldest first.
    captured: VecDeque<(SocketAddr, Box<[u8]>)>,
}

impl Attacker {
    fn capture(&mut self, from: SocketAddr, payload: &[u8]) {
        if self.captured.len() == CAPTURED_MAX {
            self.captured.pop_front();
        }
        self.captured.push_back((from, payload.into()));
    }

    /// Returns a datagram and its spoofed sender, or `None` if it needs a captured datagram and
    /// there is none.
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
