//! The model of TCP that both simulators use: a [`TcpTable`] of connections, and a [`TcpFlow`] for
//! each direction of a connection.
//!
//! Segments arrive reliably and in order. A lost segment is retransmitted, which delays it and all
//! segments behind it. While a path is cut, segments wait. When it opens again, they are
//! retransmitted at the sender's next timeout, which has backed off in the meantime.
//!
//! Each simulator adds what its processes see. The engine adds handshakes and frames, and the
//! testbed adds sockets.

use std::collections::BTreeMap;
use std::time::Duration;

use super::fabric::NetworkFabric;
use super::fault_rule::FaultEffect;
use super::nodes::NodeId;
use super::traffic::PacketKind;
use crate::transcript::{PacketOutcome, SentPacket, Transcript};
use phalanx_gossip::wire::hello::ConnectionSide;
use phalanx_time::Timestamp;

/// Identifies a connection. Connections are numbered in dial order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TcpConnectionId(u64);

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TcpEndpointId {
    pub(crate) connection: TcpConnectionId,
    pub(crate) side: ConnectionSide,
}

impl TcpEndpointId {
    pub(crate) const fn dialer(connection: TcpConnectionId) -> Self {
        Self {
            connection,
            side: ConnectionSide::Dialer,
        }
    }

    /// Returns the other end of the same connection.
    pub(crate) const fn other(self) -> Self {
        Self {
            side: self.side.other(),
            ..self
        }
    }
}

/// All connections. `E` is the state of one end.
#[derive(Debug)]
pub(crate) struct TcpTable<E> {
    /// The dialer's end and the listener's end of each connection.
    open: BTreeMap<TcpConnectionId, [E; 2]>,
    dialed: u64,
}

impl<E> Default for TcpTable<E> {
    fn default() -> Self {
        Self {
            open: BTreeMap::new(),
            dialed: 0,
        }
    }
}

impl<E> TcpTable<E> {
    pub(crate) fn insert(&mut self, dialer: E, listener: E) -> TcpConnectionId {
        let id = TcpConnectionId(self.dialed);
        self.dialed += 1;
        self.open.insert(id, [dialer, listener]);
        id
    }

    /// Removes a connection if both its ends are closed. Returns whether it was removed.
    pub(crate) fn remove_if_closed(
        &mut self,
        id: TcpConnectionId,
        is_closed: impl Fn(&E) -> bool,
    ) -> bool {
        let ends = self.open.get(&id);
        ends.is_some_and(|ends| ends.iter().all(is_closed)) && self.open.remove(&id).is_some()
    }

    pub(crate) fn end(&self, id: TcpEndpointId) -> Option<&E> {
        Some(&self.open.get(&id.connection)?[id.side as usize])
    }

    pub(crate) fn end_mut(&mut self, id: TcpEndpointId) -> Option<&mut E> {
        Some(&mut self.open.get_mut(&id.connection)?[id.side as usize])
    }

    /// Returns the ends that meet a condition, in dial order.
    pub(crate) fn ends(&self, is_wanted: impl Fn(&E) -> bool) -> Vec<TcpEndpointId> {
        self.open
            .iter()
            .flat_map(|(id, ends)| {
                let dialer = TcpEndpointId::dialer(*id);
                [dialer, dialer.other()].into_iter().zip(ends)
            })
            .filter(|(_, end)| is_wanted(end))
            .map(|(id, _)| id)
            .collect()
    }
}

/// One direction of a connection. `S` is a segment.
#[derive(Debug)]
pub(crate) struct TcpFlow<S> {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    pub(crate) unacknowledged_since: Option<Timestamp>,
    /// True if the network drops all segments of this flow for ever.
    pub(crate) is_blackholed: bool,
    /// The stalled segments. Later segments queue behind them.
    pub(crate) waiting: Vec<S>,
    last_arrival: Timestamp,
}

