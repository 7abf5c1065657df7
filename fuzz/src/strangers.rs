//! A node without TLS that receives any input from others.
//!
//! The bytes are a list of steps. The first byte of each step is its kind:
//!
//! | byte | step | then |
//! |---|---|---|
//! | 0 | a datagram comes | length `u16`, bytes |
//! | 1 | a connection is open | number `u8` |
//! | 2 | a frame comes | number `u8`, kind `u8`, length `u16`, payload |
//! | 3 | a connection is gone | number `u8` |
//! | 4 | time passes | milliseconds `u16` |
//! | 5 | a port was tried | number `u8`, whether it is closed `u8` |
//!
//! The valid inputs are recorded at a node that another one joins and leaves. The record can be
//! played again, because the random numbers of each node come from a fixed seed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use phalanx_gossip::member::{MemberId, Metadata, Role};
use phalanx_gossip::swim::{Params, PortState};
use phalanx_gossip::wire::frame::{
    FRAME_HEADER_LEN, FRAME_MAGIC, FRAME_VERSION, Frame, FrameHeader,
};
use phalanx_gossip::wire::hello::{LinkSecurity, Side};
use phalanx_gossip::wire::refusal::Code;
use phalanx_protocol::admission::{DialBack, LinkChange, LinkId, OpenedLink};
use phalanx_protocol::membership::{ExpiredMember, LocalMember, Membership, Options, Output};
use phalanx_protocol::seal::Seed;
use phalanx_time::Timestamp;

/// Gives all steps in the bytes to one node.
pub fn talk(mut bytes: &[u8]) {
    let mut host = Host::new(0);
    host.core.join(host.now, &[]);
    host.outputs();
    while let Some(step) = Step::read(&mut bytes) {
        host.take(&step);
        let outputs = host.outputs();
        assert!(
            outputs.len() <= OUTPUTS_MAX,
            "{} outputs of {step:?}",
            outputs.len()
        );
    }
    // The node must work after any input.
    for _ in 0..100 {
        host.take(&Step::Time(1_000));
        host.outputs();
    }
}

/// A number of outputs that no step exceeds. A step may have some outputs for each member, but the
/// bytes have room for only a few members.
const OUTPUTS_MAX: usize = 10_000;

/// An input of a node.
#[derive(Clone, Debug)]
enum Step {
    Datagram(Vec<u8>),
    Opened(u8),
    Frame(u8, u8, Vec<u8>),
    Gone(u8),
    Time(u16),
    Port(u8, bool),
}

impl Step {
    fn read(bytes: &mut &[u8]) -> Option<Self> {
        Some(match byte(bytes)? % 6 {
            0 => Self::Datagram(counted(bytes)?),
            1 => Self::Opened(byte(bytes)?),
            2 => Self::Frame(byte(bytes)?, byte(bytes)?, counted(bytes)?),
            3 => Self::Gone(byte(bytes)?),
            4 => Self::Time(u16::from_be_bytes([byte(bytes)?, byte(bytes)?])),
            _ => Self::Port(byte(bytes)?, byte(bytes)? != 0),
        })
    }

    fn write(&self, out: &mut Vec<u8>) {
        let payload = match self {
            Self::Datagram(payload) => {
                out.push(0);
                payload
            }
            Self::Frame(link, kind, payload) => {
                out.extend([2, *link, *kind]);
                payload
            }
            Self::Opened(link) => return out.extend([1, *link]),
            Self::Gone(link) => return out.extend([3, *link]),
            Self::Time(millis) => {
                out.push(4);
                return out.extend(millis.to_be_bytes());
            }
            Self::Port(check, is_closed) => return out.extend([5, *check, u8::from(*is_closed)]),
        };
        out.extend(
            u16::try_from(payload.len())
                .expect("a short payload")
                .to_be_bytes(),
        );
        out.extend(payload);
    }
}

fn byte(bytes: &mut &[u8]) -> Option<u8> {
    let (first, rest) = bytes.split_first()?;
    *bytes = rest;
    Some(*first)
}

/// Returns as many bytes as the first two bytes say, or all bytes if there are fewer.
fn counted(bytes: &mut &[u8]) -> Option<Vec<u8>> {
    let len = u16::from_be_bytes([byte(bytes)?, byte(bytes)?]);
    let (counted, rest) = bytes.split_at(usize::from(len).min(bytes.len()));
    *bytes = rest;
    Some(counted.to_vec())
}

/// A node that is driven according to its contract.
struct Host {
    now: Timestamp,
    wakeup: Option<Timestamp>,
    core: Membership,
    dialling: BTreeMap<LinkId, SocketAddr>,
    open: BTreeSet<LinkId>,
    over: BTreeSet<LinkId>,
}

impl Host {
    fn new(number: u8) -> Self {
        let options = Options {
            local: LocalMember {
                id: MemberId::new(&number.to_string()).expect("an id"),
                role: Role::Broker,
                advertised: addr(number),
                host: None,
                udp: true,
                quic: None,
                metadata: Metadata::default(),
            },
            cluster: "fuzz".to_owned(),
            cluster_id: None,
            certificate: None,
            params: Params::lan(),
            handshake_timeout: Duration::from_secs(15),
            dial_back: DialBack::Any,
            key_rotation: None,
            join_retry_refused: false,
            ready_apart: false,
            ready_members: 1,
            token: None,
            expired_member: ExpiredMember::Keep,
            trust_age_max: None,
            voters: Vec::new(),
        };
        let now = Timestamp::from_secs(1_900_000_000);
        Self {
            now,
            wakeup: None,
            core: Membership::new(now, options, Seed::new([number; 32])),
            dialling: BTreeMap::new(),
            open: BTreeSet::new(),
            over: BTreeSet::new(),
        }
    }

