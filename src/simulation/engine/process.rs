//! [`SimProcess`]: one process of a node. It drives the node's state machine, as a node's driver
//! does in production.
//!
//! The world gives the process its inputs, and executes its requests. The process owns its state
//! machine and its [`InputQueue`]. The queue decides how fast messages are processed, and
//! how the process behaves in these states:
//!
//! | | messages | timers | sends |
//! |---|---|---|---|
//! | busy | wait their turn, each takes the service time | on time | immediately |
//! | paused | wait; at the end they come first | fire late, after the waiting messages | none |
//!
//! Messages wait in the order in which they came. Datagrams that find the receive buffer full are
//! lost, because the kernel drops the newest. The bytes of connections wait at their senders.

use std::collections::VecDeque;
use std::time::Duration;

use super::clock::StartClocks;
use super::input::{DriverResponse, NodeInput, TcpEvent, TcpSegment};
use super::tls::HostCredentials;
use crate::model::tcp::TcpEndpointId;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_node::DEFAULT_RELOAD_INTERVAL;
use phalanx_node::security::rotation::CertRotation;
use phalanx_protocol::admission::LinkChange;
use phalanx_protocol::membership::Membership;
use phalanx_time::Timestamp;
use phalanx_trust::TlsContext;

/// The bytes that the kernel counts against a receive buffer in addition to the payload. They were
/// measured on Linux with datagrams of 400 bytes.
const DATAGRAM_OVERHEAD: usize = 404;

/// One process of a node.
#[derive(Debug)]
pub(crate) struct SimProcess {
    pub(crate) membership: Membership,
    pub(crate) inputs: InputQueue,
    /// The values of its clocks at its start, from which it computes the time.
    pub(crate) at_start: StartClocks,
    pub(crate) credentials: Option<HostCredentials>,
    /// The time at which the state machine wants to be woken, by the clock of the process.
    pub(crate) wakeup: Option<Timestamp>,
    /// The time at which the queue will wake the process, by the clock of the network. It is no
    /// later than `wakeup`.
    pub(crate) timer: Option<Timestamp>,
    /// True if the node has left or stopped. The process ends when its state machine has no more
    /// outputs.
    pub(crate) is_ending: bool,
}

impl SimProcess {
    pub(crate) fn new(
        membership: Membership,
        at_start: StartClocks,
        credentials: Option<HostCredentials>,
    ) -> Self {
        Self {
            membership,
            inputs: InputQueue::default(),
            at_start,
            credentials,
            wakeup: None,
            timer: None,
            is_ending: false,
        }
    }

    /// Reports an event of a connection to the state machine.
    pub(crate) fn handle_stream(&mut self, now: Timestamp, event: TcpEvent) {
        match event {
            // The state machine itself refuses a node that breaks the protocol.
            TcpEvent::Frame(link, frame) => {
                let _ = self.membership.handle_frame(now, link, frame);
            }
            TcpEvent::Link(link, change) => self.membership.handle_link(now, link, change),
            TcpEvent::Refused(refused) => self.membership.handle_refused(now, refused),
        }
    }

    /// Passes the response to one of its requests to the state machine.
    pub(crate) fn handle_response(&mut self, now: Timestamp, response: DriverResponse) {
        let membership = &mut self.membership;
        match response {
            DriverResponse::ChainVerified(id, fault) => {
                membership.handle_chain_verified(now, id, fault)
            }
            DriverResponse::DialFailed(link) => {
                membership.handle_link(now, link, LinkChange::Failed(RefusalCode::Unreachable));
            }
            DriverResponse::PortChecked { seq, state, .. } => {
                membership.handle_port(now, seq, state);
            }
            DriverResponse::Resolved(point, addrs) => {
                membership.handle_resolved(now, &point, &addrs)
            }
            DriverResponse::ReviewTrust => {}
            DriverResponse::Signed(identity) => {
                if let Some(credentials) = &mut self.credentials {
                    credentials.present(&identity);
                }
                membership.handle_signed(now, *identity);
            }
            DriverResponse::Verified(id, outcome) => {
                membership.handle_verified(now, id, outcome.map(|verified| *verified));
            }
        }
    }

    /// Loads new certificate files, as a node does in production.
    pub(crate) fn reload_certificates(
        &mut self,
        now: Timestamp,
        files: TlsContext,
        date: (Timestamp, Duration),
    ) {
        let members: Vec<_> = self.membership.certificates().all().cloned().collect();
        let rotation = self.cert_rotation();
        rotation.replace(files, &members, date.0, date.1);
        let offer = rotation.offer(date.0, DEFAULT_RELOAD_INTERVAL);
        self.membership.reload_tls(now);
        self.membership.offer_certificate(now, offer);
    }

    /// Drops previous trust anchors that no member needs. Returns whether some are left.
    pub(crate) fn review_trust(&mut self, now: Timestamp, date: Timestamp) -> bool {
        let members: Vec<_> = self.membership.certificates().all().cloned().collect();
        let rotation = self.cert_rotation();
        let review = rotation.review(&members, date);
        let has_changed = rotation.apply_review(review, date);
        let has_previous = rotation.overlap_deadline().is_some();
        if has_changed {
            self.membership.reload_tls(now);
        }
        has_previous
    }

    fn cert_rotation(&mut self) -> &mut CertRotation {
        self.credentials
            .as_mut()
            .expect("only used with TLS enabled")
            .cert_rotation()
    }

    /// Sets the timer, unless a timer that fires no later is already set. Returns whether it was
    /// set.
    pub(crate) fn set_timer(&mut self, at: Timestamp) -> bool {
        let is_earlier = self.timer.is_none_or(|timer| timer > at);
        if is_earlier {
            self.timer = Some(at);
        }
        is_earlier
    }

