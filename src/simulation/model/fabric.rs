//! Decides whether and when each packet arrives.
//!
//! [`NetworkFabric`] owns the links, the active fault rules and any datagrams they are holding, the
//! packet RNGs and the traffic counters. The UDP and TCP models consult it for every packet, but it
//! knows nothing about connections or processes.

use std::collections::BTreeMap;
use std::time::Duration;

use foldhash::HashMap;

use super::fault_rule::{FaultEffect, FaultRule, IpProtocol, RuleId};
use super::latency::Latency;
use super::link::{Bandwidth, LinkConfig, LinkFlowState, LossModel};
use super::nodes::NodeId;
use super::rng::{PacketRngs, SimRng};
use super::traffic::{NodeTraffic, PacketKind};
use crate::transcript::{FaultPhase, PacketOutcome, SentPacket, Transcript, TranscriptEntry};
use phalanx_common::Timestamp;

/// The combined size of the IPv4 and TCP headers, in bytes.
const TCP_HEADERS_LEN: usize = 20 + 20;
/// The combined size of the IPv4 and UDP headers, in bytes.
const UDP_HEADERS_LEN: usize = 20 + 8;
/// The Ethernet MTU, used for links that don't set their own.
const MTU: usize = 1_500;
/// The initial retransmission timeout, which doubles with each retry (RFC 6298 §5.5).
pub(crate) const RETRANSMIT_TIMEOUT: Duration = Duration::from_millis(200);
/// The initial retransmission timeout for SYN and SYN-ACK segments (RFC 6298 §2.1).
pub(crate) const SYN_RETRANSMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The network connecting the hosts. `Arrival` is the caller's type for delivery events. The fabric
/// stores the event while a rule holds a datagram back.
#[derive(Debug)]
pub(crate) struct NetworkFabric<Arrival> {
    seed: u64,
    default_link: LinkConfig,
    links: BTreeMap<(NodeId, NodeId), LinkConfig>,
    /// Per-link state, kept only for links with burst loss or limited bandwidth.
    flows: HashMap<(NodeId, NodeId), LinkFlowState>,
    rules: BTreeMap<RuleId, ActiveFaultRule<Arrival>>,
    next_rule_id: usize,
    senders: Vec<SendingHost>,
}

#[derive(Debug)]
struct SendingHost {
    tcp: PacketRngs,
    udp: PacketRngs,
    traffic: NodeTraffic,
}

/// The packet properties that rules and links act on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Packet {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    pub(crate) protocol: IpProtocol,
    /// Size on the wire, in bytes.
    pub(crate) len: usize,
}

/// Whether and when a packet arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PacketDelivery {
    /// The rule holding the packet back, if any.
    pub(crate) held_by: Option<RuleId>,
    /// Arrival times for the packet and its duplicate. `None` if the packet was lost or wasn't
    /// duplicated.
    pub(crate) arrivals: [Option<Timestamp>; 2],
}

// Setup and reconfiguration.
impl<Arrival> NetworkFabric<Arrival> {
    pub(crate) fn new(seed: u64, default_link: LinkConfig) -> Self {
        Self {
            seed,
            default_link,
            links: BTreeMap::new(),
            flows: HashMap::default(),
            rules: BTreeMap::new(),
            next_rule_id: 0,
            senders: Vec::new(),
        }
    }

    /// Adds a host, seeding its RNGs from the member name.
    pub(crate) fn add_host(&mut self, name: &str) {
        self.senders.push(SendingHost {
            tcp: PacketRngs::new(self.seed, &format!("tcp of {name}")),
            udp: PacketRngs::new(self.seed, &format!("udp of {name}")),
            traffic: NodeTraffic::default(),
        });
    }

    pub(crate) fn set_link(&mut self, from: NodeId, to: NodeId, link: LinkConfig) {
        self.links.insert((from, to), link);
    }