/// The properties of a segment that decide when it arrives.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentInfo {
    pub(crate) kind: PacketKind,
    /// The number of bytes of the stream.
    pub(crate) len: usize,
    /// The number of bytes that TLS records add on the wire.
    pub(crate) records_len: usize,
    /// The first timeout before a lost packet is retransmitted.
    pub(crate) retransmit: Duration,
    /// The time after which the sender gives up.
    pub(crate) timeout: Duration,
    /// False if the segment cannot arrive now, whatever the rules of the fabric say.
    pub(crate) is_reachable: bool,
}

/// The time at which stalled segments are retransmitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetransmitMode {
    /// At the sender's next retransmission timeout, which has backed off in the meantime.
    AfterBackoff,
    Immediately,
}

impl RetransmitMode {
    /// Returns the mode after a rule with this effect is removed.
    pub(crate) const fn after(effect: FaultEffect) -> Self {
        match effect {
            FaultEffect::Hold => Self::Immediately,
            _ => Self::AfterBackoff,
        }
    }
}

impl<S> TcpFlow<S> {
    pub(crate) const fn new(from: NodeId, to: NodeId) -> Self {
        Self {
            from,
            to,
            unacknowledged_since: None,
            is_blackholed: false,
            waiting: Vec::new(),
            last_arrival: Timestamp::ZERO,
        }
    }

    /// Sends a segment, and records that in the transcript. Returns the segment with the time at
    /// which it arrives, or keeps it while it cannot arrive.
    pub(crate) fn transmit<Arrival>(
        &mut self,
        now: Timestamp,
        segment: S,
        transmission: SegmentInfo,
        fabric: &mut NetworkFabric<Arrival>,
        transcript: &mut Transcript,
    ) -> Option<(Timestamp, S)> {
        let Self { from, to, .. } = *self;
        let SegmentInfo {
            kind,
            len,
            records_len,
            retransmit,
            timeout,
            is_reachable,
        } = transmission;
        let is_open = is_reachable && !self.is_blackholed && !fabric.is_stalled(from, to);
        let at = if is_open && self.waiting.is_empty() {
            fabric
                .send_segment(now, from, to, len + records_len, retransmit, timeout)
                .map(|at| self.schedule_arrival(at))
        } else {
            None
        };
        transcript.record_sent(SentPacket {
            at: now,
            from,
            to,
            kind,
            len,
            outcome: at.map_or(PacketOutcome::Held, |at| {
                PacketOutcome::Arrives(at.saturating_since(now))
            }),
        });
        let Some(at) = at else {
            self.waiting.push(segment);
            return None;
        };
        Some((at, segment))
    }

    /// Records that a segment is not acknowledged. Returns whether it is the first one.
    pub(crate) const fn await_ack(&mut self, now: Timestamp) -> bool {
        let is_first = self.unacknowledged_since.is_none();
        if is_first {
            self.unacknowledged_since = Some(now);
        }
        is_first
    }

    /// Continues the flow after its path has opened. Returns the waiting segments, which must be
    /// transmitted again. The backoff is at most as long as they have waited, and at most
    /// `timeout`.
    pub(crate) fn resume<Arrival>(
        &mut self,
        now: Timestamp,
        mode: RetransmitMode,
        timeout: Duration,
        fabric: &mut NetworkFabric<Arrival>,
    ) -> Vec<S> {
        let Some(since) = self.unacknowledged_since.take() else {
            return Vec::new();
        };
        if mode == RetransmitMode::AfterBackoff {
            let longest = now.saturating_since(since).min(timeout);
            self.schedule_arrival(now + fabric.draw_backoff(self.from, longest));
        }
        std::mem::take(&mut self.waiting)
    }

    /// Returns when a segment arrives that would arrive at `at` by itself. It never arrives before
    /// an earlier segment.
    fn schedule_arrival(&mut self, at: Timestamp) -> Timestamp {
        self.last_arrival = self.last_arrival.max(at);
        self.last_arrival
    }
}
