//! [`NetworkFabric`]: the network between the hosts. It decides whether and when each packet arrives.
//!
//! The fabric owns the links, the active rules with the datagrams that they hold, the random
//! generators for packets, and the traffic counters. It knows neither connections nor processes.
//! The UDP and TCP models call it for each packet.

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
use phalanx_time::Timestamp;

/// The headers of IPv4 and TCP, in bytes.
const TCP_HEADERS_LEN: usize = 20 + 20;
/// The headers of IPv4 and UDP, in bytes.
const UDP_HEADERS_LEN: usize = 20 + 8;
/// The MTU of Ethernet, for links without an MTU of their own.
const MTU: usize = 1_500;
/// The timeout before a lost segment is retransmitted. It doubles each time (RFC 6298 §5.5).
pub(crate) const RETRANSMIT_TIMEOUT: Duration = Duration::from_millis(200);
/// The same timeout for the first segments of a handshake (RFC 6298 §2.1).
pub(crate) const SYN_RETRANSMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The network between the hosts. `Arrival` is the event of a datagram that a rule can hold.
#[derive(Debug)]
pub(crate) struct NetworkFabric<Arrival> {
    seed: u64,
    default_link: LinkConfig,
    links: BTreeMap<(NodeId, NodeId), LinkConfig>,
    /// The state of the links with burst loss or limited bandwidth.
    flows: HashMap<(NodeId, NodeId), LinkFlowState>,
    rules: BTreeMap<RuleId, ActiveFaultRule<Arrival>>,
    next_rule_id: usize,
    senders: Vec<SendingHost>,
}

/// One host, from the fabric's point of view.
#[derive(Debug)]
struct SendingHost {
    /// The generators for segments of connections.
    tcp: PacketRngs,
    /// The generators for datagrams.
    udp: PacketRngs,
    traffic: NodeTraffic,
}

/// A packet, as rules and links see it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Packet {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    pub(crate) protocol: IpProtocol,
    /// Its length on the wire, in bytes.
    pub(crate) len: usize,
}

/// Whether and when a packet arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PacketDelivery {
    /// The rule that holds it back.
    pub(crate) held_by: Option<RuleId>,
    /// The times at which the packet and its duplicate arrive. `None` stands for a packet that is
    /// lost, or for a duplicate that does not exist.
    pub(crate) arrivals: [Option<Timestamp>; 2],
}

// Called by the network, to set the fabric up and to change it.
impl<Arrival> NetworkFabric<Arrival> {
    /// Creates a fabric in which all links are alike.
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

    /// Connects the next host. Its random generators have the name of its member.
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