    /// Adds a rule, which applies after all existing rules. The transcript calls it `name`, or
    /// describes it if there is none.
    pub(crate) fn add_rule(
        &mut self,
        now: Timestamp,
        rule: FaultRule,
        name: Option<&str>,
        transcript: &mut Transcript,
    ) -> RuleId {
        let id = RuleId(self.next_rule_id);
        self.next_rule_id += 1;
        let describe = || rule.describe(&|node| transcript.name_of(node)).into();
        let text = name.map_or_else(describe, Box::from);
        transcript.push(TranscriptEntry::Fault {
            at: now,
            fault: id,
            phase: FaultPhase::Begins {
                rule: Box::new(rule.clone()),
                text,
            },
        });
        let rule = ActiveFaultRule {
            rule,
            rng: SimRng::new(self.seed, &format!("rule {}", id.0)),
            flows: HashMap::default(),
            held: Vec::new(),
            ends_at: Timestamp::MAX,
        };
        self.rules.insert(id, rule);
        id
    }

    /// Records when a rule is going to be removed.
    ///
    /// A segment's retransmissions are all simulated when the segment is first sent. The rule needs
    /// to know its end time so that it doesn't drop retransmissions that happen after it has been
    /// removed.
    pub(crate) fn set_rule_end(&mut self, rule: RuleId, at: Timestamp) {
        if let Some(rule) = self.rules.get_mut(&rule) {
            rule.ends_at = at;
        }
    }

    /// Removes a rule, returning its effect and any datagrams it was holding, each with its
    /// remaining delay.
    pub(crate) fn remove_rule(
        &mut self,
        now: Timestamp,
        fault: RuleId,
        transcript: &mut Transcript,
    ) -> Option<(FaultEffect, Vec<(Duration, Arrival)>)> {
        let removed = self.rules.remove(&fault)?;
        transcript.push(TranscriptEntry::Fault {
            at: now,
            fault,
            phase: FaultPhase::Ends,
        });
        Some((removed.rule.effect, removed.held))
    }

    /// Returns the active rules, oldest first.
    pub(crate) fn rules(&self) -> impl Iterator<Item = (RuleId, &FaultRule)> {
        self.rules.iter().map(|(id, active)| (*id, &active.rule))
    }
}

// Per-packet operations.
impl<Arrival> NetworkFabric<Arrival> {
    pub(crate) fn send(&mut self, now: Timestamp, packet: &Packet) -> PacketDelivery {
        self.transmit(now, Duration::ZERO, packet)
    }

    /// Decides whether and when a packet arrives. For a retransmission, `late` is how long after
    /// the original it is sent. The returned arrival times don't include `late`.
    fn transmit(&mut self, now: Timestamp, late: Duration, packet: &Packet) -> PacketDelivery {
        let mut state = PacketState::new(packet, now);
        let mut held_by = None;
        for (id, rule) in &mut self.rules {
            let is_active = late.is_zero() || now + late < rule.ends_at;
            if is_active && rule.apply_rule(packet, &mut state) {
                held_by.get_or_insert(*id);
            }
        }
        let link = self.link(packet.from, packet.to);
        let sender = &mut self.senders[packet.from.index()];
        let rngs = match packet.protocol {
            IpProtocol::Tcp => &mut sender.tcp,
            IpProtocol::Udp => &mut sender.udp,
        };
        if link.is_stateful() {
            let flow = self.flows.entry((packet.from, packet.to)).or_default();
            state.apply_link(&link, flow, rngs);
        } else {
            state.apply_link(&link, &mut LinkFlowState::default(), rngs);
        }
        PacketDelivery {
            held_by,
            ..state.finish(rngs)
        }
    }

    /// Sends a datagram and records it in the transcript.
    ///
    /// Returns the rule that is holding the datagram back, if any, and each surviving copy with its
    /// arrival time.
    pub(crate) fn send_datagram(
        &mut self,
        now: Timestamp,
        from: NodeId,
        to: NodeId,
        kind: PacketKind,
        payload: Vec<u8>,
        transcript: &mut Transcript,
    ) -> (
        Option<RuleId>,
        impl Iterator<Item = (Timestamp, Vec<u8>)> + use<Arrival>,
    ) {
        let len = payload.len();
        self.count_sent(from, kind, len);
        let outcome = self.send(
            now,
            &Packet {
                from,
                to,
                protocol: IpProtocol::Udp,
                len: len + UDP_HEADERS_LEN,
            },
        );
        let delays = outcome
            .arrivals
            .map(|at| at.map(|at| at.saturating_since(now)));
        transcript.record_sent(SentPacket {
            at: now,
            from,
            to,
            kind,
            len,
            outcome: match outcome.held_by {
                Some(_) => PacketOutcome::Held,
                None => PacketOutcome::of_copies(delays),
            },
        });
        (outcome.held_by, outcome.copies(payload))
    }

