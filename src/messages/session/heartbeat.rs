//! [`Heartbeat`]: detects a dead peer.
//!
//! An end that has received nothing for an interval sends a ping. If nothing comes until the
//! timeout, the peer counts as lost. All received bytes count, so a busy connection sends no pings.
//!
//! Halfway between the ping and the timeout, the connection is stalled. A firewall may have
//! forgotten it, so new calls need another one. Open calls and streams wait until the timeout,
//! because the peer may only be paused.
//!
//! An end that receives bytes but has sent none for an interval sends a keepalive. On a slow
//! network, the peer's ping may wait behind its data for longer than the timeout.

use std::time::Duration;

use super::options::SessionOptions;
use super::send_buffer::SendBuffer;
use crate::error::ProtocolViolationError;
use crate::wire::SessionFrame;
use phalanx_time::Timestamp;

#[derive(Debug)]
pub(crate) struct Heartbeat {
    interval: Duration,
    timeout: Duration,
    last_received: Timestamp,
    last_sent: Timestamp,
    is_ping_due: bool,
    /// The time at which the last ping became due. A full socket delays its sending.
    ping_due_at: Timestamp,
    /// The time of the ping that awaits its pong.
    ping_sent_at: Option<Timestamp>,
    /// The token of the peer's last ping, if its pong is not sent yet. Earlier ones need none.
    pong: Option<u64>,
    rtt: Option<Duration>,
    is_paused: bool,
    is_keepalive_due: bool,
}

impl Heartbeat {
    /// Sends a first ping at once, to measure the round trip.
    pub(crate) fn new(now: Timestamp, options: &SessionOptions) -> Self {
        Self {
            interval: options.heartbeat_interval,
            timeout: options.heartbeat_timeout,
            last_received: now,
            last_sent: now,
            is_ping_due: true,
            ping_due_at: now,
            ping_sent_at: None,
            pong: None,
            rtt: None,
            is_paused: false,
            is_keepalive_due: false,
        }
    }

    /// Records that bytes have arrived.
    pub(crate) fn record_received(&mut self, now: Timestamp) {
        // Native streams go on during a pause. They must not delay the keepalive.
        if !self.is_paused {
            self.last_received = now;
            self.is_keepalive_due |= now >= self.last_sent + self.interval;
        }
    }

    /// Records that bytes were sent.
    pub(crate) const fn record_sent(&mut self, now: Timestamp) {
        self.last_sent = now;
    }

    /// Records that the waiting bytes are handled.
    pub(crate) fn resume(&mut self, now: Timestamp) {
        self.is_paused = false;
        self.record_received(now);
    }

    /// Records that bytes wait unhandled. A ping may be among them, so the peer gets a keepalive in
    /// each interval.
    pub(crate) fn pause(&mut self, now: Timestamp) {
        self.is_paused = true;
        // The peer has heard nothing since the last bytes of this end, and must not see a stall.
        self.last_received = self.last_received.min(self.last_sent);
        if now >= self.last_received + self.interval.min(self.timeout) {
            self.last_received = now;
            self.is_keepalive_due = true;
        }
    }

    pub(crate) const fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Prepares a ping if one is due. Returns whether the peer has sent nothing for too long.
    pub(crate) fn handle_timeout(&mut self, now: Timestamp) -> bool {
        if now >= self.last_received + self.timeout {
            return true;
        }
        if now >= self.last_received + self.interval && !self.has_open_ping() {
            self.is_ping_due = true;
            self.ping_due_at = now;
        }
        false
    }

    /// Returns when the connection is stalled if nothing arrives, or `None` if no pong is expected.
    pub(crate) fn stall_deadline(&self) -> Option<Timestamp> {
        // If this process was paused, its ping is late, and the peer needs time to respond.
        let since = self.ping_due_at.max(self.last_received + self.interval);
        let deadline = since + self.timeout.saturating_sub(self.interval) / 2;
        self.awaits_pong().then_some(deadline)
    }

    const fn has_open_ping(&self) -> bool {
        self.is_ping_due || self.ping_sent_at.is_some()
    }

    const fn awaits_pong(&self) -> bool {
        self.has_open_ping() && !self.is_paused
    }

    pub(crate) fn handle_ping(&mut self, token: u64) {
        self.pong = Some(token);
    }

    pub(crate) fn handle_pong(
        &mut self,
        now: Timestamp,
        token: u64,
    ) -> Result<(), ProtocolViolationError> {
        let sent = self.ping_sent_at.take();
        let sent = sent
            .filter(|sent| sent.as_micros() == token)
            .ok_or(ProtocolViolationError::Unexpected("Pong"))?;
        self.rtt = Some(now.saturating_since(sent));
        Ok(())
    }

    /// Sends the ping and the pong that are due.
    pub(crate) fn transmit(&mut self, now: Timestamp, out: &mut SendBuffer) {
        if std::mem::take(&mut self.is_ping_due) {
            self.ping_sent_at = Some(now);
            out.push_frame(0, &SessionFrame::Ping(now.as_micros()));
        }
        if std::mem::take(&mut self.is_keepalive_due) && self.pong.is_none() {
            // Only one ping may be outstanding. Empty credit needs no response.
            let frame = SessionFrame::Credit {
                requests: 0,
                replies: 0,
                streams: 0,
            };
            out.push_frame(0, &frame);
        }
        if let Some(token) = self.pong.take() {
            out.push_frame(0, &SessionFrame::Pong(token));
        }
    }

    pub(crate) const fn has_output(&self) -> bool {
        self.is_ping_due || self.is_keepalive_due || self.pong.is_some()
    }

    pub(crate) fn next_timeout(&self) -> Timestamp {
        let silence = if self.awaits_pong() {
            self.timeout
        } else {
            self.interval.min(self.timeout)
        };
        self.last_received + silence
    }

    /// Returns the last round trip that was measured.
    pub(crate) const fn rtt(&self) -> Option<Duration> {
        self.rtt
    }
}