    /// Handles a timer that fires. Returns whether the process must be woken. It must not if
    /// another timer has replaced this one, or if no timers fire in its present state.
    pub(crate) fn handle_timer(&mut self, now: Timestamp) -> bool {
        self.timer.take_if(|timer| *timer == now).is_some() && self.inputs.timers_enabled()
    }
}

/// The time that a node needs for each message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServiceTime {
    pub(crate) per_message: Duration,
    pub(crate) factor: u32,
}

impl ServiceTime {
    pub(crate) const fn new(per_message: Duration) -> Self {
        Self {
            per_message,
            factor: 1,
        }
    }

    /// Returns the time that an input takes. Only datagrams and frames take any time, because the
    /// kernel or another thread does the rest.
    pub(crate) fn for_input(self, input: &NodeInput) -> Duration {
        match input {
            NodeInput::Datagram { .. } | NodeInput::Segment(_, TcpSegment::Frame(..)) => {
                self.per_message.saturating_mul(self.factor)
            }
            _ => Duration::ZERO,
        }
    }
}

/// The input that a process works on, and the inputs that wait.
#[derive(Debug, Default)]
pub(crate) struct InputQueue {
    inbox: VecDeque<NodeInput>,
    datagram_bytes: usize,
    /// The time at which the process is done with the first input in `inbox`, if it has begun with
    /// it.
    done_at: Option<Timestamp>,
    paused: bool,
    /// The number of inputs that still wait since a pause. Timers fire after them.
    backlog: usize,
}

impl InputQueue {
    /// Pauses the process.
    pub(crate) const fn pause(&mut self) {
        self.paused = true;
        self.done_at = None;
    }

    /// Resumes a paused process. Returns whether inputs are queued, or `None` if the process was
    /// not paused.
    pub(crate) fn resume(&mut self) -> Option<bool> {
        if !self.paused {
            return None;
        }
        self.paused = false;
        self.backlog = self.inbox.len();
        Some(self.backlog > 0)
    }

    /// Queues an input. Drops a datagram if the receive buffer is full.
    pub(crate) fn push(&mut self, input: NodeInput, receive_buffer: usize) {
        let bytes = buffered_len(&input);
        if bytes == 0 || self.datagram_bytes + bytes <= receive_buffer {
            self.datagram_bytes += bytes;
            self.inbox.push_back(input);
        }
    }

    /// Begins with the next input, if the process is free. Returns when that input is done.
    pub(crate) fn begin_next(
        &mut self,
        now: Timestamp,
        service_time: ServiceTime,
    ) -> Option<Timestamp> {
        let is_free = !self.paused && self.done_at.is_none();
        let next = self.inbox.front().filter(|_| is_free)?;
        let duration = service_time.for_input(next);
        if !duration.is_zero() {
            self.done_at = Some(now + duration);
        }
        Some(now + duration)
    }

    /// Returns whether the process is done with an input now. A pause cancels the
    /// input's time.
    pub(crate) fn is_done(&self, now: Timestamp) -> bool {
        self.done_at == Some(now)
    }

    pub(crate) fn pop(&mut self) -> Option<NodeInput> {
        self.done_at = None;
        let input = self.inbox.pop_front()?;
        self.datagram_bytes -= buffered_len(&input);
        Some(input)
    }

    /// Counts an input that was processed. Returns whether it was the last one that had waited
    /// through a pause.
    pub(crate) const fn catch_up(&mut self) -> bool {
        let is_behind = self.backlog > 0;
        self.backlog = self.backlog.saturating_sub(1);
        is_behind && self.backlog == 0
    }

    /// Returns the number of waiting inputs, including the one that the process works on.
    #[cfg(test)]
    pub(crate) fn waiting(&self) -> usize {
        self.inbox.len()
    }

    /// Returns the ends of connections with frames that the process has not read.
    pub(crate) fn unread_ends(&self) -> Vec<TcpEndpointId> {
        let end = |input: &NodeInput| match input {
            NodeInput::Segment(end, TcpSegment::Frame(..)) => Some(*end),
            _ => None,
        };
        self.inbox.iter().filter_map(end).collect()
    }

    /// Returns whether timers fire.
    pub(crate) const fn timers_enabled(&self) -> bool {
        !self.paused && self.backlog == 0
    }

    /// Returns whether the process can receive an input immediately.
    pub(crate) fn is_idle(&self) -> bool {
        !self.paused && self.inbox.is_empty()
    }
}

/// Returns the bytes that an input takes in the receive buffer.
fn buffered_len(input: &NodeInput) -> usize {
    match input {
        NodeInput::Datagram { payload, .. } => payload.len() + DATAGRAM_OVERHEAD,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::traffic::PacketKind;

    fn datagram(number: u8) -> NodeInput {
        NodeInput::Datagram {
            from: ([10, 0, 0, number], 26_502).into(),
            kind: PacketKind::Malformed,
            payload: vec![number; 96],
        }
    }

    #[test]
    fn full_receive_buffer_drops_newest_datagrams() {
        let mut inputs = InputQueue::default();
        for number in 1..=4 {
            inputs.push(datagram(number), 1_000);
        }
        let mut firsts = || match inputs.pop() {
            Some(NodeInput::Datagram { payload, .. }) => payload[0],
            _ => 0,
        };
        assert_eq!([firsts(), firsts(), firsts()], [1, 2, 0]);
        inputs.push(datagram(5), 1_000);
        assert_eq!(inputs.datagram_bytes, 500);
    }
}