    /// Sends a segment of `len` bytes, retransmitting lost packets with exponential backoff (RFC
    /// 6298 §5.5).
    ///
    /// Returns when the last byte arrives, or `None` if the sender gives up after `timeout`.
    pub(crate) fn send_segment(
        &mut self,
        now: Timestamp,
        from: NodeId,
        to: NodeId,
        len: usize,
        retransmit: Duration,
        timeout: Duration,
    ) -> Option<Timestamp> {
        let mtu = self.link(from, to).mtu.unwrap_or(MTU);
        let segment_len_max = mtu.max(2 * TCP_HEADERS_LEN) - TCP_HEADERS_LEN;
        let mut left = len;
        let mut last = now;
        loop {
            let len = left.min(segment_len_max);
            let packet = Packet {
                from,
                to,
                protocol: IpProtocol::Tcp,
                len: len + TCP_HEADERS_LEN,
            };
            let mut late = Duration::ZERO;
            let mut backoff = retransmit;
            let arrival = loop {
                if late >= timeout {
                    return None;
                }
                let outcome = self.transmit(now, late, &packet);
                if let [Some(at), _] = outcome.arrivals {
                    break at + late;
                }
                late += backoff;
                backoff *= 2;
            };
            last = last.max(arrival);
            left -= len;
            if left == 0 {
                return Some(last);
            }
        }
    }

    /// Holds a datagram back until `rule` is removed.
    pub(crate) fn hold(&mut self, rule: RuleId, delay: Duration, arrival: Arrival) {
        if let Some(rule) = self.rules.get_mut(&rule) {
            rule.held.push((delay, arrival));
        }
    }

    pub(crate) fn link(&self, from: NodeId, to: NodeId) -> LinkConfig {
        self.links
            .get(&(from, to))
            .copied()
            .unwrap_or(self.default_link)
    }

    /// Returns whether the rules block all TCP traffic in this direction.
    pub(crate) fn is_stalled(&self, from: NodeId, to: NodeId) -> bool {
        self.rules
            .values()
            .any(|active| active.rule.blocks(from, to, IpProtocol::Tcp))
    }

    /// Returns whether a firewall rejects connections from one host to another.
    pub(crate) fn rejects(&self, from: NodeId, to: NodeId) -> bool {
        self.rules.values().map(|active| &active.rule).any(|rule| {
            rule.effect == FaultEffect::Reject && rule.matches(from, to, IpProtocol::Tcp)
        })
    }

    /// Picks a random delay before `sender` retransmits a lost packet.
    pub(crate) fn draw_backoff(&mut self, sender: NodeId, longest: Duration) -> Duration {
        let rngs = &mut self.senders[sender.index()].tcp;
        Latency::between(Duration::ZERO, longest).sample(&mut rngs.second_latency)
    }

    pub(crate) fn count_sent(&mut self, node: NodeId, kind: PacketKind, len: usize) {
        self.senders[node.index()].traffic.count_sent(kind, len);
    }

    pub(crate) fn traffic(&self, node: NodeId) -> &NodeTraffic {
        &self.senders[node.index()].traffic
    }
}

impl PacketDelivery {
    /// Returns each surviving copy of a datagram with its arrival time.
    fn copies(&self, payload: Vec<u8>) -> impl Iterator<Item = (Timestamp, Vec<u8>)> + use<> {
        let [first, second] = self.arrivals;
        let copy = second.map(|at| (at, payload.clone()));
        first.map(|at| (at, payload)).into_iter().chain(copy)
    }
}

#[derive(Debug)]
struct ActiveFaultRule<Arrival> {
    rule: FaultRule,
    rng: SimRng,
    flows: HashMap<(NodeId, NodeId), LinkFlowState>,
    held: Vec<(Duration, Arrival)>,
    /// When the rule is due to be removed, or [`Timestamp::MAX`] if unknown.
    ends_at: Timestamp,
}