    /// Activates a rule, behind the rules that are already active.
    pub(crate) fn add_rule(
        &mut self,
        now: Timestamp,
        rule: FaultRule,
        transcript: &mut Transcript,
    ) -> RuleId {
        let id = RuleId(self.next_rule_id);
        self.next_rule_id += 1;
        let text = rule.describe(&|node| transcript.name_of(node)).into();
        let nodes = rule.nodes().into();
        transcript.push(TranscriptEntry::Fault {
            at: now,
            fault: id,
            phase: FaultPhase::Begins { nodes, text },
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

    /// Records when an active rule will be removed. All retransmissions of a segment are drawn when
    /// it is first sent, and the rule must not lose those that follow its end.
    pub(crate) fn set_rule_end(&mut self, rule: RuleId, at: Timestamp) {
        if let Some(rule) = self.rules.get_mut(&rule) {
            rule.ends_at = at;
        }
    }

    /// Ends a rule. Returns its effect, and the datagrams that it held back with the rest of their
    /// way.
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

    /// Returns the active rules, in the order in which they were added.
    pub(crate) fn rules(&self) -> impl Iterator<Item = (RuleId, &FaultRule)> {
        self.rules.iter().map(|(id, active)| (*id, &active.rule))
    }
}

// Called for each packet.
impl<Arrival> NetworkFabric<Arrival> {
    /// Sends a packet.
    pub(crate) fn send(&mut self, now: Timestamp, packet: &Packet) -> PacketDelivery {
        self.transmit(now, Duration::ZERO, packet)
    }

    /// Draws the fate of a packet, or of its retransmission after the time `late`. The times of
    /// arrival do not include `late`.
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

    /// Sends a datagram, and records that in the transcript. Returns the rule that holds it back,
    /// and the copies that arrive with their times.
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

    /// Sends a segment with this number of bytes, and repeats its packets until all have arrived.
    /// Returns when the last byte arrives, or `None` if that takes longer than `timeout`. The
    /// timeout before a packet is retransmitted doubles each time (RFC 6298 §5.5).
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

    /// Keeps a datagram until an active rule is removed.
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

    /// Returns whether the rules stop all segments of a connection in this direction.
    pub(crate) fn is_stalled(&self, from: NodeId, to: NodeId) -> bool {
        self.rules
            .values()
            .any(|active| active.rule.blocks(from, to, IpProtocol::Tcp))
    }

    /// Returns whether a firewall refuses connections from one host to another.
    pub(crate) fn rejects(&self, from: NodeId, to: NodeId) -> bool {
        self.rules.values().map(|active| &active.rule).any(|rule| {
            rule.effect == FaultEffect::Reject && rule.matches(from, to, IpProtocol::Tcp)
        })
    }

    /// Draws the pause after which a node repeats a packet that was lost.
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
    /// Returns the copies of a datagram that arrive, and when.
    fn copies(&self, payload: Vec<u8>) -> impl Iterator<Item = (Timestamp, Vec<u8>)> + use<> {
        let [first, second] = self.arrivals;
        let copy = second.map(|at| (at, payload.clone()));
        first.map(|at| (at, payload)).into_iter().chain(copy)
    }
}

/// An active rule, with its random generator and its state.
#[derive(Debug)]
struct ActiveFaultRule<Arrival> {
    rule: FaultRule,
    rng: SimRng,
    flows: HashMap<(NodeId, NodeId), LinkFlowState>,
    held: Vec<(Duration, Arrival)>,
    /// The time of its planned removal, or [`Timestamp::MAX`] if that is not known.
    ends_at: Timestamp,
}

impl<Arrival> ActiveFaultRule<Arrival> {
    /// Applies the rule to a packet. Returns whether the packet is held until the rule is removed.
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

/// The effects that rules and link have applied to one packet so far.
#[derive(Debug)]
struct PacketState {
    is_lost: bool,
    is_duplicated: bool,
    is_reordered: bool,
    latency: Option<Latency>,
    /// The time at which its last bit has left the queues that it joined.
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

    /// Applies one effect to the packet. `flow` is the state left by earlier packets.
    fn apply_effect(&mut self, effect: FaultEffect, flow: &mut LinkFlowState, rng: &mut SimRng) {
        match effect {
            FaultEffect::Cut | FaultEffect::Reject => self.is_lost = true,
            FaultEffect::Delay(latency) => {
                self.latency.get_or_insert(latency);
            }
            FaultEffect::Duplicate(rate) => self.is_duplicated |= rng.random_bool(rate),
            // The fabric holds the packet back.
            FaultEffect::Hold => {}
            FaultEffect::Lose(loss) => self.is_lost |= loss.should_drop(flow, rng),
            FaultEffect::Mtu(mtu) => {
                self.is_lost |= self.protocol == IpProtocol::Udp && self.len > mtu
            }
            FaultEffect::Reorder(rate) => self.is_reordered |= rng.random_bool(rate),
            FaultEffect::Throttle(bandwidth) => self.enqueue(bandwidth, flow),
        }
    }

    /// Enqueues the packet at a bottleneck. A packet that is already lost uses no capacity.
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

    /// Draws the latencies. The first one is also drawn for lost packets, because a loss must not
    /// change the latencies of later packets.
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