    fn take(&mut self, step: &Step) {
        let (core, now) = (&mut self.core, self.now);
        match step {
            // The sender is always the other node, whatever the datagram contains.
            Step::Datagram(payload) => drop(core.handle_datagram(now, addr(1), payload)),
            Step::Opened(number) => {
                let link = LinkId(u64::from(*number));
                let (side, peer) = match self.dialling.remove(&link) {
                    Some(peer) => (Side::Dialer, peer),
                    None if link.is_dialed() || !self.over.insert(link) => return,
                    None => (Side::Listener, addr(1)),
                };
                self.open.insert(link);
                let opened = OpenedLink {
                    side,
                    peer,
                    channel: LinkSecurity::Plain,
                    correlation: None,
                };
                core.handle_link(now, link, LinkChange::Opened(opened));
            }
            Step::Frame(link, kind, payload) => {
                let link = LinkId(u64::from(*link));
                if let Some(frame) = frame(*kind, payload).filter(|_| self.open.contains(&link))
                    && core.handle_frame(now, link, frame).is_err()
                {
                    self.open.remove(&link);
                    core.handle_link(now, link, LinkChange::Closed(Code::ProtocolViolation));
                }
            }
            Step::Gone(link) => {
                let link = LinkId(u64::from(*link));
                if self.dialling.remove(&link).is_some() {
                    core.handle_link(now, link, LinkChange::Failed(Code::Unreachable));
                } else if self.open.remove(&link) {
                    core.handle_link(now, link, LinkChange::Closed(Code::Unreachable));
                }
            }
            Step::Time(millis) => {
                self.now = now + Duration::from_millis(u64::from(*millis));
                if self.wakeup.is_some_and(|at| at <= self.now) {
                    core.handle_timeout(self.now);
                }
            }
            Step::Port(check, is_closed) => {
                let state = match is_closed {
                    true => PortState::Refused,
                    false => PortState::Open,
                };
                core.handle_port(now, u64::from(*check), state);
            }
        }
    }

    /// Returns all outputs of the node.
    fn outputs(&mut self) -> Vec<Output> {
        let mut outputs = Vec::new();
        loop {
            match self.core.poll_output() {
                Output::Wait(wakeup) => {
                    self.wakeup = wakeup.map(|wakeup| wakeup.at);
                    return outputs;
                }
                output => {
                    match &output {
                        Output::Open { link, addr, .. } => {
                            self.dialling.insert(*link, *addr);
                        }
                        Output::Close(link) | Output::HandOver { link, .. } => {
                            self.dialling.remove(link);
                            self.open.remove(link);
                        }
                        _ => {}
                    }
                    outputs.push(output);
                }
            }
        }
    }
}

fn addr(number: u8) -> SocketAddr {
    ([10, 0, 0, number], 26_502).into()
}

fn frame(kind: u8, payload: &[u8]) -> Option<Frame> {
    let [m0, m1] = FRAME_MAGIC;
    let [a, b, c, d] = u32::try_from(payload.len()).ok()?.to_be_bytes();
    let header = FrameHeader::decode(&[m0, m1, FRAME_VERSION, kind, a, b, c, d]).ok()?;
    Frame::decode(header, payload).ok()
}

/// Returns the record of a node that another one joins, probes for some seconds, and leaves.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let mut hosts = [Host::new(0), Host::new(1)];
    // The other end of each connection.
    let mut far = BTreeMap::new();
    let mut accepted = [0, 0];
    let mut record = Vec::new();
    let mut steps = VecDeque::new();
    let contact = addr(0).into();
    let now = hosts[0].now;
    hosts[0].core.join(now, &[]);
    hosts[1].core.join(now, &[contact]);
    for tick in 0..200 {
        if tick == 150 {
            let now = hosts[1].now;
            hosts[1].core.leave(now, now + Duration::from_secs(2));
        }
        steps.extend([(0, Step::Time(50)), (1, Step::Time(50))]);
        while let Some((host, step)) = steps.pop_front() {
            if host == 0 {
                step.write(&mut record);
            }
            hosts[host].take(&step);
            for host in 0..2 {
                let there = 1 - host;
                for output in hosts[host].outputs() {
                    match output {
                        Output::Resolve(contact) => {
                            let now = hosts[host].now;
                            hosts[host].core.handle_resolved(now, &contact, &[addr(0)]);
                        }
                        Output::Transmit { payload, .. } => {
                            steps.push_back((there, Step::Datagram(payload)));
                        }
                        Output::Open { link, .. } => {
                            let end = LinkId::accepted(accepted[there]);
                            accepted[there] += 1;
                            far.insert((host, link), end);
                            far.insert((there, end), link);
                            steps.push_back((there, Step::Opened(number(end))));
                            steps.push_back((host, Step::Opened(number(link))));
                        }
                        Output::Send(link, frame) => {
                            let encoded = frame.encode().expect("the frame fits");
                            let payload = encoded[FRAME_HEADER_LEN..].to_vec();
                            let end = number(far[&(host, link)]);
                            steps.push_back((there, Step::Frame(end, encoded[3], payload)));
                        }
                        Output::Close(link) => {
                            steps.push_back((there, Step::Gone(number(far[&(host, link)]))));
                        }
                        Output::CheckPort { check, .. } => {
                            let check = u8::try_from(check).expect("few checks");
                            steps.push_back((host, Step::Port(check, false)));
                        }
                        _ => {}
                    }
                }
            }
        }
    }
    let others = hosts[0].core.members().count() - 1;
    assert_eq!(others, 1, "the other node has joined");
    vec![record]
}

fn number(link: LinkId) -> u8 {
    u8::try_from(link.0).expect("few connections")
}