impl<Arrival> ActiveFaultRule<Arrival> {
    /// Applies the rule to a packet, returning `true` if the packet should be held back.
    fn apply_rule(&mut self, packet: &Packet, state: &mut PacketState) -> bool {
        if !self.rule.matches(packet.from, packet.to, packet.protocol) {
            return false;
        }
        let mut stateless = LinkFlowState::default();
        let flow = match self.rule.effect {
            FaultEffect::Lose(LossModel::Burst { .. }) | FaultEffect::Throttle(_) => {
                self.flows.entry((packet.from, packet.to)).or_default()
            }
            _ => &mut stateless,
        };
        state.apply_effect(self.rule.effect, flow, &mut self.rng);
        self.rule.effect == FaultEffect::Hold
    }
}

/// Accumulates the effects of the rules and the link on a single packet.
#[derive(Debug)]
struct PacketState {
    is_lost: bool,
    is_duplicated: bool,
    is_reordered: bool,
    latency: Option<Latency>,
    /// When the packet's last bit clears the queues it has passed through.
    departs_at: Timestamp,
    len: usize,
    protocol: IpProtocol,
}

impl PacketState {
    const fn new(packet: &Packet, now: Timestamp) -> Self {
        Self {
            is_lost: false,
            is_duplicated: false,
            is_reordered: false,
            latency: None,
            departs_at: now,
            len: packet.len,
            protocol: packet.protocol,
        }
    }

    /// Applies one effect to the packet. `flow` carries state over from earlier packets.
    fn apply_effect(&mut self, effect: FaultEffect, flow: &mut LinkFlowState, rng: &mut SimRng) {
        match effect {
            FaultEffect::Cut | FaultEffect::Reject => self.is_lost = true,
            FaultEffect::Delay(latency) => {
                self.latency.get_or_insert(latency);
            }
            FaultEffect::Duplicate(rate) => self.is_duplicated |= rng.random_bool(rate),
            // Holding is handled by the fabric.
            FaultEffect::Hold => {}
            FaultEffect::Lose(loss) => self.is_lost |= loss.should_drop(flow, rng),
            FaultEffect::Mtu(mtu) => {
                self.is_lost |= self.protocol == IpProtocol::Udp && self.len > mtu
            }
            FaultEffect::Reorder(rate) => self.is_reordered |= rng.random_bool(rate),
            FaultEffect::Throttle(bandwidth) => self.enqueue(bandwidth, flow),
        }
    }

    /// Queues the packet at a bottleneck. Packets that are already lost don't use any capacity.
    fn enqueue(&mut self, bandwidth: Bandwidth, flow: &mut LinkFlowState) {
        if self.is_lost {
            return;
        }
        let may_wait = self.protocol == IpProtocol::Tcp;
        match bandwidth.enqueue(flow, self.departs_at, self.len, may_wait) {
            Some(leaves) => self.departs_at = leaves,
            None => self.is_lost = true,
        }
    }

    fn apply_link(&mut self, link: &LinkConfig, flow: &mut LinkFlowState, rngs: &mut PacketRngs) {
        self.apply_effect(FaultEffect::Lose(link.loss), flow, &mut rngs.loss);
        self.apply_effect(
            FaultEffect::Duplicate(link.duplicate),
            flow,
            &mut rngs.duplicate,
        );
        self.apply_effect(FaultEffect::Reorder(link.reorder), flow, &mut rngs.reorder);
        self.apply_effect(FaultEffect::Delay(link.latency), flow, &mut rngs.latency);
        if let Some(mtu) = link.mtu {
            self.apply_effect(FaultEffect::Mtu(mtu), flow, &mut rngs.loss);
        }
        if let Some(bandwidth) = link.bandwidth {
            self.enqueue(bandwidth, flow);
        }
    }

    /// Samples the latencies. The first latency is sampled even for lost packets, so that a loss
    /// doesn't change the latency of later packets.
    fn finish(self, rngs: &mut PacketRngs) -> PacketDelivery {
        let latency = self.latency.unwrap_or(LinkConfig::LAN.latency);
        let first = latency.sample(&mut rngs.latency);
        let mut again = |is_due: bool| is_due.then(|| latency.sample(&mut rngs.second_latency));
        let first = first + again(self.is_reordered).unwrap_or(Duration::ZERO);
        let second = again(self.is_duplicated);
        let arrival = |delay: Duration| (!self.is_lost).then(|| self.departs_at + delay);
        PacketDelivery {
            held_by: None,
            arrivals: [arrival(first), second.and_then(arrival)],
        }
    }
}
